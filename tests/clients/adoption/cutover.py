"""Cases about writes that are in progress at a cutover, and about a bucket between its cutover and its end."""

import concurrent.futures
import threading

import estate
import stores
from case import PATIENCE_S, client, equal, keys, refused
from estate import DEED, bodies, fill_small, move_line, own, until_custody, until_problem
from harness import check
from mishaps import strays
from stores import HERE, THERE


class SlowWrite:
    """A PUT through the cluster that waits in front of the source, while a migration tries to cut over."""

    def __init__(self, case):
        self.store = stores.node(case)
        self.former_etag = self.store.s3.put_object(Bucket=THERE, Key="lock", Body=b"former")["ETag"]
        self.released = threading.Event()
        self.executed = threading.Event()
        arrived = threading.Event()

        def hold(method, key, _query):
            if (method, key) == ("PUT", "lock"):
                arrived.set()
                self.released.wait(PATIENCE_S)

        witness = stores.Witness(case, self.store)
        witness.before = hold
        witness.after = lambda method, key, _: (method, key) == ("PUT", "lock") and self.executed.set()
        self.here = estate.front(case, witness.endpoint)

        # The first migration makes the cluster record its command level, which permits need.
        estate.go_home(own(self.here))

        pool = case.enter_context(concurrent.futures.ThreadPoolExecutor())
        case.callback(self.released.set)
        self.put = pool.submit(client(self.here.endpoint).put_object, Bucket=HERE, Key="lock", Body=b"slow")
        check(arrived.wait(PATIENCE_S), "the write was not forwarded")

        self.here.cli("adopt", HERE, "--mode", "own")
        until_problem(self.here, "cutover waits", "lock")

    def check_outcome(self):
        until_custody(self.here, stage="owned")
        with refused("PreconditionFailed"):
            self.here.s3.put_object(Bucket=HERE, Key="lock", Body=b"stale", IfMatch=self.former_etag)

        equal(bodies(self.here, HERE)["lock"], b"slow", "the object")
        equal(strays(self.here), [], "the out-of-band writes")


def slow_write(case):
    """A cutover waits for a slow write, and lets other writes pass meanwhile."""
    write = SlowWrite(case)
    fill_small(write.here.s3, HERE, ["other"])
    equal(bodies(write.store, THERE), {"lock": b"former", "other": b"other"}, "the source before the cutover")

    write.released.set()
    write.put.result()
    write.check_outcome()


def abandoned_write(case):
    """A write whose node dies after the last comparison is indexed before the cutover."""
    write = SlowWrite(case)
    write.here.kill()
    write.released.set()
    check(write.executed.wait(PATIENCE_S), "the source did not get the write")

    write.here.start()
    write.check_outcome()


def before_finish(case):
    """Forms and compression work after the cutover. A `finish` that waits for backups says so, and can be ended."""
    store = stores.node(case)
    text = b"compressible " * 100_000
    store.s3.put_object(Bucket=THERE, Key="text", Body=text)

    here = estate.front(case, store.endpoint)
    passphrase = here.file("passphrase", "correct horse battery staple")
    here.configure("", f'[backup]\nto = ["hot"]\npassphrase_file = "{passphrase}"\n')
    here.run_worker("backups")
    own(here).cli("bucket", "compression", HERE, "--on")

    form = here.s3.generate_presigned_post(HERE, "form")
    fields = [word for name, value in form["fields"].items() for word in ("--form-string", f"{name}={value}")]
    case.lane(here).output("curl", "--silent", "--fail", "--noproxy", "*", *fields, "--form", "file=x", form["url"])

    here.cli(*move_line())
    here.cli("adopt", "finish", HERE)
    until_custody(here, stage="finishing", remnants=1, waits_for_backups=True)

    here.cli("adopt", HERE, "--keep-originals")
    estate.until(here, lambda status: not status, "an ordinary bucket")
    check(bodies(here, HERE) == {"form": b"x", "text": text}, "the objects differ")
    check(DEED not in keys(store, THERE), "the ownership marker has stayed")
