#!/usr/bin/env python3
"""Clients behind HAProxy while nodes are killed and restarted, and objects move between tiers.

    tests/clients/balancer.py --bin target/release/vaultaire

Three voters and a learner live through sixty days of the access log's time in two minutes. Clients
use objects through HAProxy with the SDK's own retries, while `moves.py` moves objects between
tiers. Each voter is killed once and started again, then all are restarted one after another. No
operation may fail, money must be saved, and every acknowledged object must be intact at the end.
"""

import argparse
import contextlib
import functools
import json
import os
import sys
import tempfile
import time

sys.dont_write_bytecode = True

import server_logs
from cluster import form
from load import Load, at_work, balanced, connect
from moves import FORMS_WITHIN_S, LASTS_S, TIERS, Moves

BETWEEN_S = 3
# More than SDKs have by themselves, since one operation may meet several restarts.
client = functools.partial(connect, retries={"mode": "standard", "max_attempts": 10})


def kill_and_restart(nodes, load):
    for node in nodes:
        time.sleep(BETWEEN_S)
        load.begin(f"node {node.number} is killed")
        node.kill()
        time.sleep(BETWEEN_S)
        node.start()
    for node in nodes:
        time.sleep(BETWEEN_S)
        load.begin(f"node {node.number} is restarted")
        node.stop()
        node.start()
    time.sleep(BETWEEN_S)


def write_calendar(folder, since, days=60):
    """Returns a file that makes the access log's clock skip a day at regular intervals."""
    skips = [{"at_ms": (since + day * LASTS_S // days) * 1000, "to_ms": (since + (day + 1) * 86400) * 1000} for day in range(days)]
    path = os.path.join(folder, "calendar.json")
    with open(path, "w") as file:
        json.dump({"days": days, "is_over": False, "is_enlarged": True, "skips": skips}, file)
    return path


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--bin", required=True)
    arguments.add_argument("--haproxy", default="haproxy")
    arguments.add_argument("--seed", type=int, default=1)
    args = arguments.parse_args()
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        stack.enter_context(server_logs.checked(folder))
        since = int(time.time()) + FORMS_WITHIN_S
        hasty = [f"--demo-calendar={write_calendar(folder, since)}"]
        members = form(os.path.abspath(args.bin), folder, 3, fixed_ports=True, learners=1, tiers=list(TIERS), arguments=hasty)
        stack.callback(lambda: [node.kill() for node in members])
        *nodes, learner = members
        url = stack.enter_context(balanced(args.haproxy, folder, nodes))
        load, moves = Load(lambda: client(url), args.seed), Moves(nodes, learner, url, client, folder)
        unread = moves.prepare()
        with load.running():
            with at_work(moves.readers(), moves.stop):
                kill_and_restart(nodes, load)
            kill_and_restart([learner], load)
            time.sleep(max(0, since + LASTS_S - time.time()))
        blobs, savings = moves.blobs_by_tier(), moves.savings_nanousd()
        put, read = len(load.written), load.reads
        load.written.update(unread)
        load.read_all([client(f"http://{node.host}") for node in members])
        nodes[0].run_cli("verify")
    print(f"{put} objects put, {read} read meanwhile, {len(load.failures)} operations failed")
    print(f"one object sent to another tier {moves.moved} times and downloaded meanwhile: {moves.downloads}, {len(moves.failures)} failed")
    print(f"sixty days saved {savings / 1e9:.6f} dollars; in the tiers are {blobs}")
    # A run in which one of these did not happen shows nothing about it.
    happened = {
        "objects were read meanwhile": read,
        "object was sent to another tier": moves.moved,
        **{f"download by {reader} ended": count for reader, count in moves.downloads.items()},
        "idle objects were moved": blobs["warm"] + blobs["cold"],
        "money was saved": savings,
    }
    load.failures = [f"no {what}" for what, count in happened.items() if count <= 0] + load.failures + moves.failures
    load.show()
    return 1 if load.failures else 0


if __name__ == "__main__":
    sys.exit(main())
