"""Cases in which a replication target at MinIO must follow the current version of each key."""

from botocore.exceptions import ClientError

import servers
from case import each, equal, eventually, fill, put, refused, rules, set_rules
from cluster import BUCKET, REGION
from harness import check

CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
# The mass-deletion guard allows 655 deletions per hour in each of two shards.
MASS_DELETION = 1500


def new_target(case):
    store = servers.minio(case)
    target = store.new_bucket("replica")
    target.enable_versioning()
    return store, target


def replicate(case, region, store, target):
    """Makes a region replicate to MinIO. Returns the line between them."""
    line = case.line_to(store)
    key = [
        "--access-key",
        store.endpoint.access_key,
        "--secret-key-file",
        region.file("secret", store.endpoint.secret_key),
    ]
    region.cli("remote", "set", "minio", "--url", line.url, "--s3-region", REGION, *key)
    region.cli("bucket", "replicate", BUCKET, "--to", "minio", "--as", target.name)
    return line


def one_sender(case):
    here = case.region("here")
    here.make_versioned()
    store, target = new_target(case)
    replicate(case, here, store, target)
    return here, target


def current(target, key):
    try:
        return target.read(key)
    except ClientError as error:
        if error.response["Error"]["Code"] != "NoSuchKey":
            raise
        return None


def history(target, key):
    """The contents of a key's versions at the target, oldest first."""
    listed = target.s3.list_object_versions(Bucket=target.name, Prefix=key).get("Versions", [])
    return [
        target.s3.get_object(**target.address(key), VersionId=one["VersionId"])["Body"].read()
        for one in reversed(listed)
    ]


def delete(region, key, version_id=None):
    """Returns the ID of the marker or version."""
    version = {"VersionId": version_id} if version_id else {}
    return region.s3.delete_object(Bucket=BUCKET, Key=key, **version)["VersionId"]


def minio_two_senders(case):
    """A late write does not revive a key that another region has deleted, and no version is stored twice."""
    eu, us = case.both_ways()
    store, target = new_target(case)
    line = replicate(case, eu, store, target)
    replicate(case, us, store, target)

    def settle():
        for region in (eu, us, eu):
            region.wait()

    settle()
    put(eu, "key", b"first")
    settle()
    equal(history(target, "key"), [b"first"], "the versions at MinIO")

    for one in (line, eu.line, us.line):
        one.cut()
    put(eu, "key", b"second")
    marker = delete(us, "key")
    eventually(lambda: current(target, "key") is None, "the deletion")
    line.heal()
    eventually(lambda: current(target, "key") == b"second", "the late write")

    eu.line.heal()
    us.line.heal()
    settle()
    equal(current(target, "key"), None, "the deleted key at MinIO")

    us.cli("bucket", "replicate", BUCKET, "--to", "minio", "--stop")
    delete(us, "key", marker)
    settle()
    equal(current(target, "key"), b"second", "an undelete in a region without a rule for MinIO")
    put(us, "key", b"third")
    settle()
    equal(current(target, "key"), b"third", "a write of a region without a rule for MinIO")


def minio_operator_rule(case):
    """A bucket's owner can replace and delete other rules, but not the rule for MinIO."""
    eu, _ = case.pair()
    store, target = new_target(case)
    replicate(case, eu, store, target)

    def remotes():
        return sorted(link["remote"] for link in eu.cli("replication", "status")["links"])

    set_rules(eu, rules())
    equal(remotes(), ["minio", "us"], "the remotes after PutBucketReplication")
    shown = eu.s3.get_bucket_replication(Bucket=BUCKET)["ReplicationConfiguration"]
    set_rules(eu, shown)
    equal(
        eu.s3.get_bucket_replication(Bucket=BUCKET)["ReplicationConfiguration"], shown, "the rules that were put back"
    )

    with refused("InvalidArgument", "operator"):
        set_rules(eu, rules(ID=f"minio/{target.name}"))
    with refused("AccessDenied", "operator"):
        set_rules(eu, {**shown, "Rules": [{**rule, "Status": "Disabled"} for rule in shown["Rules"]]})

    eu.s3.delete_bucket_replication(Bucket=BUCKET)
    equal(remotes(), ["minio"], "the remotes after DeleteBucketReplication")
    with refused("AccessDenied", "--stop"):
        eu.s3.delete_bucket_replication(Bucket=BUCKET)

    put(eu, "key", b"content")
    eu.wait()
    equal(current(target, "key"), b"content", "the replica")


def minio_customer_key(case):
    """An SSE-C object fails with its reason. Once it is deleted, a switchover succeeds."""
    here, _ = one_sender(case)
    put(here, "own", b"secret", **CUSTOMER_KEY)
    (failed,) = eventually(lambda: here.cli("replication", "failed", BUCKET)["versions"], "the failure")
    check(failed["key"] == "own" and "SSE-C" in failed["reason"], f"the failed version: {failed}")

    delete(here, "own")
    here.cli("replication", "retry", BUCKET)
    here.cli("replication", "switchover", BUCKET, "--to", "minio", "--hold", "0s")


def minio_removals(case):
    """After a version or marker is removed by its ID, MinIO serves the current version, and keeps all others."""
    here, target = one_sender(case)

    def write(key, *contents):
        ids = []
        for content in contents:
            ids.append(put(here, key, content)[1])
            here.wait()
        return ids

    _, bad = write("rolled-back", b"good", b"bad")
    old, _ = write("pruned", b"old", b"new")
    write("undeleted", b"content")
    marker = delete(here, "undeleted")
    write("deleted-again", b"first")
    delete(here, "deleted-again")
    (above_marker,) = write("deleted-again", b"second")
    purged = write("purged", b"first", b"second")

    # All removals of a key are then waiting at the same time.
    here.cli("remote", "pause", "minio")
    removed = [("rolled-back", bad), ("pruned", old), ("undeleted", marker), ("deleted-again", above_marker)]
    for key, version_id in [*removed, ("purged", purged[1]), ("purged", purged[0])]:
        delete(here, key, version_id)
    here.cli("remote", "resume", "minio")
    here.wait()

    for key, expected, versions in (
        ("rolled-back", b"good", [b"good", b"bad", b"good"]),
        ("pruned", b"new", [b"old", b"new"]),
        ("undeleted", b"content", [b"content", b"content"]),
        ("deleted-again", None, [b"first", b"second"]),
        ("purged", None, [b"first", b"second"]),
    ):
        equal((current(target, key), history(target, key)), (expected, versions), f"{key} at MinIO")
    here.cli("replication", "verify", BUCKET)


def minio_mass_removal(case):
    """Removing many versions by ID hides only a part of them at MinIO, until an operator allows the rest."""
    here, target = one_sender(case)
    written = fill(here, "photos", MASS_DELETION)
    here.wait()

    each(lambda version: delete(here, *version), written)
    eventually(lambda: not here.sending()["waiting"], "the deletions that are allowed")
    left = len(target.sizes())
    check(0 < left < MASS_DELETION, f"MinIO lists {left} of {MASS_DELETION} objects")
    equal(here.sending()["held"], left, "the blocked deletions")

    here.cli("replication", "allow-deletions", BUCKET)
    here.wait()
    equal(target.sizes(), {}, "the objects at MinIO")
    equal(
        sum(len(page.get("Versions", [])) for page in target.pages("list_object_versions")),
        MASS_DELETION,
        "its versions",
    )
