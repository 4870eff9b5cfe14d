"""Cases about an owned bucket whose store others write to, and whose cluster is killed, restored, or told to delete all."""

import glob
import os
import queue
import shutil
import threading
import time

import estate
import stores
from amazon import Amazon, Bucket
from case import PATIENCE_S, equal, eventually, keys
from estate import DEED, PART_BYTES, bodies, fill_small, go_home, move_line, own, portraits, until_custody, until_emptied, until_problem
from stores import HERE, THERE

DELETED_WITHIN_S = 6


def write_directly(store, *names):
    for key in names:
        store.s3.put_object(Bucket=THERE, Key=key, Body=b"direct")
    return dict.fromkeys(names, b"direct")


def strays(here):
    return [entry["key"] for entry in here.cli("adopt", "resolve", HERE)["keys"]]


def proof(case):
    """A bucket is not owned while a program writes at its store, and the key is named."""
    store = stores.node(case)
    witness, written = stores.Witness(case, store), fill_small(store.s3, THERE, ["a"])
    here = estate.front(case, witness.endpoint)

    def write(_method, _key, query):
        if "list-type" in query and "prefix=logs" not in query:
            written.update(write_directly(store, f"logs/{len(written)}"))

    witness.before = write
    here.cli("adopt", HERE, "--mode", "own")
    estate.until(here, lambda told: (told["custody"]["last_audit"] or {}).get("example", "").startswith("logs/"), "a difference")
    equal(estate.status(here)["custody"]["stage"], "indexing", "the stage")
    witness.before = lambda *_: None
    until_custody(here, stage="owned")
    equal(bodies(here, HERE), written, "the bucket")


def direct_writes(case):
    """What is written at the store is never deleted or replaced, even in the last moment, until an operator has chosen."""
    store = stores.node(case)
    witness, written = stores.Witness(case, store), fill_small(store.s3, THERE, ["read", "moved", "other"])
    here, races = own(estate.front(case, witness.endpoint)), {("DELETE", "moved"): 1, ("PUT", "both"): 1}
    witness.before = lambda method, key, _: races.pop((method, key), None) and write_directly(store, key)
    written |= write_directly(store, "read", "new")
    equal((here.s3.get_object(Bucket=HERE, Key="read")["Body"].read(), strays(here)), (b"direct", ["read"]), "the next GET")
    here.refuses(*move_line("other"), saying=["vaultaire adopt resolve"])
    here.cli("adopt", "compare", HERE)
    until_custody(here, strays=2, audit=None)
    equal(here.cli("adopt", "resolve", HERE, "--keep", "store")["resolved"], 2, "the decided keys")
    here.attempt(*move_line("moved"))
    estate.until(here, lambda told: ("DELETE", "moved") not in races and (told["custody"]["strays"] or not told["custody"]["remnants"]), "the deletion")
    equal(bodies(store, THERE).get("moved"), b"direct", "what was written just before the deletion")
    written |= fill_small(here.s3, HERE, ["both"])
    here.cli("adopt", HERE, "--mode", "shared")
    until_custody(here, strays=2)
    equal((strays(here), bodies(store, THERE)["both"]), (["both", "moved"], b"direct"), "what was written just before the return")
    here.cli("adopt", "resolve", HERE, "--prefix", "both", "--keep", "cluster")
    here.cli("adopt", "resolve", HERE, "--keep", "store")
    go_home(here)
    equal(bodies(store, THERE), written | {"moved": b"direct"}, "the store")


def hanging_up(case):
    """A store that hangs up without a word after it has refused a write, as MinIO does, can be owned."""
    store = Amazon(case)
    store.buckets[THERE], store.hangs_up = Bucket(), True
    until_custody(stores.front(case, store.endpoint, "own"), stage="owned", checks_conditions=True)


def kills(case):
    """All three nodes are killed in each step: in the index, between two parts, before and after a deletion, on the way home."""
    store = stores.node(case)
    estate.upload(store.s3, THERE, "parts", [PART_BYTES, 7])
    fill_small(store.s3, THERE, [f"small/{number}" for number in range(20)])
    before, witness = portraits(store.s3, THERE, ["LastModified"]), stores.Witness(case, store)
    here, reached = estate.front(case, witness.endpoint, count=3), queue.Queue()

    def kill_at(side, is_moment, *line):
        killed = threading.Event()

        def hold(method, key, query):
            if is_moment(method, key, query):
                reached.put(killed)
                killed.wait(PATIENCE_S)

        setattr(witness, side, hold)
        here.cli(*line)
        while reached.get(timeout=PATIENCE_S) is not killed:
            pass
        here.kill()
        setattr(witness, side, lambda *_: None)
        killed.set()
        here.start()

    kill_at("after", lambda _method, _key, query: query.endswith("list-type=2&prefix="), "adopt", HERE, "--mode", "own")
    until_custody(here, stage="owned")
    kill_at("before", lambda _method, _key, query: "partNumber=2" in query, *move_line("parts")[:-1])
    kill_at("before", lambda method, key, _: (method, key) == ("DELETE", "small/1"), *move_line("small/1")[:-1])
    kill_at("after", lambda method, key, _: (method, key) == ("DELETE", "small/7"), *move_line()[:-1])
    until_emptied(store)
    equal(portraits(here.s3, HERE, ["LastModified"]), before, "the bucket after the move")
    kill_at("after", lambda method, _, query: method == "POST" and "uploadId" in query, "adopt", HERE, "--mode", "shared")
    go_home(here)
    equal(portraits(store.s3, THERE, ["LastModified"]), before, "the store")
    here.cli("verify")


def brakes(case):
    """A pause keeps all at the store that a client has deleted, and the brake keeps most of it."""
    store = stores.node(case)
    written, here = fill_small(store.s3, THERE, [f"{number:0200}" for number in range(20)]), estate.front(case, store.endpoint)
    here.configure("", '[gc]\nbrake_floor = "1KiB"\n')
    own(here).cli("gc", "pause")
    here.s3.delete_objects(Bucket=HERE, Delete={"Objects": [{"Key": key} for key in written]})
    until_problem(here, "paused")
    equal((keys(here, HERE), bodies(store, THERE)), ([], written), "both sides in the pause")
    here.cli("gc", "resume")
    until_problem(here, "allow-deletions")
    equal(len(bodies(store, THERE)), 15, "what the brake keeps")
    here.cli("adopt", "allow-deletions", HERE)
    until_emptied(store)


def restore(here, backup, sealed):
    here.kill()
    shutil.rmtree(here.data_dir)
    here.nodes[0].run("cluster", "restore", backup, "--config", here.nodes[0].config, "--passphrase-file", sealed)
    here.start()


def stored_backup(case):
    """Originals stay as long as the cluster keeps backups, so one from before a move brings every object back whole."""
    store = stores.node(case)
    estate.upload(store.s3, THERE, "parts", [PART_BYTES, 7])
    fill_small(store.s3, THERE, ["small"])
    before, here = portraits(store.s3, THERE), own(estate.front(case, store.endpoint))
    sealed = here.file("passphrase", "correct horse battery staple")
    here.configure("", f'[backup]\nto = ["hot"]\npassphrase_file = "{sealed}"\n')
    here.run_worker("backups")
    eventually(lambda: here.cli("backup", "list")["backups"], "a backup")
    backup = max(filter(os.path.isfile, glob.glob(f"{here.folder}/disk-1/blobs/b/**", recursive=True)))
    here.cli(*move_line())
    # Without backups, the originals would be deleted within this time.
    time.sleep(DELETED_WITHIN_S)
    restore(here, backup, sealed)
    own(here)
    equal((portraits(here.s3, HERE), strays(here)), (before, []), "the bucket after the restore")
    here.cli(*move_line())
    equal(portraits(here.s3, HERE), before, "the bucket after another move")
    # The blobs of the first move are all that the backup does not know.
    here.attempt("catalog", "reconcile")
    here.cli("catalog", "reconcile", "--let-go", 3)
    equal(portraits(here.s3, HERE), before, "the bucket in the end")


def backup_on_disk(case):
    """A restore without a backup file also checks the objects of a bucket whose migration is not finished."""
    store = stores.node(case)
    written = fill_small(store.s3, THERE, ["small"])
    here = own(estate.front(case, store.endpoint))
    sealed = here.file("passphrase", "correct horse battery staple")
    here.configure("", f'[backup]\nto = ["hot"]\npassphrase_file = "{sealed}"\n')
    here.run_worker("backups")
    eventually(lambda: here.cli("backup", "list")["backups"], "a backup")

    here.kill()
    shutil.rmtree(here.data_dir)
    here.nodes[0].run("cluster", "restore", "--config", here.nodes[0].config, "--secret-file", sealed)
    here.start()

    own(here)
    equal(bodies(here, HERE), written, "the bucket after the restore")


def old_backup(case):
    """A cluster that is restored from an old backup deletes nothing at the store by itself, and gets back what had moved."""
    store = stores.node(case)
    written = fill_small(store.s3, THERE, ["early", "late", "stays"])
    here = own(estate.front(case, store.endpoint))
    backup, sealed = os.path.join(here.folder, "backup"), here.file("passphrase", "correct horse battery staple")
    here.cli("backup", "create", backup, "--passphrase-file", sealed)
    here.cli(*move_line("late"))
    until_custody(here, originals=2, remnants=0)
    restore(here, backup, sealed)
    until_problem(here, DEED, "--mode own")
    here.cli(*move_line("early"))
    until_problem(here, "paused")
    own(here)
    equal((strays(here), keys(store, THERE)), (["late"], [DEED, "early", "stays"]), "after the restore")
    here.attempt("catalog", "reconcile")
    here.cli("catalog", "take-back", f"s3://{HERE}/")
    here.cli("adopt", "resolve", HERE, "--keep", "cluster")
    here.cli("catalog", "reconcile", "--let-go", 1)
    go_home(here)
    equal(bodies(store, THERE), written, "the store")
