"""A case about `vaultaire adopt status` while an adoption ends."""

import concurrent.futures
import threading

import stores
from case import equal
from harness import check

# One more than a node surveys at once, so that the last survey begins after the list was read.
BUCKETS = 17
WAIT_MAX_S = 60


def ending_adoption(case):
    """The status of all buckets leaves out a bucket whose adoption ends meanwhile."""
    store = case.region("store")
    here = case.region("here")
    witness = stores.Witness(case, store)

    names = [f"source-{number:02}" for number in range(BUCKETS)]
    for name in names:
        store.s3.create_bucket(Bucket=name)
        here.cli(*stores.adopt_line(here, witness.endpoint, "--mode", "read-only", bucket=name, name=name))

    surveying = threading.Event()
    ended = threading.Event()

    def hold(_method, _key, query):
        if query.startswith("versioning"):
            surveying.set()
            ended.wait(WAIT_MAX_S)

    witness.before = hold
    with concurrent.futures.ThreadPoolExecutor() as pool:
        status = pool.submit(here.cli, "adopt", "status")
        try:
            check(surveying.wait(WAIT_MAX_S), "no survey began")
            here.cli("unadopt", names[-1], "--keep-tags")
        finally:
            ended.set()

    equal(len(status.result()["buckets"]), BUCKETS - 1, "the number of adopted buckets")
