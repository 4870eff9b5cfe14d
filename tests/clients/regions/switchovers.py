"""Cases about moving the clients of a whole site: `site switchover` and `site failback`."""

import functools
import itertools
import os
import shutil
import subprocess
import threading
import time
from pathlib import Path

from case import PATIENCE_S, equal, eventually, put, refused, versions
from cluster import BUCKET
from failback import becomes_ready
from harness import check, find
from load import at_work
from site_safety import becomes_unready, reports
from sites import buckets, console_page, joined, notes, outcome, settled

WRITE_PAUSE_S = 0.02
FAILBACK_LAG_MAX_S = 10
HEALTH_AGE_MAX_S = 7
# The comparison of several buckets then takes long enough to be interrupted.
SLOW_ROUND_TRIP_S = 0.5


def add_buckets(sites, count):
    names = [f"bucket-{number}" for number in range(count)]
    for name in names:
        sites[0].s3.create_bucket(Bucket=name)
    settled(*sites)
    return [BUCKET, *names]


def is_writable(site, bucket=BUCKET):
    return outcome(site.s3.put_object, Bucket=bucket, Key="probe", Body=b"x") == "ok"


def move_under_load(source, destination, names, *command):
    """The destination must have every acknowledged write as soon as the command has succeeded."""
    written = {name: [] for name in names}

    def write_until_refused(name):
        deadline = time.monotonic() + PATIENCE_S
        with refused("SlowDown", "switchover"):
            for number in itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count()):
                written[name].append(put(source, f"{source.name}/{number}", b"x", name))
                time.sleep(WRITE_PAUSE_S)

    with at_work([functools.partial(write_until_refused, name) for name in names], threading.Event()):
        eventually(lambda: all(written.values()), "writes")
        result = source.cli("site", *command, "--to", destination.name)
        there = {name: {(one.key, one.id) for one in versions(destination, name)} for name in names}

    for name in names:
        equal(set(written[name]) - there[name], set(), f"the writes to {name} that {destination.name} lacks")
    equal((result["buckets"], result["is_verified"]), (len(buckets(source)), True), "the result")


def site_switchover(case):
    """Failover and failback take one command each, lose no write, and cover buckets that are created in between."""
    eu, us = sites = joined(case, "eu", "us")
    names = add_buckets(sites, 2)

    move_under_load(eu, us, names, "switchover")
    becomes_unready(eu, "switchover")
    eventually(lambda: reports(eu, "writes_blocked"), "the problem")
    check("Blocked until cancelled" in console_page(eu, "/storage/regions"), "the console lacks the block")
    eu.refuses("replication", "switchover", BUCKET, "--cancel", saying=["site switchover --cancel"])

    with refused("SlowDown", "switchover"):
        eu.s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": "eu/0"}]})
    eu.s3.put_object_acl(Bucket=BUCKET, Key="eu/0", ACL="bucket-owner-full-control")
    [shown] = eu.cli("replication", "status")["switchovers"]
    equal((shown["phase"], shown["compared_buckets"]), ("succeeded", len(names)), "the status")

    us.s3.create_bucket(Bucket="later")
    settled(*sites)
    check(not is_writable(eu, "later"), "a new bucket accepts writes at the blocked site")
    with refused("SlowDown", "switchover"):
        eu.s3.delete_bucket(Bucket="later")

    move_under_load(us, eu, [*names, "later"], "failback", "--hold", "2s")
    check(all(is_writable(eu, name) for name in [*names, "later"]), "eu refuses writes after the failback")
    becomes_ready(eu)
    eventually(lambda: is_writable(us), "the end of the hold")
    equal(notes(eu) + notes(us), "", "the notes")


def switchover_with_acls(case):
    """Object ACLs do not replicate, so a switchover is refused until none has an effect."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    eu.s3.create_bucket(Bucket="files", ObjectOwnership="ObjectWriter")
    eu.s3.delete_public_access_block(Bucket="files")
    eu.s3.put_object(Bucket="files", Key="logo", Body=b"x", ACL="public-read")
    settled(*sites)

    check("bucket files has ACLs enabled" in notes(eu), notes(eu))
    eu.refuses("site", "switchover", "--to", "us", saying=['"logo"', "bucket policy"])
    eventually(lambda: is_writable(eu, "files"), "the end of the block")

    controls = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
    eu.s3.put_bucket_ownership_controls(Bucket="files", OwnershipControls=controls)
    equal(eu.cli("site", "switchover", "--to", us.name)["is_verified"], True, "the result")


def switchover_without_key(case):
    """Uploads can name any key, so health and a switchover report one that a site lacks."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    for name in ("main", "unused"):
        eu.cli("encryption", "key", "create", name)
    settled(*sites)

    eventually(lambda: reports(us, "named_key_missing"), "the problem")
    check(not reports(eu, "named_key_missing"), "the site with the key reports it")
    check("encryption key create main" in notes(us), notes(us))
    eu.refuses(
        "site", "switchover", "--to", "us", "--timeout", "3s", saying=["encryption key create main", "--no-verify"]
    )

    us.cli("encryption", "key", "create", "main")
    eu.cli("encryption", "key", "delete", "unused")
    eventually(lambda: "encryption key create" not in notes(us), "the end of the problem")
    equal(eu.cli("site", "switchover", "--to", "us")["is_verified"], True, "the result")


def control_leader(site):
    def find():
        return [node for node in site.nodes if node.run_cli("status")["groups"][0]["role"] == "leader"]

    eventually(find, "a leader")
    return find()[0]


def interrupted_switchover(case):
    """A switchover succeeds without its command, and without the leader that has begun it."""
    eu, us = sites = joined(case, "eu", "us", count=3, shards=1, round_trip_s=SLOW_ROUND_TRIP_S)
    names = add_buckets(sites, 8)
    written = {name: put(eu, "a", b"x", name) for name in names}
    leader = control_leader(eu)

    line = [eu.binary, "site", "switchover", "--to", "us", "--data-dir", eu.data_dir]
    with subprocess.Popen(line, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as command:
        eventually(lambda: eu.sending()["writes_blocked_until_ms"], "the block")
        leader.kill()
        command.kill()

    survivor = next(node for node in eu.nodes if node is not leader)
    eventually(lambda: "has moved the clients" in str(survivor.run_cli("site", "status")), "the success")
    for name in names:
        equal([(one.key, one.id) for one in versions(us, name)], [written[name]], f"the versions of {name}")

    leader.start()
    becomes_unready(eu, "switchover")
    eu.cli("site", "switchover", "--cancel")
    check(all(is_writable(eu, name) for name in names), "eu refuses writes after the cancellation")


def excluded_during_switchover(case):
    """A bucket that stops replicating during the comparison neither fails the switchover nor stays blocked."""
    eu, _ = sites = joined(case, "eu", "us", shards=1, round_trip_s=SLOW_ROUND_TRIP_S)
    add_buckets(sites, 8)

    def is_comparing():
        return any(one["buckets"] for one in eu.cli("replication", "status").get("switchovers", []))

    with at_work([lambda: eu.cli("site", "switchover", "--to", "us", "--timeout", "60s")], threading.Event()):
        eventually(is_comparing, "the comparison")
        eu.cli("site", "bucket", BUCKET, "--exclude")

    check(is_writable(eu) and not is_writable(eu, "bucket-0"), "the block covers other buckets than the shared ones")


def switchover_to_failed_site(case):
    """A site that has all versions, but too few disks for new objects, does not get the clients."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    config = Path(us.nodes[0].config)
    config.write_text(config.read_text().replace('write_to = ["hot"]', 'write_to = ["pair"]'))
    us.configure("", '[backends.pair]\nkind = "disk"\npaths = ["first", "second"]\n')
    put(eu, "kept", b"x" * 200_000)
    settled(*sites)

    us.stop()
    shutil.rmtree(Path(us.folder, "second"))
    us.start()

    for options in ([], ["--no-verify"]):
        eu.refuses("site", "switchover", "--to", "us", *options, saying=["at us", "cannot be stored"])
    check(is_writable(eu), "a failure has left the block")


def site_in_repair(case):
    """A site that repairs its objects from another one gets no clients, and the other one cannot be removed."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    content = os.urandom(200_000)
    keys = [f"object-{number}" for number in range(8)]
    for key in keys:
        put(eu, key, content)
    settled(*sites)

    us.configure("", '[repair]\nbytes_per_second = "1KiB"\n')
    for path in find(us.folder, "disk-1/blobs/w/**/@*"):
        path.unlink()
    us.refuses("verify")
    time.sleep(HEALTH_AGE_MAX_S)

    eu.refuses("site", "switchover", "--to", "us", saying=["at us", "--no-verify"])
    eu.refuses("site", "leave", saying=["site us may need the objects of eu"])
    us.refuses("site", "remove", "eu", saying=["site us may need the objects of eu"])

    config = Path(us.nodes[0].config)
    config.write_text(config.read_text().replace('"1KiB"', '"100MiB"'))
    us.configure("")
    eventually(lambda: us.attempt("verify").returncode == 0, "the repair")
    eventually(lambda: us.attempt("site", "remove", "eu").returncode == 0, "the removal")
    for key in keys:
        check(us.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == content, f"{key} differs")


def retired_site(case):
    """A site that is removed after its switchover takes no clients until an operator ends its block."""
    eu, us = joined(case, "eu", "us", shards=1)
    eu.cli("site", "switchover", "--to", "us")
    us.cli("site", "remove", "eu")

    check(not is_writable(eu), "the removed site accepts writes")
    becomes_unready(eu, "switchover --cancel")

    eu.cli("site", "switchover", "--cancel")
    check(is_writable(eu), "the block has not ended")


def switchover_with_third_site(case):
    """A site that lacks the writes of a third one would refuse reads, so it does not get the clients."""
    eu, _, ap = joined(case, "eu", "us", "ap", shards=1)
    for remote in ("eu", "us"):
        ap.cli("remote", "pause", remote)
    put(ap, "unsent", b"x")
    time.sleep(FAILBACK_LAG_MAX_S)

    eu.refuses("site", "switchover", "--to", "us", "--no-verify", saying=["at us", "allow-stale-reads"])
    for remote in ("eu", "us"):
        ap.cli("remote", "resume", remote)
    eu.cli("site", "switchover", "--to", "us")


def refused_switchover(case):
    """A site keeps its clients if the other one is unreachable, lacks writes, or would not protect new objects."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    switchover = ("site", "switchover", "--to", "us")
    eu.refuses("site", "switchover", "--to", "ap", saying=["not another site"])

    us.line.cut()
    eu.refuses(*switchover, saying=["both sites to be running"])
    us.line.heal()

    eu.cli("site", "bucket", BUCKET, "--expiration", "off", "--retention", "off")
    _, bad = put(eu, "erased", b"bad")
    settled(*sites)
    eu.s3.delete_object(Bucket=BUCKET, Key="erased", VersionId=bad)
    eu.refuses(*switchover, saying=["only there", "erased", "are accepted here"])
    check(is_writable(eu), "a failure has left the block")
    us.s3.delete_object(Bucket=BUCKET, Key="erased", VersionId=bad)

    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    eu.s3.put_object_lock_configuration(Bucket=BUCKET, ObjectLockConfiguration=lock)
    eu.refuses(*switchover, saying=["default retention", "--retention on"])

    eu.cli("site", "bucket", BUCKET, "--retention", "on")
    eu.cli(*switchover)
    eu.cli("site", "remove", "us", "--force")
    check(not is_writable(eu), "the site accepts writes after its switchover")
    becomes_unready(eu, "switchover --cancel")
