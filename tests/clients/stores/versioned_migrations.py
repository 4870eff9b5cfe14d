"""Migrations of versioned and locked buckets from MinIO and SeaweedFS."""

import datetime
import os
import re
import threading

import estate
import servers
import stores
from case import each, equal, eventually, refused
from cluster import BUCKET
from estate import go_home, move_line, own, until_custody, until_problem
from harness import check
from locations import Bucket
from mishaps import restore
from stores import HERE
from trial import Route, Trial


def set_versioning(bucket, status):
    bucket.s3.put_bucket_versioning(Bucket=bucket.name, VersioningConfiguration={"Status": status})


def share(case, store, source, url=None):
    """A new node that shares the bucket, and that bucket as its clients see it."""
    trial = Trial(case, "here", store, Route(url or store.endpoint.url), 0)
    trial.here.cli(*trial.adopt_line(source), "--mode", "shared")
    return trial.here, Bucket(trial.here.s3, HERE)


def history(bucket):
    """The versions and delete markers. With one entry per page, they are in one common order."""
    paginator = bucket.s3.get_paginator("list_object_versions")
    pages = list(paginator.paginate(Bucket=bucket.name, PaginationConfig={"PageSize": 1}))
    entries = [entry for page in pages for kind in ("Versions", "DeleteMarkers") for entry in page.get(kind, [])]
    return [[entry.get(name) for name in ("Key", "VersionId", "IsLatest", "LastModified", "ETag")] for entry in entries]


def version(bucket, key, version_id):
    return {**bucket.address(key), "VersionId": version_id}


def read(bucket, key, version_id):
    response = bucket.s3.get_object(**version(bucket, key, version_id))
    equal(response["VersionId"], version_id, "the version ID of a response")
    return response["Body"].read()


def finish(here):
    here.cli(*move_line())
    warning = here.cli("adopt", "finish", HERE)["warning"]
    check("not proven" in warning, f"the warning is {warning!r}")
    eventually(lambda: not estate.status(here), "the end of the migration")


def write_history(source):
    """Returns the ID of the oldest version of `doc`, whose null version is in the middle."""
    set_versioning(source, "Enabled")
    oldest = source.write("doc", b"oldest", Tagging="age=old")["VersionId"]
    set_versioning(source, "Suspended")
    source.write("doc", b"null")
    set_versioning(source, "Enabled")
    source.s3.delete_object(**source.address("doc"))
    source.write("doc", b"newest")
    return oldest


def minio_versions(case):
    """IDs, order, dates and tags survive a rollback, writes during indexing, the move and replication."""
    store = servers.minio(case)
    source = store.new_bucket("source")
    oldest = write_history(source)
    hidden = [source.write("photo/thumb", body)["VersionId"] for body in (b"old", b"new")]
    deep = [source.write("photo/a/deep", body)["VersionId"] for body in (b"old", b"new")]
    source.write("photo/folder/", b"")
    source.write("photo", b"photo")
    erased = source.write("erased", b"erased")["VersionId"]

    witness = stores.Witness(case, store)
    here, bucket = share(case, store, source, witness.endpoint.url)
    own(here).cli(*move_line())
    go_home(here)

    # The listing waits, so the rows must follow writes that it does not have.
    listed, written = threading.Event(), threading.Event()

    def hold_listing(_method, _key, query):
        if "versions" in query and estate.status(here).get("custody") and not listed.is_set():
            listed.set()
            written.wait(20)

    # MinIO lists the uploads of other buckets too.
    source.s3.create_multipart_upload(**store.new_bucket("unrelated").address("abandoned"))
    upload = bucket.address("slow")
    upload["UploadId"] = here.s3.create_multipart_upload(**upload)["UploadId"]

    witness.after = hold_listing
    here.cli("adopt", HERE, "--mode", "own")
    eventually(listed.is_set, "the first listing")
    witness.after = lambda *_: None
    forwarded = bucket.write("doc", b"forwarded")["VersionId"]
    forwarded_hidden = bucket.write("photo/other", b"other")["VersionId"]
    here.s3.delete_object(**version(bucket, "erased", erased))
    written.set()

    until_problem(here, "the cutover waits", upload["UploadId"])
    etag = here.s3.upload_part(**upload, PartNumber=1, Body=b"slow")["ETag"]
    here.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})

    until_custody(here, stage="owned", audit=None, is_versioned=True, keeps_originals=True)
    witness.seen.clear()
    at_source = history(source)
    equal([entry for entry in history(bucket) if entry[0] != "photo/other"], at_source, "the history")
    equal(read(bucket, "doc", "null"), b"null", "the null version before its move")
    equal(read(bucket, "photo/thumb", hidden[0]), b"old", "an unlisted version")
    equal(read(bucket, "photo/a/deep", deep[1]), b"new", "a version that only its own prefix lists")
    equal(bucket.head("photo/folder/")["ContentLength"], 0, "an unlisted folder object")

    direct = source.write("photo/direct", b"direct")["VersionId"]
    with refused("NoSuchKey"):
        here.s3.get_object(**bucket.address("photo/direct"))
    until_custody(here, strays=1)
    here.cli("adopt", "resolve", HERE, "--keep", "source")

    newest = bucket.write("doc", b"written here")["VersionId"]
    here.refuses("adopt", HERE, "--mode", "shared", saying=["changed it since the cutover"])
    here.refuses("adopt", HERE, "--keep-originals=false", saying=["never deletes"])
    here.refuses("adopt", "finish", HERE, saying=["only in the source bucket"])
    finish(here)
    equal({method for method, *_ in witness.seen} - {"GET", "HEAD"}, set(), "writes to the source after the cutover")

    expected = {
        ("doc", oldest): b"oldest",
        ("doc", forwarded): b"forwarded",
        ("photo/other", forwarded_hidden): b"other",
        ("photo/thumb", hidden[1]): b"new",
        ("photo/a/deep", deep[0]): b"old",
        ("photo/direct", direct): b"direct",
    }
    equal({name: read(bucket, *name) for name in expected}, expected, "the versions")
    equal(bucket.head("doc")["VersionId"], newest, "the current version")
    tags = here.s3.get_object_tagging(**version(bucket, "doc", oldest))["TagSet"]
    equal(tags, [{"Key": "age", "Value": "old"}], "the tags of a noncurrent version")

    there = case.region("there")
    there.make_versioned(HERE)
    case.connect(here, there)
    here.replicate(there, "--existing", bucket=HERE)
    replica = Bucket(there.s3, HERE)
    eventually(lambda: history(replica) == history(bucket), "the same history in another region")
    equal(read(replica, "doc", oldest), b"oldest", "a replica by its source's ID")

    for _ in range(2):
        there.s3.delete_object(**version(replica, "doc", oldest))
    with refused("NoSuchVersion"):
        read(replica, "doc", oldest)
    with refused("InvalidArgument"):
        there.s3.list_object_versions(Bucket=HERE, KeyMarker="doc", VersionIdMarker="8" * 32)


def minio_versions_restored(case):
    """After a restore, the copies of earlier moves are kept, and salvage takes none of them for a newer version."""
    store = servers.minio(case)
    source = store.new_bucket("source")
    set_versioning(source, "Enabled")
    for key, body in (("doc", b"old"), ("doc", b"new"), ("deleted", b"deleted")):
        source.write(key, body)
    source.s3.delete_object(**source.address("deleted"))

    here, bucket = share(case, store, source)
    backup = os.path.join(here.folder, "backup")
    sealed = here.file("passphrase", "correct horse battery staple")
    own(here).cli("backup", "create", backup, "--passphrase-file", sealed)
    here.cli(*move_line())
    restore(here, backup, sealed)

    here.refuses("catalog", "salvage", f"s3://{HERE}/", saying=["move it again"])
    equal(history(bucket), history(source), "the history after the refused salvage")

    own(here).cli(*move_line())
    here.cli("catalog", "salvage", f"s3://{HERE}/", "--replace-older")
    equal(history(bucket), history(source), "the history after the second move")


def write_ahead(bucket, key):
    """Writes a version as a MinIO would whose clock is nine minutes ahead."""
    date = datetime.datetime.now(datetime.UTC) + datetime.timedelta(minutes=9)

    def add_date(request, **_):
        request.headers["x-minio-source-mtime"] = date.strftime("%Y-%m-%dT%H:%M:%SZ")

    bucket.s3.meta.events.register("before-sign.s3.PutObject", add_date)
    bucket.write(key, b"older")
    bucket.s3.meta.events.unregister("before-sign.s3.PutObject", add_date)


def minio_hidden_restored(case):
    """Salvage asks the source about keys that it does not list, and no migrated date hides a client's write."""
    store = servers.minio(case)
    source = store.new_bucket("source")
    set_versioning(source, "Enabled")
    source.s3.put_object(**source.address("photo/thumb"), Body=b"thumb", ContentType="image/png")
    source.write("photo/deleted", b"deleted")
    source.s3.delete_object(**source.address("photo/deleted"))
    source.write("photo", b"hides the others")
    write_ahead(source, "ahead")
    write_ahead(source, "rewritten")

    here, bucket = share(case, store, source)
    backup = os.path.join(here.folder, "backup")
    sealed = here.file("passphrase", "correct horse battery staple")
    own(here)
    bucket.write("ahead", b"newer")
    bucket.write("rewritten", b"newer")
    here.cli("backup", "create", backup, "--passphrase-file", sealed)

    here.s3.head_object(**bucket.address("photo/thumb"))
    here.cli(*move_line())
    bucket.write("rewritten", b"newest")
    bucket.write("photo/deleted", b"overwritten")
    bucket.write("draft", b"written after the cutover")
    here.s3.copy_object(**bucket.address("photo/deleted"), CopySource=bucket.address("draft"))
    restore(here, backup, sealed)
    own(here)

    here.refuses("catalog", "salvage", f"s3://{HERE}/photo/thumb", saying=["move it again"])
    equal(here.s3.head_object(**bucket.address("photo/thumb"))["ContentType"], "image/png", "the hidden object")

    here.refuses("catalog", "salvage", f"s3://{HERE}/ahead", "--replace-older", saying=["the source's clock"])
    here.cli("catalog", "salvage", f"s3://{HERE}/rewritten", "--replace-older")
    equal(here.s3.get_object(**bucket.address("rewritten"))["Body"].read(), b"newest", "the write after the backup")

    # The delete marker is found again now, and gets a later date than both writes.
    salvage = ("catalog", "salvage", f"s3://{HERE}/photo/deleted")
    refusal = here.refuses(*salvage, saying=["which is newer", "--content"])
    here.cli(*salvage, "--content", re.search(r'"content_id": ?"(\w+)"', refusal)[1])
    equal(
        here.s3.get_object(**bucket.address("photo/deleted"))["Body"].read(), b"written after the cutover", "the write"
    )


def minio_clock_ahead(case):
    """In an unversioned bucket, the date of a moved object does not hide a client's write from recovery."""
    store = servers.minio(case)
    source = store.new_bucket("source")
    write_ahead(source, "doc")

    here, bucket = share(case, store, source)
    backup = os.path.join(here.folder, "backup")
    sealed = here.file("passphrase", "correct horse battery staple")
    own(here).cli("backup", "create", backup, "--passphrase-file", sealed)
    bucket.write("doc", b"written after the cutover")
    restore(here, backup, sealed)
    own(here).cli(*move_line())

    equal(here.cli("catalog", "reconcile")["unrecovered"], 1, "the blobs that are marked as not salvaged")
    salvage = ("catalog", "salvage", f"s3://{HERE}/doc", "--replace-older")
    refusal = here.refuses(*salvage, saying=["which is newer", "--content"])
    here.cli(*salvage, "--content", re.search(r'"content_id": ?"(\w+)"', refusal)[1])
    equal(here.s3.get_object(**bucket.address("doc"))["Body"].read(), b"written after the cutover", "the write")


def minio_clock_ahead_unexamined(case):
    """Salvage does not prefer a migrated copy with a later date to a blob that it cannot examine."""
    store = servers.minio(case)
    source = store.new_bucket("source")
    write_ahead(source, "doc")

    here, bucket = share(case, store, source)
    backup = os.path.join(here.folder, "backup")
    sealed = here.file("passphrase", "correct horse battery staple")
    here.cli("backup", "create", backup, "--passphrase-file", sealed)
    own(here).cli(*move_line())

    # The backup lacks the key of this write.
    here.cli("encryption", "rotate")
    here.cli("encryption", "export", os.path.join(here.folder, "keys"))
    here.stop()
    here.start()
    bucket.write("doc", b"newer", ServerSideEncryption="AES256")

    restore(here, backup, sealed)
    here.cli("unadopt", HERE)
    here.s3.create_bucket(Bucket=HERE)
    here.refuses("catalog", "salvage", f"s3://{HERE}/", saying=["may be in an unexamined blob"])
    with refused("NoSuchKey"):
        bucket.read("doc")


def minio_locks(case):
    """Locks protect a version before its move, a failure to read them protects it too, and changes here last."""
    store = servers.minio(case)
    source = Bucket(store.s3, BUCKET)
    store.s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
    until = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(days=2)
    retention = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until}
    locks = {
        "retained": retention,
        "untouched": retention,
        "held": {"ObjectLockLegalHoldStatus": "ON"},
        "free": {},
        "erased": {},
        "late": {},
    }
    ids = {
        key: source.write(key, b"x", ChecksumAlgorithm="CRC32", **request)["VersionId"]
        for key, request in locks.items()
    }

    rule = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    store.s3.put_object_lock_configuration(Bucket=BUCKET, ObjectLockConfiguration=rule)
    before = history(source)

    witness = stores.Witness(case, store)
    here, bucket = share(case, store, source, witness.endpoint.url)
    named = {key: version(bucket, key, version_id) for key, version_id in ids.items()}
    own(here)
    equal(here.s3.get_object_lock_configuration(Bucket=HERE)["ObjectLockConfiguration"], rule, "the configuration")

    denial = stores.exchange(store.endpoint.host, "GET", f"/{BUCKET}/erased?retention", {}, b"")
    witness.documents[f"retention=&versionId={ids['erased']}"] = denial
    with refused("ServiceUnavailable", "stays protected"):
        here.s3.delete_object(**named["erased"])
    witness.documents.clear()
    here.s3.delete_object(**named["erased"])

    for key in ("retained", "held"):
        with refused("AccessDenied"):
            here.s3.delete_object(**named[key])
    here.s3.put_object_legal_hold(**named["held"], LegalHold={"Status": "OFF"})
    check("ObjectLockLegalHoldStatus" not in bucket.head("held"), "the source's legal hold is still shown")
    bucket.write("new", b"new", ChecksumAlgorithm="CRC32")

    here.cli(*move_line())
    late = version(source, "late", ids["late"])
    store.s3.put_object_legal_hold(**late, LegalHold={"Status": "ON"})
    store.s3.put_object_retention(**late, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": until})

    finish(here)
    late_locks = [bucket.head("late").get(name) for name in ("ObjectLockLegalHoldStatus", "ObjectLockRetainUntilDate")]
    equal(late_locks, ["ON", until], "the locks that were set at the source after the move")
    modes = {key: bucket.head(key).get("ObjectLockMode") for key in ("untouched", "free", "new")}
    equal(modes, {"untouched": "COMPLIANCE", "free": None, "new": "COMPLIANCE"}, "the retention modes")
    equal(bucket.head("untouched")["ObjectLockRetainUntilDate"], until, "the retention date")
    here.s3.delete_object(**named["held"])
    equal((history(source), source.uploads()), (before, []), "the source")


def seaweedfs_versions(case):
    """A small versioned bucket is migrated. Changed settings stop indexing, and a large bucket is refused."""
    store = servers.seaweedfs(case)
    source = store.new_bucket("source")
    # SeaweedFS lists other ETags for an empty or large null version than it serves.
    null_versions = {"doc": b"null", "empty": b"", "large": bytes(9 << 20)}
    for key, body in null_versions.items():
        source.write(key, body)
    set_versioning(source, "Enabled")
    ids = [source.write("doc", body)["VersionId"] for body in (b"1", b"2")]

    witness = stores.Witness(case, store)
    here, bucket = share(case, store, source, witness.endpoint.url)

    def suspend(method, _key, _query):
        """The probe for keys is the last request before indexing."""
        if method == "DELETE":
            set_versioning(source, "Suspended")

    witness.after = suspend
    here.cli("adopt", HERE, "--mode", "own")
    until_problem(here, "settings of the source bucket have changed")
    witness.after = lambda *_: None
    go_home(here)

    # A rollback would delete the only copy of a moved version that the source has lost.
    own(here).cli(*move_line())
    source.s3.delete_object(**version(source, "doc", ids[0]))
    here.cli("adopt", HERE, "--mode", "shared")
    until_problem(here, ids[0], "a rollback would lose it")

    finish(own(here))
    equal([entry[1] for entry in history(bucket)], [ids[1], ids[0], "null", "null", "null"], "the version IDs")
    check({key: read(bucket, key, "null") for key in null_versions} == null_versions, "the null versions differ")
    equal(read(bucket, "doc", ids[0]), b"1", "a noncurrent version")
    equal(here.s3.get_bucket_versioning(Bucket=HERE)["Status"], "Suspended", "the versioning state")

    set_versioning(source, "Enabled")
    each(lambda number: source.write(f"many/{number}", b""), range(1000))
    trial = Trial(case, "large", store, Route(store.endpoint.url), 0)
    trial.here.refuses(*trial.adopt_line(source), "--mode", "own", saying=["more than 1,000 versions"])
