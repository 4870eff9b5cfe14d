"""The metered ledger, beside a bill that is computed from MinIO's requests and listings."""

import calendar
import collections
import datetime
import json
import pathlib
import re
import subprocess
import threading
import time
import urllib.parse
import urllib.request

import servers
from case import each, equal, eventually
from cluster import BUCKET
from faults import encoded
from harness import MIB, check, payload, same
from locations import Bucket
from stores import Answer, Witness
from trial import same_range

KIB = 1024
GIB = 1024 * MIB

# GLACIER_IR in nano-dollars. Amazon S3 bills requests that are about no object as STANDARD.
PUT, GET, LIST, BUCKET_GET = 20_000, 10_000, 5_000, 400
GB_MONTH, RETRIEVAL_GB = 4_000_000, 30_000_000
MINIMUM_BYTES, MINIMUM_DAYS = 128 * KIB, 90

# A hundred times the usual price, so that some megabytes are unusual spending.
EGRESS_GB = 9_000_000_000
BOOK = 'base = "aws-us-east-1"\nname = "ours"\n[[egress]]\nto = "nodes"\ngb = "9"\n'

# The proxy sends a blob of this size slowly, so that little of an aborted download is left in socket buffers.
SLOW_BYTES = 6 * MIB + 1
PIECE_BYTES = 16 * KIB
FAULT_EVERY = 23
SETTLE_S = 30
SLOW_DOWN = Answer(503, {"content-type": "application/xml"}, b"<Error><Code>SlowDown</Code></Error>")
DENIED = Answer(403, {"content-type": "application/xml"}, b"<Error><Code>AccessDenied</Code></Error>")


def storage_month(sizes):
    return sum(max(size, MINIMUM_BYTES) for size in sizes) * GB_MONTH / GIB


def is_close(got, expected):
    return abs(got - expected) <= expected / 100


class BillingProxy(Witness):
    """Bills the requests that it forwards, as a provider would. It throttles some, and cuts off some downloads."""

    def __init__(self, case, store, location):
        self.location = location
        self.lock = threading.Lock()
        self.bill = collections.Counter()
        self.events = collections.Counter()
        self.has_faults = False
        self.refuses_records = False
        super().__init__(case, store)

    def add(self, counter, name, amount=1):
        with self.lock:
            counter[name] += amount
            return counter[name]

    def serve(self, request, forward):
        url = urllib.parse.urlsplit(request.path)
        key = urllib.parse.unquote(url.path).lstrip("/").partition("/")[2]
        if self.has_faults and self.add(self.events, "requests") % FAULT_EVERY == 0:
            self.add(self.events, "throttled")
            request.wfile.write(encoded(request, SLOW_DOWN))
            return

        if request.command == "DELETE" and not url.query:
            self.bill_early_deletion(key)
        answer = forward()
        if self.refuses_records and b'"first_scan_s"' in answer.body:
            self.add(self.events, "refused")
            answer = DENIED
        self.add(self.bill, "requests", request_price(request.command, key, url.query))

        whole = encoded(request, answer)
        request.wfile.write(whole[: len(whole) - len(answer.body)])
        is_blob = request.command == "GET" and key.startswith("w/") and answer.status < 300
        self.send_body(request, answer.body, is_blob)

    def bill_early_deletion(self, key):
        size = self.location.sizes().get(key)
        if size is not None:
            today = datetime.datetime.now(datetime.UTC)
            months = MINIMUM_DAYS / calendar.monthrange(today.year, today.month)[1]
            self.add(self.bill, "early_deletion", storage_month([size]) * months)

    def send_body(self, request, body, is_blob):
        is_slow = len(body) == SLOW_BYTES
        if self.has_faults and len(body) == 2 * MIB and self.add(self.events, "downloads") % 5 == 0:
            self.add(self.events, "truncated")
            body = body[:MIB]

        for start in range(0, len(body), PIECE_BYTES):
            piece = body[start : start + PIECE_BYTES]
            try:
                request.wfile.write(piece)
            except OSError:
                self.add(self.events, "aborted")
                return

            self.add(self.bill, "egress", len(piece) * EGRESS_GB / GIB)
            if is_blob:
                self.add(self.bill, "retrieval", len(piece) * RETRIEVAL_GB / GIB)
            if is_slow:
                time.sleep(0.01)


def request_price(method, key, query):
    if method == "DELETE":
        return 0
    if method in ("PUT", "POST"):
        return PUT
    if not key and re.search("list-type|uploads|versions", query):
        return LIST
    return GET if key.startswith("w/") else BUCKET_GET


class Metered:
    """A node with a disk as `hot`, and a bucket of MinIO as `cloud`."""

    def __init__(self, case, nodes=1):
        store = servers.minio(case)
        self.location = store.new_bucket("backend")
        self.proxy = BillingProxy(case, store, self.location)
        variables = ["VAULTAIRE_GC_DRAIN=1s", "AWS_EC2_METADATA_DISABLED=true"]
        self.here = case.region("metered", count=nodes, variables=variables)

        settings = {
            "kind": "s3",
            "endpoint": self.proxy.endpoint.url,
            "allow_http": True,
            "region": store.region,
            "bucket": self.location.name,
            "access_key": store.endpoint.access_key,
        }
        lines = [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
        secret_file = self.here.file("store-secret", store.endpoint.secret_key)
        lines.append(f"secret_key = {{ file = {json.dumps(secret_file)} }}")
        self.here.configure("", "\n".join(["[access_log]", 'every = "1s"', "[backends.cloud]", *lines, ""]))

    def begin(self, book):
        """Neither side counts the requests before this call."""
        here = self.here

        # The cases compare the cost of a few requests, and backups would add requests at any time.
        here.cli("backup", "cloud", "off")

        here.refuses("savings", "--stores", saying=["vaultaire tier prices"])
        here.run_worker("metering")
        self.proxy.bill.clear()

        here.cli("tier", "prices", book, "hot=STANDARD", "cloud=GLACIER_IR")
        eventually(lambda: here.attempt("savings", "--stores").returncode == 0, "the beginning of metering")
        here.run_worker("stored-bytes")

    def bucket(self, name):
        if name != BUCKET:
            self.here.s3.create_bucket(Bucket=name)
        self.here.cli("bucket", "copies", name, 1)
        self.here.cli("bucket", "packing", name, "--on")
        self.here.cli("tier", "bucket", name)
        return Bucket(self.here.s3, name)

    def move(self, bucket, prefix, tier):
        self.here.cli("tier", "move", f"s3://{bucket.name}/{prefix}", "--prefix", "--to", tier, "--wait")

    def plan(self):
        """A plan needs a stored access log. It also counts the stored bytes."""
        eventually(lambda: self.here.attempt("tier", "plan").returncode == 0, "a plan")
        return self.here.cli("savings")

    def blobs(self):
        return {key: size for key, size in self.location.sizes().items() if key.startswith("w/")}

    def differences(self):
        """The metered and the billed amount of each item in which they differ by more than 1%."""
        self.plan()
        [store] = self.here.cli("savings", "--stores")["stores"]
        metered = store["charges"] | {"month": store["month"], "stored_bytes": store["stored_bytes"]}

        sizes = self.blobs().values()
        billed = {kind: self.proxy.bill[kind] for kind in ("requests", "retrieval", "egress", "early_deletion")}
        billed |= {"month": storage_month(sizes), "stored_bytes": sum(sizes)}
        pairs = {name: (metered.get(name, 0), amount) for name, amount in billed.items()}
        return {name: pair for name, pair in pairs.items() if not (pair[1] and is_close(*pair))}

    def is_spend_unusual(self):
        """Evaluates the expression of the alert."""
        self.here.run_worker("metering")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.here.nodes[0].http}/metrics") as answer:
            text = answer.read().decode()

        gauges = dict(re.findall(r"^vaultaire_store_spend_(last_hour|threshold)_dollars (\S+)$", text, re.MULTILINE))
        return float(gauges["last_hour"]) > float(gauges["threshold"])


def until_empty(look, what):
    """Garbage collection continues for a while, and the two sides are not read at one instant."""
    deadline = time.monotonic() + SETTLE_S
    while (found := look()) and time.monotonic() < deadline:
        time.sleep(0.5)
    equal(found, {}, what)


def write_and_read(node, bucket):
    """Returns the first version of each key."""
    s3 = bucket.s3
    contents = {f"medium/{number}": payload(2 * MIB, number) for number in range(20)}
    contents |= {f"small/{number}": payload(3000, number) for number in range(60)}
    contents |= {"large": payload(9 * MIB), "slow": payload(SLOW_BYTES)}
    versions = dict(each(lambda key: (key, bucket.write(key, contents[key])["VersionId"]), contents))
    node.move(bucket, "", "cloud")

    for key in ("medium/0", "medium/1", "small/0"):
        bucket.write(key, b"a newer version")
    for key in sorted(contents.keys() - {"large", "slow"}):
        same(s3.get_object(**bucket.address(key), VersionId=versions[key])["Body"].read(), contents[key], key)
    for first in range(0, 8 * MIB, MIB):
        same_range(bucket, "large", contents["large"], first + 5, first + 70_000)

    download = s3.get_object(**bucket.address("slow"))["Body"]
    download.read(1000)
    download.close()
    eventually(lambda: node.proxy.events["aborted"], "the end of the aborted download")
    return versions


def move_and_delete(node, bucket, versions):
    node.move(bucket, "large", "hot")
    deleted = [f"medium/{number}" for number in range(5)] + [f"small/{number}" for number in range(55)]
    each(lambda key: bucket.s3.delete_object(**bucket.address(key), VersionId=versions[key]), deleted)
    eventually(lambda: sum(node.blobs().values()) < 38 * MIB, "garbage collection")


def cost_report(first_day, rows):
    """A Cost and Usage Report from that day until the end of today."""
    tomorrow = datetime.datetime.now(datetime.UTC).date() + datetime.timedelta(days=1)
    names = ["UsageAccountId", "UsageStartDate", "UsageEndDate", "CurrencyCode", "ProductCode", "LineItemType"]
    names += ["ResourceId", "UsageType", "Operation", "UsageAmount", "UnblendedCost"]
    common = f"1,{first_day}T00:00:00Z,{tomorrow}T00:00:00Z,USD,AmazonS3,Usage,backend"
    return "\n".join([",".join(f"lineItem/{name}" for name in names), *(f"{common},{row}" for row in rows), ""])


def compare_with_bill(node, first_day):
    here = node.here
    egress = node.proxy.bill["egress"]
    rows = [
        f"DataTransfer-Out-Bytes,GetObject,{egress / EGRESS_GB:.9f},{egress / 1e9:.9f}",
        "EarlyDelete-GIR,DeleteObject,1000,4",
    ]
    report = here.file("report.csv", cost_report(first_day, rows))

    lines = {line["what"]: line for line in here.cli("savings", "--bill", report, "--bill-bucket", "backend")["lines"]}
    check(is_close(lines["sending"]["computed_nanousd"], egress) and not lines["sending"]["why"], lines)
    check("deleted early" in lines["early deletion from GLACIER_IR"]["why"], lines)

    here.refuses("savings", "--bill", report, "--bill-tier", "hot", saying=["use one of cloud"], code=2)
    here.refuses("savings", "--bill", report, "--bill-bucket", "other", saying=["no row for other"])


def minio_metered_bill(case):
    """Each kind of charge is within 1% of the bill, with versions, ranges, aborts, retries, packs and deletions."""
    first_day = datetime.datetime.now(datetime.UTC).date()
    node = Metered(case)
    node.begin(node.here.file("ours.toml", BOOK))
    bucket = node.bucket(BUCKET)
    bucket.enable_versioning()
    check(not node.is_spend_unusual(), "an idle cluster's spending is unusual")

    node.proxy.has_faults = True
    versions = write_and_read(node, bucket)
    check(node.is_spend_unusual(), "the alert does not fire")

    # Usage from before a restart is kept.
    node.here.stop()
    node.here.start()
    move_and_delete(node, bucket, versions)
    node.proxy.has_faults = False
    check(node.proxy.events["throttled"] and node.proxy.events["truncated"], node.proxy.events)

    until_empty(node.differences, "metered and billed amounts that differ")
    compare_with_bill(node, first_day)


def noncurrent_reads(node, read, idle):
    read.enable_versioning()
    body = payload(4 * MIB)
    version = read.write("a", body)["VersionId"]
    idle.write("a", body)
    for bucket in (read, idle):
        node.move(bucket, "a", "cloud")
    read.write("a", b"a newer version")

    before = node.proxy.bill.copy()
    for first in range(0, len(body), 64 * KIB):
        answer = read.s3.get_object(**read.address("a"), VersionId=version, Range=f"bytes={first}-{first + 999}")
        same(answer["Body"].read(), body[first : first + 1000], "a range of the noncurrent version")
    billed = sum(node.proxy.bill[kind] - before[kind] for kind in ("requests", "retrieval"))

    paid = {name: ledger["paid"] for name, ledger in node.plan()["buckets"].items()}
    check(0.99 * billed <= paid[read.name] <= 1.5 * billed, f"the reads cost {billed}, and the ledger has {paid}")
    check(paid[idle.name] < billed / 4, f"the idle bucket pays for reads: {paid}")


def sparse_packs(node, bucket):
    earlier = node.blobs()
    keys = [f"sparse/{number}" for number in range(40)]
    each(lambda key: bucket.write(key, payload(20 * KIB, key)), keys)
    node.move(bucket, "sparse/", "cloud")
    each(bucket.delete, keys[4:])

    def difference():
        costs = {
            cost["name"]: cost["month_nano_usd"] for cost in node.here.cli("costs", f"s3://{bucket.name}/")["costs"]
        }
        billed = storage_month(size for key, size in node.blobs().items() if key not in earlier)
        return {} if is_close(costs["sparse/"], billed) else {"stated": costs["sparse/"], "billed": billed}

    until_empty(difference, "the monthly cost of sparse packs")


def removal_keeps_costs(node, bucket):
    node.here.cli("backend", "drain", "cloud", "--wait")
    paid = node.plan()["buckets"][bucket.name]["paid"]

    node.here.cli("backend", "remove", "cloud")
    check(node.plan()["buckets"][bucket.name]["paid"] >= 0.99 * paid, "the removal has reduced past costs")

    ledger = node.here.cli("savings")
    equal([tier["tier"] for tier in ledger["tiers"] if tier["objects"]], ["hot"] * 2, "the tiers with objects")


def minio_metered_drain(case):
    """A drain is a move for the ledger, also after the store is activated again. A return costs only its bucket."""
    node = Metered(case)
    node.begin("aws-us-east-1")
    here = node.here
    returned = node.bucket(BUCKET)
    idle = node.bucket("idle")

    for bucket in (returned, idle):
        bucket.write("a", payload(4 * MIB))
        node.move(bucket, "a", "cloud")
    node.plan()

    node.move(returned, "a", "hot")
    paid = {name: ledger["paid"] for name, ledger in node.plan()["buckets"].items()}
    retrieval = node.proxy.bill["retrieval"]
    check(paid[idle.name] < retrieval / 2, f"the idle bucket pays for a retrieval of {retrieval}: {paid}")

    here.cli("backend", "drain", "cloud", "--wait")
    here.cli("backend", "activate", "cloud")
    check(not here.cli("explain", f"s3://{idle.name}/a")["moves_to"], "a drained object is said to be moving")
    equal({tier["tier"] for tier in node.plan()["tiers"] if tier["objects"]}, {"hot"}, "the tiers with objects")


def minio_metered_buckets(case):
    """A bucket pays for reads of its noncurrent versions, and a prefix for the unused space in its packs."""
    node = Metered(case)
    node.begin("aws-us-east-1")
    read = node.bucket(BUCKET)
    idle = node.bucket("idle")
    noncurrent_reads(node, read, idle)
    sparse_packs(node, idle)
    removal_keeps_costs(node, read)


def minio_unreadable_metering(case):
    """A plan that cannot read the metering records is made with estimates, and the next one is metered again."""
    node = Metered(case)

    # The internal bucket is then in the store too.
    config = pathlib.Path(node.here.nodes[0].config)
    node.here.stop()
    config.write_text(re.sub(r"write_to = .*", 'write_to = ["cloud"]', config.read_text()))
    node.here.start()

    node.begin("aws-us-east-1")
    node.bucket(BUCKET).write("a", payload(KIB))
    check("metered_from" in node.plan(), "the first plan is not metered")

    node.proxy.refuses_records = True
    check("metered_from" not in node.plan(), "a plan without records claims to be metered")
    check(node.proxy.events["refused"] > 0, "no record was refused")

    node.proxy.refuses_records = False
    check("metered_from" in node.plan(), "the plan after the refusals is not metered")


def stop_without_quorum(node):
    """The last node of a shutdown stores its usage after the next start."""
    here = node.here
    bucket = node.bucket(BUCKET)
    content = payload(2 * MIB)
    bucket.write("a", content)
    node.move(bucket, "a", "cloud")
    same(bucket.read("a"), content, "a")

    last, *others = here.nodes
    for server in reversed(others):
        server.stop()

    # A report tries to store the usage, and is still waiting for a quorum during the stop.
    report = [*last.program, "savings", "--stores", "--data-dir", last.data_dir]
    with subprocess.Popen(report, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as waiting:
        time.sleep(1)
        last.stop()
        waiting.kill()

    unsaved = pathlib.Path(here.data_dir, "unsaved-usage.json")
    check(unsaved.exists(), "the last node kept no usage")
    here.start()

    def differences():
        [store] = here.cli("savings", "--stores")["stores"]
        pairs = {kind: (store["charges"].get(kind, 0), node.proxy.bill[kind]) for kind in ("retrieval", "egress")}
        return {kind: pair for kind, pair in pairs.items() if not (pair[1] and is_close(*pair))}

    until_empty(differences, "metered and billed amounts that differ")
    check(not unsaved.exists(), "stored usage stays in the data directory")


def one_copy_in_the_cloud(node):
    """A drain without a spare disk puts one of three copies into the next tier, which is no move of the object."""
    here = node.here
    here.stop()
    for server in here.nodes:
        config = pathlib.Path(server.config)
        config.write_text(re.sub(r"write_to = .*", 'write_to = ["hot", "cloud"]', config.read_text()))
    here.start()

    bucket = node.bucket("split")
    here.cli("bucket", "copies", bucket.name, 3)
    bucket.write("a", payload(8 * MIB))
    eventually(lambda: node.plan()["buckets"][bucket.name]["all_hot"], "the object in the ledger")
    before = node.plan()["buckets"][bucket.name]

    here.cli("backend", "drain", "hot@3", "--wait")
    equal(here.cli("explain", f"s3://{bucket.name}/a")["tiers"], ["cloud", "hot"], "the tiers of the copies")
    after = node.plan()["buckets"][bucket.name]
    check(after["all_hot"] <= after["paid"], f"a copy in the cloud saves money: {before}, then {after}")

    [hot] = [tier for tier in node.plan()["tiers"] if tier["tier"] == "hot" and tier["objects"]]
    equal(hot["objects"], 1, "the objects that are priced as hot")
    here.cli("backend", "activate", "hot@3")


def plan_with_another_hot_tier(node):
    first, second, third = node.here.nodes
    config = pathlib.Path(second.config)
    second.stop()
    config.write_text(re.sub(r"write_to = .*", 'write_to = ["cloud"]', config.read_text()))
    second.start()

    third.run_cli("tier", "plan")
    node.here.data_dir = second.data_dir
    node.here.refuses("tier", "plan", saying=["tier cloud", "hot as the hot tier", "on node 3"])
    first.run_cli("tier", "plan")


def minio_metered_cluster(case):
    """Three nodes start with a new store at once, lose no usage in a shutdown, and plan with one hot tier."""
    node = Metered(case, nodes=3)
    node.begin(node.here.file("ours.toml", BOOK))

    stop_without_quorum(node)
    one_copy_in_the_cloud(node)
    plan_with_another_hot_tier(node)
