"""Cases about what travels: objects of every kind, their attributes, and deletions."""

import base64
import datetime

from case import (
    equal, eventually, fill, keys, mark_beyond, put, read_all, refused, rules, same_lists, same_object, set_rules, status_of, versions,
)
from cluster import BUCKET
from harness import MIB, ODD_KEYS, check, payload, same

# The AWS CLI's size of parts.
PART_BYTES = 8 * MIB
# Keys that a URL would not keep as they are.
PATH_KEYS = ["a/../b", "b", "./c", "..", "//", "d//", "folder/", " lead and trail ", "back\\slash", "new\nline"]
# The brake lets 1,000 markers go in any hour, and a third more since keys are not spread evenly over shards.
DELETED, DELETED_FULL = 1500, 10_000


def tags_of(region, key, bucket=BUCKET, **request):
    return {tag["Key"]: tag["Value"] for tag in region.s3.get_object_tagging(Bucket=bucket, Key=key, **request)["TagSet"]}


def set_tags(region, key, tags, **request):
    region.s3.put_object_tagging(Bucket=BUCKET, Key=key, Tagging={"TagSet": [{"Key": name, "Value": value} for name, value in tags.items()]}, **request)


def copies(case):
    """What the AWS CLI uploads is pending, then completed, and the same in the other region, part by part."""
    eu, us = case.one_way()
    aws_eu, aws_us = case.aws(eu), case.aws(us)
    contents = {"small": payload(4096), "large": payload(100 * MIB)}
    for key, content in contents.items():
        aws_eu.lane.write(f"up/{key}", content)
    eu.cli("remote", "pause", "us")
    aws_eu.s3("cp", aws_eu.lane.path("up"), f"s3://{BUCKET}/", "--recursive", "--metadata", "camera=x100", "--cache-control", "max-age=60")
    for key in contents:
        set_tags(eu, key, {"album": "rome"})
    equal(aws_eu.api("head-object", "--bucket", BUCKET, "--key", "large")["ReplicationStatus"], "PENDING", "the status while paused")
    equal(status_of(eu, "small"), "PENDING", "the status while paused")
    eu.cli("remote", "resume", "us")
    eu.wait()
    for key, content in contents.items():
        there = same_object(eu, us, key, content)
        equal((status_of(eu, key), there["ReplicationStatus"]), ("COMPLETED", "REPLICA"), f"the status of {key}")
        equal((there["Metadata"], there["CacheControl"], tags_of(us, key)), ({"camera": "x100"}, "max-age=60", {"album": "rome"}), key)
    here, there = (aws.api("head-object", "--bucket", BUCKET, "--key", "large", "--part-number", "3") for aws in (aws_eu, aws_us))
    equal(there, {**here, "ReplicationStatus": "REPLICA"}, "the third part")
    same_object(eu, us, "large", contents["large"][2 * PART_BYTES : 3 * PART_BYTES], PartNumber=3)
    equal(versions(us), versions(eu), "the versions")


def deletions(case):
    """A delete marker travels if the rule says so. The deletion of a version never does."""
    eu, us = case.pair()
    aws = case.aws(eu)
    set_rules(eu, rules(markers="Disabled"))
    written = dict(put(eu, key, key.encode()) for key in ("hidden-here", "hidden-everywhere", "removed-here"))
    aws.s3("rm", f"s3://{BUCKET}/hidden-here")
    eu.wait()
    set_rules(eu, rules(markers="Enabled"))
    aws.s3("rm", f"s3://{BUCKET}/hidden-everywhere")
    aws.api("delete-object", "--bucket", BUCKET, "--key", "removed-here", "--version-id", written["removed-here"])
    eu.wait()
    equal(keys(eu), [], "the objects in eu")
    equal(keys(us), ["hidden-here", "removed-here"], "the objects in us")
    read_all(us, {(key, version_id): key.encode() for key, version_id in written.items()})
    here, there = ([version for version in versions(region) if version.key == "hidden-everywhere"] for region in (eu, us))
    equal(there, here, "the version and its marker")
    eu.refuses("replication", "verify", BUCKET, saying=["removed-here"])


def mass_deletion(case):
    """Only a part of a mass deletion travels until an operator releases the rest, and no version is lost by it."""
    eu, us = case.one_way()
    contents = fill(eu, "photos", DELETED_FULL if case.args.full else DELETED)
    eu.wait()
    case.aws(eu).s3("rm", "--recursive", "--quiet", f"s3://{BUCKET}/")
    listed = versions(eu)
    left_out = mark_beyond(us, max(version.modified_ms for version in listed))
    status, left = eu.sending(), keys(us)
    check(0 < len(left) < len(contents), f"us lists {len(left)} of {len(contents)} objects")
    equal((status["held"], left_out), (len(left), len(left)), "the markers that are held, and that the mark excepts")
    check("allow-deletions" in status["note"], f"the status does not say what to do: {status}")
    eu.refuses("replication", "wait", BUCKET)
    eu.cli("replication", "release", BUCKET)
    eu.wait()
    equal(keys(us), [], "the objects in us")
    equal(versions(us), listed, "the versions in us")
    read_all(us, contents)


def odd_objects(case):
    """Odd keys, metadata beyond ASCII, empty objects, copies and every kind of checksum arrive as they are."""
    eu, us = case.one_way()
    contents = {key: key.encode() for key in [*ODD_KEYS.values(), *PATH_KEYS]} | {"empty": b""}
    written = [put(eu, key, content) for key, content in contents.items()]
    headers = {
        "ContentType": "text/x-odd; charset=utf-8", "ContentEncoding": "gzip", "ContentLanguage": "de", "ContentDisposition": 'inline; filename="a b"',
        "Expires": datetime.datetime(2040, 1, 1), "Metadata": {"empty": "", "spaces": "a  b"}, "Tagging": "st%C3%A4dte=k%C3%B6ln%20%2B%20bonn&empty=",
    }
    for algorithm in ("CRC32", "SHA1", "SHA256"):
        contents[algorithm] = payload(70_000, algorithm)
        written.append(put(eu, algorithm, contents[algorithm], ChecksumAlgorithm=algorithm, **headers))
    contents["copy"] = contents["SHA1"]
    written.append(("copy", eu.s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/SHA1")["VersionId"]))
    # boto3 sends no metadata beyond ASCII.
    contents["title"], title = b"text", "Köln 日本"
    eu.curl("PUT", f"{BUCKET}/title", "--header", f"x-amz-meta-title: {title}", "--data-binary", "text")
    written.append(("title", eu.s3.head_object(Bucket=BUCKET, Key="title")["VersionId"]))
    eu.wait()
    there = {key: same_object(eu, us, key, content) for key, content in contents.items()}
    equal(there["title"]["Metadata"], {"title": f"=?UTF-8?B?{base64.b64encode(title.encode()).decode()}?="}, "metadata beyond ASCII")
    equal(tags_of(us, "copy"), {"städte": "köln + bonn", "empty": ""}, "tags beyond ASCII")
    written += [(key, eu.s3.delete_object(Bucket=BUCKET, Key=key)["VersionId"]) for key in PATH_KEYS]
    eu.wait()
    same_lists(eu, us, written)
    eu.cli("replication", "verify", BUCKET)


def encryption(case):
    """What is encrypted here is encrypted there."""
    eu, us = case.one_way()
    content = payload(200_000)
    put(eu, "cluster's key", content, ServerSideEncryption="AES256")
    parts = [payload(5 * MIB, 1), payload(1000, 2)]
    put_parts(eu, "in parts", parts, ServerSideEncryption="AES256")
    equal(mark_beyond(us, max(version.modified_ms for version in versions(eu))), 0, "what the mark excepts")
    for key, expected in (("cluster's key", content), ("in parts", b"".join(parts))):
        equal(same_object(eu, us, key, expected)["ServerSideEncryption"], "AES256", f"the encryption of {key}")
    equal(keys(us), ["cluster's key", "in parts"], "the objects in us")


def named_keys(case):
    """What a named key encrypts gets the key of its rule there, or the one of the same name, and waits while that is missing."""
    eu, us = case.one_way()
    for region, name in ((eu, "pay"), (us, "pay-us")):
        region.cli("encryption", "key", "create", name)
    content, parts = payload(200_000), [payload(5 * MIB, 1), payload(1000, 2)]
    named = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "pay"}
    put(eu, "same name", content, **named)
    eventually(lambda: eu.sending()["parked"] == 1, "the refusal")
    check("encryption key create" in eu.sending()["note"], f"the status does not say what to do: {eu.sending()}")
    us.cli("encryption", "key", "create", "pay")
    eu.cli("replication", "retry", BUCKET)
    eventually(lambda: keys(us), "the second try")
    destination = {"Bucket": f"arn:aws:s3:::{BUCKET}", "EncryptionConfiguration": {"ReplicaKmsKeyID": "alias/pay-us"}}
    set_rules(eu, rules(Destination=destination, SourceSelectionCriteria={"SseKmsEncryptedObjects": {"Status": "Enabled"}}))
    put_parts(eu, "in parts", parts, **named)
    put(eu, "plain", content)
    eu.wait()
    for key, expected, key_id in (("same name", content, "pay"), ("in parts", b"".join(parts), "alias/pay-us"), ("plain", content, None)):
        answer = us.s3.get_object(Bucket=BUCKET, Key=key)
        same(answer["Body"].read(), expected, key)
        equal(answer.get("SSEKMSKeyId"), key_id, f"the key of {key}")


def object_lock(case):
    """Locks travel and are kept there. Later changes follow."""
    eu, us = case.pair()
    for region in (eu, us):
        region.s3.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
    eu.replicate(us, bucket="vault")
    today = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0)
    soon, first, later = (today + datetime.timedelta(days) for days in (1, 10, 20))
    locked = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": first}
    written = dict(put(eu, key, b"x", "vault", **locked) for key in ("extended", "shortened"))
    written.update([put(eu, "lifted", b"x", "vault", ObjectLockLegalHoldStatus="ON"), put(eu, "held later", b"x", "vault")])
    eu.wait("vault")
    for key in written:
        same_object(eu, us, key, b"x", "vault")
    eu.s3.put_object_retention(Bucket="vault", Key="extended", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": later})
    eu.s3.put_object_retention(Bucket="vault", Key="shortened", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": soon}, BypassGovernanceRetention=True)
    eu.s3.put_object_legal_hold(Bucket="vault", Key="lifted", LegalHold={"Status": "OFF"})
    eu.s3.put_object_legal_hold(Bucket="vault", Key="held later", LegalHold={"Status": "ON"})
    eu.wait("vault")
    there = {key: us.s3.head_object(Bucket="vault", Key=key) for key in written}
    equal([there[key].get("ObjectLockRetainUntilDate") for key in ("extended", "shortened")], [later, soon], "the retentions in us")
    equal([there[key].get("ObjectLockLegalHoldStatus") == "ON" for key in ("lifted", "held later")], [False, True], "the holds in us")
    del written["lifted"]
    for key, version_id in written.items():
        with refused("AccessDenied"):
            us.s3.delete_object(Bucket="vault", Key=key, VersionId=version_id)


def later_tags(case):
    """Tags that change after a version has arrived follow it, and make no new version."""
    eu, us = case.both_ways()
    former, newest = (put(eu, "report", content, Tagging="state=draft") for content in (b"1", b"2"))
    eu.wait()
    eu.line.cut()
    for state in ("read", "final"):
        set_tags(eu, "report", {"state": state}, VersionId=former[1])
    eu.s3.delete_object_tagging(Bucket=BUCKET, Key="report")
    equal(status_of(eu, "report"), "PENDING", "the status while tags wait")
    eu.line.heal()
    eu.wait()
    equal([tags_of(us, key, VersionId=version_id) for key, version_id in (former, newest)], [{"state": "final"}, {}], "the tags in us")
    same_lists(eu, us, [former, newest])


def existing(case):
    """Versions from before the rule travel on request, with their ids and in their order: `null` too."""
    eu, us = case.pair(versioned=False)
    contents = fill(eu, "unversioned", 20)
    for region in (eu, us):
        region.make_versioned()
    contents |= fill(eu, "unversioned", 10) | fill(eu, "versioned", 20) | fill(eu, "versioned", 10)
    markers = [(key, eu.s3.delete_object(Bucket=BUCKET, Key=key)["VersionId"]) for key in ("unversioned/00019", "versioned/00000")]
    eu.replicate(us, "--existing", "--dry-run")
    equal(eu.cli("replication", "status")["links"], [], "the links after a dry run")
    eu.replicate(us)
    new = fill(eu, "unversioned", 5)
    eu.wait()
    equal(sorted((version.key, version.id) for version in versions(us)), sorted(new), "the versions in us without --existing")
    eu.refuses("replication", "verify", BUCKET)
    eu.replicate(us, "--existing")
    eu.wait()
    equal(eu.sending()["existing"], "done", "the status of existing objects")
    same_lists(eu, us, [*contents, *new, *markers])
    equal(keys(us), keys(eu), "the objects in us")
    read_all(us, contents | new)
    eu.cli("replication", "verify", BUCKET)


def put_parts(region, key, parts, **request):
    upload = {"Bucket": BUCKET, "Key": key}
    upload["UploadId"] = region.s3.create_multipart_upload(**upload, **request)["UploadId"]
    sent = [{"PartNumber": number, "ETag": region.s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"]} for number, part in enumerate(parts, 1)]
    return key, region.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": sent}).get("VersionId", "null")


def cut_transfer(case):
    """An object in parts whose transfer is cut shows nothing of itself, and goes on where it was."""
    eu, us = case.one_way()
    parts = [payload(5 * MIB, number) for number in range(16)]
    size_bytes = sum(map(len, parts))
    eu.line.cut(after_bytes=size_bytes * 9 // 10)
    written = put_parts(eu, "film", parts)
    eventually(eu.line.is_cut, "the cut")
    equal((versions(us), status_of(eu, "film")), ([], "PENDING"), "the versions in us and the status in eu")
    before_bytes = eu.line.carried_bytes()
    eu.line.heal()
    eu.wait()
    again_bytes = eu.line.carried_bytes() - before_bytes
    check(again_bytes < size_bytes * 3 // 4, f"after the cut {again_bytes} of {size_bytes} bytes were sent")
    same_object(eu, us, "film", b"".join(parts))
    same_lists(eu, us, [written])
    equal(us.s3.list_multipart_uploads(Bucket=BUCKET).get("Uploads", []), [], "the uploads that are left in us")
