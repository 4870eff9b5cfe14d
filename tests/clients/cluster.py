"""A cluster of `vaultaire server` processes, for scripts that kill and restart nodes."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import time
import typing

import server_logs

# The same values as in `src/cluster.rs`, which opens clusters that were formed here.
ACCESS_KEY, SECRET_KEY, BUCKET, REGION = "VTCLUSTERTEST", "a-secret-for-tests-of-clusters", "data", "us-east-1"
# The addresses of recorded clusters, as in `src/cluster.rs`. The last one serves as their lock.
KEPT_HOSTS, KEPT_PEER_PORT, KEPT_HTTP_PORT, KEPT_TURN = "127.87.3", 19_303, 19_304, ("127.87.3.254", 19_302)
CATCH_UP_S = 60
STOP_MAX_S = 60
COMMAND_MAX_S = 120
# How many characters of a node's log to show when it does not start.
LOG_SHOWN = 4000


def free_port():
    """A port that stays reserved until this process exits. `src/cluster.rs` describes the reservation."""
    for port in range(12_000, 19_000):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as reservation, socket.socket() as probe:
            with contextlib.suppress(OSError):
                reservation.bind(f"\0vaultaire-test-port-{port}")
                probe.bind(("127.0.0.1", port))
                reservation.detach()
                return port
    raise RuntimeError("no port is free")


class Place(typing.NamedTuple):
    """Where a node runs: its addresses, and the command that starts a program there."""

    s3: str
    http: str
    peer: str
    enter: tuple = ()


def place_here(fixed_ports, host=None):
    """A place on this machine. The load balancer must find a node at the same address after a restart."""
    if host:
        return Place("127.0.0.1:0", f"{host}:{KEPT_HTTP_PORT}", f"{host}:{KEPT_PEER_PORT}")
    s3, http = (free_port(), free_port()) if fixed_ports else (0, 0)
    return Place(f"127.0.0.1:{s3}", f"127.0.0.1:{http}", f"127.0.0.1:{free_port()}")


class Node:
    """One process and its files. The number is the node's id in the cluster."""

    def __init__(
        self, binary, folder, number, fixed_ports, peer_lines="", shards=None, host=None, tiers=("hot",), arguments=(), place=None
    ):
        self.number, self.arguments = number, arguments
        place = place or place_here(fixed_ports, host)
        self.program, self.peer = [*place.enter, binary, "--json"], place.peer
        self.data_dir = os.path.join(folder, f"node-{number}")
        self.config = self.data_dir + ".toml"
        self.process = self.ready = None
        split = f"shards = {shards}\n" if shards else ""
        # `src/cluster.rs` expects this name for the first one.
        paths = {tier: f"{tier if rank else 'disk'}-{number}" for rank, tier in enumerate(tiers)}
        disks = "".join(f'[backends.{tier}]\nkind = "disk"\npath = "{path}"\n' for tier, path in paths.items())
        with open(self.config, "w") as file:
            file.write(
                f'data_dir = "node-{number}"\nnode_name = "node-{number}"\nwrite_to = ["{tiers[0]}"]\n[s3]\naddr = "{place.s3}"\n[admin]\naddr = "127.0.0.1:0"\n'
                f'[http]\naddr = "{place.http}"\n[peer]\naddr = "{self.peer}"\n{peer_lines}[first]\naccess_key = "{ACCESS_KEY}"\n'
                f'secret_key_file = "secret"\nbucket = "{BUCKET}"\n{split}{disks}'
            )

    def run(self, *line):
        ended = subprocess.run([*self.program, *line], capture_output=True, text=True, timeout=COMMAND_MAX_S)
        if ended.returncode:
            raise RuntimeError(f"{line}: {ended.stderr}")
        return json.loads(ended.stdout)

    def start(self):
        with open(self.data_dir + ".log", "a") as log:
            server_logs.watch(log.name)
            line = [*self.program, "server", "--config", self.config, *self.arguments]
            self.process = subprocess.Popen(line, stdout=subprocess.PIPE, stderr=log, text=True)
        line = self.process.stdout.readline()
        if not line:
            code = self.process.wait(STOP_MAX_S)
            with open(self.data_dir + ".log") as log:
                raise RuntimeError(f"node {self.number} ended with {code} before it was ready:\n{log.read()[-LOG_SHOWN:]}")
        self.ready = json.loads(line)
        self.host = self.ready["s3_url"].removeprefix("http://")
        self.http = self.ready["http_url"].removeprefix("http://")

    def stop(self):
        """Sends SIGTERM and waits for a clean exit."""
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(STOP_MAX_S)
        self.process.stdout.close()
        if code != 0:
            raise RuntimeError(f"node {self.number} ended with {code}: see {self.data_dir}.log")

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process.stdout.close()

    def run_cli(self, *line):
        """Runs a command against this node and returns its output."""
        return self.run(*line, "--data-dir", self.data_dir)

    def members(self):
        return self.run_cli("cluster", "members")["members"]


def form(binary, folder, count, fixed_ports=False, peer_lines="", shards=None, kept=False, learners=0, tiers=("hot",), arguments=(), places=None):
    """Forms a cluster of `count` voters and some learners. `peer_lines` go into every node's [peer]
    section, `arguments` to every server, and new objects to the first of the `tiers`. A `kept`
    cluster has fixed addresses, so that its files can be opened again later. Without `places`, all
    nodes run on this machine."""
    with open(os.path.join(folder, "secret"), "w") as file:
        file.write(SECRET_KEY)
    numbers = range(1, count + learners + 1)
    places = places or [place_here(fixed_ports, f"{KEPT_HOSTS}.{number}" if kept else None) for number in numbers]
    nodes = [
        Node(binary, folder, number, fixed_ports, peer_lines, shards, tiers=tiers, arguments=arguments, place=place)
        for number, place in zip(numbers, places, strict=True)
    ]
    try:
        join_all(nodes, folder, count)
    except BaseException:
        for node in nodes:
            if node.process:
                node.kill()
        raise
    return nodes


def join_all(nodes, folder, count):
    """Founds a cluster on the first node, and lets the others join. The first `count` get a vote."""
    first = nodes[0]
    first.run("cluster", "init", "--config", first.config)
    first.start()
    for node in nodes[1:]:
        wait_until(lambda: all(member["state"] == "member" for member in first.members()), "the former join")
        token = os.path.join(folder, "token")
        with open(token, "w") as file:
            file.write(first.run("cluster", "token", "--data-dir", first.data_dir)["token"])
        role = ["--learner"] if node.number > count else []
        node.run("cluster", "join", "--config", node.config, "--member", first.peer, "--token-file", token, *role)
        node.start()
    wait_until(lambda: all(member["state"] == "member" for member in first.members()), "the last join")


def wait_until(condition, what):
    """Waits until a condition holds."""
    deadline = time.monotonic() + CATCH_UP_S
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"{what}: not within {CATCH_UP_S} s")
        time.sleep(0.05)
