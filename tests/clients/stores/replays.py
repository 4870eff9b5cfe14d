"""Small traces, their replay against real servers, and the bill for what was measured there."""

import collections
import csv
import dataclasses
import pathlib
import random
import zlib

import stores
from case import equal
from harness import MIB

DAY_S = 86_400
# 2026-01-01
START_S = 1_767_225_600
MONTH_DAYS = 365.25 / 12
PERIOD_DAYS = 30
GIGABYTES = {"binary": 1 << 30, "decimal": 10**9}

# What is kept of a public trace.
SAMPLE_DAYS = 360
SAMPLE_OBJECTS = 200
SAMPLE_BYTES = 200 * MIB
DAILY_READS_MAX = 3


@dataclasses.dataclass
class Trace:
    """Each replayed byte stands for `scale` bytes. `days` has the method and key of each day's requests."""

    scale: int
    sizes: dict
    existing: list
    days: list

    def write(self, folder, bucket):
        """Writes the log and the inventory at their full scale, and returns the options that name them."""
        # Two empty objects mark the first and the last second.
        lines = ["timestamp,bucket,key,operation,size,bytes", f"{START_S},{bucket},first,PUT,0,"]
        for day, requests in enumerate(self.days):
            at_s = START_S + day * DAY_S
            lines += [f"{at_s},{bucket},{key},{method},{self.sizes[key] * self.scale}," for method, key in requests]
        lines.append(f"{START_S + len(self.days) * DAY_S},{bucket},last,PUT,0,")

        rows = ["Bucket,Key,Size", *(f"{bucket},{key},{self.sizes[key] * self.scale}" for key in self.existing)]

        log = pathlib.Path(folder, "log.csv")
        inventory = pathlib.Path(folder, "inventory.csv")
        log.write_text("\n".join(lines) + "\n")
        inventory.write_text("\n".join(rows) + "\n")
        return ["--log", log, "--inventory", inventory]


def generated(seed):
    """Twenty days with two new objects and twelve reads on each. Some objects are much more popular than others."""
    dice = random.Random(seed)
    existing = [f"old-{number}" for number in range(20)]
    keys = list(existing)
    days = []

    for day in range(20):
        new = [f"new-{day}-{number}" for number in range(2)]
        keys += new
        read = dice.choices(keys, [1 / rank for rank in range(1, len(keys) + 1)], k=12)
        days.append([*(("PUT", key) for key in new), *(("GET", key) for key in read)])

    sizes = {key: dice.randrange(MIB // 2, MIB) for key in keys}
    return Trace(1_000_000, sizes, existing, days)


def read_twice():
    """Four weeks with 6 MiB of new objects on each day. Each is read on that day, and again three days later."""
    new = [[f"new-{day}-{number}" for number in range(6)] for day in range(28)]
    days = []

    for day, keys in enumerate(new):
        earlier = new[day - 3] if day >= 3 else []
        days.append([*(("PUT", key) for key in keys), *(("GET", key) for key in keys + earlier)])

    # At this scale, the egress stays within its first price.
    return Trace(20_000, {key: MIB for keys in new for key in keys}, [], days)


def sampled(path):
    """The last year of a log with times in seconds, for some of its objects. Reads become whole reads."""

    def rows():
        with open(path, encoding="utf-8", newline="") as file:
            yield from csv.DictReader(file)

    sizes = {}
    last_day = 0
    for row in rows():
        sizes.setdefault((row["bucket"], row["key"]), int(row["size"]))
        last_day = max(last_day, int(row["timestamp"]) // DAY_S)

    chosen = sorted(sizes, key=lambda name: zlib.crc32("/".join(name).encode()))[:SAMPLE_OBJECTS]
    keys = {name: str(number) for number, name in enumerate(chosen)}
    days = [[] for _ in range(SAMPLE_DAYS)]
    seen = set()
    written = set()

    for row in rows():
        name = (row["bucket"], row["key"])
        day = int(row["timestamp"]) // DAY_S - last_day + SAMPLE_DAYS - 1
        key = keys.get(name)

        if key and day >= 0 and row["operation"] == "PUT" and key not in seen:
            written.add(key)
            days[day].append(("PUT", key))
        elif key and day >= 0 and row["operation"] == "GET":
            reads = round(int(row["bytes"] or sizes[name]) / max(1, sizes[name]))
            days[day] += [("GET", key)] * min(reads, DAILY_READS_MAX)
        seen.add(key)

    scale = max(1, sum(sizes[name] for name in chosen) // SAMPLE_BYTES)
    scaled = {key: max(1, sizes[name] // scale) for name, key in keys.items()}
    return Trace(scale, scaled, [key for key in scaled if key not in written], days)


class Meter(stores.Witness):
    """Notes the method of each request to a store, and the size of its response."""

    def __init__(self, case, store):
        self.responses = []
        super().__init__(case, store)

    def serve(self, request, forward):
        answer = forward()
        self.responses.append((request.command, len(answer.body)))
        request.wfile.write(stores.head_of(answer) + answer.body)


@dataclasses.dataclass
class Day:
    store_bytes: int
    disk_bytes: int
    sent_bytes: int
    requests: collections.Counter


def content(trace, key):
    return random.Random(key).randbytes(trace.sizes[key])


def put(trace, endpoint, bucket, key):
    equal(stores.send(endpoint, "PUT", bucket, key, body=content(trace, key)).status, 200, f"the PUT of {key}")


def replay(trace, bucket, endpoints, meter, stored_bytes):
    """`endpoints` has one for each method. `stored_bytes` returns what the store and the disks hold."""
    days = []
    for requests in trace.days:
        first = len(meter.responses)

        for method, key in requests:
            if method == "PUT":
                put(trace, endpoints[method], bucket, key)
            else:
                answer = stores.send(endpoints[method], "GET", bucket, key)
                equal((answer.status, answer.body == content(trace, key)), (200, True), f"the GET of {key}")

        responses = meter.responses[first:]
        methods = collections.Counter(method for method, _ in responses)
        days.append(Day(*stored_bytes(), sum(size for _, size in responses), methods))
    return days


def monthly_store_bill(book, days, scale):
    """What the default class of a price book charges for these days, in dollars per month."""
    tier = next(tier for tier in book["tier"] if tier["name"] == book["hot"])
    gigabytes = scale / GIGABYTES[book["gigabyte"]]
    stored = sum(day.store_bytes for day in days) / len(days) * gigabytes

    billed_month_days = PERIOD_DAYS if book["month"] == "thirty-days" else MONTH_DAYS
    total = stored * float(tier["storage_gb_month"]) * len(days) / billed_month_days
    for method, price in (("GET", "get_1000"), ("HEAD", "get_1000"), ("PUT", "put_1000")):
        total += sum(day.requests[method] for day in days) * float(tier[price]) / 1000

    egress_price = next(float(egress["gb"]) for egress in book["egress"] if egress["to"] == "internet")
    free_times = max((free.get("times_stored", 0) for free in book.get("free", [])), default=0)
    for first in range(0, len(days), PERIOD_DAYS):
        period = days[first : first + PERIOD_DAYS]
        free = free_times * stored * len(period) / PERIOD_DAYS
        total += max(0, sum(day.sent_bytes for day in period) * gigabytes - free) * egress_price

    return total * MONTH_DAYS / len(days)
