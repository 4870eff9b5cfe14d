"""The cases about what reads and packs cost in a cold tier. A proxy counts the requests that reach MinIO."""

import contextlib
import http.client
import urllib.parse

import servers
from case import client, each, equal, eventually
from cluster import BUCKET
from conformance import FEW_OBJECTS
from harness import MIB, check, payload, same
from locations import PART_BYTES
from stores import Witness
from trial import Route, Trial

# In GLACIER_IR, the second read of each object in these cases costs more than its return.
SMALL_BYTES = 16 << 10
PAID_READS_MAX = 5
BURST = 10_000
FEW_READS = 8


class ColdTier:
    """A node with the tiers `hot` and `cloud`. It has no read cache, so only promotion can spare a request."""

    def __init__(self, case):
        store = servers.minio(case)
        self.witness = Witness(case, store)
        self.location = store.backend_location()
        trial = Trial(case, "here", store, Route(self.witness.endpoint.url), FEW_OBJECTS)
        self.here = trial.here
        self.local = trial.local

        trial.configure_backend(self.location, write_to="hot")
        self.here.start()
        self.here.cli("bucket", "copies", BUCKET, 1)
        self.here.cli("tier", "prices", "aws-us-east-1", "hot=STANDARD", "cloud=GLACIER_IR")

    def change(self, *line):
        """Runs a command, and waits until promotion follows the new setting."""
        self.here.cli(*line)
        self.here.run_worker("promotions")

    def go_live(self):
        self.change("tier", "bucket", BUCKET, "--live", "--risk", "1usd")

    def move_all(self):
        self.here.cli("tier", "move", f"s3://{BUCKET}/", "--prefix", "--to", "cloud", "--wait")

    def blob_requests(self, method):
        return sum(verb == method and "/w/" in path for verb, path, *_ in list(self.witness.seen))

    def read(self, key, content, times, **request):
        """Reads an object on one connection. Returns the number of GETs at the store, the promotion's included."""
        signer = client(self.here.endpoint, signature_version="s3v4", s3={"addressing_style": "path"})
        signed = signer.generate_presigned_url("get_object", Params=self.local.address(key) | request)
        url = urllib.parse.urlsplit(signed)
        before = self.blob_requests("GET")

        with contextlib.closing(http.client.HTTPConnection(url.netloc, timeout=60)) as connection:
            for _ in range(times):
                connection.request("GET", f"{url.path}?{url.query}")
                same(connection.getresponse().read(), content, key)
        return self.blob_requests("GET") - before

    def tiers_of(self, key):
        return self.here.cli("explain", f"s3://{BUCKET}/{key}")["tiers"]


def minio_promotion(case):
    """10,000 reads of a cold object cost a few reads and one promotion. Other objects stay."""
    tier = ColdTier(case)
    small = payload(SMALL_BYTES)
    large = payload(PART_BYTES + MIB)
    tier.here.make_versioned()

    for key in ("burst", "simultaneous", "once", "unread"):
        tier.local.write(key, small)
    noncurrent = tier.local.write("replaced", small)["VersionId"]
    tier.local.write_parts("parts", large)
    tier.move_all()
    tier.local.write("replaced", b"newer")
    tier.go_live()

    equal(tier.read("once", small, 1), 1, "the requests for one read")

    for key, content, times, blobs, request in (
        ("burst", small, BURST, 1, {}),
        ("replaced", small, 50, 1, {"VersionId": noncurrent}),
        ("parts", large, 20, 2, {}),
    ):
        requests = tier.read(key, content, times, **request)
        check(0 < requests <= (PAID_READS_MAX + 1) * blobs, f"{times} reads of {key} took {requests} requests")

    before = tier.blob_requests("GET")
    each(lambda _: same(tier.local.read("simultaneous"), small, "a simultaneous read"), range(200))
    requests = tier.blob_requests("GET") - before
    check(requests <= PAID_READS_MAX + 1, f"simultaneous reads took {requests} requests")

    found = [tier.tiers_of(key) for key in ("burst", "parts", "once", "unread")]
    equal(found, [["hot"], ["hot"], ["cloud"], ["cloud"]], "the tiers")
    tier.here.cli("verify")


def minio_promotion_limits(case):
    """Nothing is promoted in shadow mode, while moves are paused, or into a tier without room below its watermark."""
    tier = ColdTier(case)
    small = payload(SMALL_BYTES)
    for key in ("first", "second"):
        tier.local.write(key, small)
    tier.move_all()

    def stays(key, when):
        equal(tier.read(key, small, FEW_READS), FEW_READS, f"the requests {when}")
        tier.here.run_worker("promotions")
        equal(tier.here.cli("tier", "list")["moving_objects"], 0, f"the pending moves {when}")
        equal(tier.tiers_of(key), ["cloud"], f"the tier {when}")

    tier.change("tier", "bucket", BUCKET, "--shadow", "--risk", "1usd")
    stays("first", "in shadow mode")

    tier.here.cli("tier", "pause")
    tier.go_live()
    stays("first", "while moves are paused")

    tier.change("tier", "watermark", "hot", 1, "--to", "cloud")
    tier.change("tier", "resume")
    stays("first", "above the watermark")

    tier.change("tier", "watermark", "hot", "--off")
    check(tier.read("second", small, FEW_READS) < FEW_READS, "an object is not promoted although there is room")

    def is_promoted():
        tier.read("first", small, 1)
        return tier.tiers_of("first") == ["hot"]

    eventually(is_promoted, "the retry of a refused promotion")


def minio_full_pack(case):
    """A full pack is written with one request, as it is priced."""
    tier = ColdTier(case)
    tier.here.cli("bucket", "packing", BUCKET, "--on")

    # Sixteen fill a pack, and one of the two shards has at least twenty.
    contents = {f"small/{number}": payload(MIB // 2, number) for number in range(40)}
    each(lambda key: tier.local.write(key, contents[key]), contents)
    tier.move_all()

    packs = [size for key, size in tier.location.sizes().items() if key.endswith(".pack")]
    check(max(packs) > 8 * MIB, f"no pack is full: {packs}")
    equal((tier.blob_requests("PUT"), tier.blob_requests("POST")), (len(packs), 0), "the PUT and POST requests")
    each(lambda key: same(tier.local.read(key), contents[key], key), contents)
