"""Cases in which clients go from one region to the other: by a load balancer, or by a plan."""

import collections
import contextlib
import functools
import itertools
import threading

from botocore.exceptions import ClientError

from case import client, equal, eventually, mark_of, put, refused, same_lists, versions
from cluster import BUCKET
from harness import Endpoint, check
from load import at_work, balanced

CLIENTS = 4
PAUSE_S = 0.1
# How many writes the clients make together in each phase.
WRITES = 40
# So long that eu dies with writes that it has not sent, and that it is always somewhat behind when it is back.
ROUND_TRIP_S = 0.3


class Counters:
    """Clients that count up a key each, and as many that read them. No read may show less than was seen before it began."""

    def __init__(self, endpoint):
        self.endpoint = endpoint
        self.stop, self.lock = threading.Event(), threading.Lock()
        self.written, self.failures = [], []
        # For each key, the attempts that got no version ID. Each may have made one version.
        self.retried = collections.Counter()
        # The greatest count of each key that was acknowledged or read, while that is watched.
        self.seen = None

    def running(self):
        works = [functools.partial(self.run, action, f"counter/{number}") for action in (self.write, self.read) for number in range(CLIENTS)]
        return at_work(works, self.stop)

    def run(self, action, key):
        # The retries that boto3 has by itself.
        s3 = client(self.endpoint, retries=None)
        for number in itertools.count():
            if self.stop.wait(PAUSE_S):
                return
            try:
                action(s3, key, number)
            except Exception as error:  # noqa: BLE001: whatever a client is told is what is counted
                self.failures.append(f"{action.__name__} {number} of {key}: {error}")

    def write(self, s3, key, number):
        seen = self.seen
        answer = s3.put_object(Bucket=BUCKET, Key=key, Body=str(number))
        self.retried[key] += answer["ResponseMetadata"]["RetryAttempts"]
        self.written.append((key, answer["VersionId"]))
        self.note(seen, key, number)

    def read(self, s3, key, _number):
        seen = self.seen
        least = (seen or {}).get(key, 0)
        count = int(s3.get_object(Bucket=BUCKET, Key=key)["Body"].read())
        check(count >= least, f"it went back from {least} to {count}")
        self.note(seen, key, count)

    def note(self, seen, key, count):
        with self.lock:
            if seen is not None:
                seen[key] = max(seen.get(key, 0), count)

    def go_on(self, what):
        wanted = len(self.written) + WRITES
        eventually(lambda: len(self.written) >= wanted or self.failures, what)
        check(not self.failures, f"{what}: {len(self.failures)} operations failed: {self.failures[:3]}")


def failover(case):
    """A region dies and comes back under clients behind HAProxy. None gets an error, and on the way back none reads an older version."""
    eu, us = case.region("eu", count=3), case.region("us", tls=True)
    case.connect(eu, us, "--ca-file", us.endpoint.ca_file, round_trip_s=ROUND_TRIP_S)
    way_back = case.connect(us, eu, round_trip_s=ROUND_TRIP_S)
    for region in (eu, us):
        region.make_versioned()
    eu.replicate(us)
    us.replicate(eu)
    initial = [put(eu, f"counter/{number}", b"0") for number in range(CLIENTS)]
    eu.wait()
    url = case.enter_context(balanced(case.args.haproxy, case.folder, eu.nodes, us.endpoint))
    clients = Counters(Endpoint(url, eu.endpoint.access_key, eu.endpoint.secret_key))

    def is_served_by(region):
        """Whether the newest write of the clients was made in a region."""
        key, version_id = clients.written[-1]
        try:
            return region.s3.head_object(Bucket=BUCKET, Key=key, VersionId=version_id)["ReplicationStatus"] != "REPLICA"
        except ClientError:
            return False

    with clients.running():
        clients.go_on("before eu dies")
        eventually(lambda: is_served_by(eu), "clients in eu")
        began_ms = min(version.modified_ms for version in versions(eu) if (version.key, version.id) in clients.written)
        eventually(lambda: (mark_of(us) or [0])[0] > began_ms, "a mark that covers writes of the clients")
        eu.kill()
        # What eu had not sent is missing until it is back. From here on, nothing may go back.
        clients.seen = {}
        clients.go_on("while eu is dead")
        (received,) = us.cli("replication", "status", BUCKET)["received"]
        equal(mark_of(us), (received["complete_until_ms"], 0), "the mark that clients are told")
        without_eu = {(version.key, version.id) for version in versions(us)}
        # At first eu cannot catch up, however soon it serves.
        way_back.cut()
        eu.start()
        clients.go_on("while eu is behind")
        way_back.heal()
        eventually(lambda: clients.failures or is_served_by(eu), "clients back in eu")
        clients.go_on("after eu is back")
    equal(clients.failures, [], "the operations that failed")
    eu.wait()
    us.wait()
    listed = versions(eu)
    equal(versions(us), listed, "the versions in us")
    equal(set(clients.written) - {(version.key, version.id) for version in listed}, set(), "acknowledged versions that are missing")
    acknowledged = {*initial, *clients.written}
    unacknowledged = collections.Counter(version.key for version in listed if (version.key, version.id) not in acknowledged)
    equal(dict(unacknowledged - clients.retried), {}, "versions that no attempt explains")
    promised = {(version.key, version.id) for version in listed if version.modified_ms <= received["complete_until_ms"]}
    equal(promised - without_eu, set(), "versions from before the mark that us did not have")


def hand_over(case):
    """A planned move refuses writes until the other region has every one that was acknowledged."""
    eu, us = case.region("eu"), case.region("us")
    line = case.connect(eu, us, round_trip_s=ROUND_TRIP_S)
    for region in (eu, us):
        region.make_versioned()
    eu.replicate(us)
    written, stop = [], threading.Event()

    def write(number):
        """Writes until it is refused."""
        with refused("SlowDown", "switchover"):
            for count in itertools.count():
                check(not stop.wait(PAUSE_S), "the hand-over has ended, and no write was refused")
                written.append(put(eu, f"{number}/{count}", b"x"))

    with at_work([functools.partial(write, number) for number in range(CLIENTS)], stop):
        eventually(lambda: len(written) > WRITES, "writes")
        eu.cli("replication", "hand-over", BUCKET, "--to", "us", "--stay")
        there = versions(us)
    equal(same_lists(eu, us, written), there, "the versions, beside those in us when the command ended")
    with refused("SlowDown", "switchover"):
        eu.s3.delete_object(Bucket=BUCKET, Key="0/0")
    equal(eu.s3.get_object(Bucket=BUCKET, Key="0/0")["Body"].read(), b"x", "a read meanwhile")
    eu.cli("replication", "hand-over", BUCKET, "--cancel")
    line.cut()
    written.append(put(eu, "after the cancel", b"x"))
    eu.refuses("replication", "hand-over", BUCKET, "--to", "us", "--timeout", "2s")
    written.append(put(eu, "after the timeout", b"x"))
    line.heal()
    eu.cli("replication", "hand-over", BUCKET, "--to", "us", "--hold", "1s")
    same_lists(eu, us, written)

    def is_taken():
        with contextlib.suppress(ClientError):
            return put(eu, "after the hold", b"x")

    eventually(is_taken, "the end of the hold")
