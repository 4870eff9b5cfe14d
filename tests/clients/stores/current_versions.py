"""Cases in which a replication target at MinIO must follow the current version of each key."""

from botocore.exceptions import ClientError

import servers
from case import equal, eventually, put, refused, rules, set_rules
from cluster import BUCKET, REGION
from harness import check

CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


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
    delete(us, "key")
    eventually(lambda: current(target, "key") is None, "the deletion")
    line.heal()
    eventually(lambda: current(target, "key") == b"second", "the late write")

    eu.line.heal()
    us.line.heal()
    settle()
    equal(current(target, "key"), None, "the deleted key at MinIO")

    us.cli("bucket", "replicate", BUCKET, "--to", "minio", "--stop")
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
