"""Follows what `simulate --setup` writes, replays the log at a smaller scale, and compares the bill with the estimate.

The days of a replay take no real time, so no option can be checked whose objects move or expire with age.
"""

import json
import os
import pathlib
import re
import subprocess
import tomllib

import replays
import servers
from case import client, equal, eventually
from cluster import COMMAND_MAX_S, REGION
from harness import MIB, Endpoint, check, find
from trial import NODE_VARIABLES

TOLERANCE = 0.1
DISK_GB_MONTH = 0.0052
CACHE_BYTES_MIN = 4 * MIB

# MinIO at the prices of S3 Standard. It has no other storage class.
SOURCE_BOOK = """
base = "aws-us-east-1"
name = "source"
provider = "MinIO"
remove = ["STANDARD_IA", "GLACIER_IR", "INTELLIGENT_TIERING", "GLACIER", "DEEP_ARCHIVE"]
"""


class Plan:
    """A source bucket with the objects from before the trace, and the setup that `simulate` has written for it."""

    def __init__(self, case, trace, *options):
        self.case = case
        self.trace = trace
        self.store = servers.minio(case)
        self.meter = replays.Meter(case, self.store)
        self.source = self.store.new_bucket("source")
        for key in trace.existing:
            replays.put(trace, self.store.endpoint, self.source.name, key)

        self.source_book = pathlib.Path(case.folder, "source.toml")
        self.source_book.write_text(SOURCE_BOOK)
        self.folder = pathlib.Path(case.folder, "plan")

        inputs = [*trace.write(case.folder, self.source.name), "--prices", self.source_book, "--policies", "none"]
        assumptions = ["--outside-percent", 100, "--disk-cost", DISK_GB_MONTH, "--backup-days", 0]
        told = self.run("simulate", *inputs, *assumptions, *options, "--setup", self.folder, "--json")
        self.hosting = json.loads(told)["hosting"]

        self.steps = (self.folder / "steps.txt").read_text()
        name = re.match(r"# (\S+):", self.steps)[1]
        self.option = next(option for option in self.hosting["options"] if option["name"] == name)

    def run(self, *line):
        ended = subprocess.run(
            [self.case.args.bin, *map(str, line)], capture_output=True, text=True, timeout=COMMAND_MAX_S, check=False
        )
        check(ended.returncode == 0, f"{line}: {ended.stderr}")
        return ended.stdout

    def book(self):
        """The prices of the store that the option uses. Own disks use none, so any book serves."""
        books = json.loads(self.run("prices", "show", "--json"))["books"]
        named = [book["name"] for book in books if book["provider"] in self.option["description"]]
        if named:
            return tomllib.loads(self.run("prices", "show", named[0]))
        return tomllib.loads(self.run("prices", "show", "aws-us-east-1"))

    def check_cost(self):
        if self.option["needs_vaultaire"]:
            days = Deployment(self).replay()
        else:
            # The source bucket stands for the bucket at the other provider.
            endpoints = {"PUT": self.meter.endpoint, "GET": self.meter.endpoint}
            days = self.replay(endpoints, lambda: (sum(self.source.sizes().values()), 0))

        disk_gigabytes = sum(day.disk_bytes for day in days) / len(days) * self.trace.scale / 1e9
        measured = replays.monthly_store_bill(self.book(), days, self.trace.scale) + disk_gigabytes * DISK_GB_MONTH

        # The price of the servers is an assumption, and would hide errors in the rest.
        predicted = (self.option["month_nanousd"] - self.option["servers_nanousd"]) / 1e9
        outcome = f"{self.option['description']}: predicted ${predicted:.2f} a month, measured ${measured:.2f}"
        print(outcome, flush=True)
        check(abs(measured - predicted) <= TOLERANCE * predicted, outcome)

    def replay(self, endpoints, stored_bytes):
        return replays.replay(self.trace, self.source.name, endpoints, self.meter, stored_bytes)


class Deployment:
    """A cluster with the written configuration, on which the written commands have run."""

    def __init__(self, plan):
        self.plan = plan
        self.cloud = plan.store.new_bucket("backend")
        self.cache_bytes = 0
        self.endpoint = None

        count = plan.hosting["assumptions"]["servers"]
        variables = NODE_VARIABLES
        if plan.option["name"] == "own-disks-and-cloud":
            # Its savings need the access log, which is first stored after the replay.
            variables = [variable for variable in variables if "NO_ACCESS_LOG" not in variable]

        self.here = plan.case.region("here", count=count, variables=variables)
        self.set_write_to()
        self.here.configure("", self.storage_sections())

        # The replay multiplies every request by its scale, but the number of backups does not depend on the load.
        self.here.cli("backup", "cloud", "off")

        (plan.folder / "source-secret").write_text(plan.store.endpoint.secret_key)
        for command in plan.steps.splitlines():
            if command and not command.startswith("#"):
                self.follow(command)

    def set_write_to(self):
        written = tomllib.loads((self.plan.folder / "vaultaire.toml").read_text())["write_to"]
        overflow = ["cold"] if self.plan.option["name"] == "own-disks-and-cloud" else []
        equal(written, ["hot", *overflow], "the tiers for new objects")

        for node in self.here.nodes:
            config = pathlib.Path(node.config)
            config.write_text(config.read_text().replace('write_to = ["hot"]', f"write_to = {json.dumps(written)}"))

    def storage_sections(self):
        """What the written file has after its disk, with the placeholders filled in. The nodes have that disk."""
        plan = self.plan
        text = (plan.folder / "vaultaire.toml").read_text()
        config = tomllib.loads(text)
        equal(config["backends"]["hot"]["kind"], "disk", "the first tier for new objects")

        sections = text.partition(f'path = "{config["backends"]["hot"]["path"]}"\n')[2]
        values = {
            "https://s3.example.com": plan.meter.endpoint.url,
            "REGION": REGION,
            "BUCKET": self.cloud.name,
            "ACCESS_KEY": plan.store.endpoint.access_key,
            "cloud-secret": self.here.file("cloud-secret", plan.store.endpoint.secret_key),
        }
        if "cache" not in config:
            # At this scale, the default cache in memory would hold all data.
            sections += '\n[cache]\nmemory = "0B"\n'
        else:
            equal(len(self.here.nodes), 1, "the nodes that would share the directory of the cache")
            self.cache_bytes = int(config["cache"]["size"].removesuffix("B")) // plan.trace.scale
            values[config["cache"]["size"]] = f"{max(self.cache_bytes, CACHE_BYTES_MIN)}B"
            values[config["cache"]["path"]] = os.path.join(self.here.folder, "cache")
            sections += f'memory = "{CACHE_BYTES_MIN}B"\n'

        for placeholder, value in values.items():
            sections = sections.replace(json.dumps(placeholder), json.dumps(value))
        return sections

    def follow(self, command):
        """Runs a command of the steps, and waits where their text says so."""
        if command.startswith("vaultaire access-key create"):
            key = json.loads(self.shell(command))
            self.endpoint = Endpoint(self.here.endpoint.url, key["access_key"], key["secret_key"])
        elif command.startswith("vaultaire migrate"):
            # The manual asks for this option if the source is a MinIO.
            self.shell(f"{command} --accept-unlisted")
        elif command != "vaultaire costs savings":
            self.shell(command)

        if "--tiering" in command:
            self.check_tiering(is_complete="--cut-over" in command)

    def check_tiering(self, is_complete):
        transition = json.loads((self.plan.folder / "tiering.json").read_text())["transition"]
        hot = next(tier for tier in self.here.cli("tier", "list")["tiers"] if tier["name"] == "hot")
        equal(hot["price"], "own-disks", "the price of the disks")
        if not transition:
            return

        # The nodes share the file system of this machine, whose fill must not move objects.
        equal(hot["watermark"], {"percent": 80, "to": "cold"}, "the watermark")
        self.shell("vaultaire tier watermark hot --off")

        if is_complete:
            (rule,) = client(self.endpoint).get_bucket_lifecycle_configuration(Bucket=self.plan.source.name)["Rules"]
            equal(rule["Transitions"], [{"Days": transition["after_days"], "StorageClass": "cold"}], "the added rule")

    def shell(self, command):
        plan = self.plan
        variables = {
            "PROGRAM": plan.case.args.bin,
            "VAULTAIRE_DATA_DIR": self.here.data_dir,
            "SOURCE_ACCESS_KEY": plan.store.endpoint.access_key,
            "SOURCE_ENDPOINT": plan.meter.endpoint.url,
        }
        line = ["/bin/sh", "-uc", f'vaultaire() {{ "$PROGRAM" --json "$@"; }}; {command}']
        ended = subprocess.run(
            line, cwd=plan.folder, env=variables, capture_output=True, text=True, timeout=COMMAND_MAX_S, check=False
        )
        check(ended.returncode == 0, f"{command}: {ended.stderr}{ended.stdout}")
        return ended.stdout

    def replay(self):
        plan = self.plan
        if plan.option["name"] == "cache":
            endpoints = {"PUT": plan.meter.endpoint, "GET": self.endpoint}
            return plan.replay(endpoints, lambda: (sum(plan.source.sizes().values()), self.cache_bytes))

        endpoints = {"PUT": self.endpoint, "GET": self.endpoint}
        days = plan.replay(endpoints, lambda: (sum(self.cloud.sizes().values()), self.disk_bytes()))

        if plan.option["name"] == "own-disks-and-cloud":
            self.check_savings()
        return days

    def check_savings(self):
        # A node stores its access log when it stops.
        self.here.configure("")
        eventually(lambda: self.here.attempt("tier", "plan").returncode == 0, "a plan")

        savings = self.here.cli("costs", "savings")
        check(self.plan.source.name in savings["buckets"], f"the savings of the bucket: {savings}")

    def disk_bytes(self):
        paths = find(self.here.folder, "disk-*/blobs/w/**/*")
        files = [path.stat() for path in paths if path.is_file()]
        return sum(min(file.st_size, file.st_blocks * 512) for file in files)


def hosting_recommended(case):
    """The recommended option costs within 10 % of its estimate, on a generated log or on the one of --trace."""
    trace = replays.sampled(case.args.trace) if case.args.trace else replays.generated(case.args.seed)
    plan = Plan(case, trace, "--servers", 2)

    equal(plan.option["name"], plan.hosting["recommended"], "the option of the setup")
    plan.check_cost()


def hosting_cache(case):
    """The written setup of a cache works, and costs within 10 % of its estimate."""
    trace = replays.generated(case.args.seed)
    cache_size = f"{2 * sum(trace.sizes.values()) * trace.scale}B"
    Plan(case, trace, "--choose", "cache", "--servers", 1, "--cache-size", cache_size).check_cost()


def hosting_full_cache(case):
    """The same for a cache that evicts. A least-recently-used cache of its size would serve every second read."""
    trace = replays.read_twice()
    cache_size = f"{40 * MIB * trace.scale}B"
    Plan(case, trace, "--choose", "cache", "--servers", 1, "--cache-size", cache_size).check_cost()


def hosting_own_disks(case):
    """The written steps migrate a bucket to two copies on own disks, which cost within 10 % of the estimate."""
    Plan(case, replays.generated(case.args.seed), "--choose", "own-disks", "--servers", 2).check_cost()


def hosting_own_disks_and_cloud(case):
    """The same with existing objects in a cloud tier, and new ones on the disks. The cluster then reports savings."""
    Plan(case, replays.generated(case.args.seed), "--choose", "own-disks-and-cloud", "--servers", 2).check_cost()
