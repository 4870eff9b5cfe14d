"""Cases about sources that differ from Amazon S3, and about long jobs that meet a failed request."""

import base64
import gzip
import os

import estate
import stores
from amazon import LOGS, error
from case import equal, refused
from gateway import Gateway, serve
from harness import check
from savings import deliver_inventory, filled, go_live, plan, tagged, watching
from stores import HERE, THERE

FOLDERS = ["events", "events-2025"]
FILES = [f"{folder}/{number}" for folder in FOLDERS for number in range(5)]


def data_lake(case):
    """An Azure account that lists folder by folder shows each file once and no directory. An unknown order fails."""
    is_marked = True

    def order(name):
        return name.split("/")

    def entry(name):
        kind = f"<ResourceType>{'directory' if name in FOLDERS else 'file'}</ResourceType>" if is_marked else ""
        properties = f"<Last-Modified>Mon, 05 Jan 2026 10:00:00 GMT</Last-Modified><Etag>0x8D</Etag>{kind}"
        properties += "<Content-Length>0</Content-Length>"
        return f"<Blob><Name>{name}</Name><Properties>{properties}</Properties></Blob>"

    def azure(request):
        if request.path.rsplit("/", 1)[1] in FOLDERS:
            return 200, {"x-ms-resource-type": "directory"}, b""
        if request.query.get("comp") != "list":
            return 404, {"x-ms-error-code": "BlobNotFound"}, b""

        first = request.query.get("marker") or request.query.get("startFrom", "")
        count = int(request.query["maxresults"])
        names = [name for name in sorted(FOLDERS + FILES, key=order) if order(name) >= order(first)]
        blobs = "".join(map(entry, names[:count]))
        marker = "".join(names[count : count + 1])
        return (
            200,
            {},
            f"<EnumerationResults><Blobs>{blobs}</Blobs><NextMarker>{marker}</NextMarker></EnumerationResults>".encode(),
        )

    here = case.region("here")
    key = ["--access-key", "account", "--secret-key-file", here.file("key", base64.b64encode(bytes(64)).decode())]
    told = here.cli("adopt", f"az://{HERE}", "--owner", stores.first_user(here), "--endpoint", serve(case, azure), *key)
    equal(
        (told["store"]["properties"]["sorted_listing"], told["there"]["lifecycle_rules"]),
        ("no", None),
        "the description",
    )

    def listed(operation, count):
        pages = here.s3.get_paginator(operation).paginate(Bucket=HERE, MaxKeys=count)
        return [entry["Key"] for page in pages for entry in page.get("Contents", [])]

    for operation in ("list_objects", "list_objects_v2"):
        equal(listed(operation, 1000), sorted(FILES), f"one page of {operation}")
        for count in (1, 2, 3, 7):
            equal(sorted(listed(operation, count)), sorted(FILES), f"{operation} in pages of {count}")
    with refused("NoSuchKey"):
        here.s3.get_object(Bucket=HERE, Key="events")

    is_marked = False
    with refused("NotImplemented", "unknown order"):
        listed("list_objects", 4)
    equal(sorted(listed("list_objects_v2", 4)), sorted(FOLDERS + FILES), "a listing by tokens in an unknown order")


def stored_bytes(case):
    """A store that decompresses gzip objects, as Google does, is asked for the stored bytes. No other store is."""
    store = stores.node(case)
    packed = gzip.compress(b"text " * 3000)
    store.s3.put_object(Bucket=THERE, Key="page", Body=packed, ContentEncoding="gzip")
    gateway = Gateway(case, store)
    here = estate.front(case, gateway.endpoint)

    def read():
        return stores.send(here.endpoint, "GET", HERE, "page").body

    equal(read(), packed, "the bytes from another store")
    check(not any("accept-encoding" in request.headers for request in gateway.requests), "another store may compress")

    def google(request):
        status, headers, body = gateway.forward(request)
        headers["x-guploader-uploadid"] = "1"
        if body == packed and "gzip" not in request.headers.get("accept-encoding", ""):
            del headers["content-encoding"]
            body = gzip.decompress(body)
        return status, headers, body

    def r2(request):
        status, headers, body = gateway.forward(request)
        if body == packed and "gzip" not in request.headers.get("accept-encoding", ""):
            del headers["content-encoding"]
            headers["etag"] = "W/" + headers["etag"]
            body = gzip.decompress(body)
        return status, headers, body

    gateway.answer = r2
    equal(read(), packed, "the bytes from a store that marks a decompressed object by a weak ETag")

    gateway.answer = google
    here.stop()
    here.start()
    equal([read(), read()], [packed, packed], "the bytes of the first read, and of a later one")
    equal(estate.status(here)["store"]["provider"], "Google Cloud Storage", "the provider")

    estate.own(here).cli(*estate.move_line())
    equal(read(), packed, "the bytes after a move")


def kms_key_of_store(case):
    """A migrated object replicates to a region that does not have the KMS key of its former store."""
    store = stores.node(case)
    store.cli("encryption", "key", "create", "theirs")
    store.s3.put_object(Bucket=THERE, Key="kms", Body=b"kms", ServerSideEncryption="aws:kms", SSEKMSKeyId="theirs")
    here, other = estate.front(case, store.endpoint), case.region("other")
    for region in (here, other):
        region.cli("encryption", "export", os.path.join(region.folder, "keys.json"))

    estate.own(here).cli(*estate.move_line())
    here.cli("adopt", "finish", HERE)
    estate.until(here, lambda told: not told, "an ordinary bucket")

    for region in (here, other):
        region.make_versioned(HERE)
    case.connect(here, other)
    here.replicate(other, "--existing", bucket=HERE)
    here.wait(HERE)
    equal(
        other.s3.head_object(Bucket=HERE, Key="kms").get("ServerSideEncryption"),
        "AES256",
        "the encryption of the replica",
    )


def narrow_inventory(case):
    """An inventory of one prefix is passed over, and what an inventory lacks is not taken for deleted."""
    store, bucket = filled(case)
    here = watching(case, store, "--inventory", f"s3://{LOGS}/lists/")
    go_live(here, bucket)
    deliver_inventory(store, bucket, 4)
    plan(here)
    store.night()

    deliver_inventory(store, bucket, 3, prefix="busy/")
    plan(here, "lacks", "--inventory")
    equal(len(tagged(bucket)), 40, "the tags of objects that the inventory lacks")

    deliver_inventory(store, bucket, 2)
    moved = plan(here)["moved"]
    equal(moved, {"GLACIER_IR": 40}, "what has moved")

    deliver_inventory(store, bucket, 1, configuration="busy", prefix="busy/")
    equal(plan(here)["moved"], moved, "beside a second configuration")

    deliver_inventory(store, bucket, 1, prefix="busy/")
    equal(plan(here, "lacks", "--inventory")["moved"], moved, "after the configuration was narrowed")

    bucket.delete("dead/1")
    deliver_inventory(store, bucket, 0)
    equal(plan(here)["moved"], {"GLACIER_IR": 39}, "after a deletion")


def resumed_jobs(case):
    """A failing request costs one day of the log, or one tag. An inventory file that breaks off is continued."""
    store, bucket = filled(case)
    here = watching(case, store)
    broken = sorted(store.buckets[LOGS].objects)[50]
    store.before = lambda _kind, _name, key: error(500, "InternalError") if key == broken else None
    plan(here, "InternalError")

    store.before = lambda *_: None
    asked = len(store.requests)
    plan(here)
    equal(
        [key for _, name, key, kind, _ in store.requests[asked:] if (name, kind) == (LOGS, "GET")],
        [broken],
        "the log files of the next plan",
    )

    go_live(here, bucket)
    store.before = lambda kind, _, key: error(503, "SlowDown") if (kind, key) == ("GET tagging", "dead/1") else None
    plan(here, "left for the next plan", "SlowDown")
    equal(len(tagged(bucket)), 39, "the tags beside a failed request")

    store.before = lambda *_: None
    deliver_inventory(store, bucket)
    store.breaks_off = {key for key in store.buckets[LOGS].objects if key.endswith(".csv.gz")}
    here.cli("adopt", HERE, "--inventory", f"s3://{LOGS}/lists/")
    equal((plan(here)["objects"], store.breaks_off), (len(bucket.objects), set()), "an inventory whose files broke off")
    equal(len(tagged(bucket)), 40, "the tags of the next plan")
