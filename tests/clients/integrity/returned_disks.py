"""Disks that become readable after they were declared lost."""

import json
import os
import pathlib
import shutil

from case import equal, eventually, put
from cluster import BUCKET
from harness import find, same
from recoveries import COLD, LARGE_BYTES, Site, flip_bit


def lose_cold(site, only_hot, losses):
    """Starts the node without the cold disk, and declares that disk lost. Returns its name."""
    pathlib.Path(site.node.config).write_text(only_hot)
    site.configure("")
    return site.here.cli("backend", "remove", "cold", "--lost", "--accept-loss", losses)["full_name"]


def returned_disk(case):
    """A disk that was declared lost with the only copies turns up again, with one of them corrupt."""
    site = Site(case)
    only_hot = pathlib.Path(site.node.config).read_text()
    site.configure(COLD)
    site.write("moved/large")
    site.write("moved/small", 100)
    site.write("moved/encrypted", ServerSideEncryption="AES256")
    site.write("corrupt", 3 * LARGE_BYTES)
    for prefix in ("moved/", "corrupt"):
        site.move(prefix, "cold")

    # Without the sources of the moves, repair has nothing to read.
    site.here.kill()
    shutil.rmtree(site.folder / "disk-1/blobs")
    lost = lose_cold(site, only_hot, 4)

    disk = site.folder / "cold-1"
    flip_bit(max(find(disk, "blobs/w/**/@*"), key=lambda path: path.stat().st_size))
    before = {path: path.stat().st_mtime_ns for path in disk.rglob("*")}
    ended = site.here.attempt("backend", "recover", lost, "--from", disk)
    report = json.loads(ended.stdout)

    equal((ended.returncode, report["recovered"]), (1, 3), "the exit code and the recovered blobs")
    equal([failure["key"] for failure in report["failures"]], ["corrupt"], "the failures")
    equal({path: path.stat().st_mtime_ns for path in disk.rglob("*")}, before, "the files of the lost disk")
    del site.contents["corrupt"]
    site.check_identical()


def returned_source(case):
    """A lost disk holds only the source of a move, whose new copy is corrupt."""
    site = Site(case)
    only_hot = pathlib.Path(site.node.config).read_text()
    site.configure(COLD)
    site.write("moved")
    site.move("moved", "cold")
    site.move("moved", "hot")

    for path in site.hot_files():
        flip_bit(path)
    lost = lose_cold(site, only_hot, 1)
    for _ in range(3):
        site.here.run_worker("repair")

    equal(site.here.cli("backend", "losses", lost)["count"], 1, "the losses")
    site.here.refuses("backend", "remove", lost, saying=["backend recover"])
    equal(
        site.here.cli("backend", "recover", lost, "--from", site.folder / "cold-1")["recovered"],
        1,
        "the recovered blobs",
    )
    site.check_identical()
    eventually(lambda: len(site.here.cli("backend", "list")["backends"]) == 1, "the removal of the lost disk")


def returned_after_restore(case):
    """A lost disk holds the only copies of an object that was written after the backup, and of one that moved."""
    site = Site(case)
    only_hot = pathlib.Path(site.node.config).read_text()
    site.configure(COLD)
    site.write("moved")
    site.here.cli("backup", "create", *site.backup)
    site.write("later", ServerSideEncryption="AES256")
    site.move("", "cold")

    site.lose_catalog()
    for path in site.hot_files():
        path.unlink()
    pathlib.Path(site.node.config).write_text(only_hot)
    site.restore()
    lost = lose_cold(site, only_hot, 0)
    eventually(lambda: len(site.here.cli("backend", "list")["backends"]) == 1, "the removal of the lost disk")

    site.here.refuses(
        "backend", "recover", lost, "--from", site.folder / "cold-1", saying=["keep the disk", "--take-over"]
    )

    site.node.program = ["env", "VAULTAIRE_TAKE_OVER=cold", *site.node.program]
    site.configure(COLD)
    site.here.cli("catalog", "reconcile")
    equal(site.here.cli("catalog", "salvage", f"s3://{BUCKET}/")["objects"], 1, "the salvaged objects")
    site.check_identical()


def returned_archive(case):
    """The other copy of an archived object is corrupt, which its size does not show."""
    here = case.region("here", count=2)
    folder = pathlib.Path(here.folder)
    here.stop()
    for number, node in enumerate(here.nodes, 1):
        with open(node.config, "a") as file:
            file.write(f'[backends.deep]\nkind = "disk"\npath = "deep-{number}"\nacts_as = "DEEP_ARCHIVE"\n')
    here.start()
    here.cli("bucket", "copies", BUCKET, 2)
    here.cli("archive", "rules", BUCKET, "--allow")

    content = os.urandom(LARGE_BYTES)
    put(here, "archived", content)
    eventually(lambda: here.attempt("backend", "check", "deep@2").returncode == 0, "the second archive")
    here.cli("tier", "move", f"s3://{BUCKET}/archived", "--to", "deep", "--wait")
    flip_bit(find(folder, "deep-1/blobs/w/**/@*")[0])

    equal(here.cli("backend", "losses", "deep@2")["checked_by_size"], 1, "the copies that were not read")
    lost = here.cli("backend", "remove", "deep@2", "--lost", "--accept-loss", 0)["full_name"]
    for _ in range(3):
        here.run_worker("repair")
    equal(here.cli("backend", "recover", lost, "--from", folder / "deep-2")["recovered"], 1, "the recovered blobs")

    here.cli("archive", "restore", f"s3://{BUCKET}/archived", "--days", 1, "--speed", "bulk")
    eventually(lambda: "false" in here.s3.head_object(Bucket=BUCKET, Key="archived")["Restore"], "the restore")
    same(here.s3.get_object(Bucket=BUCKET, Key="archived")["Body"].read(), content, "the object")
