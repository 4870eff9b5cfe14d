"""Removals by version ID, changes of locks, and writes in a rebuilt region."""

import datetime

from case import equal, eventually, keys, put, same_object, versions
from cluster import BUCKET
from harness import check

DAY_S = 24 * 3600


def delete(region, key, bucket=BUCKET, **request):
    return region.s3.delete_object(Bucket=bucket, Key=key, **request)["VersionId"]


def settle(*regions, bucket=BUCKET):
    for region in regions:
        region.wait(bucket)


def set_lifecycle(region, **rule):
    rules = [{"ID": "rule", "Status": "Enabled", "Filter": {"Prefix": "expiring/"}, **rule}]
    region.s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": rules})


def undelete(case):
    """An undelete replicates, a purge leaves the object deleted, and erased versions return only on request."""
    eu, us = case.both_ways()
    written = dict(put(eu, key, key.encode()) for key in ("here", "there", "purged", "erased"))
    markers = {key: delete(eu, key) for key in ("here", "there", "purged")}
    eu.wait()

    delete(eu, "here", VersionId=markers["here"])
    delete(us, "there", VersionId=markers["there"])
    delete(eu, "purged", VersionId=markers["purged"])
    settle(eu, us)
    for key in markers:
        same_object(eu, us, key, key.encode())

    for key in ("purged", "erased"):
        delete(eu, key, VersionId=written[key])
    eu.wait()
    us.replicate(eu, "--existing")
    us.wait()
    equal([keys(eu), keys(us)], [["here", "there"], ["erased", "here", "there"]], "the objects in eu and us")

    us.replicate(eu, "--existing", "--restore-removed")
    us.wait()
    equal(keys(eu), ["erased", "here", "there"], "the objects in eu after --restore-removed")
    check(written["purged"] in [version.id for version in versions(eu)], "the purged version was not restored")


def overtaking_marker(case):
    """A lifecycle rule keeps a lone delete marker while the version behind it has not arrived."""
    eu, us = case.both_ways()
    for number in range(20):
        put(eu, f"kept/{number}", b"x")
    eu.cli("encryption", "key", "create", "payroll")
    put(eu, "expiring/salaries", b"x", ServerSideEncryption="aws:kms", SSEKMSKeyId="payroll")
    delete(eu, "expiring/salaries")
    delete(eu, "expiring/never written")

    def expiring():
        return sorted({version.key for version in versions(us) if version.key.startswith("expiring/")})

    eventually(lambda: len(expiring()) == 2 and eu.sending()["parked"], "the markers and the failed version")
    set_lifecycle(us, Expiration={"ExpiredObjectDeleteMarker": True})
    us.run_worker("lifecycle")
    us.run_worker("lifecycle")

    us.cli("encryption", "key", "create", "payroll")
    eu.cli("replication", "retry", BUCKET)
    eu.wait()
    check("expiring/salaries" not in keys(us), "the deleted object is current in us")


def lock_changes(case):
    """The latest change of a lock wins, and a destination's default retention stays there."""
    eu, us = case.pair()
    for region in (eu, us):
        region.s3.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
    eu.replicate(us, bucket="vault")
    us.replicate(eu, bucket="vault")

    def lock(region, key):
        head = region.s3.head_object(Bucket="vault", Key=key)
        return head.get("ObjectLockMode"), head.get("ObjectLockLegalHoldStatus") == "ON"

    tomorrow = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    retained = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": tomorrow}
    put(eu, "released", b"x", "vault", ObjectLockLegalHoldStatus="ON", **retained)
    eu.wait("vault")

    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Years": 10}}
    configuration = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    us.s3.put_object_lock_configuration(Bucket="vault", ObjectLockConfiguration=configuration)
    put(eu, "free", b"x", "vault")
    eu.s3.put_object_legal_hold(Bucket="vault", Key="released", LegalHold={"Status": "OFF"})
    eu.s3.put_object_retention(Bucket="vault", Key="released", Retention={}, BypassGovernanceRetention=True)
    eu.wait("vault")

    for key in ("released", "free"):
        us.s3.put_object_tagging(Bucket="vault", Key=key, Tagging={"TagSet": [{"Key": "scanned", "Value": "yes"}]})
    us.replicate(eu, "--existing", bucket="vault")
    settle(us, eu, bucket="vault")

    equal([lock(eu, "released"), lock(us, "released")], [(None, False)] * 2, "the released locks")
    equal([lock(eu, "free"), lock(us, "free")], [(None, False), ("COMPLIANCE", False)], "the default retention")


def write_before_rule(case):
    """A write in a region without a rule stays current when older replicas arrive."""
    eu, us = case.pair()
    us.replicate(eu)
    us.cli("remote", "pause", "eu")
    put(us, "report", b"old")
    put(eu, "report", b"new")

    us.cli("remote", "resume", "eu")
    us.wait()
    eu.replicate(us, "--existing")
    eu.wait()
    same_object(eu, us, "report", b"new")


def unversioned_write(case):
    """Buckets are not merged while a write from before versioning would sink below an older one."""
    eu, us = case.pair(versioned=False)
    eu.make_versioned()
    put(eu, "report", b"old")
    us.s3.put_object(Bucket=BUCKET, Key="report", Body=b"new")
    us.make_versioned()

    for sender, receiver in ((eu, us), (us, eu)):
        sender.refuses("bucket", "replicate", BUCKET, "--to", receiver.name, "--existing", saying=["report"])

    put(eu, "report", b"newest")
    eu.replicate(us, "--existing")
    eu.wait()
    same_object(eu, us, "report", b"newest")


def rejoin(case):
    """A region that was stopped for longer than tombstones last sends nothing until it rejoins."""
    eu, us = case.both_ways()
    put(eu, "before", b"x")
    eu.wait()

    for region in (eu, us):
        region.stop()
        region.start_ahead(31 * DAY_S)
    eventually(lambda: "vaultaire replication remote rejoin us" in eu.sending()["note"], "the advice to rejoin")
    eu.refuses("replication", "wait", BUCKET, "--timeout", "2s")

    eu.cli("remote", "rejoin", "us")
    eu.wait()
