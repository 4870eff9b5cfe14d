"""A case about what an adopted bucket would save."""

import json
import os

import stores
from answers import KEYS
from case import each, equal, eventually
from cluster import BUCKET
from harness import check
from stores import HERE, THERE, send

# More than a page of a list.
SMALL, LARGE, LARGE_BYTES = 1100, 20, 1 << 20


def advice(case):
    """`simulate --adopted` judges all versions at the store by the reads through the cluster, and those of no other bucket."""
    store = stores.node(case)
    store.s3.put_bucket_versioning(Bucket=THERE, VersioningConfiguration={"Status": "Enabled"})
    odd = [*KEYS, "line\nbreak", 'a,"b"']
    each(lambda key: send(store.endpoint, "PUT", THERE, key, body=b"x"), [*odd, *(f"small/{number}" for number in range(SMALL))])
    each(lambda number: send(store.endpoint, "PUT", THERE, f"large/{number % LARGE}", body=bytes(LARGE_BYTES)), range(LARGE + 3))
    here, objects = stores.front(case, store.endpoint, "read-only"), len(odd) + SMALL + LARGE
    here.configure("", '\n[access_log]\nevery = "1s"\n')
    line, rules = ["simulate", "--adopted", HERE, "--policies", "none"], os.path.join(here.folder, "rules.json")
    unread = here.cli(*line)
    equal((unread["objects"], unread["log"]["inventory"]["former_bytes"]), (objects, 3 * LARGE_BYTES), "the inventory alone")
    here.s3.put_object(Bucket=BUCKET, Key="own", Body=b"x")
    for bucket, key in [(BUCKET, "own"), *((HERE, key) for key in odd)]:
        equal(send(here.endpoint, "GET", bucket, key).status, 200, f"a read of {key!r}")
    read = eventually(lambda: (told := here.cli(*line))["log"]["reads"] >= len(odd) and told, "the reads in the log")
    equal((read["objects"], read["log"]["reads"], list(read["today"]["by_bucket"])), (objects, len(odd), [THERE]), "with the reads")
    own = here.cli("simulate", "--cluster", "--policies", "none")
    equal(list(own["today"]["by_bucket"]), [BUCKET], "what the cluster itself stores")
    present = {"Rules": [{"ID": "tidy", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 7}}]}
    store.s3.put_bucket_lifecycle_configuration(Bucket=THERE, LifecycleConfiguration=present)
    here.refuses(*line, "--rules", rules, saying=["--lifecycle", f"--bucket {THERE}"], code=2)
    here.cli(*line, "--rules", rules, "--lifecycle", here.file("present.json", json.dumps(present)))
    with open(rules, encoding="utf-8") as file:
        check('"tmp/"' in file.read(), "the present rule is not in the file")
    store.kill()
    here.refuses(*line, saying=["cannot be reached"])
