"""Tiering from disks to a second provider without a price book file. MinIO stands in for the provider."""

import json
import pathlib
import time

import servers
from case import client, equal, eventually
from cluster import BUCKET
from harness import MIB, Failure, check, payload
from locations import Bucket
from stores import Witness

DAY_S = 24 * 3600
OBJECTS = 8
SIZE = 4 * MIB
IDLE_DAYS = 60
SAVING_DAYS = 30

# A plan trains the network, which takes minutes in an unoptimised build on a busy machine.
PLAN_MAX_S = 300

# In nano-dollars for a decimal gigabyte. A month has 30 days at Backblaze B2, and 365.25 / 12 on average for disks.
B2_MONTH, B2_EGRESS = 6_950_000, 10_000_000
DISK_MONTH = 5_200_000
GB = 10**9


class UnsignedProxy(Witness):
    """Removes signatures, because MinIO refuses those of a node whose clock is weeks ahead."""

    def serve(self, request, forward):
        del request.headers["Authorization"]
        super().serve(request, forward)


def deploy(case):
    """Returns a node with two disks as `hot` and a bucket of MinIO as `cloud`, and that bucket."""
    store = servers.minio(case)
    location = store.new_bucket("backend")
    resources = [f"arn:aws:s3:::{location.name}", f"arn:aws:s3:::{location.name}/*"]
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": resources}
    policy = {"Version": "2012-10-17", "Statement": [statement]}
    location.s3.put_bucket_policy(Bucket=location.name, Policy=json.dumps(policy))

    here = case.region("priced", variables=["AWS_EC2_METADATA_DISABLED=true"])
    config = pathlib.Path(here.nodes[0].config)
    config.write_text(config.read_text().replace('path = "disk-1"', 'paths = ["disk-1", "disk-2"]'))

    section = f"""
        [access_log]
        every = "1s"

        [backends.cloud]
        kind = "s3"
        endpoint = "{UnsignedProxy(case, store).endpoint.url}"
        region = "{store.region}"
        bucket = "{location.name}"
        access_key = "{store.endpoint.access_key}"
        secret_key.file = "{here.file("store-secret", store.endpoint.secret_key)}"
    """
    here.configure("", section)
    return here, location


def prices(here):
    return {tier["name"]: tier["price"] for tier in here.cli("tier", "list")["tiers"]}


def skip_to(here, day):
    """Restarts the node at noon, so that no day ends during a step."""
    here.stop()
    here.start_ahead((DAY_S // 2 - int(time.time())) % DAY_S + day * DAY_S)

    # A plan that fails while the time is being confirmed would be retried only after 15 minutes.
    here.stop()
    here.start()


def wait_for_plan(here, after_s):
    """Returns the time until which the next nightly plan has counted the savings."""
    deadline = time.monotonic() + PLAN_MAX_S
    while time.monotonic() < deadline:
        answer = here.attempt("savings")
        if answer.returncode == 0 and (until_s := json.loads(answer.stdout)["until"]) > after_s:
            return until_s
        time.sleep(1)

    raise Failure(f"no nightly plan within {PLAN_MAX_S} s")


def check_close(amount, expected, share, what):
    check(abs(amount - expected) <= share * expected, f"{what}: {amount}, not {expected:.0f}")


def check_own_prices(here):
    """Metering, `explain` and simulations have the prices of Backblaze B2 for the cloud, and those of two disks."""
    [store] = here.cli("savings", "--stores")["stores"]
    check_close(store["month"], store["billed_bytes"] * B2_MONTH / GB, 0.001, "a month at the provider")
    check(store["requests"] and "requests" not in store["charges"], f"free requests are billed: {store}")

    costs = {cost["tier"]: cost for cost in here.cli("tier", "explain", f"s3://{BUCKET}/0")["costs"]}
    check_close(costs["hot"]["month_nano_usd"], 2 * SIZE * DISK_MONTH / GB, 0.001, "a month on disks")
    check_close(costs["cloud"]["read_nano_usd"], SIZE * B2_EGRESS / GB, 0.001, "a read from the provider")

    report = json.dumps(here.cli("simulate", "--cluster", "--policies", "stay"))
    check("backblaze-b2 and self-hosted" in report, f"the simulation has other prices: {report}")


def minio_provider_prices(case):
    """Three commands and no file move idle objects from disks to a provider, and show what that saves."""
    here, location = deploy(case)
    here.cli("bucket", "copies", BUCKET, 2)
    for number in range(OBJECTS):
        Bucket(here.s3, BUCKET).write(str(number), payload(SIZE, number))

    equal(prices(here), {"hot": "", "cloud": ""}, "the prices beside an unknown provider")
    here.refuses("tier", "bucket", BUCKET, saying=["vaultaire tier price TIER BOOK"])

    # The first command is needed only because the endpoint does not name the provider.
    here.cli("tier", "price", "cloud", "backblaze-b2")
    here.cli("tier", "bucket", BUCKET, "--live")

    def moved_bytes():
        return sum(size for key, size in location.sizes().items() if key.startswith("w/") and size >= SIZE)

    def has_moved():
        return moved_bytes() >= OBJECTS * SIZE and not here.cli("tier", "list")["moving_objects"]

    eventually(lambda: here.attempt("simulate", "--cluster", "--policies", "stay").returncode == 0, "a stored log")
    skip_to(here, IDLE_DAYS)
    first_plan_s = wait_for_plan(here, time.time() + 2 * DAY_S)
    eventually(has_moved, "the moves of the nightly plan")
    here.run_worker("stored-bytes")

    skip_to(here, IDLE_DAYS + SAVING_DAYS)
    wait_for_plan(here, first_plan_s)

    ledger = here.cli("savings")["buckets"][BUCKET]
    day = OBJECTS * SIZE * (2 * DISK_MONTH * 12 / 365.25 - B2_MONTH / 30) / GB
    # The last day counts in part, and a day on disks costs 9% more in February.
    check_close(ledger["all_hot"] - ledger["paid"], SAVING_DAYS * day, 0.3, "the savings")
    check_own_prices(here)

    expected = {"hot": "self-hosted/fast", "cloud": "backblaze-b2/STANDARD"}
    equal(prices(here), expected, "the prices after two restarts")
    here.cli("tier", "prices", "azure-eastus")
    equal(prices(here), expected, "the prices after the cluster got a book")


def minio_replaced_provider(case):
    """A new backend does not inherit the provider's prices from a removed backend of its name."""
    here, _ = deploy(case)
    here.cli("tier", "price", "cloud", "wasabi")
    equal(here.cli("tier", "price", "hot", "")["price"], "self-hosted/fast", "the price of disks after its removal")

    here.cli("backend", "drain", "cloud", "--wait")
    here.cli("backend", "remove", "cloud")
    here.configure("", 'prefix = "elsewhere"\n')
    equal(prices(here), {"hot": "", "cloud": ""}, "the prices beside the new backend")


def minio_drained_to_one_node(case):
    """A drain of the provider that could never finish is refused, and finishes after the advised command."""
    here, _ = deploy(case)
    data = payload(MIB)
    client(here.endpoint).put_object(Bucket=BUCKET, Key="a", Body=data)
    here.cli("tier", "move", f"s3://{BUCKET}/a", "--to", "cloud", "--wait")

    here.refuses("backend", "drain", "cloud", saying=["2 copies on different nodes", "bucket copies BUCKET 1"])

    here.cli("bucket", "copies", BUCKET, 1)
    here.cli("backend", "drain", "cloud", "--wait")
    here.cli("backend", "remove", "cloud", "--dry-run")
    check(client(here.endpoint).get_object(Bucket=BUCKET, Key="a")["Body"].read() == data, "the object differs")
