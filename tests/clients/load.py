"""Clients that use a cluster through HAProxy while its nodes fail, and what they were told."""

import concurrent.futures
import contextlib
import csv
import functools
import hashlib
import http.client
import itertools
import os
import pathlib
import random
import re
import socket
import subprocess
import threading
import time

import boto3
from botocore.config import Config

from cluster import ACCESS_KEY, BUCKET, REGION, SECRET_KEY, free_port, wait_until

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
CLIENTS = 8
SIZE_MAX = 64 * 1024
# Enough objects to notice a lost one, and few enough to read all of them at the end.
PAUSE_S = 0.05
FAILURES_SHOWN = 20
GETS_PER_PUT = 4
PIECE_BYTES = 64 * 1024
TIMEOUT_S = 30


def connect(url, **more):
    """A client of this server. It repeats requests as its SDK does, unless `more` has `retries`."""
    config = Config(connect_timeout=5, read_timeout=60, s3={"addressing_style": "path"}, **more)
    return boto3.client(
        "s3", endpoint_url=url, aws_access_key_id=ACCESS_KEY, aws_secret_access_key=SECRET_KEY, region_name=REGION, config=config
    )


def answers(url):
    try:
        return bool(connect(url).list_buckets())
    except Exception:  # noqa: BLE001: it is asked again
        return False


class Balancer:
    """HAProxy with deploy/haproxy.cfg, and with the addresses of these nodes.

    `switches` are the values of the file's `setenv` lines. `other` is the endpoint of another region, over TLS.
    """

    def __init__(self, haproxy, folder, nodes, other=None, **switches):
        self.haproxy, self.folder, self.nodes, self.other = haproxy, folder, nodes, other
        self.switches = {**switches, "OTHER_REGION": other.host.split(":")[0]} if other else switches
        self.port, self.console_port, self.stats_port = free_port(), free_port(), free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def configuration(self):
        with open(os.path.join(ROOT, "deploy", "haproxy.cfg"), encoding="utf-8") as file:
            text = file.read()

        def replace(pattern, replacement):
            nonlocal text
            text, count = re.subn(pattern, replacement, text, flags=re.MULTILINE)
            assert count, f"haproxy.cfg has no {pattern}"

        replace("^global$", f"global\n    stats socket 127.0.0.1:{self.stats_port} level user")
        replace("bind :9000", f"bind 127.0.0.1:{self.port}")
        replace("bind :8443", f"bind 127.0.0.1:{self.console_port}")
        for name, value in self.switches.items():
            replace(f"# setenv {name} .*", f"setenv {name} {value}")

        for number, node in enumerate(self.nodes, 1):
            s3, http_port = node.host.removeprefix("https://"), node.http.split(":")[-1]
            replace(rf"10\.0\.0\.{number}:9000", f"{s3} port {http_port}")
            replace(rf"10\.0\.0\.{number}:9002", f"127.0.0.1:{http_port}")
        assert text.count("server node-") == len(self.nodes), "every server of haproxy.cfg needs a node"

        if self.other:
            port = self.other.host.split(":")[1]
            replace(r"(server other \S+):443(.* ca-file) \S+", rf"\1:{port}\2 {self.other.ca_file}")
        return text

    @contextlib.contextmanager
    def running(self):
        path = os.path.join(self.folder, "haproxy.cfg")
        with open(path, "w", encoding="utf-8") as file:
            file.write(self.configuration())

        with open(os.path.join(self.folder, "haproxy.log"), "w", encoding="utf-8") as log:
            command = [self.haproxy, "-db", "-f", path]
            proxy = subprocess.Popen(command, stdout=log, stderr=log, env={"PATH": os.environ["PATH"]})
        try:
            wait_until(lambda: proxy.poll() is not None or self.of_nodes("status"), "the load balancer")
            assert proxy.poll() is None, pathlib.Path(log.name).read_text()
            yield self
        finally:
            proxy.kill()
            proxy.wait()

    def of_nodes(self, column):
        """A column of HAProxy's statistics, with a value for each node. Empty until HAProxy listens."""
        try:
            connection = socket.create_connection(("127.0.0.1", self.stats_port), timeout=TIMEOUT_S)
        except ConnectionRefusedError:
            return []

        with connection, connection.makefile() as lines:
            connection.sendall(b"show stat\n")
            rows = list(csv.DictReader(lines))
        return [row[column] for row in rows if row["# pxname"] == "nodes" and row["svname"].startswith("node-")]

    def wait_for_nodes(self):
        """Waits until every node has passed a health check and gets requests."""
        wait_until(lambda: set(self.of_nodes("check_status")) == {"L7OK"}, "the health checks")
        wait_until(lambda: set(self.of_nodes("status")) == {"UP"}, "nodes in service")

    def wait_for_requests(self, count):
        """Waits until every node has this many requests in progress."""
        wait_until(lambda: set(self.of_nodes("scur")) == {str(count)}, f"{count} requests on each node")


@contextlib.contextmanager
def balanced(haproxy, folder, nodes, other=None):
    """Runs a `Balancer`, and gives its URL once it answers."""
    with Balancer(haproxy, folder, nodes, other).running() as balancer:
        wait_until(lambda: answers(balancer.url), "the load balancer")
        yield balancer.url


class PlainClient:
    """Sends presigned requests on one connection, and neither retries nor reconnects."""

    def __init__(self, balancer, signer):
        self.signer = signer
        self.connection = http.client.HTTPConnection("127.0.0.1", balancer.port, timeout=TIMEOUT_S)
        self.connection.connect()
        self.connection.auto_open = False

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.connection.close()

    def send(self, method, key, body=None, headers=None):
        url = self.signer.generate_presigned_url(f"{method.lower()}_object", {"Bucket": BUCKET, "Key": key})
        self.connection.request(method, "/" + url.split("/", 3)[3], body, headers or {})

        response = self.connection.getresponse()
        assert response.status == 200, f"{method} {key}: {response.status} {response.read()}"
        return response

    def upload_slowly(self, key, content, seconds, begin):
        headers = {"Content-Length": str(len(content))}
        response = self.send("PUT", key, paced(content, seconds, begin), headers)
        assert response.headers["ETag"].strip('"') == hashlib.md5(content).hexdigest()

    def download_slowly(self, key, content, seconds, begin):
        """Reads the beginning over this time, while the rest waits in the buffers on the way."""
        # Otherwise the kernel would download the object ahead of this client.
        self.connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 * 1024)

        response = self.send("GET", key)
        pieces = [response.read(len(piece)) for piece in paced(content[: 4 * PIECE_BYTES], seconds, begin)]
        is_intact = b"".join([*pieces, response.read()]) == content
        assert is_intact, f"GET {key}: the body is incomplete or wrong"

    def put_and_get_until(self, key, stop):
        for count in itertools.count():
            content = str(count).encode()
            self.send("PUT", key, content).read()
            for _ in range(GETS_PER_PUT):
                assert self.send("GET", key).read() == content
            if stop.is_set():
                return


def paced(content, seconds, begin):
    """Yields the content in pieces, evenly over this time from the event `begin`."""
    begin.wait()

    for start in range(0, len(content), PIECE_BYTES):
        time.sleep(seconds * PIECE_BYTES / len(content))
        yield content[start : start + PIECE_BYTES]


@contextlib.contextmanager
def at_work(works, stop):
    """Runs each of these functions in a thread. At the end of the block they are told to stop."""
    with concurrent.futures.ThreadPoolExecutor(len(works)) as pool:
        running = [pool.submit(work) for work in works]
        try:
            yield
        finally:
            stop.set()
        for work in running:
            work.result()


class Load:
    """The clients' operations: what was written, what failed, and the longest one of each phase."""

    def __init__(self, client, seed=1):
        """`client` makes one for each thread."""
        self.client, self.seed = client, seed
        self.stop, self.lock = threading.Event(), threading.Lock()
        self.written, self.reads, self.failures = {}, 0, []
        self.phase, self.longest = "before anything fails", {}

    def begin(self, phase):
        self.phase = phase
        print(f"{phase}; {len(self.written)} objects so far", flush=True)

    def running(self):
        """Lets the clients work until the end of a block."""
        return at_work([functools.partial(self.run, number) for number in range(CLIENTS)], self.stop)

    def run(self, number):
        s3, rng = self.client(), random.Random(f"{self.seed}/{number}")
        for count in itertools.count():
            if self.stop.is_set():
                return
            time.sleep(PAUSE_S)
            key, content = f"{number}/{count}", rng.randbytes(rng.randrange(SIZE_MAX))
            if not self.attempt(f"PUT {key}", lambda: s3.put_object(Bucket=BUCKET, Key=key, Body=content)):
                continue
            with self.lock:
                self.written[key] = hashlib.md5(content).hexdigest()
                other = rng.choice(list(self.written))
            self.read(s3, other)

    def read(self, s3, key):
        """Reads an object and compares it with what was written."""
        if self.attempt(f"GET {key}", lambda: self.compare(s3, key)):
            with self.lock:
                self.reads += 1

    def compare(self, s3, key):
        found = hashlib.md5(s3.get_object(Bucket=BUCKET, Key=key)["Body"].read()).hexdigest()
        if found != self.written[key]:
            raise AssertionError("other bytes than were put")

    def attempt(self, what, operation):
        """Tries an operation, and records how long it took and why it failed. Returns whether it succeeded."""
        began, phase = time.monotonic(), self.phase
        try:
            operation()
            return True
        except Exception as error:  # noqa: BLE001: whatever a client is told is what is counted
            answer = (getattr(error, "response", None) or {}).get("ResponseMetadata", {})
            with self.lock:
                self.failures.append(f"{phase}: {what}: {error} {answer.get('HTTPStatusCode')} {answer.get('HTTPHeaders')}")
            return False
        finally:
            with self.lock:
                self.longest[phase] = max(self.longest.get(phase, 0), time.monotonic() - began)

    def read_all(self, clients):
        """Reads every object once more, through each of these clients in turn."""
        self.begin("at the end")
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(self.read, itertools.cycle(clients), list(self.written)))

    def show(self):
        """Prints the longest operations and the first failures."""
        for phase, seconds in self.longest.items():
            print(f"  {seconds:5.1f} s was the longest operation: {phase}")
        for line in self.failures[:FAILURES_SHOWN]:
            print("  " + line)
