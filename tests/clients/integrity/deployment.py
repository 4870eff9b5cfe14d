"""Two nodes with three tiers of disks, MinIO and Vault. The second node reaches MinIO through the first."""

import contextlib
import pathlib
import shutil
import urllib.parse

import estate
import matrix
from case import client, each, eventually
from cluster import ACCESS_KEY
from harness import find
from link import Link
from matrix import JOURNEYS, MIGRATED, PACKED, SINGLE
from named import Vault
from stores import THERE, adopt_line, minio

DISKS = """
[gc]
drain = "1s"
upload_grace = "1s"
[backends.cold]
kind = "disk"
path = "cold-{number}"
[backends.deep]
kind = "disk"
path = "deep-{number}"
acts_as = "DEEP_ARCHIVE"
restore_seconds = 1
"""
CLOUD = """
[backends.cloud]
kind = "s3"
endpoint = "http://127.0.0.1:{port}"
allow_http = true
region = "us-east-1"
bucket = "blobs"
access_key = "{access_key}"
secret_key = {{ file = "secret" }}
# A read has to show what the store holds.
[cache]
memory = "0B"
"""
LOCK = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}


class Deployment:
    def __init__(self, case):
        self.case = case
        self.minio = start_minio(case)
        self.store_line = self.line_to(self.minio.url)
        self.here = case.region("here", count=2)
        self.folder = pathlib.Path(self.here.folder)
        self.passphrase = ("--passphrase-file", self.here.file("passphrase", "correct horse battery staple"))

        self.add_tiers()
        self.add_keys()
        self.add_buckets()

    def line_to(self, url):
        link = Link(urllib.parse.urlsplit(url).port)
        self.case.callback(link.close)
        return link

    def add_tiers(self):
        self.here.kill()
        for node in self.here.nodes:
            with open(node.config, "a") as file:
                file.write(DISKS.format(number=node.number))
                if node.number == 1:
                    file.write(CLOUD.format(port=self.store_line.port, access_key=ACCESS_KEY))
        self.here.start()

    def add_keys(self):
        vault = Vault(self.case, self.here)
        self.vault_line = self.line_to(vault.url)
        url = f"http://127.0.0.1:{self.vault_line.port}/v1/transit"
        token = self.here.file("vault-token", vault.token())

        self.here.cli("encryption", "key", "create", "local")
        self.here.cli("encryption", "key", "create", "pay", "--vault-url", url, "--vault-token-file", token)

    def add_buckets(self):
        for bucket in (SINGLE, PACKED):
            self.here.s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
            self.here.s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=LOCK)
            self.here.cli("bucket", "compression", bucket, "--on")
            self.here.cli("archive", "rules", bucket, "--allow")
        self.here.cli("bucket", "packing", PACKED, "--on")

    def write(self, prefix):
        cells = [cell for one in JOURNEYS if one.bucket != MIGRATED for cell in matrix.cells(prefix, one)]
        each(lambda cell: cell.write(self.here.s3), [cell for cell in cells if cell.journey.name != "repaired"])

        # Small blobs share their files, so this loses only the copies that have a file of their own.
        before = self.files("disk-1", "@*")
        each(lambda cell: cell.write(self.here.s3), [cell for cell in cells if cell.journey.name == "repaired"])
        for path in self.files("disk-1", "@*") - before:
            path.unlink()
        return cells

    def migrate(self):
        cells = [cell for one in JOURNEYS if one.bucket == MIGRATED for cell in matrix.cells("early", one)]
        source = client(self.minio)
        for cell in cells:
            cell.name["Bucket"] = THERE
            cell.write(source)
            cell.name["Bucket"] = MIGRATED

        self.here.cli(*adopt_line(self.here, self.minio, "--mode", "shared"))
        estate.own(self.here)
        self.here.cli(*estate.move_line(""))
        estate.until_custody(self.here, originals=0, remnants=0)
        return cells

    def travel(self, *prefixes):
        """Takes each object along its journey, and waits until its former copies are deleted."""

        def follow(order):
            prefix, journey = order
            for tier in journey.tiers:
                url = f"s3://{journey.bucket}/{prefix}/{journey.name}/"
                self.here.cli("tier", "move", url, "--prefix", "--to", tier, "--wait")

        self.until_sound()
        each(follow, [(prefix, journey) for prefix in prefixes for journey in JOURNEYS])

        moved = [cell for prefix in prefixes for one in JOURNEYS if one.tiers for cell in matrix.cells(prefix, one)]
        eventually(lambda: not self.is_on_hot_disk(moved), "the garbage collection")

    def is_on_hot_disk(self, cells):
        self.here.run_worker("garbage")
        starts = [cell.content[:32] for cell in cells]
        for path in self.files("disk-*", "@*"):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                if file.read(32) in starts:
                    return True
        return False

    def until_sound(self):
        eventually(lambda: self.here.attempt("verify").returncode == 0, "the repair")

    def files(self, disk, pattern):
        return {path for path in find(self.folder, f"{disk}/**/w/**/{pattern}") if path.is_file()}

    def back_up(self):
        self.here.cli("backup", "create", self.folder / "backup", *self.passphrase)

    def restore(self):
        """Loses the catalog and the second node, and starts the first node from the backup."""
        self.here.kill()
        del self.here.nodes[1:]
        shutil.rmtree(self.here.data_dir)

        node = self.here.nodes[0]
        backup = self.folder / "backup"
        node.run("cluster", "restore", backup, "--config", node.config, *self.passphrase, "--take-over", "cloud")
        self.here.start()

        for disk in ("hot@2", "cold@2", "deep@2"):
            self.here.cli("backend", "remove", disk, "--lost", "--accept-loss", 1000)

    def check_identical(self, cells):
        for bucket in (SINGLE, PACKED):
            self.here.cli("archive", "restore", f"s3://{bucket}/", "--prefix", "--days", 1, "--speed", "bulk")

        def check_cell(cell):
            def is_readable():
                return "true" not in self.here.s3.head_object(**cell.name, **cell.secret).get("Restore", "")

            eventually(is_readable, f"the restore of {cell.url}")
            cell.check_identical(self.here.s3)

        each(check_cell, cells)


def start_minio(case):
    store = minio(case)
    for bucket in ("blobs", THERE):
        store.s3.create_bucket(Bucket=bucket)
    return store.endpoint
