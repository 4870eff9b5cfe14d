#!/usr/bin/env python3
"""Clients behind HAProxy while a cluster of a former release is upgraded, one node after the other.

    tests/clients/upgrade.py --former OLD/vaultaire --bin target/release/vaultaire

No operation may fail. A lifecycle rule that goes by tags has something to delete all the time. Its
commands have a field that former releases lack, so it has to wait until all nodes are upgraded.
At last the nodes must have equal rows, and the former release must refuse them.
"""

import argparse
import contextlib
import datetime
import os
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True

import server_logs
from cluster import STOP_MAX_S, form, wait_until
from load import Load, balanced, connect

# How long each mix of releases serves.
SERVES_S = 12
OBJECTS_MIN = 100
RULED = "ruled"
# A rule that would remove most of a bucket waits for a confirmation.
STAYING = 10
RULE = {
    "ID": "temporary",
    "Status": "Enabled",
    "Filter": {"Tag": {"Key": "state", "Value": "temporary"}},
    "Expiration": {"Date": datetime.datetime(2020, 1, 1, tzinfo=datetime.timezone.utc)},
}


def let_expire(s3, key):
    """Gives the rule an object to delete. A rule that has changed is carried out within seconds."""
    s3.put_object(Bucket=RULED, Key=key, Body=b"x", Tagging="state=temporary")
    s3.put_bucket_lifecycle_configuration(Bucket=RULED, LifecycleConfiguration={"Rules": [{**RULE, "ID": key}]})


def upgrade(load, s3, nodes, binary):
    s3.create_bucket(Bucket=RULED)
    for number in range(STAYING):
        s3.put_object(Bucket=RULED, Key=f"stays-{number}", Body=b"x")
    for node in nodes:
        let_expire(s3, f"before-node-{node.number}")
        time.sleep(SERVES_S)
        load.begin(f"node {node.number} is upgraded")
        node.stop()
        node.program = [binary, "--json"]
        node.start()
    for node in nodes:
        node.run_cli("workers", "run", "command-level", "--wait")
    let_expire(s3, "after-all")
    wait_until(lambda: s3.list_objects_v2(Bucket=RULED)["KeyCount"] == STAYING, "the lifecycle rule")


def is_refused_by(former, node):
    node.stop()
    with contextlib.suppress(subprocess.TimeoutExpired):
        ended = subprocess.run([former, "server", "--config", node.config], capture_output=True, text=True, timeout=STOP_MAX_S, check=False)
        print(f"the former release: {ended.stderr.strip().splitlines()[-1]}")
        return ended.returncode != 0
    print("the former release runs on the upgraded data")
    return False


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--former", required=True)
    arguments.add_argument("--bin", required=True)
    arguments.add_argument("--haproxy", default="haproxy")
    arguments.add_argument("--same-level", action="store_true", help="both have the same command level, so the former release must accept the data")
    args = arguments.parse_args()
    former = os.path.abspath(args.former)
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        stack.enter_context(server_logs.checked(folder))
        nodes = form(former, folder, 3, fixed_ports=True)
        stack.callback(lambda: [node.kill() for node in nodes])
        url = stack.enter_context(balanced(args.haproxy, folder, nodes))
        load = Load(lambda: connect(url))
        with load.running():
            upgrade(load, connect(url), nodes, os.path.abspath(args.bin))
        load.read_all([connect(url)])
        nodes[0].run_cli("cluster", "compare")
        nodes[0].run_cli("verify")
        is_refused = is_refused_by(former, nodes[-1])
    print(f"{len(load.written)} objects put and read, {len(load.failures)} operations failed")
    load.show()
    return 1 if load.failures or len(load.written) < OBJECTS_MIN or is_refused == args.same_level else 0


if __name__ == "__main__":
    sys.exit(main())
