"""Cases about a bucket that the cluster owns: its objects leave the store, and go home again."""

import concurrent.futures
import itertools
import os
import pathlib
import threading

import estate
import stores
from case import equal, eventually, keys, refused
from cluster import BUCKET
from estate import DEED, PART_BYTES, bodies, fill_kinds, fill_small, go_home, move_line, own, portraits, until_custody, until_problem
from harness import check, find
from stores import HERE, THERE, adopt_line


def round_trip(case, store, gives_parts=True, unknown=()):
    """`unknown` is what this store does not keep as S3 does."""
    fill_kinds(store.s3, THERE, "go/")
    fill_small(store.s3, THERE, ["stays", "replaced", "deleted", "retagged"])
    before, here = portraits(store.s3, THERE, unknown), own(estate.front(case, store.endpoint))
    equal(portraits(here.s3, HERE, unknown), before, "the owned bucket")
    if not gives_parts:
        here.refuses(*move_line("go/parts"), saying=["copy it onto itself"])
        here.s3.copy_object(Bucket=HERE, Key="go/parts", CopySource=f"{HERE}/go/parts", MetadataDirective="REPLACE")
        before, former = portraits(here.s3, HERE, unknown), before
        equal([one["Body"] for one in before], [one["Body"] for one in former], "the bytes after that copy")
    here.cli(*move_line("go/"))
    until_custody(here, originals=4, remnants=0)
    equal(keys(store, THERE), [DEED, "deleted", "replaced", "retagged", "stays"], "what is left at the store")
    equal(portraits(here.s3, HERE, unknown), before, "the bucket after the move")
    fill_kinds(here.s3, HERE, "new/")
    here.s3.copy_object(Bucket=HERE, Key="replaced", CopySource=f"{HERE}/stays")
    here.s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{HERE}/stays")
    here.s3.delete_objects(Bucket=HERE, Delete={"Objects": [{"Key": "deleted"}, {"Key": DEED}]})
    here.s3.put_object_tagging(Bucket=HERE, Key="retagged", Tagging={"TagSet": [{"Key": "new", "Value": "tag"}]})
    with refused("PreconditionFailed"):
        here.s3.put_object(Bucket=HERE, Key="stays", IfNoneMatch="*")
    now = bodies(here, HERE)
    equal((now["replaced"], "deleted" in now, bodies(here, BUCKET)), (b"stays", False, {"copy": b"stays"}), "copies of an original")
    here.cli("verify")
    changed = portraits(here.s3, HERE, ["LastModified", *unknown])
    go_home(here)
    here.cli("unadopt", HERE)
    equal(portraits(store.s3, THERE, ["LastModified", *unknown]), changed, "the store afterwards")
    equal((portraits(store.s3, THERE, unknown)[-1], DEED in keys(store, THERE)), (before[-1], False), "what never left, and the deed")
    here.cli("verify")


def there_and_back(case):
    """Objects of all kinds leave another node and return. Clients see no change but the dates of what has returned."""
    round_trip(case, stores.node(case))


def back_to_moto(case):
    """The same with moto, which cannot be asked for one part of an object."""
    round_trip(case, stores.moto(case), gives_parts=False, unknown=("ChecksumCRC32", "ChecksumSHA256"))


def leaving(case):
    """A bucket leaves its store for good, and is an ordinary one then. What cannot move is named."""
    store, secret = stores.node(case, tls=True), {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    estate.upload(store.s3, THERE, "many-parts", [PART_BYTES] * 17)
    store.s3.put_object(Bucket=THERE, Key="kms", Body=b"kms", ServerSideEncryption="aws:kms")
    store.s3.put_object(Bucket=THERE, Key="aes", Body=b"aes", ServerSideEncryption="AES256")
    before = portraits(store.s3, THERE)
    store.s3.put_object(Bucket=THERE, Key="sealed", Body=b"sealed", **secret)
    here = own(estate.front(case, store.endpoint))
    here.cli(*move_line("aes"))
    equal(here.s3.head_object(Bucket=HERE, Key="aes").get("ServerSideEncryption"), "AES256", "the encryption after a move")
    here.refuses(*move_line("kms"), saying=["vaultaire encryption export"])
    here.cli("encryption", "export", os.path.join(here.folder, "keys.json"))
    here.refuses(*move_line(), saying=["sealed"])
    here.refuses("adopt", "finish", HERE, saying=["1 of its objects"])
    here.s3.delete_object(Bucket=HERE, Key="sealed")
    here.cli("adopt", "finish", HERE)
    estate.until(here, lambda told: not told, "an ordinary bucket")
    equal(keys(store, THERE), [], "the store")
    store.kill()
    here.make_versioned(HERE)
    equal(portraits(here.s3, HERE), before, "the bucket without its store")
    here.cli("verify")


def kept_originals(case):
    """With --keep-originals the store loses nothing, and the way home writes no bytes."""
    store = stores.node(case)
    fill_small(store.s3, THERE, ["a", "b"])
    before, here = portraits(store.s3, THERE), own(estate.front(case, store.endpoint), "--keep-originals")
    told = here.cli("bucket", "info", HERE)
    equal((told["is_owned"], told["objects"], told["size_bytes"]), (True, 2, 2), "the counts of an owned bucket")
    here.cli(*move_line())
    until_custody(here, originals=0, remnants=2)
    go_home(here)
    equal(portraits(store.s3, THERE), before, "the store, with its dates")
    own(here, "--keep-originals").cli(*move_line())
    store.kill()
    here.cli("adopt", "finish", HERE, "--store-is-gone")
    estate.until(here, lambda told: not told, "an ordinary bucket")
    equal(portraits(here.s3, HERE), before, "the bucket without its store")


def damaged_copies(case):
    """A moved object whose copy is damaged reverts to its original: at a GET, at `verify`, at `finish`, and instead of a deletion."""
    store = stores.node(case)
    written = {key: os.urandom(1 << 20) for key in ("read", "verified", "finished", "due", "rewritten", "sound")}
    for key, body in written.items():
        store.s3.put_object(Bucket=THERE, Key=key, Body=body)
    here = own(estate.front(case, store.endpoint), "--keep-originals")

    def blobs(key):
        stored = filter(pathlib.Path.is_file, find(here.folder, "*/blobs/w/**/*"))
        found = [path for path in stored if written[key][:32] in path.read_bytes()]
        check(found, f"no blob of {key}")
        return found

    def corrupt(key):
        for path in files[key]:
            path.write_bytes(path.read_bytes().replace(written[key][:32], bytes(32)))

    def move_again():
        until_custody(here, originals=1)
        # After a failed read, the disk takes no moves until its next health check.
        eventually(lambda: here.attempt(*move_line()).returncode == 0, "the move")

    here.s3.copy_object(Bucket=HERE, Key="rewritten", CopySource=f"{HERE}/rewritten", MetadataDirective="REPLACE")
    here.cli(*move_line())
    files = {key: blobs(key) for key in written}

    tags = [{"Key": "set", "Value": "after the move"}]
    here.s3.put_object_tagging(Bucket=HERE, Key="read", Tagging={"TagSet": tags})
    for path in files["read"]:
        path.unlink()
    check(here.s3.get_object(Bucket=HERE, Key="read")["Body"].read() == written["read"], "the original is not served")
    move_again()
    equal(here.s3.get_object_tagging(Bucket=HERE, Key="read")["TagSet"], tags, "the tags")

    corrupt("verified")
    check(here.attempt("verify").returncode != 0, "verify finds no damage")
    move_again()

    corrupt("finished")
    here.cli("adopt", "finish", HERE)
    until_custody(here, stage="owned", originals=1)

    # What a client wrote cannot revert, but the store's object may be its last good copy.
    corrupt("due")
    corrupt("rewritten")
    here.cli("adopt", HERE, "--keep-originals=false")
    until_custody(here, originals=2, remnants=1)
    until_problem(here, "rewritten", "corrupt")
    equal(keys(store, THERE), [DEED, "due", "finished", "rewritten"], "what is left at the store")

    here.s3.delete_object(Bucket=HERE, Key="rewritten")
    del written["rewritten"]
    until_custody(here, remnants=0)
    check(bodies(here, HERE) == written, "the objects differ")
    here.cli("verify")


def switching(case):
    """Clients read their writes while the bucket is taken over and given back, and an upload outlasts the change."""
    store, ended = stores.node(case), threading.Event()
    here, model, place = estate.front(case, store.endpoint), {}, {"Bucket": HERE, "Key": "slow"}

    def work(name):
        for number in itertools.takewhile(lambda _: not ended.wait(0.05), itertools.count()):
            key = f"{name}/{number % 5}"
            if key in model:
                equal(here.s3.get_object(Bucket=HERE, Key=key)["Body"].read(), model[key], key)
            if number % 3:
                model[key] = str(number).encode()
                here.s3.put_object(Bucket=HERE, Key=key, Body=model[key])
            else:
                model.pop(key, None)
                here.s3.delete_object(Bucket=HERE, Key=key)
            equal(here.s3.list_objects_v2(Bucket=HERE, Prefix=key)["KeyCount"], int(key in model), f"the list of {key}")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        clients = [pool.submit(work, name) for name in "ab"]
        try:
            begun = here.s3.create_multipart_upload(**place)["UploadId"]
            own(here, "--keep-originals")
            etag = here.s3.upload_part(**place, UploadId=begun, PartNumber=1, Body=b"slow")["ETag"]
            here.s3.complete_multipart_upload(**place, UploadId=begun, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
            here.cli("adopt", HERE, "--keep-originals=false")
            here.cli(*move_line())
            begun = here.s3.create_multipart_upload(**place)["UploadId"]
            here.cli("adopt", HERE, "--mode", "shared")
            until_problem(here, begun, "abort-multipart-upload")
            here.s3.abort_multipart_upload(**place, UploadId=begun)
            go_home(here)
        finally:
            ended.set()
        for one in clients:
            one.result()
    equal(bodies(store, THERE), model | {"slow": b"slow"}, "the store")


def wrong_orders(case):
    """What would lose objects of an owned bucket is refused with the next step, and so is a second owner."""
    store = stores.node(case)
    written = fill_small(store.s3, THERE, ["a"])
    here, other = estate.front(case, store.endpoint), case.region("other")
    for order in ("compare", "resolve", "release-brake", "finish"):
        here.refuses("adopt", order, HERE, saying=["--mode own"])
    store.make_versioned()
    noncurrent = {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": ""}, "NoncurrentVersionExpiration": {"NoncurrentDays": 9}}]}
    store.s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration=noncurrent)
    here.refuses(*adopt_line(here, store.endpoint, "--mode", "own", bucket=BUCKET, name="versions"), saying=["lifecycle rule", "nothing was changed"])
    expiry = {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 9}}]}
    store.s3.put_bucket_lifecycle_configuration(Bucket=THERE, LifecycleConfiguration=expiry)
    here.refuses("adopt", HERE, "--mode", "own", saying=["lifecycle rule"])
    store.s3.delete_bucket_lifecycle(Bucket=THERE)
    encryption = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    store.s3.put_bucket_encryption(Bucket=THERE, ServerSideEncryptionConfiguration=encryption)
    here.refuses("adopt", HERE, "--mode", "own", saying=["vaultaire encryption export"])
    store.s3.delete_bucket_encryption(Bucket=THERE)
    equal((keys(store, THERE), len(here.cli("adopt", "status")["buckets"])), (["a"], 1), "what the refusals have left")
    other.cli(*adopt_line(other, store.endpoint))
    written |= fill_small(own(here).s3, HERE, ["only-here"])
    other.refuses("adopt", HERE, "--mode", "own", saying=["is migrating it", DEED])
    other.refuses("adopt", "status", saying=["is migrating it"])
    for line in (("unadopt", HERE), ("unadopt", HERE, "--keep-tags"), ("adopt", HERE, "--mode", "read-only")):
        here.refuses(*line, saying=["--mode shared"])
    here.refuses("bucket", "delete", HERE, saying=["adopted"])
    for method, key, query in (("PUT", DEED, ()), ("DELETE", "", ()), ("PUT", "", {"versioning": ""})):
        check(stores.send(here.endpoint, method, HERE, key, query).status >= 400, f"{method} {key} {query} is carried out")
    stranger = stores.user(here, "stranger", '{"Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/b/*"}]}')
    equal({stores.send(stranger, method, HERE, key).status for method in ("GET", "PUT") for key in ("a", "only-here", "b/../a")} - {404}, {403}, "a stranger")
    equal(stores.send(stranger, "PUT", HERE, "b/copy", headers={"x-amz-copy-source": f"{HERE}/a"}).status, 403, "a stranger's copy")
    equal(bodies(here, HERE), written, "the bucket")
