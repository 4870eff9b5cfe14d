"""Cases about changes that must not stay in the backlog, and versions that must not enter it."""

from case import each, equal, eventually, fill, keys, put, refused, rules, same_object, set_rules, status_of
from cluster import BUCKET
from harness import MIB, check, find, payload, same

CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
# The mass-deletion guard allows 655 deletions per hour in each of two shards.
MANY_DELETIONS = 700
ARCHIVE = '\n[backends.deep]\nkind = "disk"\npath = "deep"\nacts_as = "DEEP_ARCHIVE"\nrestore_seconds = 1\n'


def delete_all(region, written):
    """Adds a delete marker to each key that `fill` has written."""
    objects = [{"Key": key} for key, _ in written]
    for start in range(0, len(objects), 500):
        answer = region.s3.delete_objects(Bucket=BUCKET, Delete={"Objects": objects[start : start + 500]})
        equal(answer.get("Errors", []), [], "the errors of DeleteObjects")


def failed(region):
    return region.cli("replication", "failed", BUCKET)["versions"]


def temporary_files(case):
    """Neither a lock file nor short-lived keys trip the mass-deletion guard."""
    eu, us = case.one_way()
    kept = fill(eu, "kept", 5)

    def lock_and_unlock(_):
        put(eu, "job.lock", b"taken")
        eu.s3.delete_object(Bucket=BUCKET, Key="job.lock")

    each(lock_and_unlock, range(MANY_DELETIONS))

    # Each shard's hour starts with its first deletion.
    delete_all(eu, fill(eu, "first", 40))
    delete_all(eu, fill(eu, "tmp", 2 * MANY_DELETIONS))

    equal(eu.sending()["held"], 0, "the blocked delete markers")
    eu.wait()
    equal(keys(us), sorted(key for key, _ in kept), "the objects in us")


def deletions_free_quota(case):
    """Deletions pass more than a page of writes that a full quota refuses, and those writes follow."""
    eu, us = case.one_way()
    old = fill(eu, "old", 700)
    eu.wait()
    us.cli("bucket", "quota", BUCKET, "--objects", len(old))
    new = fill(eu, "new", 500)
    eventually(lambda: "quota" in eu.sending()["note"].lower(), "the reason")

    delete_all(eu, old)
    eu.wait()
    equal(keys(us), sorted(key for key, _ in new), "the objects in us")


def put_sealed_parts(region, key, parts):
    upload = {"Bucket": BUCKET, "Key": key, **CUSTOMER_KEY}
    upload["UploadId"] = region.s3.create_multipart_upload(**upload)["UploadId"]
    sent = [
        {"PartNumber": number, "ETag": region.s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"]}
        for number, part in enumerate(parts, 1)
    ]
    region.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": sent})


def customer_keys(case):
    """SSE-C objects arrive encrypted, open only with their key, and are repaired from the other region."""
    eu, us = case.one_way()
    us.cli("bucket", "compression", BUCKET, "--on")
    contents = {"empty": b"", "small": b"secret " * 100, "large": b"secret " * 400_000}
    for key, content in contents.items():
        put(eu, key, content, **CUSTOMER_KEY)
    parts = [payload(5 * MIB, 1), payload(1000, 2)]
    put_sealed_parts(eu, "in parts", parts)
    contents["in parts"] = b"".join(parts)
    eu.wait()

    for key, content in contents.items():
        same_object(eu, us, key, content, **CUSTOMER_KEY)
    same_object(eu, us, "large", contents["large"][70_000:70_100], Range="bytes=70000-70099", **CUSTOMER_KEY)
    with refused("InvalidRequest"):
        us.s3.get_object(Bucket=BUCKET, Key="small")
    with refused("InvalidRequest", "did not match"):
        us.s3.get_object(Bucket=BUCKET, Key="small", SSECustomerAlgorithm="AES256", SSECustomerKey="x" * 32)

    blobs = [path for path in find(us.folder, "disk-1/blobs/w/**/*") if path.is_file()]
    check(all(b"secret secret" not in path.read_bytes() for path in blobs), "us stores plain text")
    us.cli("verify")
    eu.cli("replication", "switchover", BUCKET, "--to", "us", "--hold", "0s")

    (large,) = [path for path in blobs if 2 * MIB < path.stat().st_size < 3 * MIB]
    with open(large, "r+b") as file:
        file.seek(MIB)
        file.write(bytes(100))
    us.refuses("verify")
    eventually(lambda: us.run_worker("repair") or us.attempt("verify").returncode == 0, "the repair")
    same(
        us.s3.get_object(Bucket=BUCKET, Key="large", **CUSTOMER_KEY)["Body"].read(),
        contents["large"],
        "the repaired object",
    )


def failed_versions(case):
    """Failed versions are listed with their reasons. None of them expires while a region may still accept it."""
    eu, us = case.one_way()
    default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    blocking = {**default, "BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}
    us.s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [blocking]})
    eu.cli("encryption", "key", "create", "only-here")
    equal(failed(eu), [], "the failed versions")

    # More than one page of the admin API.
    written = each(lambda number: put(eu, f"own/{number:03}", b"secret", **CUSTOMER_KEY), range(520))
    named = put(eu, "own/00-named", b"secret", ServerSideEncryption="aws:kms", SSEKMSKeyId="only-here")
    eventually(lambda: eu.sending()["parked"] == len(written) + 1, "the failures")
    listed = failed(eu)
    equal([(version["key"], version["version"]) for version in listed], [named, *written], "the failed versions")
    check("only-here" in listed[0]["reason"] and "SSE-C" in listed[1]["reason"], f"the reasons: {listed[:2]}")
    eu.refuses("replication", "failed", BUCKET, "--to", "nowhere", saying=["nowhere"])

    rule = {
        "ID": "all",
        "Status": "Enabled",
        "Filter": {"Prefix": "own/00"},
        "Expiration": {"Date": "2020-01-01T00:00:00Z"},
    }
    put(eu, "own/00-plain", b"x")
    eventually(lambda: status_of(eu, "own/00-plain") == "COMPLETED", "the replication of the plain object")
    eu.s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})
    eventually(lambda: "own/00-plain" not in keys(eu), "the expiration")
    eu.run_worker("lifecycle")
    equal(keys(eu), [key for key, _ in [named, *written]], "the objects that remain")


def kms_objects_stay(case):
    """With SseKmsEncryptedObjects Disabled, neither new nor existing SSE-KMS objects leave the region."""
    eu, us = case.pair()
    for region in (eu, us):
        region.cli("encryption", "key", "create", "health")
    named = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "health"}

    def write(prefix):
        put(eu, f"{prefix}/record", b"stays", **named)
        put(eu, f"{prefix}/plain", b"goes", ServerSideEncryption="AES256")

    write("existing")
    criteria = {"SseKmsEncryptedObjects": {"Status": "Disabled"}}
    set_rules(eu, rules(SourceSelectionCriteria=criteria, ExistingObjectReplication={"Status": "Enabled"}))
    write("new")
    eu.wait()

    equal(keys(us), ["existing/plain", "new/plain"], "the objects in us")
    equal(status_of(eu, "new/record"), None, "the replication status")
    eu.cli("replication", "verify", BUCKET)


def packed_replicas(case):
    """Small replicas that a rule sends to an archive are stored in packs, and can be restored from there."""
    eu, us = case.pair()
    us.configure("", ARCHIVE)
    us.cli("bucket", "packing", BUCKET, "--on")
    us.cli("archive", "rules", BUCKET, "--allow")
    eu.replicate(us, "--tier", "deep")

    contents = {f"small/{number}": payload(20_000, number) for number in range(100)}
    contents["large"] = payload(2 * MIB)
    each(lambda key: put(eu, key, contents[key]), contents)
    eu.wait()

    def is_archived(key):
        return us.s3.head_object(Bucket=BUCKET, Key=key).get("StorageClass") == "DEEP_ARCHIVE"

    check(is_archived("large"), "a large replica was not written directly to the archive")
    eventually(lambda: all(each(is_archived, contents)), "the move to the archive")
    blobs = [path for path in find(us.folder, "deep/blobs/w/**/*") if path.is_file()]
    check(0 < len(blobs) < len(contents) / 5, f"{len(contents)} replicas are {len(blobs)} blobs in the archive")

    us.s3.restore_object(Bucket=BUCKET, Key="small/7", RestoreRequest={"Days": 1})
    eventually(lambda: "false" in us.s3.head_object(Bucket=BUCKET, Key="small/7").get("Restore", ""), "the restore")
    same(us.s3.get_object(Bucket=BUCKET, Key="small/7")["Body"].read(), contents["small/7"], "a restored replica")
