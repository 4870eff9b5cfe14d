"""Copies in a cloud that are corrupt or missing."""

import concurrent.futures
import contextlib
import os
import pathlib
import shutil
import urllib.parse

from case import client, eventually, put
from cluster import ACCESS_KEY, BUCKET, wait_until
from corrupting_proxy import CORRUPTIBLE, CorruptingProxy
from deployment import CLOUD, start_minio
from harness import find, same

CONTENT = os.urandom(200_000)
URL = f"s3://{BUCKET}/object"


def corrupt_cloud_copy(case):
    """Repair replaces the only copy with the one of another region."""
    eu, _ = case.both_ways()
    store = add_cloud(case, eu)
    put(eu, "object", CONTENT)
    eu.wait()
    eu.cli("tier", "move", URL, "--to", "cloud", "--wait")

    corrupt_blob(store)
    eu.refuses("verify")
    eventually(lambda: eu.attempt("verify").returncode == 0, "the repair")
    same(eu.s3.get_object(Bucket=BUCKET, Key="object")["Body"].read(), CONTENT, "the object")


def lost_after_move(case):
    """The store loses moved copies while their sources still await garbage collection."""
    here = case.region("here")
    store = add_cloud(case, here)
    put(here, "object", CONTENT)
    put(here, "object-encrypted", CONTENT, ServerSideEncryption="AES256")
    here.cli("tier", "move", URL, "--prefix", "--to", "cloud", "--wait")

    for one in store.list_objects_v2(Bucket="blobs", Prefix="w/")["Contents"]:
        if one["Size"] >= len(CONTENT):
            store.delete_object(Bucket="blobs", Key=one["Key"])
    here.refuses("verify")

    eventually(lambda: here.attempt("verify").returncode == 0, "the repair")
    for key in ("object", "object-encrypted"):
        same(here.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read(), CONTENT, key)


def corrupting_cloud(case):
    """The store corrupts every copy, also those that repair writes. The object returns to the disk."""
    here = case.region("here")
    minio = start_minio(case)
    content = CORRUPTIBLE * 2000

    with CorruptingProxy(urllib.parse.urlsplit(minio.url).port) as proxy:
        use_cloud(here, proxy.port)
        put(here, "object", content)
        here.cli("tier", "move", URL, "--to", "cloud", "--wait")

        proxy.corrupts = True
        here.refuses("verify")
        eventually(lambda: here.attempt("verify").returncode == 0, "the repair")
        same(here.s3.get_object(Bucket=BUCKET, Key="object")["Body"].read(), content, "the object")


def emptied_cloud(case):
    """Somebody empties the bucket. The missing backup makes the scrub find the lost objects before any read."""
    here = case.region("here")
    passphrase = here.file("passphrase", "correct horse battery staple")
    backups = f'[backup]\nto = ["cloud"]\npassphrase_file = "{passphrase}"\nchanges_every = "10s"\n'
    store = add_cloud(case, here, f'\n[gc]\ndrain = "1s"\n{backups}')
    put(here, "object", CONTENT)
    here.cli("tier", "move", URL, "--to", "cloud", "--wait")
    eventually(lambda: not find(here.folder, "disk-1/blobs/w/**/@*"), "the collection of the source")

    for one in store.list_objects_v2(Bucket="blobs")["Contents"]:
        if "identity" not in one["Key"]:
            store.delete_object(Bucket="blobs", Key=one["Key"])
    put(here, "later", b"x")

    eventually(lambda: "objects_unreadable" in here.attempt("info").stdout, "the scrub")


def repair_backlog(case):
    """Collection keeps the sources of corrupt cloud copies that a slow repair has not examined yet."""
    here = case.region("here")
    store = add_cloud(case, here, '\n[gc]\ndrain = "1s"\n[repair]\nbytes_per_second = "256KiB"\n')
    keys = [f"object-{number}" for number in range(6)]
    for key in keys:
        put(here, key, CONTENT)
    here.cli("gc", "pause")
    here.cli("tier", "move", URL, "--prefix", "--to", "cloud", "--wait")

    for key in blobs(store):
        corrupt(store, key)
    here.refuses("verify")
    here.cli("gc", "resume")

    eventually(lambda: list(blobs(store).values()) == [CONTENT] * len(keys), "the repair")
    for key in keys:
        same(here.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read(), CONTENT, key)


def found_by_a_move(case):
    """A move finds that a cloud copy is corrupt. Repair replaces that copy from its source."""
    here = case.region("here")
    store = add_cloud(case, here)
    put(here, "object", CONTENT)
    here.cli("tier", "move", URL, "--to", "cloud", "--wait")
    corrupt_blob(store)

    here.cli("tier", "move", URL, "--to", "hot")
    eventually(lambda: CONTENT in blobs(store).values(), "the repair")
    same(here.s3.get_object(Bucket=BUCKET, Key="object")["Body"].read(), CONTENT, "the object")


def redirected_move(case):
    """`tier move --wait` fails if another command sends one of its versions elsewhere, even a noncurrent one."""
    here = case.region("here")
    add_cloud(case, here)
    here.make_versioned()
    _, version_id = put(here, "object", CONTENT)
    put(here, "object-kept", CONTENT)
    here.cli("tier", "pause")

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        line = ["tier", "move", URL, "--prefix", "--to", "cloud"]
        waiting = pool.submit(here.refuses, *line, "--wait", saying=["1 object(s) are not in cloud", "to hot"])
        eventually(lambda: here.cli(*line, "--dry-run")["there_objects"] == 2, "the queued moves")

        put(here, "object", CONTENT)
        here.cli("tier", "move", URL, "--version-id", version_id, "--to", "hot")
        here.cli("tier", "resume")
        waiting.result()

    here.cli(*line, "--wait")


def deleted_during_move(case):
    """`tier move --wait` does not count a deleted version as moved."""
    here = case.region("here")
    add_cloud(case, here)
    here.make_versioned()
    _, version_id = put(here, "object", CONTENT)
    put(here, "object-kept", CONTENT)
    here.cli("tier", "pause")

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        line = ["tier", "move", URL, "--prefix", "--to", "cloud"]
        waiting = pool.submit(here.cli, *line, "--wait")
        eventually(lambda: here.cli(*line, "--dry-run")["there_objects"] == 2, "the queued moves")

        here.s3.delete_object(Bucket=BUCKET, Key="object", VersionId=version_id)
        here.cli("tier", "resume")
        assert waiting.result()["deleted_objects"] == 1, waiting.result()


def unreachable_source(case):
    """A cloud copy is corrupt while its source cannot be read. After a restart, collection still keeps the source."""
    here = case.region("here")
    store = add_cloud(case, here, '\n[gc]\ndrain = "1s"\n')
    put(here, "object", CONTENT)
    here.cli("gc", "pause")
    here.cli("tier", "move", URL, "--to", "cloud", "--wait")
    corrupt_blob(store)

    # A corrupt source stands in for one that cannot be read at the moment.
    (source,) = find(here.folder, "disk-1/blobs/w/**/@*")
    source.write_bytes(bytes(len(CONTENT)))
    here.refuses("verify")
    here.run_worker("repair")

    here.kill()
    here.start()
    here.cli("gc", "resume")
    log = pathlib.Path(here.data_dir + ".log")
    eventually(lambda: "keeps the former copies" in log.read_text(), "the check of the new copy")
    source.write_bytes(CONTENT)

    here.kill()
    here.start()
    eventually(lambda: not source.exists(), "the collection of the source")
    same(here.s3.get_object(Bucket=BUCKET, Key="object")["Body"].read(), CONTENT, "the object")


def source_in_a_pack(case):
    """Objects have left a pack in a cloud for a disk that loses them, before anything has read them there."""
    here = case.region("here")
    store = add_cloud(case, here, '\n[gc]\ndrain = "1s"\n')
    here.cli("bucket", "packing", BUCKET, "--on")
    keys = ("object-1", "object-2")
    for key in keys:
        put(here, key, CONTENT)
    here.cli("tier", "move", URL, "--prefix", "--to", "cloud", "--wait")

    def has_pack():
        return any(one["Key"].endswith(".pack") for one in store.list_objects_v2(Bucket="blobs")["Contents"])

    def disk_files():
        return find(here.folder, "disk-1/blobs/w/**/@*")

    eventually(lambda: has_pack() and not disk_files(), "the collection of the first copies")
    here.cli("gc", "pause")
    here.cli("tier", "move", URL, "--prefix", "--to", "hot", "--wait")
    for path in disk_files():
        path.unlink()

    here.cli("gc", "resume")
    eventually(lambda: not has_pack(), "the collection of the pack")
    for key in keys:
        same(here.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read(), CONTENT, key)


def corrupt_relinked_copy(case):
    """Reconcile relinks a moved copy by its label. The intact copy on a disk must not be dropped for it."""
    here = case.region("here", count=2)
    folder = pathlib.Path(here.folder)
    first, second = here.nodes
    store = add_cloud(case, here)
    put(here, "object", CONTENT)

    backup = (folder / "backup", "--passphrase-file", here.file("passphrase", "correct horse staple"))
    here.cli("backup", "create", *backup)
    here.cli("tier", "move", URL, "--to", "cloud", "--wait")
    corrupt_blob(store)

    # Garbage collection has reached only the first node.
    here.kill()
    for path in find(folder, "disk-1/blobs/w/**/@*"):
        path.unlink()
    for node in here.nodes:
        shutil.rmtree(node.data_dir)

    first.run("cluster", "restore", *backup, "--config", first.config, "--take-over", "cloud")
    first.start()
    here.cli("catalog", "reconcile")

    token = here.file("token", here.cli("cluster", "token")["token"])
    second.run("cluster", "join", "--config", second.config, "--member", first.peer, "--token-file", token)
    second.start()
    wait_until(lambda: here.cli("catalog", "reconcile")["unlisted_backends"] == 0, "the second disk")
    here.cli("catalog", "reconcile", "--discard", 10)

    # No read or verify may report the corrupt copy before repair has decided which copy to drop.
    eventually(lambda: here.run_worker("repair") or CONTENT in blobs(store).values(), "the repair")
    same(here.s3.get_object(Bucket=BUCKET, Key="object")["Body"].read(), CONTENT, "the object")


def add_cloud(case, region, sections=""):
    minio = start_minio(case)
    use_cloud(region, urllib.parse.urlsplit(minio.url).port, sections)
    return client(minio)


def use_cloud(region, port, sections=""):
    region.kill()
    with open(region.nodes[0].config, "a") as file:
        file.write(CLOUD.format(port=port, access_key=ACCESS_KEY) + sections)
    region.start()


def blobs(store):
    keys = [one["Key"] for one in store.list_objects_v2(Bucket="blobs")["Contents"] if one["Size"] == len(CONTENT)]
    contents = {}
    for key in keys:
        # Garbage collection may delete a listed blob before it is read.
        with contextlib.suppress(store.exceptions.NoSuchKey):
            contents[key] = store.get_object(Bucket="blobs", Key=key)["Body"].read()
    return contents


def corrupt_blob(store):
    (key,) = blobs(store)
    corrupt(store, key)


def corrupt(store, key):
    label = store.head_object(Bucket="blobs", Key=key)["Metadata"]
    store.put_object(Bucket="blobs", Key=key, Body=bytes([CONTENT[0] ^ 1]) + CONTENT[1:], Metadata=label)
