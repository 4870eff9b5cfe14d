#!/usr/bin/env python3
"""Clients behind HAProxy on a bad day: a node is cut off, a disk fills, a node dies.

    tests/clients/bad_day.py --bin target/release/vaultaire

Each of three nodes has a network of its own, and its disk is a small file system. One after the
other, a node loses its peers while clients still reach it, the disk of the next one fills up, and the
last one is killed. Clients use deploy/haproxy.cfg and the retries that their SDK has by itself. No
operation may fail. The longest one is shown.
"""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True

import server_logs
from cluster import Place, form
from load import Load, balanced, connect
from tools import OWN_NAMESPACES

# How long each misfortune lasts, and the time after it.
LASTS_S, AFTER_S = 20, 5
DISK_BYTES = 600 << 20
OBJECTS_MIN = 100
# Nobody else sees these addresses: the script has a network of its own.
ADDRESS = "10.87.0.{}"
INSIDE = "VAULTAIRE_BAD_DAY"
# Only the port for other nodes: load balancer and clients still reach the host.
CUT = """
table inet cut {{
    chain {hook} {{
        type filter hook {hook} priority 0
        tcp dport 9003 drop
        tcp sport 9003 drop
    }}
}}
"""


def run(*command):
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)


class Host:
    """A node's own network, and its disk."""

    def __init__(self, folder, number):
        name, address = f"host{number}", ADDRESS.format(number)
        run("ip", "netns", "add", name)
        run("ip", "link", "add", f"port{number}", "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", f"port{number}", "master", "switch", "up")
        for line in (["addr", "add", f"{address}/24", "dev", "eth0"], ["link", "set", "eth0", "up"], ["link", "set", "lo", "up"]):
            run("ip", "-n", name, *line)
        # Where the first disk of this node will be.
        self.disk = os.path.join(folder, f"disk-{number}")
        os.mkdir(self.disk)
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", self.disk)
        # The ports of deploy/vaultaire.toml.
        self.place = Place(f"{address}:9000", f"{address}:9002", f"{address}:9003", ("ip", "netns", "exec", name))

    def filter(self, rules):
        """Changes which packets the host takes and sends."""
        subprocess.run([*self.place.enter, "nft", "--file", "-"], input=rules, text=True, check=True)


def three_hosts(folder):
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "switch", "type", "bridge")
    run("ip", "addr", "add", f"{ADDRESS.format(254)}/24", "dev", "switch")
    run("ip", "link", "set", "switch", "up")
    return [Host(folder, number) for number in (1, 2, 3)]


def misfortunes(load, hosts, nodes):
    cut_off, full, _ = hosts
    time.sleep(AFTER_S)
    load.begin("node 1 is cut off from its peers")
    cut_off.filter("".join(CUT.format(hook=hook) for hook in ("input", "output")))
    time.sleep(LASTS_S)
    cut_off.filter("delete table inet cut\n")
    time.sleep(AFTER_S)
    load.begin("the disk of node 2 is full")
    filler = os.path.join(full.disk, "filler")
    fill(filler)
    time.sleep(LASTS_S)
    os.remove(filler)
    time.sleep(AFTER_S)
    load.begin("node 3 is dead")
    nodes[-1].kill()
    time.sleep(LASTS_S)


def fill(path):
    """Writes until the disk is full. Without a buffer, nothing is left for the closing to write."""
    with open(path, "wb", buffering=0) as file, contextlib.suppress(OSError):
        while True:
            file.write(bytes(1 << 20))


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--bin", required=True)
    arguments.add_argument("--haproxy", default="haproxy")
    args = arguments.parse_args()
    if INSIDE not in os.environ:
        # The networks and mounts end with the script.
        line = [*OWN_NAMESPACES, sys.executable, *sys.argv]
        os.execvpe(line[0], line, {**os.environ, INSIDE: "1"})
    with contextlib.ExitStack() as stack:
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        folder = stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
        stack.enter_context(server_logs.checked(folder))
        hosts = three_hosts(folder)
        for host in hosts:
            stack.callback(run, "umount", "--lazy", host.disk)
        nodes = form(os.path.abspath(args.bin), folder, len(hosts), places=[host.place for host in hosts])
        stack.callback(lambda: [node.kill() for node in nodes])
        url = stack.enter_context(balanced(args.haproxy, folder, nodes))
        load = Load(lambda: connect(url))
        with load.running():
            misfortunes(load, hosts, nodes)
        load.read_all([connect(url)])
    print(f"{len(load.written)} objects put and read, {len(load.failures)} operations failed")
    load.show()
    return 1 if load.failures or len(load.written) < OBJECTS_MIN else 0


if __name__ == "__main__":
    sys.exit(main())
