"""A real Prometheus with the shipped rules raises one alert for each lasting fault, and clears it after the repair."""

import contextlib
import glob
import json
import os
import re
import signal
import subprocess
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError

from cluster import ACCESS_KEY, BUCKET, SECRET_KEY, free_port
from harness import MIB
from mounted_nodes import LoopDisk, eventually, flip_bit, http_get
from node_network import PACKETS_WITH_DATA, Network, between
from runner.processes import ROOT

RULES = ROOT / "deploy/alerts.yml"

# Nodes check the health every five seconds. An alert must outlast one such check.
STEADY_S = 6

# One failed request marks a backend as failed for ten seconds.
PAST_SUSPICION_S = 20

# Long enough for late consequences, such as failed backups.
SOAK_STEADY_S = 90


class Prometheus:
    def __init__(self, site, nodes, steady_s):
        self.address = f"127.0.0.1:{free_port()}"
        self.targets = [node.http for node in nodes]
        self.steady_s = steady_s

        # The rules about trends keep their durations: any upload would predict a full disk.
        rules = re.sub(r"(vaultaire_problem.*\n +for:) \w+", r"\1 1s", RULES.read_text())
        (site.folder / "alerts.yml").write_text(rules)
        config = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
            "rule_files": ["alerts.yml"],
            "scrape_configs": [{"job_name": "vaultaire", "static_configs": [{"targets": self.targets}]}],
        }
        (site.folder / "prometheus.yml").write_text(json.dumps(config))

        command = [f"{site.job.tool('prometheus')}/bin/prometheus", f"--web.listen-address={self.address}"]
        process = site.enter_context(subprocess.Popen([*command, "--log.level=warn"], cwd=site.folder, env={}))
        site.callback(process.kill)
        eventually(self.is_ready, bool, "the start of Prometheus")

    def is_ready(self):
        with contextlib.suppress(ConnectionError):
            return "Ready" in http_get(self.address, "/-/ready")

    def query(self, expression):
        response = http_get(self.address, f"/api/v1/query?query={urllib.parse.quote(expression)}")
        return [series["metric"] for series in json.loads(response)["data"]["result"]]

    def firing(self):
        alerts = self.query('ALERTS{alertstate="firing"}')
        names = (f"{one['alertname']} {one.get('subject', '')}" for one in alerts)
        return sorted(name.removeprefix("Vaultaire").strip() for name in names)

    def expect(self, *alerts, ignored=()):
        """Waits until these alerts, each with its subject, are the only ones and stay so."""
        since = time.monotonic()

        def is_steady(firing):
            nonlocal since
            if firing != sorted(alerts):
                since = time.monotonic()
            return time.monotonic() - since >= self.steady_s and firing == sorted(alerts)

        def relevant():
            return [alert for alert in self.firing() if alert.split()[0] not in ignored]

        eventually(relevant, is_steady, f"the alerts {alerts}")

        # These rules have no `for`, so even a brief false report would page an operator.
        paged = self.query('count_over_time(ALERTS{alertname=~".*(ObjectsUnreadable|ReplicasDiffer)"}[1h])')
        assert all(one["alertname"].removeprefix("Vaultaire") in " ".join(alerts) for one in paged), paged

    def expect_health(self):
        """Waits until no alert fires, and every node reports no problem and says that a disk may fail."""

        def complaints():
            doubts = self.query('up unless on (instance) vaultaire_data_survives{failure="disk"} == 1')
            return self.firing() + self.query("vaultaire_problem or absent(up)") + doubts

        eventually(lambda: self.query("up == 1"), lambda up: len(up) == len(self.targets), "a scrape of every node")
        eventually(complaints, lambda found: not found, "health")


@pytest.fixture
def site(mounted_site):
    return mounted_site


@pytest.fixture(params=[STEADY_S, pytest.param(SOAK_STEADY_S, marks=pytest.mark.soak)])
def monitor(request, site):
    """Gives a cluster some objects, and returns its Prometheus once the cluster is healthy."""

    def start(*nodes):
        prometheus = Prometheus(site, nodes, request.param)
        nodes[0].cli("backup", "secret", site.secret)
        nodes[-1].fill("photo", 20)
        prometheus.expect_health()
        return prometheus

    return start


# For tests that only `--soak` runs, where the short wait would add nothing.
long_wait_only = pytest.mark.parametrize("monitor", [SOAK_STEADY_S], indirect=True)


@contextlib.contextmanager
def paused(process):
    process.send_signal(signal.SIGSTOP)
    yield
    process.send_signal(signal.SIGCONT)


def restart_with_clock(site, node, offset):
    """Returns a function that sets another offset while the node runs."""
    site.job.tool("fault-tools")
    folders = ("/usr/lib*", "/usr/lib/*", "/usr/local/lib")
    library = next(path for folder in folders for path in glob.glob(f"{folder}/faketime/libfaketimeMT.so.1"))
    clock = node.folder / "clock"

    def set_offset(offset):
        clock.with_suffix(".new").write_text(offset)
        clock.with_suffix(".new").replace(clock)

    set_offset(offset)
    node.stop()
    settings = [f"TIMESTAMP_FILE={clock}", "CACHE_DURATION=1", "DONT_FAKE_MONOTONIC=1", "DONT_RESET=1"]
    node.command[-1:-1] = ["env", f"LD_PRELOAD={library}", *(f"FAKETIME_{setting}" for setting in settings)]
    node.start()
    return set_offset


def test_the_rules_are_valid(job):
    job.run(job.tool("promtool"), "check", "rules", RULES)


def test_unreachable_nodes(site, monitor):
    first, second, third = site.three_nodes()
    prometheus = monitor(first, second, third)

    with paused(first.process):
        prometheus.expect("NodeDown node 1")
    prometheus.expect_health()

    third.kill()
    prometheus.expect("NodeDown node 3")
    with paused(second.process):
        prometheus.expect("GroupWithoutLeader")
    third.start()
    prometheus.expect_health()


# Node 1 leads the control group, and a node is ready only if it reaches that leader. In a bridge, the two ends have
# a quorum each, and report each other.
NETWORK_FAULTS = {
    "isolated": (between(1, 2, 3), "", ["NodeDown node 1"]),
    "one-way": ([(1, 3), (2, 3)], "", ["NodeDown node 3"]),
    "half-open": (between(2, 1, 3), PACKETS_WITH_DATA, ["NodeDown node 2"]),
    "bridge-through-leader": (between(2, 3), "", ["NodeDown node 2", "NodeDown node 3"]),
    "bridge-through-follower": (between(1, 3), "", ["NodeDown node 1", "NodeDown node 3", "NodeNotReady node 3"]),
}


@pytest.mark.soak
@long_wait_only
@pytest.mark.parametrize("fault", NETWORK_FAULTS)
def test_a_network_fault(site, monitor, fault):
    links, packets, alerts = NETWORK_FAULTS[fault]
    network = Network(site)
    prometheus = monitor(*site.three_nodes())

    # A backup needs the leaders of all groups, which the end of a bridge may not reach.
    ignored = ["RestorableTimeOld"] if fault.startswith("bridge") else []

    with network.dropping(links, packets):
        prometheus.expect(*alerts, ignored=ignored)
        assert not prometheus.query("up == 0")
    prometheus.expect_health()


def test_info_shows_a_broken_link_between_two_other_nodes(site):
    network = Network(site)
    first, _, _ = site.three_nodes()

    def unreachable():
        problems = json.loads(first.attempt("info").stdout)["problems"]
        return sorted(one["subject"] for one in problems if one["code"] == "node_unreachable")

    with network.dropping(between(2, 3), ""):
        eventually(unreachable, lambda subjects: subjects == ["node 2", "node 3"], "the reports of both nodes")
    eventually(unreachable, lambda subjects: not subjects, "the end of the reports")


def test_a_wrong_clock(site, monitor):
    nodes = site.three_nodes()
    set_offset = restart_with_clock(site, nodes[1], "+0")
    prometheus = monitor(*nodes)

    set_offset("+4m")
    prometheus.expect("ClockWrong node 2")
    set_offset("+3h")
    prometheus.expect("NodeNotReady node 2")
    set_offset("+0")
    prometheus.expect_health()


def test_the_only_node_stops_and_boots_a_year_ahead(site, monitor):
    node = site.one_node(disks=2)
    prometheus = monitor(node)

    node.stop()
    prometheus.expect(f"NodeDown {node.http}")
    set_offset = restart_with_clock(site, node, "+400d")
    prometheus.expect("TimeUnconfirmed node 1")

    node.stop()
    set_offset("+0")
    node.start()
    prometheus.expect_health()


def test_a_failed_disk(site, monitor):
    node = site.one_node(disks=3)
    prometheus = monitor(node)

    node.volumes[0].detach()
    prometheus.expect("BackendUnwell hot@1")
    node.volumes[0].reattach()
    prometheus.expect_health()


@pytest.mark.soak
@long_wait_only
def test_a_hanging_disk(site, monitor):
    node = site.configure("n1", disks=3)
    disk = LoopDisk(site, node.volumes[0])
    node.start()
    prometheus = monitor(node)

    with disk.frozen():
        prometheus.expect("BackendUnwell hot@1")
    prometheus.expect_health()


@pytest.mark.soak
@long_wait_only
@pytest.mark.parametrize("node_state", ["running", "restarted"])
def test_a_lost_disk(site, monitor, node_state):
    node = site.one_node(disks=3)
    objects = node.fill("old", 20)
    prometheus = monitor(node)

    node.volumes[0].destroy()
    if node_state == "restarted":
        node.kill()
        node.start()
    prometheus.expect("BackendUnwell hot@1")

    # The alert's advice must be enough, without a restart or a change of the configuration.
    node.cli("backend", "remove", "hot@1", "--lost")
    prometheus.expect_health()
    node.assert_serves(objects)


def test_full_disks(site, monitor):
    node = site.configure("n1", disks=3, disk_mib=32)
    node.start()
    prometheus = monitor(node)

    with node.volumes[0].filled():
        prometheus.expect("BackendFull hot@1")
        with node.volumes[1].filled(), node.volumes[2].filled():
            prometheus.expect("WritesRefused cluster")

    with node.metadata.filled(left_bytes=32 * MIB):
        prometheus.expect("DataDirFills node 1")
    prometheus.expect_health()


def test_an_object_without_an_intact_copy(site, monitor):
    node = site.configure("n1")
    node.set(scrub_every="5s")
    node.start()
    node.put("large", MIB)
    prometheus = monitor(node)

    with paused(node.process):
        for path in node.blob_files(MIB):
            flip_bit(path, MIB // 2)
    prometheus.expect("ObjectsUnreadable cluster")

    # The report outlasts a restart, although no scrub finds the damage again.
    node.stop()
    node.set(scrub_every="0s")
    node.start()
    eventually(lambda: node.problems("objects_unreadable"), bool, "the report after a restart")

    node.put("large", MIB)
    prometheus.expect_health()


@pytest.mark.parametrize("finder", ["read", "verify"])
def test_an_io_error_on_any_node_is_reported_and_survives_a_restart(site, finder):
    first, *others = site.three_nodes()
    first.put("large", MIB)

    # Opening a link to itself fails as a bad sector does, while the disk stays healthy.
    paths = [path for node in (first, *others) for path in node.blob_files(MIB)]
    for path in paths:
        path.unlink()
        path.symlink_to(path.name)

    if finder == "verify":
        first.cli("verify", code=1)
    else:
        with pytest.raises(ClientError):
            first.s3.get_object(Bucket=BUCKET, Key="large")

    def codes():
        return [one["code"] for one in json.loads(first.attempt("info").stdout)["problems"]]

    eventually(codes, lambda found: "objects_unreadable" in found, "the report")

    for node in (first, *others):
        node.kill()
        node.start()
    eventually(codes, lambda found: "objects_unreadable" in found, "the report after a restart")


def test_a_cloud_outage(site, monitor):
    _, section = site.minio()
    node = site.one_node(disks=2, sections=section)
    objects = node.fill("old")
    node.cli("backup", "cloud", "on")
    node.cli("tier", "move", f"s3://{BUCKET}/old", "--prefix", "--to", "cold", "--wait")
    prometheus = monitor(node)

    with ThreadPoolExecutor(1) as pool, paused(site.minio_process):
        # Providers charge for probes, so only a request reveals an outage.
        pool.submit(node.s3.get_object, Bucket=BUCKET, Key="old-0")
        prometheus.expect("BackendUnwell cold", "ObjectsUnavailable cold")
    prometheus.expect_health()
    node.assert_serves(objects)


@pytest.mark.parametrize("monitor", [PAST_SUSPICION_S], indirect=True)
def test_a_cloud_key_that_has_become_read_only(site, monitor):
    store, section = site.minio()
    alias = store.meta.endpoint_url.replace("://", f"://{ACCESS_KEY}:{SECRET_KEY}@")

    def mc_admin(*arguments):
        variables = {"HOME": str(site.folder), "PATH": os.environ["PATH"], "MC_HOST_store": alias, "MC_UPDATE": "off"}
        subprocess.run([f"{site.job.tool('vault')}/bin/mc", "admin", *arguments], env=variables, check=True)

    read_only = site.folder / "no-writes.json"
    statement = {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::*"}
    read_only.write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    mc_admin("policy", "create", "store", "no-writes", read_only)
    mc_admin("user", "add", "store", "tiering", SECRET_KEY)
    mc_admin("policy", "attach", "store", "readwrite", "--user", "tiering")

    node = site.one_node(disks=2, sections=section.replace(ACCESS_KEY, "tiering"))
    objects = node.fill("old")
    node.cli("backup", "cloud", "on")
    prometheus = monitor(node)

    mc_admin("policy", "attach", "store", "no-writes", "--user", "tiering")
    node.cli("tier", "move", f"s3://{BUCKET}/old", "--prefix", "--to", "cold")
    prometheus.expect("BackendUnwell cold")

    mc_admin("policy", "detach", "store", "no-writes", "--user", "tiering")
    prometheus.expect_health()
    node.assert_serves(objects)
