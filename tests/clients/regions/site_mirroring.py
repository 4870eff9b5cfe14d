"""Cases about mirrored buckets: deletions, their recovery, and the comparison of the sites."""

import contextlib
import random
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError

from backlog import ARCHIVE, CUSTOMER_KEY
from case import each, equal, eventually, keys, put, refused, versions
from cluster import BUCKET
from failback import becomes_ready
from harness import check
from site_safety import reports
from sites import READ, back_up, buckets, joined, notes, outcome, policy, settled, signed

OPERATIONS = 1_500
OPERATIONS_FULL = 100_000
OPERATIONS_PER_FAULT = 250


def read(site, key, bucket=BUCKET):
    return site.s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def erase(site, written, bucket=BUCKET):
    key, version = written
    site.s3.delete_object(Bucket=bucket, Key=key, VersionId=version)


def recoverable(site):
    return [one["bucket"] for one in site.cli("site", "deleted")["buckets"]]


def partition(*sites):
    for site in sites:
        site.line.cut()


def heal(*sites):
    for site in sites:
        site.line.heal()


def agree_since(site, moment_ms):
    directions = site.cli("site", "status")["directions"]
    return directions and all((one["agreed_at_ms"] or 0) > moment_ms and not one["differences"] for one in directions)


def mirrored_deletions(case):
    """A version that is deleted at one site disappears at all. Each site can recover it, or purge it."""
    eu, us, ap = sites = joined(case, "eu", "us", "ap", shards=1)
    eu.cli("encryption", "export", f"{eu.folder}/keys.json")
    settled(*sites)
    put(us, "report", b"good")
    bad = put(us, "report", b"bad" * 100_000)
    equal(us.s3.head_object(Bucket=BUCKET, Key="report").get("ServerSideEncryption"), "AES256", "the encryption")
    settled(*sites)

    erase(eu, bad)
    settled(*sites)
    equal([read(site, "report") for site in sites], [b"good"] * 3, "the object after the rollback")
    equal([recoverable(site) for site in sites], [[BUCKET]] * 3, "the buckets with deleted versions")
    equal([one["version_id"] for one in us.cli("site", "deleted", BUCKET)["versions"]], [bad[1]], "the versions")
    us.cli("tier", "prices", "aws-us-east-1", "hot=STANDARD")
    kept = us.cli("costs")["site_deleted"]
    check(kept["size_bytes"] == 300_000 and kept["month_nano_usd"] > 0, f"the cost of the deleted version is {kept}")
    equal(us.cli("costs", f"s3://{BUCKET}/rep")["site_deleted"], kept, "the cost under its prefix")
    equal(us.cli("costs", f"s3://{BUCKET}/other")["site_deleted"]["size_bytes"], 0, "the size under another prefix")
    with refused("NoSuchVersion"):
        us.s3.get_object(Bucket=BUCKET, Key="report", VersionId=bad[1])
    us.cli("verify")

    us.refuses("site", "recover", BUCKET, "--prefix", "other", saying=["no such version", "delete marker"])
    us.refuses("site", "purge", BUCKET, "--prefix", "other", "--yes", saying=["NAME@ID"])
    equal(us.cli("site", "recover", BUCKET, "--since", "1h")["recovered"], 1, "the recovery")
    settled(*sites)
    equal([read(site, "report") for site in sites], [b"bad" * 100_000] * 3, "the recovered object")
    equal([recoverable(site) for site in sites], [[]] * 3, "the buckets after the recovery")

    erase(us, bad)
    settled(*sites)
    ap.refuses("site", "purge", BUCKET, saying=["--yes", "1 version"], code=2)
    ap.cli("site", "purge", BUCKET, "--yes")
    equal([recoverable(site) for site in sites], [[BUCKET], [BUCKET], []], "the buckets after the purge")
    for site in sites:
        site.cli("verify")


def earlier_customer_keys(case):
    """A site receives the SSE-C objects that a bucket took before it blocked SSE-C."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    eu.cli("remote", "pause", "us")
    put(eu, "early", b"secret", **CUSTOMER_KEY)

    blocking = {"Rules": [{"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}]}
    eu.s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration=blocking)
    late = {"Bucket": BUCKET, "Key": "late", "Body": b"x", **CUSTOMER_KEY}
    eventually(lambda: outcome(us.s3.put_object, **late) == "AccessDenied", "the block")

    eu.cli("remote", "resume", "us")
    settled(*sites)
    equal(us.s3.get_object(Bucket=BUCKET, Key="early", **CUSTOMER_KEY)["Body"].read(), b"secret", "the object")


def default_named_key(case):
    """A site reports that it lacks a bucket's default key, which does not change the encryption of other objects."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    for site in sites:
        site.cli("encryption", "export", Path(site.folder) / "keys.json")
    eu.cli("encryption", "key", "create", "main")

    default = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "main"}
    rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": default}]}
    eu.s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration=rules)
    eventually(lambda: reports(us, "key_unusable"), "the problem")
    check(not reports(eu, "key_unusable"), "the site with the key reports it")

    us.cli("encryption", "key", "create", "main")
    eventually(lambda: not reports(us, "key_unusable"), "the end of the problem")

    put(eu, "default", b"x")
    put(eu, "sse-s3", b"x", ServerSideEncryption="AES256")
    settled(*sites)
    for key, expected in (("default", "aws:kms"), ("sse-s3", "AES256")):
        equal(us.s3.head_object(Bucket=BUCKET, Key=key)["ServerSideEncryption"], expected, key)


def salvage_after_deletion(case):
    """A restored site salvages a write that had not replicated, but no version that all sites have deleted."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    restore = back_up(eu)
    deleted = put(eu, "deleted", b"x" * 50_000)
    settled(*sites)
    erase(eu, deleted)
    settled(*sites)
    eu.cli("remote", "pause", "us")
    put(eu, "unsent", b"y" * 50_000)

    us.kill()
    restore()
    early = eu.attempt("cluster", "salvage", f"s3://{BUCKET}/", "--allow-stale")
    check("still receiving" in early.stdout and keys(eu) == [], early.stdout)

    us.start()
    eu.cli("remote", "resume", "us")
    becomes_ready(eu)
    settled(*sites)

    eu.attempt("cluster", "salvage", f"s3://{BUCKET}/", "--allow-stale")
    settled(*sites)
    equal([keys(site) for site in sites], [["unsent"]] * 2, "the objects")

    eu.cli("cluster", "salvage", f"s3://{BUCKET}/deleted", "--allow-stale")
    equal(keys(eu), ["deleted", "unsent"], "the objects after the key was named")


def recovered_permissions(case):
    """A recovery reveals no hidden object, and keeps ACLs, tags and the restrictions of users."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    eu.s3.create_bucket(Bucket="files", ObjectOwnership="ObjectWriter")
    eu.s3.delete_public_access_block(Bucket="files")
    shared = {"Bucket": "files", "Key": "shared"}
    eu.s3.put_object(**shared, Body=b"x", ACL="public-read")
    put(eu, "hidden", b"x", "files")
    eu.s3.delete_object(Bucket="files", Key="hidden")
    settled(*sites)

    def empty():
        for version in versions(eu, "files"):
            erase(eu, (version.key, version.id), "files")

    # The deletion takes the place of the tags in the queue.
    grants = eu.s3.get_object_acl(**shared)["Grants"]
    tags = [{"Key": "class", "Value": "secret"}]
    eu.cli("remote", "pause", "us")
    eu.s3.put_object_tagging(**shared, Tagging={"TagSet": tags})
    empty()
    eu.cli("remote", "resume", "us")
    settled(*sites)

    equal(us.cli("site", "recover", "files")["recovered"], 2, "the recovery")
    eventually(lambda: us.s3.get_object_tagging(**shared)["TagSet"] == tags, "the tags")
    settled(*sites)
    equal([keys(site, "files") for site in sites], [["shared"]] * 2, "the visible objects")
    equal(eu.s3.get_object_acl(**shared)["Grants"], grants, "the ACL")
    eu.s3.put_object_acl(**shared, ACL="public-read")

    def restrict(*names):
        denial = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": [f"arn:aws:s3:::{one}/*" for one in names]}
        eu.cli("user", "policy", "ann", "--file", eu.file("policy.json", policy(denial)))

    eu.cli("user", "create", "ann")
    restrict("files")
    everything = eu.file("all.json", policy(READ | {"Resource": "*"}))
    eu.cli("user", "create", "bob", "--policy", everything)
    bob = eu.cli("access-key", "create", "--name", "bob")
    empty()
    eu.s3.delete_bucket(Bucket="files")
    settled(*sites)

    [deleted] = recoverable(eu)
    eu.refuses("site", "recover", deleted, "--as", "saved", saying=["user ann needs arn:aws:s3:::saved/*"])
    restrict("files", "saved")
    eu.cli("site", "recover", deleted, "--as", "saved")
    eventually(lambda: "saved" in buckets(us), "the recovered bucket")
    settled(*sites)

    for site in sites:
        equal(keys(site, "saved"), ["shared"], "the visible objects of the recovered bucket")
        rules = site.s3.get_bucket_ownership_controls(Bucket="saved")["OwnershipControls"]["Rules"]
        equal(rules, [{"ObjectOwnership": "BucketOwnerEnforced"}], "its object ownership")
        equal(
            outcome(signed(site, bob).get_object, Bucket="saved", Key="shared"), "AccessDenied", "another user's read"
        )

    us.s3.delete_bucket_policy(Bucket="saved")
    eventually(
        lambda: outcome(signed(eu, bob).get_object, Bucket="saved", Key="shared") == "ok", "the end of the review"
    )


def lock_wins(case):
    """A version returns to the site that has deleted it if another site has locked it meanwhile."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    eu.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    written = {key: put(eu, key, b"x" * 200_000, "locked") for key in ("archived", "held", "released", "free")}
    settled(*sites)

    us.configure("", ARCHIVE)
    us.cli("archive", "rules", "locked", "--allow")
    us.cli("tier", "move", "s3://locked/archived", "--to", "deep", "--wait")

    partition(*sites)
    held = ["archived", "held", "released"]
    for key in held:
        us.s3.put_object_legal_hold(Bucket="locked", Key=key, LegalHold={"Status": "ON"})
    eu.s3.put_object_legal_hold(Bucket="locked", Key="released", LegalHold={"Status": "OFF"})
    for version in written.values():
        erase(eu, version, "locked")
    heal(*sites)

    def have_returned():
        # A version that waits for its restore is otherwise sent again after ten minutes.
        us.cli("replication", "retry", "locked")
        return keys(eu, "locked") == keys(us, "locked") == held

    eventually(have_returned, "the held versions")
    for key in held:
        with refused("AccessDenied"):
            erase(eu, written[key], "locked")


def lock_while_excluded(case):
    """A legal hold in an excluded bucket outlasts a later release at a site that did not know it."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    eu.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    put(eu, "held", b"x", "locked")
    settled(*sites)

    eu.cli("site", "bucket", "locked", "--exclude")
    settled(*sites)
    us.s3.put_object_legal_hold(Bucket="locked", Key="held", LegalHold={"Status": "ON"})
    eu.s3.put_object_legal_hold(Bucket="locked", Key="held", LegalHold={"Status": "OFF"})
    eu.cli("site", "bucket", "locked", "--include")

    def holds():
        return [site.s3.get_object_legal_hold(Bucket="locked", Key="held")["LegalHold"]["Status"] for site in sites]

    eventually(lambda: holds() == ["ON", "ON"], "the legal hold at both sites")


def mirrored_bucket_deletion(case):
    """Only a bucket that is empty at all sites is deleted. Its successor inherits nothing, and it can be recovered."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    eu.s3.create_bucket(Bucket="web")
    eu.s3.delete_public_access_block(Bucket="web")
    public = READ | {"Principal": "*", "Resource": "arn:aws:s3:::web/*"}
    eu.s3.put_bucket_policy(Bucket="web", Policy=policy(public))
    settled(*sites)

    us.cli("remote", "pause", "eu")
    old, unsent = (put(us, key, key.encode(), "web") for key in ("old", "unsent"))
    with refused("OperationAborted", "Site us may have objects"):
        eu.s3.delete_bucket(Bucket="web")
    us.cli("remote", "resume", "eu")
    us.s3.create_multipart_upload(Bucket="web", Key="open")
    settled(*sites)
    erase(eu, old, "web")
    settled(*sites)

    # From now on, us learns of the bucket's deletion, but not of those of its versions.
    eu.cli("remote", "pause", "us")
    erase(eu, unsent, "web")
    eu.s3.delete_bucket(Bucket="web")
    eu.s3.create_bucket(Bucket="web")
    put(eu, "new", b"new", "web")
    eu.cli("remote", "resume", "us")

    eventually(lambda: outcome(us.s3.get_object, Bucket="web", Key="new") == "ok", "the new bucket")
    equal(keys(us, "web"), ["new"], "the objects of the new bucket")
    equal(outcome(us.s3.get_bucket_policy, Bucket="web"), "NoSuchBucketPolicy", "its policy")
    eventually(lambda: reports(us, "deleted_bucket_kept"), "the problem")
    us.cli("verify")

    [kept] = us.cli("site", "deleted")["buckets"]
    kept_bytes = kept["deleted_bytes"] + kept["remaining_bytes"]
    equal(us.cli("costs")["site_deleted"]["size_bytes"], kept_bytes, "the deleted bucket's size in the costs")

    [deleted] = recoverable(us)
    us.refuses("site", "recover", deleted, saying=["--as"])
    us.cli("site", "recover", deleted, "--as", "rescued")
    eventually(lambda: "rescued" in buckets(eu) and keys(eu, "rescued") == ["old", "unsent"], "the recovered bucket")
    equal(read(eu, "unsent", "rescued"), b"unsent", "the version that us has kept")
    check("Allow" not in us.s3.get_bucket_policy(Bucket="rescued")["Policy"], "the recovered bucket is public")
    eventually(lambda: not reports(us, "deleted_bucket_kept"), "the end of the problem")

    # An ordinary deletion leaves nothing that needs an operator.
    settled(*sites)
    for version in versions(eu, "rescued"):
        erase(eu, (version.key, version.id), "rescued")
    eu.s3.delete_bucket(Bucket="rescued")
    eventually(lambda: "rescued" not in buckets(us), "the deletion")
    equal([one["remaining_bytes"] for one in us.cli("site", "deleted")["buckets"]], [0], "the versions that remain")


def repaired_differences(case):
    """The comparison passes on the writes and deletions of a site that reaches only one of the others."""
    eu, us, ap = sites = joined(case, "eu", "us", "ap", shards=1)
    erased = put(eu, "erased", b"x")
    settled(*sites)

    eu.cli("remote", "pause", "ap")
    erase(eu, erased)
    put(eu, "written", b"x")
    eventually(lambda: keys(ap) == ["written"], "the changes in ap")

    eu.cli("remote", "resume", "ap")
    written_ms = versions(eu)[0].modified_ms
    eventually(lambda: agree_since(eu, written_ms), "the agreement")
    equal([notes(site) for site in sites], [""] * 3, "the notes")


class Traffic:
    """Random requests, of which some fail because of faults or because another request came first."""

    def __init__(self, sites, count):
        self.sites = sites
        self.key_count = count // 20

    def request(self, seed):
        dice = random.Random(seed)
        s3 = dice.choice(self.sites).s3
        at = {"Bucket": "random", "Key": f"k{dice.randrange(self.key_count):06}"}
        kind = dice.choice(["put"] * 4 + ["delete", "erase", "erase", "erase", "tag", "hold", "release"])

        with contextlib.suppress(ClientError, BotoCoreError):
            if kind == "put":
                s3.put_object(**at, Body=str(seed))
            elif kind == "delete":
                s3.delete_object(**at)
            elif kind == "tag":
                s3.put_object_tagging(**at, Tagging={"TagSet": [{"Key": "seed", "Value": str(seed)}]})
            elif kind == "erase":
                page = s3.list_object_versions(Bucket="random", Prefix=at["Key"])
                if entries := page.get("Versions", []) + page.get("DeleteMarkers", []):
                    s3.delete_object(**at, VersionId=dice.choice(entries)["VersionId"])
            else:
                s3.put_object_legal_hold(**at, LegalHold={"Status": "ON" if kind == "hold" else "OFF"})


def random_site_traffic(case):
    """After random requests at three sites, with partitions, kills and a restore, no site differs from another."""
    sites = joined(case, "eu", "us", "ap")
    sites[0].s3.create_bucket(Bucket="random", ObjectLockEnabledForBucket=True)
    settled(*sites)

    count = OPERATIONS_FULL if case.args.full else OPERATIONS
    traffic = Traffic(sites, count)
    dice = random.Random(count)
    restore = back_up(sites[0])

    for first in range(0, count, OPERATIONS_PER_FAULT):
        site = dice.choice(sites)
        if first == 2 * OPERATIONS_PER_FAULT:
            restore()
            for other in sites[1:]:
                sites[0].cli("remote", "resume", other.name)
        elif dice.random() < 0.1:
            site.kill()
            site.start()
        else:
            dice.choice([partition, heal, heal])(site)
        each(traffic.request, range(first, first + OPERATIONS_PER_FAULT))

    heal(*sites)
    settled(*sites)
    last_ms = max(version.modified_ms for version in versions(sites[0], "random"))
    eventually(lambda: agree_since(sites[0], last_ms), "the agreement")

    listed = versions(sites[0], "random")
    check(len(listed) > count // 20, f"only {len(listed)} versions remain")
    for site in sites[1:]:
        equal(versions(site, "random"), listed, f"the versions at {site.name}")
    sites[0].cli("replication", "verify", "random")


def recovery_without_data(case):
    """A site whose disk has failed refuses to recover its deleted versions, so that the other site can."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    written = put(eu, "report", b"x" * 100_000)
    settled(*sites)
    erase(eu, written)
    settled(*sites)

    us.kill()
    disk = Path(us.folder, "disk-1")
    disk.rename(disk.with_name("unmounted"))
    us.start()
    us.refuses("site", "recover", BUCKET, saying=["1 version(s) were left", "cannot reach their data"])

    equal(eu.cli("site", "recover", BUCKET)["recovered"], 1, "the recovery at the other site")
    equal(read(eu, "report"), b"x" * 100_000, "the recovered object")
