"""Cases about what goes wrong: lines, clocks, quotas, older releases, and regions that lose their data."""

import contextlib
import glob
import json
import os
import shutil
import signal
import threading
import time

from case import equal, eventually, fill, keys, mark_beyond, mark_of, put, read_all, same_lists, same_object, status_of, versions
from cluster import BUCKET
from harness import check
from load import at_work

FAKETIME = "faketime/libfaketimeMT.so.1"
# What `replication remote token` allows. An older release does not have that command.
REMOTE_POLICY = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": ["s3:Replicate*", "s3:GetObjectVersionForReplication"], "Resource": "arn:aws:s3:::*/*"}],
}
# So slow that a refill can be watched.
REFILL_BYTES_PER_SECOND = 30_000
LOOK_EVERY_S = 0.4


def cut_line(case):
    """Both regions write while they are cut off, also the same keys. Then they list the same, and nothing is missing."""
    eu, us = case.both_ways()
    for region in (eu, us):
        region.line.cut()
    # Each region has the newest version of one half.
    contents = fill(eu, "own", 1000) | fill(eu, "both/us-last", 50) | fill(us, "both/eu-last", 50)
    last = fill(us, "both/us-last", 50) | fill(eu, "both/eu-last", 50)
    equal(eu.sending()["waiting"], 1100, "what waits in eu")
    eu.refuses("replication", "wait", BUCKET, "--timeout", "1s")
    eu.line.heal()
    us.line.heal()
    eu.wait()
    us.wait()
    same_lists(eu, us, contents | last)
    for (key, version_id), content in last.items():
        equal(same_object(eu, us, key, content)["VersionId"], version_id, f"the newest version of {key}")
    check(eu.sending()["crossed"] + us.sending()["crossed"] > 0, "no key is counted as written on both sides")
    eu.cli("replication", "verify", BUCKET)


def wrong_clock(case):
    """A write is newer than all that its region had seen of the key, although its clock is five minutes behind."""
    libraries = [path for folder in ("/usr/lib", "/usr/lib/*", "/usr/lib64", "/usr/local/lib") for path in glob.glob(f"{folder}/{FAKETIME}")]
    check(libraries, "this case needs libfaketime")
    eu, us = case.both_ways(variables=[f"LD_PRELOAD={libraries[0]}", "FAKETIME=-5m", "FAKETIME_DONT_FAKE_MONOTONIC=1"])
    first = put(eu, "shared", b"first")
    eu.wait()
    second, witness = put(us, "shared", b"second"), put(us, "witness", b"of the clock")
    us.wait()
    listed = {(version.key, version.id): version for version in same_lists(eu, us, [first, second, witness])}
    check(listed[witness].modified_ms < listed[first].modified_ms, "the clock of us is not behind")
    equal(same_object(eu, us, "shared", b"second")["VersionId"], second[1], "the newest version")


def full_quota(case):
    """A bucket whose quota over there is full rests and says why. Others go on, and so does it once there is room."""
    eu, us = case.one_way()
    for region in (eu, us):
        region.make_versioned("other")
    eu.replicate(us, bucket="other")
    us.cli("bucket", "quota", BUCKET, "--objects", "5")
    contents = fill(eu, "many", 20)
    eventually(lambda: "quota" in eu.sending()["note"].lower(), "the reason")
    others = fill(eu, "few", 10, "other")
    eu.wait("other")
    same_lists(eu, us, others, "other")
    check(len(keys(us)) <= 5, "the quota was passed")
    us.cli("bucket", "quota", BUCKET, "--objects", "1000")
    eu.wait()
    same_lists(eu, us, contents)


def older_release(case):
    """Nothing reaches a region of the release before, and the status says why. After its upgrade everything arrives once."""
    older = {"binary": case.args.former} if case.args.former else {"variables": ["VAULTAIRE_OLD_RELEASE=1"]}
    eu, us = case.region("eu"), case.region("us", **older)
    for region in (eu, us):
        region.make_versioned()
    key = us.cli("key", "create", "--name", "remote@eu")
    allow = ["user", "policy", "remote@eu", "--file", us.file("policy.json", json.dumps(REMOTE_POLICY))]
    if case.args.former:
        us.cli(*allow)
    eu.cli("remote", "set", "us", "--url", us.endpoint.url, "--access-key", key["access_key"], "--secret-key-file", eu.file("secret", key["secret_key"]))
    eu.replicate(us)
    contents = fill(eu, "early", 20)
    marker = "early/00000", eu.s3.delete_object(Bucket=BUCKET, Key="early/00000")["VersionId"]
    eventually(lambda: "release" in eu.sending()["note"], "the reason")
    eu.refuses("replication", "wait", BUCKET, "--timeout", "2s")
    equal((versions(us), status_of(eu, "early/00001")), ([], "PENDING"), "the versions in us and the status in eu")
    # What eu sent between the upgrade and the policy would be refused and parked.
    eu.nodes[0].process.send_signal(signal.SIGSTOP)
    us.upgrade(case.binary)
    if not case.args.former:
        # A build for tests acts as the very first release, whose users had no policies.
        us.cli(*allow)
    eu.nodes[0].process.send_signal(signal.SIGCONT)
    eu.wait()
    same_lists(eu, us, [*contents, marker])
    read_all(us, contents)
    equal(status_of(eu, "early/00001"), "COMPLETED", "the status in eu")


def with_history(case):
    """Two regions that both have written, over a line from us that is slow."""
    eu, us = case.region("eu"), case.region("us")
    eu.line, us.line = case.connect(eu, us), case.connect(us, eu, bytes_per_second=REFILL_BYTES_PER_SECOND)
    for region in (eu, us):
        region.make_versioned()
    eu.replicate(us)
    us.replicate(eu)
    return eu, us, write_in_both(eu, us, "early")


def write_in_both(eu, us, prefix):
    contents = fill(eu, f"{prefix}/eu", 10) | fill(us, f"{prefix}/us", 25) | fill(eu, "both", 3) | fill(us, "both", 3)
    eu.wait()
    us.wait()
    return contents


@contextlib.contextmanager
def true_marks(eu, us, contents):
    """Checks during a block that no mark says more of us's writes than eu has. At its end the mark must cover them all."""
    by_us = [version for version in versions(us) if contents.get((version.key, version.id), b"").endswith(b"from us")]
    began_ms, stop = time.time() * 1000, threading.Event()

    def look():
        marks = {"eu": (mark_of(eu) or [None])[0]}
        # Until us hears of the loss, it goes on telling what was true before.
        if (until_ms := us.sending()["complete_until_ms"]) and until_ms > began_ms:
            marks["us"] = until_ms
        there = {(version.key, version.id) for version in versions(eu)}
        for teller, until_ms in marks.items():
            missing = [version for version in by_us if version.modified_ms <= (until_ms or 0) and (version.key, version.id) not in there]
            check(not missing, f"{teller} says that eu is complete until {until_ms}, and it lacks {len(missing)} versions: {missing[:1]}")

    def watch():
        while not stop.wait(LOOK_EVERY_S):
            look()

    look()
    with at_work([watch], stop):
        yield
        equal(mark_beyond(eu, began_ms), 0, "what the mark excepts")
    look()


def is_whole_again(eu, us, contents):
    """Checks that eu has all that both had, and that new writes go both ways with ids that were never used."""
    same_lists(eu, us, contents)
    read_all(eu, contents)
    same_lists(eu, us, contents | write_in_both(eu, us, "afterwards"))


def restored(case):
    """A region that is restored from an old backup gets everything back by itself, and sends nothing until it is told to."""
    eu, us, contents = with_history(case)
    node, backup, sealed = eu.nodes[0], os.path.join(eu.folder, "backup"), eu.file("passphrase", "correct horse battery staple")
    eu.cli("backup", "create", backup, "--passphrase-file", sealed)
    contents |= write_in_both(eu, us, "late")
    eu.kill()
    shutil.rmtree(eu.data_dir)
    node.run("cluster", "restore", backup, "--config", node.config, "--passphrase-file", sealed)
    us.line.cut()
    eu.start()
    check(len(versions(eu)) < len(contents), "the backup lacks nothing")
    with true_marks(eu, us, contents):
        us.line.heal()
    check(eu.sending()["is_paused"], "a restored region sends at once")
    contents |= fill(eu, "paused", 5)
    equal(status_of(eu, "paused/00000"), "PENDING", "the status while paused")
    eu.cli("remote", "resume", "us")
    eu.wait()
    is_whole_again(eu, us, contents)


def put_back(case):
    """A region whose machine is put back to an old copy, disks and all, gets everything back by itself."""
    eu, us, contents = with_history(case)
    copy = os.path.join(case.folder, "copy")
    eu.stop()
    shutil.copytree(eu.folder, copy)
    eu.start()
    contents |= write_in_both(eu, us, "late")
    eu.burn_down()
    os.rename(copy, eu.folder)
    us.line.cut()
    eu.start()
    check(len(versions(eu)) < len(contents), "the copy lacks nothing")
    # Its log repeats the places of writes that it has forgotten.
    contents |= fill(eu, "late/eu", 10)
    with true_marks(eu, us, contents):
        us.line.heal()
    eu.wait()
    is_whole_again(eu, us, contents)


def founded_anew(case):
    """A region that has lost everything is founded anew and filled from the other, with its own former versions too."""
    eu, us, contents = with_history(case)
    eu.burn_down()
    eu.found()
    eu.make_versioned()
    with true_marks(eu, us, contents):
        us.cli("remote", "set", "eu", "--url", us.line.url, "--token-file", eu.token_for(us))
        us.replicate(eu, "--existing")
        us.wait()
    same_lists(eu, us, contents)
    case.connect(eu, us)
    eu.replicate(us)
    is_whole_again(eu, us, contents)
