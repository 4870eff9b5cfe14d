"""Cases about what the status, `wait`, `verify` and `switchover` say, beside what clients find over S3."""

import datetime
import json
import os
import shutil
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from case import equal, eventually, keys, mark_beyond, mark_of, put, rules, set_rules, versions
from cluster import BUCKET, COMMAND_MAX_S
from harness import check

ARCHIVE = '[backends.deep]\nkind = "disk"\npath = "deep"\nacts_as = "DEEP_ARCHIVE"\nrestore_seconds = 1\n'


def current(region, bucket):
    """The version ID and the tags of each current object."""
    objects = [version for version in versions(region, bucket) if version.is_latest and version.etag]
    return {one.key: (one.id, region.s3.get_object_tagging(Bucket=bucket, Key=one.key)["TagSet"]) for one in objects}


def switchover(bucket, *options):
    return "replication", "switchover", bucket, "--to", "us", "--hold", "0s", "--timeout", "60s", *options


def switches_over(eu, us, bucket=BUCKET, options=()):
    eu.cli(*switchover(bucket, *options))
    equal(current(us, bucket), current(eu, bucket), f"the objects of {bucket} after a switchover")


def refuses_switchover(eu, us, bucket, *saying):
    check(current(eu, bucket) != current(us, bucket), f"{bucket} is the same in both regions")
    eu.refuses(*switchover(bucket), saying=saying)
    equal(
        eu.cli("replication", "status", bucket)["links"][0]["writes_blocked_until_ms"],
        None,
        "the block after a failure",
    )


def new_bucket(name, *regions):
    for region in regions:
        region.make_versioned(name)
    return name


def verify(region, bucket=BUCKET):
    """The exit code, and the comparison with us."""
    ended = region.attempt("replication", "verify", bucket)
    return ended.returncode, json.loads(ended.stdout)["remotes"]["us"]


def named(differences):
    return [(one["key"], one["kind"]) for one in differences["differences"]]


def metric(region, name):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{region.nodes[0].http}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(f"vaultaire_replication_{name}{{"))


def back_up(region):
    """Returns a function that restores the region from this backup, and leaves it stopped."""
    sealed = [
        os.path.join(region.folder, "backup"),
        "--passphrase-file",
        region.file("passphrase", "correct horse battery staple"),
    ]
    region.cli("backup", "create", *sealed)

    def restore():
        region.kill()
        shutil.rmtree(region.data_dir)
        region.nodes[0].run("cluster", "restore", *sealed, "--config", region.nodes[0].config)

    return restore


def switchover_compares(case):
    """A switchover fails while clients would find other objects at the destination, although the queue is empty."""
    eu, us = case.pair()

    older = new_bucket("older", eu, us)
    put(eu, "a", b"x", older)
    eu.replicate(us, bucket=older)
    refuses_switchover(eu, us, older, "only here", "--existing")
    eu.replicate(us, "--existing", bucket=older)
    switches_over(eu, us, older)

    outside = new_bucket("outside", eu, us)
    eu.replicate(us, "--prefix", "other/", bucket=outside)
    put(eu, "a", b"x", outside)
    refuses_switchover(eu, us, outside, "excluded")
    equal(eu.cli(*switchover(outside, "--no-verify"))["is_verified"], False, "the answer without a comparison")

    erased = new_bucket("erased", eu, us)
    eu.replicate(us, bucket=erased)
    put(eu, "a", b"good", erased)
    _, bad = put(eu, "a", b"bad", erased)
    eu.wait(erased)
    eu.s3.delete_object(Bucket=erased, Key="a", VersionId=bad)
    refuses_switchover(eu, us, erased, "newer there")

    eu.replicate(us)
    put(eu, "a", b"x")
    upload = eu.s3.create_multipart_upload(Bucket=BUCKET, Key="film")["UploadId"]
    eu.refuses(*switchover(BUCKET), saying=["upload", "film"])
    eu.s3.upload_part(Bucket=BUCKET, Key="film", UploadId=upload, PartNumber=1, Body=b"x")
    switches_over(eu, us, BUCKET, ["--ignore-uploads"])
    eu.s3.abort_multipart_upload(Bucket=BUCKET, Key="film", UploadId=upload)
    eu.cli("replication", "switchover", BUCKET, "--to", "us", "--hold-until-cancel")
    check(eu.sending()["writes_blocked_until_ms"], "the status does not show the switchover")


def third_region(case):
    """A write that has reached only one of two regions fails a switchover. A retired region leaves no trace."""
    eu, us = case.both_ways()
    ap = case.region("ap")
    ap.make_versioned()
    for sender, receiver in ((ap, eu), (eu, ap), (us, ap)):
        case.connect(sender, receiver)
        sender.replicate(receiver)
    put(ap, "a", b"x")
    ap.wait()
    refuses_switchover(eu, us, BUCKET, "only here")
    eventually(
        lambda: any("to ap, but not from it" in one for one in us.cli("replication", "status")["warnings"]),
        "the warning in us",
    )
    eventually(
        lambda: any("from us, but not to it" in one for one in ap.cli("replication", "status")["warnings"]),
        "the warning in ap",
    )

    case.connect(ap, us)
    ap.replicate(us, "--existing")
    ap.wait()
    switches_over(eu, us)
    eventually(
        lambda: not any(region.cli("replication", "status")["warnings"] for region in (eu, us, ap)),
        "the end of the warnings",
    )

    eventually(lambda: mark_of(eu), "a recovery point in eu")
    ap.kill()
    eu.replicate(ap, "--stop")
    eu.cli("remote", "delete", "ap")
    put(us, "later", b"x")
    mark_beyond(eu, max(version.modified_ms for version in versions(us)))


def disabled_rule(case):
    """A disabled rule keeps its backlog. Skipped and dropped versions are reported until sent or acknowledged."""
    eu, us = case.pair()
    set_rules(eu, rules())
    eu.wait()
    eu.line.cut()
    put(eu, "queued", b"x")
    set_rules(eu, rules(Status="Disabled"))
    eu.line.heal()
    put(eu, "skipped", b"x")
    eu.refuses("replication", "wait", BUCKET, saying=["disabled"])
    equal(keys(us), [], "the objects in us while the rule is disabled")

    set_rules(eu, rules())
    eu.refuses("replication", "wait", BUCKET, saying=["1 version(s) were skipped"])
    equal(keys(us), ["queued"], "the objects in us")
    equal(mark_beyond(us, max(version.modified_ms for version in versions(eu))), 1, "what the recovery point excepts")
    eventually(lambda: metric(eu, "skipped") == 1, "the metric")
    refuses_switchover(eu, us, BUCKET, "skipped")
    eu.replicate(us, "--existing")
    switches_over(eu, us)

    eu.cli("remote", "pause", "us")
    eventually(lambda: eu.sending()["is_paused"], "the pause")
    eu.line.cut()
    put(eu, "dropped", b"x")
    eu.s3.delete_bucket_replication(Bucket=BUCKET)
    eventually(
        lambda: eu.s3.head_object(Bucket=BUCKET, Key="dropped")["ReplicationStatus"] == "FAILED",
        "the end of the backlog",
    )
    eu.line.heal()
    eu.cli("remote", "resume", "us")
    eu.replicate(us)
    eu.refuses("replication", "wait", BUCKET, saying=["skipped"])
    equal(eu.cli("replication", "acknowledge", BUCKET)["skipped"], 1, "what was acknowledged")
    eu.wait()
    refuses_switchover(eu, us, BUCKET, "dropped")


def unchanged_rule(case):
    """A rule that is read over S3 and put back begins no new pass over the existing objects."""
    eu, us = case.pair()
    put(eu, "a", b"x")
    eu.replicate(us, "--existing")
    eu.wait()
    # A pass that began now could not end.
    eu.cli("remote", "pause", "us")
    eu.line.cut()
    for _ in range(2):
        set_rules(eu, eu.s3.get_bucket_replication(Bucket=BUCKET)["ReplicationConfiguration"])
        equal(eu.sending()["existing"], "done", "the status of existing objects")


def skipped_archives(case):
    """Archived objects that `--existing` skips are exceptions to the recovery point, and the advice sends them."""
    eu, us = case.pair()
    eu.configure("", ARCHIVE)
    put(eu, "a", b"x")
    eu.cli("archive", "rules", BUCKET, "--allow")
    eu.cli("tier", "move", f"s3://{BUCKET}/a", "--to", "deep", "--wait")
    eu.replicate(us, "--existing")
    eu.refuses("replication", "wait", BUCKET, saying=["--with-archives"])
    equal(mark_beyond(us, versions(eu)[0].modified_ms), 1, "what the recovery point excepts")
    refuses_switchover(eu, us, BUCKET, "skipped")
    check("--existing --with-archives`" in text_of_verify(eu), "verify does not advise --with-archives")

    eu.replicate(us, "--existing", "--with-archives")

    def has_arrived():
        eu.cli("replication", "retry", BUCKET)
        return keys(us)

    eventually(has_arrived, "the restored object")
    switches_over(eu, us)


def text_of_verify(region):
    line = [region.binary, "replication", "verify", BUCKET, "--data-dir", region.data_dir]
    return subprocess.run(line, capture_output=True, text=True, timeout=COMMAND_MAX_S, check=False).stdout


def expire(region, bucket, prefix):
    rule = {
        "ID": "all",
        "Status": "Enabled",
        "Filter": {"Prefix": prefix},
        "Expiration": {"Date": datetime.datetime(2020, 1, 1)},
    }
    region.s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})

    def has_expired():
        region.run_worker("lifecycle")
        return not any(key.startswith(prefix) for key in keys(region, bucket))

    eventually(has_expired, f"the expiry in {region.name}")


def verify_reports(case):
    """`verify` judges objects, tags, locks and history separately, and its advice names the right destination."""
    eu, us = case.pair()
    us.make_versioned("copy")
    put(eu, "a", b"x")
    eu.replicate(us, "--as", "copy")
    eu.cli(*text_of_verify(eu).split("`")[1].split()[1:])
    eu.wait()
    equal((keys(us, "copy"), keys(us)), (["a"], []), "the objects in the destination and in its neighbour")

    locked = "locked"
    for region in (eu, us):
        region.s3.create_bucket(Bucket=locked, ObjectLockEnabledForBucket=True)
    eu.replicate(us, bucket=locked)
    for key in ("both", "here", "there", "tagged", "held", "same"):
        put(eu, key, b"x", locked)
    eu.wait(locked)
    for region, prefix in ((eu, "both"), (us, "both"), (eu, "here")):
        expire(region, locked, prefix)
    code, found = verify(eu, locked)
    equal(
        (code, found["objects"]["expected"]),
        (0, {"expired by a lifecycle rule here": 1}),
        "the verdict on expired objects",
    )

    expire(us, locked, "there")
    us.s3.put_object_tagging(Bucket=locked, Key="tagged", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    us.s3.put_object_legal_hold(Bucket=locked, Key="held", LegalHold={"Status": "ON"})
    code, found = verify(eu, locked)
    equal(
        [code, *(named(found[subject]) for subject in ("objects", "tags", "locks")), named(found)],
        [1, [("there", "deleted there")], [("tagged", "unequal")], [("held", "unequal")], []],
        "the exit code and the differences",
    )


def lost_destination(case):
    """If the destination bucket is gone, the metrics tell, although nothing new is written."""
    eu, us = case.one_way()
    key, version_id = put(eu, "a", b"x")
    eu.wait()
    equal((metric(eu, "blocked"), metric(eu, "lag_seconds") > 2), (0, False), "the metrics before")

    us.s3.delete_object(Bucket=BUCKET, Key=key, VersionId=version_id)
    us.s3.delete_bucket(Bucket=BUCKET)
    eventually(lambda: metric(eu, "blocked") == 1 and metric(eu, "lag_seconds") > 2, "the metrics")


def restored_source(case):
    """A restored source of one-way replication says that it has lost writes, until they were sent back."""
    eu, us = case.one_way()
    put(eu, "state", b"old")
    eu.wait()
    restore = back_up(eu)
    put(eu, "state", b"new")
    eu.wait()

    restore()
    eu.start()
    eu.cli("remote", "resume", "us")
    eventually(lambda: eu.sending()["lost_at_ms"], "the report of the loss")
    check("--existing" in eu.sending()["note"], "the status does not say what to do")

    us.replicate(eu, "--existing")
    eventually(lambda: not eu.sending()["note"], "the end of the report")
    equal(eu.s3.get_object(Bucket=BUCKET, Key="state")["Body"].read(), b"new", "the object in eu")


def repeated_switchover(case):
    """A second switchover leaves the block of the first in place, whether it succeeds or fails."""
    eu, us = case.one_way()
    put(eu, "a", b"x")
    eu.cli("replication", "switchover", BUCKET, "--to", "us", "--hold-until-cancel")

    eu.cli(*switchover(BUCKET))
    check(eu.sending()["writes_blocked_until_ms"], "a success has ended the block")
    us.s3.delete_object(Bucket=BUCKET, Key="a")
    eu.refuses(*switchover(BUCKET), saying=["Writes stay blocked"])
    check(eu.sending()["writes_blocked_until_ms"], "a failure has ended the block")


def cancelled_switchover(case):
    """A switchover fails if another command has ended its block, since clients may have written meanwhile."""
    eu, us = case.pair()
    eu.replicate(us)
    us.replicate(eu)
    put(eu, "a", b"x")
    eu.wait()

    # The command repeats its comparison for as long as this difference lasts.
    us.cli("remote", "pause", "eu")
    us.s3.delete_object(Bucket=BUCKET, Key="a")
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(eu.attempt, *switchover(BUCKET))
        eventually(lambda: eu.sending()["writes_blocked_until_ms"], "the block")
        eu.cli("replication", "switchover", BUCKET, "--cancel")
        us.cli("remote", "resume", "eu")
        result = running.result()

    check(result.returncode == 1 and "was cancelled or replaced" in result.stderr, result)
    check(not eu.sending()["writes_blocked_until_ms"], "the failed switchover blocks writes again")
