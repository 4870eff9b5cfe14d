"""Clusters under load and faults. Each campaign keeps the processors busy, so only one runs at a time."""

import contextlib
import http.client
import http.server
import json
import signal
import ssl
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

import cluster
import harness
import load
import server_logs
import standalone
import unattended

pytestmark = pytest.mark.xdist_group("campaigns")

# Longer than a stopping node accepts requests.
UPLOAD_S = 3
# Longer than the upload, the exit of a node and two health checks together.
DOWNLOAD_S = 6
# Two health checks must time out. The load balancer's timeout for a response is 75 seconds.
HANG_MAX_S = 8


@contextlib.contextmanager
def three_nodes(job, folder, settings=lambda number: ""):
    (folder / "secret").write_text(cluster.SECRET_KEY)
    nodes = [cluster.Node(str(job.server), str(folder), number, fixed_ports=True) for number in (1, 2, 3)]
    for node in nodes:
        with open(node.config, "a") as file:
            file.write(settings(node.number))

    with server_logs.checked(str(folder)):
        try:
            cluster.join_all(nodes, str(folder), len(nodes))
            yield nodes
        finally:
            for node in nodes:
                if node.process:
                    node.kill()


@pytest.fixture
def balancer(job, tmp_path):
    haproxy = job.tool("haproxy")
    with three_nodes(job, tmp_path) as nodes, load.Balancer(haproxy, tmp_path, nodes).running() as started:
        started.wait_for_nodes()
        yield started


def restart_under_load(balancer, node, s3, large):
    """Restarts a node that serves a slow upload, a slow download and small requests. Returns the clients' errors."""
    begin = threading.Event()
    stop = threading.Event()
    running = []

    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(load.PlainClient(balancer, s3)) for _ in range(12)]
        pool = stack.enter_context(ThreadPoolExecutor(len(clients)))
        stack.callback(stop.set)
        stack.callback(begin.set)

        # Each request goes to the node with the fewest, so every node gets one transfer of each kind.
        balancer.wait_for_requests(0)
        for number, client in enumerate(clients[:3]):
            running.append(pool.submit(client.upload_slowly, f"slow-{number}", large, UPLOAD_S, begin))
        balancer.wait_for_requests(1)
        for client in clients[3:6]:
            running.append(pool.submit(client.download_slowly, "large", large, DOWNLOAD_S, begin))
        balancer.wait_for_requests(2)
        for number, client in enumerate(clients[6:]):
            running.append(pool.submit(client.put_and_get_until, f"small-{number}", stop))
        cluster.wait_until(lambda: min(map(int, balancer.of_nodes("scur"))) > 2, "small requests on each node")

        # Until now the transfers have waited, so that none ends before the restart on a slow machine.
        begin.set()
        node.stop()
        node.start()
        balancer.wait_for_nodes()

    return [repr(work.exception()) for work in running if work.exception()]


def test_load_balancer_hides_a_rolling_restart(balancer):
    s3 = load.connect(balancer.url, signature_version="s3v4")
    # This fits into the socket buffers on both sides of the load balancer, but not into those on one side.
    large = harness.payload(6 * harness.MIB)
    s3.put_object(Bucket=cluster.BUCKET, Key="large", Body=large)

    errors = {node.number: restart_under_load(balancer, node, s3, large) for node in balancer.nodes}
    assert not any(errors.values()), json.dumps(errors, indent=2)


def status_of_liveness(balancer):
    """This request needs no quorum, so an election does not delay it. None if the connection is closed instead."""
    try:
        return standalone.fetch(f"{balancer.url}/livez")[0]
    except ConnectionError:
        return None


@contextlib.contextmanager
def requests_at_a_frozen_node(balancer, node, request):
    """Freezes a node, and yields the futures of some requests once one of them waits for it."""
    balancer.wait_for_requests(0)
    node.process.send_signal(signal.SIGSTOP)

    with ThreadPoolExecutor(6) as pool:
        try:
            running = [pool.submit(request) for _ in range(6)]
            cluster.wait_until(lambda: balancer.of_nodes("scur")[node.number - 1] != "0", "a request at the node")
            yield running
        finally:
            node.kill()


def test_load_balancer_hides_a_crash_and_a_hang(balancer):
    first, second, third = balancer.nodes

    # Mountpoint's client retries a 503, but no 502.
    with requests_at_a_frozen_node(balancer, third, partial(status_of_liveness, balancer)) as running:
        third.kill()
    assert {work.result() for work in running} == {200, 503}
    third.start()
    balancer.wait_for_nodes()

    put = partial(load.connect(balancer.url).put_object, Bucket=cluster.BUCKET, Key="retried", Body=b"content")
    with requests_at_a_frozen_node(balancer, second, put) as running:
        second.kill()
    assert max(work.result()["ResponseMetadata"]["RetryAttempts"] for work in running) > 0
    second.start()
    balancer.wait_for_nodes()

    with requests_at_a_frozen_node(balancer, first, partial(status_of_liveness, balancer)) as running:
        deadline = time.monotonic() + HANG_MAX_S
        statuses = {work.result(timeout=deadline - time.monotonic()) for work in running}
    assert statuses - {200} in ({503}, {None}, {503, None})


class FailingFunction(http.server.BaseHTTPRequestHandler):
    """Stands in for a ready node that answers each read with `FunctionFailed`."""

    def do_GET(self):
        self.send_response(200 if self.path == "/readyz" else 502)
        self.send_header("Content-Length", "0")
        self.end_headers()


def test_load_balancer_keeps_the_502_of_a_node(job, tmp_path):
    haproxy = job.tool("haproxy")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), FailingFunction) as server, contextlib.ExitStack() as stack:
        threading.Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)

        address = f"127.0.0.1:{server.server_port}"
        nodes = [types.SimpleNamespace(host=address, http=address)] * 3
        balancer = stack.enter_context(load.Balancer(haproxy, tmp_path, nodes).running())

        assert standalone.fetch(f"{balancer.url}/photos/thumbnail")[0] == 502


def issue(job, folder, name, *options):
    """Writes a certificate for this name, and its key to the file in which HAProxy looks for it."""
    certificate = folder / f"{name}.pem"
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{certificate}.key"]
    job.run("openssl", "req", "-x509", *key, "-subj", f"/CN={name}", "-out", certificate, *options)
    return certificate


def status_of_console(balancer, certificate):
    context = ssl.create_default_context(cafile=certificate)
    connection = http.client.HTTPSConnection("127.0.0.1", balancer.console_port, timeout=30, context=context)
    with contextlib.closing(connection):
        connection.request("GET", "/livez")
        return connection.getresponse().status


def test_load_balancer_verifies_nodes_with_tls(job, tmp_path):
    haproxy = job.tool("haproxy")
    ca = issue(job, tmp_path, "ca")
    console = issue(job, tmp_path, "console", "-addext", "subjectAltName=IP:127.0.0.1")

    def tls(number):
        name = f"node-{number}.example.com"
        extensions = ["-addext", f"subjectAltName=DNS:{name}", "-addext", "basicConstraints=CA:FALSE"]
        certificate = issue(job, tmp_path, name, "-CA", ca, "-CAkey", f"{ca}.key", *extensions)
        files = f'cert_file = "{certificate}"\nkey_file = "{certificate}.key"\n'
        return f"[s3.tls]\n{files}[http.tls]\n{files}"

    def running(nodes, trusted):
        return load.Balancer(haproxy, tmp_path, nodes, NODE_CA=trusted, CONSOLE_CERTIFICATE=console).running()

    with three_nodes(job, tmp_path, tls) as nodes:
        with running(nodes, ca) as balancer:
            balancer.wait_for_nodes()
            s3 = load.connect(balancer.url, retries={"total_max_attempts": 1})
            s3.put_object(Bucket=cluster.BUCKET, Key="hello", Body=b"over TLS")
            for _ in nodes:
                assert s3.get_object(Bucket=cluster.BUCKET, Key="hello")["Body"].read() == b"over TLS"
                assert status_of_console(balancer, console) == 200
            assert "0" not in balancer.of_nodes("hrsp_2xx")

        # First each node has the certificate of another one, then the CA is the wrong one.
        for order, trusted in (([*nodes[1:], nodes[0]], ca), (nodes, console)):
            with running(order, trusted) as balancer:
                assert status_of_console(balancer, console) == 503
                cluster.wait_until(lambda: set(balancer.of_nodes("status")) == {"DOWN"}, "failed health checks")
                assert status_of_liveness(balancer) == 503


@pytest.mark.soak
def test_load_balancer(job):
    job.behind_haproxy("balancer.py")


def test_forked_workers(job):
    job.behind_haproxy("forked_workers.py", "--seed", job.seed)


def test_faults_on_a_cluster(job):
    job.faults("", durations_s=[90, 180])


@pytest.mark.soak
def test_bad_day(job):
    job.tool("namespaces")
    job.behind_haproxy("bad_day.py")


def test_unattended_cluster(mounted_site):
    unattended.Campaign(mounted_site, mounted_site.job.seed).run(disks=2, nodes=1)


@pytest.mark.soak
@pytest.mark.parametrize("round_number", range(3))
def test_unattended_cluster_down_to_its_quorum(mounted_site, round_number):
    unattended.Campaign(mounted_site, mounted_site.job.seed + round_number).run(disks=4, nodes=2)


def test_faults_on_regions(job):
    job.faults("--clusters 2", durations_s=[12, 60])


@pytest.mark.soak
def test_recovery_of_regions(job):
    # `soak.py` runs all scenarios, on three regions.
    scenarios = "--scenario days-pass --scenario disable-rules --scenario restore --scenario rebuild"
    job.faults(f"--clusters 2 --changes {scenarios}", durations_s=[1, 120])


def test_kill_under_load(job):
    load = "--nodes 1 --gateways 0 --workload durable"
    job.faults(f"{load} --nemesis kill --nemesis kill-starting --restarts 20", durations_s=[15])
