#!/usr/bin/env python3
"""Upgrades two sites of release 0bab28d, one after the other.

tests/clients/regions/mixed_releases.py --bin target/release/vaultaire --former OLD
"""

import argparse
import os
import sys

sys.dont_write_bytecode = True
sys.path.insert(1, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

import runner  # noqa: E402
from case import equal, eventually, keys, put, same_lists  # noqa: E402
from cluster import BUCKET  # noqa: E402
from site_mirroring import erase, read  # noqa: E402
from site_safety import reports  # noqa: E402
from sites import buckets, joined, reader, reads, settled, signed  # noqa: E402


def replicates(source, destination):
    """Objects, deletions, buckets, users and revocations arrive."""
    name = source.name
    put(source, name, name.encode())
    put(source, f"{name}-deleted", b"x")
    source.s3.delete_object(Bucket=BUCKET, Key=f"{name}-deleted")
    source.s3.create_bucket(Bucket=f"of-{name}")
    user = signed(destination, reader(source, f"user-{name}"))

    settled(source, destination)
    equal(read(destination, name), name.encode(), "the replica")
    equal(keys(destination), keys(source), "the objects")
    eventually(lambda: f"of-{name}" in buckets(destination) and reads(user), "the bucket and the user")

    source.cli("user", "disable", f"user-{name}")
    eventually(lambda: not reads(user), "the revocation")


def mixed_releases(case):
    """Sites of different releases replicate. Deletions are mirrored only after both upgrades and a command."""
    eu, us = sites = joined(case, "eu", "us", binary=case.args.former)
    put(eu, "a", b"a")
    erased = put(eu, "erased", b"x")
    eu.s3.create_bucket(Bucket="history")
    kept, removed = (put(eu, "report", content, "history") for content in (b"good", b"bad"))
    settled(*sites)

    eu.upgrade(case.binary)
    replicates(eu, us)
    replicates(us, eu)

    erase(eu, removed, "history")
    settled(*sites)
    eu.refuses("site", "mirror", saying=["us"])

    us.upgrade(case.binary)
    eventually(lambda: reports(us, "sites_not_mirrored"), "the problem")
    equal(read(us, "report", "history"), b"bad", "the version that only eu has deleted")

    eventually(lambda: eu.attempt("site", "mirror").returncode == 0, "the switch")
    eventually(lambda: read(us, "report", "history") == b"good", "the earlier deletion")
    same_lists(eu, us, [kept], "history")

    erase(us, erased)
    eventually(lambda: "erased" not in keys(eu), "a later deletion")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--bin", required=True, type=os.path.abspath)
    parser.add_argument("--former", required=True, type=os.path.abspath, help="the program of release 0bab28d")

    return runner.run(runner.by_name(mixed_releases), parser.parse_args())


if __name__ == "__main__":
    sys.exit(main())
