"""Cases about `/readyz/home`: when a region that was away, or has lost its data, takes clients again."""

import contextlib
import http.client
import threading
import time

from case import client, equal, eventually, fill, put, refused, rules, set_rules, versions
from cluster import BUCKET
from harness import Failure, check
from load import at_work
from reporting import back_up

CHECK_EVERY_S = 0.3
# Longer than the lag that failback tolerates.
OUTAGE_S = 12
# Longer than a gap in the health checks, and than the interval of recovery points.
GAP_S = 5
# So slow that the backlog of an outage takes seconds.
SLOW_BYTES_PER_SECOND = 30_000


def home(region):
    """The status and the text of the health check."""
    with contextlib.closing(http.client.HTTPConnection(region.nodes[0].http, timeout=20)) as connection:
        connection.request("GET", "/readyz/home")
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


def becomes_ready(region):
    eventually(lambda: home(region)[0] == 200, f"the readiness of {region.name}")


def stays_unready(region, *words):
    answers = []

    def says_why():
        status, text = home(region)
        if (status, text) not in answers:
            answers.append((status, text))
        return status == 503 and all(word in text for word in words)

    try:
        eventually(says_why, f"a 503 with {words} from {region.name}")
    except Failure as failure:
        raise Failure(f"{failure}; its answers: {answers[-5:]}") from None
    for _ in range(10):
        time.sleep(CHECK_EVERY_S)
        equal(home(region)[0], 503, f"the readiness of {region.name}")


@contextlib.contextmanager
def checked(region, has_clients=False):
    """Checks a region as a load balancer does. Yields the list of all answers."""
    answers, stop = [], threading.Event()

    def balance():
        while not stop.wait(CHECK_EVERY_S):
            answers.append(home(region)[0])

    def use():
        while has_clients and not stop.wait(CHECK_EVERY_S):
            region.s3.list_objects_v2(Bucket=BUCKET, MaxKeys=1)

    with at_work([balance, use], stop):
        yield answers


def read(region, key, bucket=BUCKET):
    return region.s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def partition(case):
    """After a partition, the region without clients is not ready until it has caught up. The survivor stays ready."""
    eu, us = case.region("eu"), case.region("us")
    lines = [case.connect(*way, bytes_per_second=SLOW_BYTES_PER_SECOND) for way in ((eu, us), (us, eu))]
    for region in (eu, us):
        region.make_versioned()
    for sender, receiver in ((eu, us), (us, eu)):
        sender.replicate(receiver)
        sender.wait()

    def outage(state):
        # On a busy machine, the nodes may just be closing the idle connections of the last outage.
        for region in (eu, us):
            region.s3 = client(region.endpoint)
        for line in lines:
            line.cut()
        fill(eu, f"unsent/{state}", 50)
        fill(us, f"meanwhile/{state}", 200)
        put(us, "state", state.encode())
        time.sleep(OUTAGE_S)
        for line in lines:
            line.heal()

    for region in (eu, us):
        becomes_ready(region)
    with checked(us, has_clients=True) as of_survivor:
        outage("without checks")
        becomes_ready(eu)
        equal(read(eu, "state"), b"without checks", "the first read after failback")

        with checked(eu) as of_returner:
            outage("with checks")
            eventually(lambda: 503 in of_returner, "a 503 from eu")
            becomes_ready(eu)
            equal(read(eu, "state"), b"with checks", "the first read after failback")
    equal(set(of_survivor), {200}, "the answers of the survivor")


def empty_region(case):
    """A rebuilt or restored region is not ready until it was refilled. The survivor stays ready."""
    eu, us = case.both_ways()
    put(eu, "state", b"old")
    for region in (eu, us):
        region.wait()
        becomes_ready(region)

    def connect_again(sender, receiver):
        sender.cli("remote", "set", receiver.name, "--url", sender.line.url, "--token-file", receiver.token_for(sender))

    with checked(us, has_clients=True) as of_survivor:
        eu.burn_down()
        eu.found()
        eu.configure("", "[replication]\nrequire_remote = true\n")
        stays_unready(eu, "require_remote")
        eu.make_versioned()
        connect_again(eu, us)
        stays_unready(eu, BUCKET, "lost data")
        connect_again(us, eu)
        becomes_ready(eu)
        equal(read(eu, "state"), b"old", "the first read after the refill")

        restore = back_up(eu)
        for sender, receiver in ((eu, us), (us, eu)):
            (former,) = sender.cli("remote", "list")["remotes"]
            connect_again(sender, receiver)
            receiver.cli("access-key", "delete", former["access_key"])
        put(us, "state", b"new")
        us.wait()
        restore()
        eu.start()
        stays_unready(eu, "refuses its access key")
        for sender, receiver in ((eu, us), (us, eu)):
            connect_again(sender, receiver)
        becomes_ready(eu)
        equal(read(eu, "state"), b"new", "the first read after the restore")
    equal(set(of_survivor), {200}, "the answers of the survivor")


def stalled_bucket(case):
    """A bucket that cannot catch up is named and refuses reads until an override. The other buckets serve."""
    eu, us = case.both_ways()
    for region in (eu, us):
        region.make_versioned("scratch")
    for sender, receiver in ((eu, us), (us, eu)):
        sender.replicate(receiver, bucket="scratch")
    for bucket in (BUCKET, "scratch"):
        put(us, "state", b"old", bucket)
        us.wait(bucket)
    eu.cli("bucket", "quota", "scratch", "--size", "1KiB")
    put(us, "state", b"x" * 4096, "scratch")
    time.sleep(OUTAGE_S)

    eu.stop()
    eu.start()
    eventually(lambda: "scratch" in home(eu)[1], "the name of the bucket")
    with checked(eu):
        becomes_ready(eu)
        equal(read(eu, "state"), b"old", "an object of another bucket")
        with refused("ServiceUnavailable", "latest writes"):
            read(eu, "state", "scratch")
        info = eu.attempt("info").stdout
        check("allow-stale-reads scratch" in info, f"info does not name the bucket: {info}")

        eu.cli("replication", "allow-stale-reads", "scratch")
        equal(read(eu, "state", "scratch"), b"old", "the object with the override")


def idle_survivor(case):
    """A survivor without recent requests stays ready when a region restarts with unsent writes."""
    eu, us = case.both_ways()
    becomes_ready(us)

    with checked(us) as of_survivor:
        eu.line.cut()
        put(eu, "unsent", b"x")
        eu.kill()
        put(us, "state", b"new")
        time.sleep(OUTAGE_S)

        eu.start()
        becomes_ready(eu)
        time.sleep(3)
    equal(set(of_survivor), {200}, "the answers of the survivor")


def incomplete_region(case):
    """A restored region is not ready while its sender is unreachable, nor while it refuses versions."""
    eu, us = case.both_ways()
    put(us, "state", b"old")
    us.wait()
    restore = back_up(eu)

    us.cli("encryption", "export", f"{us.folder}/keys.json")
    us.cli("encryption", "key", "create", "app")
    restore()
    us.s3.put_object(Bucket=BUCKET, Key="state", Body=b"new", ServerSideEncryption="aws:kms", SSEKMSKeyId="app")

    for region in (eu, us):
        region.line.cut()
    eu.start()
    stays_unready(eu, "was restored", "cannot be reached")
    eu.cli("catalog", "reconcile", "--discard", 0)
    stays_unready(eu, "was restored", "cannot be reached")

    for region in (eu, us):
        region.line.heal()
    stays_unready(eu, "versions have failed")

    eu.cli("encryption", "export", f"{eu.folder}/keys.json")
    eu.cli("encryption", "key", "create", "app")
    us.cli("replication", "retry", BUCKET)
    becomes_ready(eu)
    equal(read(eu, "state"), b"new", "the first read after the repair")


def skipped_writes(case):
    """Writes that a disabled rule skips during an absence hold the bucket back. Earlier ones do not."""
    eu, us = case.both_ways()
    put(us, "state", b"old")
    us.wait()
    set_rules(us, rules("eu", Status="Disabled"))
    put(us, "earlier", b"x")
    time.sleep(OUTAGE_S)

    eu.stop()
    eu.start()
    with checked(eu):
        becomes_ready(eu)
        equal(read(eu, "state"), b"old", "the object after an absence without writes")

    eu.stop()
    put(us, "state", b"new")
    eu.start()
    with checked(eu):
        becomes_ready(eu)
        with refused("ServiceUnavailable", "latest writes"):
            read(eu, "state")

        set_rules(us, rules("eu"))
        us.replicate(eu, "--existing")
        eventually(lambda: "allow-stale-reads" not in eu.attempt("info").stdout, "the end of the hold")
        equal(read(eu, "state"), b"new", "the first read after the hold")


def skipped_during_gap(case):
    """Writes that are skipped during a gap in the health checks hold the bucket back, although no node stopped."""
    eu, us = case.both_ways()
    put(us, "state", b"old")
    us.wait()
    set_rules(us, rules("eu", Status="Disabled"))
    with checked(eu):
        becomes_ready(eu)

    put(us, "state", b"new")
    time.sleep(GAP_S)
    with checked(eu):
        stays_unready(eu, "lacks writes")
        becomes_ready(eu)
        with refused("ServiceUnavailable", "latest writes"):
            read(eu, "state")


def interrupted_refill(case):
    """A region that lost data stays unready after a restart while its sender is down, until the gap is accepted."""
    eu, us = case.region("eu"), case.region("us")
    case.connect(eu, us)
    case.connect(us, eu, bytes_per_second=SLOW_BYTES_PER_SECOND)
    for region in (eu, us):
        region.make_versioned()
    for sender, receiver in ((eu, us), (us, eu)):
        sender.replicate(receiver)
        sender.wait()

    restore = back_up(eu)
    fill(us, "later", 200)
    us.wait()
    restore()
    eu.start()
    eu.cli("remote", "resume", "us")
    eventually(lambda: versions(eu), "the start of the refill")

    us.kill()
    eu.stop()
    eu.start()
    check(len(versions(eu)) < 200, "the refill was not interrupted")
    stays_unready(eu, "has lost data", "cannot be reached")

    eu.cli("replication", "allow-stale-reads", BUCKET)
    becomes_ready(eu)
    eu.cli("replication", "allow-stale-reads", BUCKET, "--for", "0s")
    eu.stop()
    eu.start()
    becomes_ready(eu)


def declared_rollback(case):
    """A region that was rolled back waits for an unreachable sender, but only until it was refilled."""
    eu, us = case.both_ways()
    put(us, "state", b"new")
    us.wait()

    us.kill()
    eu.cli("cluster", "declare-rollback")
    stays_unready(eu, "has lost data", "cannot be reached")

    us.start()
    becomes_ready(eu)
    us.kill()
    eu.stop()
    eu.start()
    becomes_ready(eu)


def allowance_before_restore(case):
    """A permission for stale reads in the backup does not make the restored region ready."""
    eu, us = case.both_ways()
    eu.cli("replication", "allow-stale-reads", BUCKET)
    restore = back_up(eu)
    put(us, "state", b"new")
    us.wait()

    us.line.cut()
    restore()
    eu.start()
    stays_unready(eu, "lost data")

    us.line.heal()
    becomes_ready(eu)
    equal(read(eu, "state"), b"new", "the first read after the restore")


def blocked_region(case):
    """A region whose only bucket refuses writes after a switchover leaves its clients to the other one."""
    eu, us = case.both_ways()
    for region in (eu, us):
        becomes_ready(region)

    eu.cli("replication", "switchover", BUCKET, "--to", "us", "--hold-until-cancel")
    stays_unready(eu, "a switchover blocks writes")
    becomes_ready(us)

    eu.cli("replication", "switchover", BUCKET, "--to", "us", "--cancel")
    becomes_ready(eu)
