"""Clients that use a cluster through HAProxy while its nodes fail, and what they were told."""

import concurrent.futures
import contextlib
import functools
import hashlib
import itertools
import os
import random
import re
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


@contextlib.contextmanager
def balanced(haproxy, folder, nodes, other=None):
    """Runs HAProxy with deploy/haproxy.cfg, and with the addresses of these nodes. Gives its URL once it answers.
    `other` is the endpoint of another region, over TLS."""
    with open(os.path.join(ROOT, "deploy", "haproxy.cfg"), encoding="utf-8") as file:
        lines = file.read().splitlines()
    address, written, servers = f"127.0.0.1:{free_port()}", [], iter(nodes)
    for line in lines:
        if line.strip().startswith("bind "):
            line = f"    bind {address}"
        elif other and line.strip().startswith("# setenv OTHER_REGION "):
            line = f"    setenv OTHER_REGION {other.host.split(':')[0]}"
        elif other and line.strip().startswith("server other "):
            line = re.sub(r"ca-file \S+", f"ca-file {other.ca_file}", line.replace(":443", f":{other.host.split(':')[1]}"))
        elif line.strip().startswith("server node-"):
            node = next(servers)
            line = f"    server node-{node.number} {node.host} port {node.http.split(':')[-1]}"
        written.append(line)
    path = os.path.join(folder, "haproxy.cfg")
    with open(path, "w", encoding="utf-8") as file:
        file.write("\n".join(written) + "\n")
    with open(os.path.join(folder, "haproxy.log"), "w", encoding="utf-8") as log:
        proxy = subprocess.Popen([haproxy, "-db", "-f", path], stdout=log, stderr=log, env={"PATH": os.environ["PATH"]})
    try:
        wait_until(lambda: answers(f"http://{address}"), "the load balancer")
        yield f"http://{address}"
    finally:
        proxy.kill()
        proxy.wait()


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
