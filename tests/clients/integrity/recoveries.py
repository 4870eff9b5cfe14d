"""Restores of one node, in states that the matrix does not reach."""

import datetime
import json
import os
import pathlib
import shutil
import urllib.parse

from case import equal, eventually, put
from cluster import ACCESS_KEY, BUCKET
from deployment import CLOUD, start_minio
from harness import check, find, same
from matrix import CUSTOMER_KEY, PART_BYTES

COLD = '[backends.cold]\nkind = "disk"\npath = "cold-1"\n'
LARGE_BYTES = 200_000


class Site:
    def __init__(self, case):
        self.here = case.region("here")
        self.node = self.here.nodes[0]
        self.folder = pathlib.Path(self.here.folder)
        self.backup = (
            self.folder / "backup",
            "--passphrase-file",
            self.here.file("passphrase", "correct horse staple"),
        )
        self.contents = {}

    def configure(self, sections):
        self.here.kill()
        with open(self.node.config, "a") as file:
            file.write(sections)
        self.here.start()

    def write(self, key, size_bytes=LARGE_BYTES, **request):
        self.contents[key] = os.urandom(size_bytes)
        put(self.here, key, self.contents[key], **request)

    def move(self, prefix, tier):
        self.here.cli("tier", "move", f"s3://{BUCKET}/{prefix}", "--prefix", "--to", tier, "--wait")

    def hot_files(self, pattern="@*"):
        return find(self.folder, f"disk-1/blobs/w/**/{pattern}")

    def lose_catalog(self):
        self.here.kill()
        shutil.rmtree(self.here.data_dir)

    def restore_catalog(self):
        self.node.run("cluster", "restore", *self.backup, "--config", self.node.config)

    def restore(self):
        self.restore_catalog()
        self.here.start()

    def check_identical(self):
        for key, content in self.contents.items():
            same(self.here.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read(), content, key)


def later_backends(case):
    """Objects have moved to a disk and a store that were added after the backup."""
    site = Site(case)
    for tier in ("cold", "cloud"):
        site.write(f"{tier}/early")
    site.here.cli("backup", "create", *site.backup)

    port = urllib.parse.urlsplit(start_minio(case).url).port
    site.configure(COLD + CLOUD.format(port=port, access_key=ACCESS_KEY))
    for tier in ("cold", "cloud"):
        site.write(f"{tier}/late")
        site.move(tier, tier)

    site.lose_catalog()
    for path in site.hot_files():
        path.unlink()
    site.restore_catalog()
    site.here.refuses("server", "--config", site.node.config, saying=["--take-over cloud"])
    site.node.program = ["env", "VAULTAIRE_TAKE_OVER=cloud", *site.node.program]
    site.here.start()

    equal(site.here.cli("catalog", "reconcile")["found_again"], 2, "the relinked blobs")
    equal(site.here.cli("catalog", "take-back", f"s3://{BUCKET}/")["objects"], 2, "the salvaged objects")
    site.check_identical()


def replaced_backends(case):
    """A disk was replaced after the backup. The advice of the refused start recovers its objects."""
    site = Site(case)
    config = pathlib.Path(site.node.config)
    only_hot = config.read_text()
    site.configure(COLD)
    site.write("early")
    site.here.cli("backup", "create", *site.backup)

    def give_up_cold():
        config.write_text(only_hot)
        site.configure("")
        site.here.cli("backend", "remove", "cold", "--lost")

    give_up_cold()
    shutil.rmtree(site.folder / "cold-1")
    site.configure(COLD)
    site.move("early", "cold")

    site.lose_catalog()
    for path in site.hot_files():
        path.unlink()
    site.restore_catalog()
    site.here.refuses("server", "--config", config, saying=["backend remove cold --lost"])

    give_up_cold()
    site.configure(COLD)
    site.here.cli("catalog", "reconcile")
    site.check_identical()


def reused_epochs(case):
    """After a rollback, the log reaches the positions of forgotten write epochs again while clients write."""
    site = Site(case)
    snapshot = site.folder / "snapshot"
    site.write("early")
    site.here.stop()
    shutil.copytree(site.here.data_dir, snapshot, symlinks=True)

    for life in range(4):
        site.here.start()
        for number in range(6):
            site.write(f"later-{life}-{number}")
        site.here.stop()
    shutil.rmtree(site.here.data_dir)
    snapshot.rename(site.here.data_dir)

    for life in range(4):
        site.here.start()
        for number in range(6):
            site.write(f"new-{life}-{number}")
        listed = site.here.cli("catalog", "salvage", f"s3://{BUCKET}/", "--dry-run")
        equal(listed["objects"], 24, "the objects to salvage")
        site.here.stop()

    site.here.start()
    site.here.cli("catalog", "salvage", f"s3://{BUCKET}/")
    site.check_identical()


def declared_rollback(case):
    """No note on a disk shows the rollback, and an object has moved since the snapshot."""
    site = Site(case)
    snapshot = site.folder / "snapshot"
    site.configure(COLD)
    site.write("moved")
    site.here.stop()
    shutil.copytree(site.here.data_dir, snapshot, symlinks=True)

    site.here.start()
    site.move("moved", "cold")
    site.lose_catalog()
    snapshot.rename(site.here.data_dir)
    for path in site.hot_files():
        path.unlink()
    for notes in site.folder.glob("*-1/blobs/*"):
        if notes.name != "w":
            shutil.rmtree(notes)

    site.here.start()
    check("declare-rollback" in json.dumps(site.here.cli("catalog", "reconcile")), "reconcile gives no advice")
    site.here.cli("catalog", "declare-rollback")
    site.here.cli("catalog", "reconcile")
    site.check_identical()


def corrupt_known_copies(case):
    """The backup knows copies that are corrupt by now. Their intact duplicates must survive `--let-go`."""
    site = Site(case)
    site.configure(COLD)
    site.write("plain")
    site.write("encrypted", ServerSideEncryption="AES256")
    put(site.here, "nameless", os.urandom(LARGE_BYTES), **CUSTOMER_KEY)
    site.write("released", LARGE_BYTES + 1)
    corrupt = site.hot_files()
    site.write("intact")
    site.here.cli("backup", "create", *site.backup)
    site.move("", "cold")

    site.lose_catalog()
    for path in corrupt:
        flip_bit(path)
    for path in find(site.folder, "cold-1/blobs/w/**/@*"):
        if path.stat().st_size == LARGE_BYTES + 1:
            label_as_released(path, "released")
    site.restore()

    found = site.here.cli("catalog", "reconcile", "--let-go", 3)
    equal((found["found_again"], found["unknown"]), (4, 1), "the relinked and the unknown blobs")
    site.check_identical()


def released_formats(case):
    """Packs without member headers and labels without checksums, as `9a8d5c8` wrote them, are damaged."""
    site = Site(case)
    site.configure(COLD)
    site.here.cli("backup", "create", *site.backup)
    site.write("large")
    eventually(lambda: site.write("small", 3000) or site.hot_files("%*"), "a pack")
    site.lose_catalog()

    pack = site.hot_files("%*")[0]
    pack.write_bytes(bytes(4096) + site.contents["small"])

    blob = max(site.hot_files(), key=os.path.getsize)
    label_as_released(blob, "large")
    second = site.folder / "cold-1" / blob.relative_to(site.folder / "disk-1")
    second.parent.mkdir(parents=True)
    flip_bit(shutil.copy2(blob, second))
    site.restore()

    findings = site.here.cli("catalog", "reconcile")["findings"]
    unexamined = [one["backend_key"] for one in findings if one["unexamined_reason"]]
    check(len(unexamined) == 1 and str(pack).endswith(unexamined[0]), f"the pack is not named: {findings}")
    site.here.refuses("catalog", "take-back", f"s3://{BUCKET}/", saying=["copies differ", "could not be examined"])


def salvaged_settings(case):
    """A salvaged object has the storage class and the lock that its own request named."""
    site = Site(case)
    s3 = site.here.s3
    site.here.cli("backup", "create", *site.backup)
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    settings = {
        "StorageClass": "STANDARD_IA",
        "ObjectLockMode": "COMPLIANCE",
        "ObjectLockRetainUntilDate": datetime.datetime(2999, 1, 1, tzinfo=datetime.UTC),
        "ObjectLockLegalHoldStatus": "ON",
    }
    s3.put_object(Bucket="locked", Key="put", Body=os.urandom(LARGE_BYTES), **settings)
    s3.copy_object(Bucket="locked", Key="copy", CopySource="locked/put", **settings)

    site.lose_catalog()
    site.restore()
    s3.create_bucket(Bucket="locked")
    equal(site.here.cli("catalog", "salvage", "s3://locked/", "--dry-run")["unrecovered"], 2, "the preview")
    site.here.refuses("catalog", "salvage", "s3://locked/", saying=["enable Object Lock", "2 object(s) were not"])

    s3.put_bucket_versioning(Bucket="locked", VersioningConfiguration={"Status": "Enabled"})
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    equal(site.here.cli("catalog", "reconcile")["unrecovered"], 2, "the blobs that are not salvaged")
    site.here.cli("catalog", "salvage", "s3://locked/")
    equal(site.here.cli("catalog", "reconcile")["unrecovered"], 0, "the blobs that are not salvaged")
    for key in ("put", "copy"):
        head = s3.head_object(Bucket="locked", Key=key)
        equal({name: head.get(name) for name in settings}, settings, key)


def salvaged_parts(case):
    """Parts are joined only on request, and never across a gap or a corrupt part."""
    site = Site(case)
    s3 = site.here.s3
    site.here.cli("encryption", "export", site.folder / "keys")
    site.here.cli("backup", "create", *site.backup)
    parts = [os.urandom(PART_BYTES), os.urandom(LARGE_BYTES)]

    def upload(key, numbers, **request):
        name = {"Bucket": BUCKET, "Key": key}
        name["UploadId"] = s3.create_multipart_upload(**name, **request)["UploadId"]
        listed = [
            {"PartNumber": number, "ETag": s3.upload_part(**name, PartNumber=number, Body=part)["ETag"]}
            for number, part in zip(numbers, parts, strict=True)
        ]
        return s3.complete_multipart_upload(**name, MultipartUpload={"Parts": listed})["ETag"]

    upload("corrupt", (1, 2))
    flip_bit(min(site.hot_files(), key=os.path.getsize))
    upload("gap", (1, 3))
    etag = upload("whole", (1, 2), ServerSideEncryption="AES256")

    site.lose_catalog()
    site.restore()
    salvage = ("catalog", "salvage", f"s3://{BUCKET}/")
    site.here.refuses(*salvage, saying=["--assemble-parts", "3 object(s) were not recovered"])

    report = json.loads(site.here.attempt(*salvage, "--assemble-parts").stdout)
    equal([one["key"] for one in report["listed"] if one["is_unrecovered"]], ["corrupt", "gap"], "the skipped keys")
    gaps = [one["contents"][0]["gap"] for one in report["listed"]]
    equal(gaps, ["", "part 2 of its multipart upload was not found", ""], "the gaps")
    equal([one["Key"] for one in s3.list_objects_v2(Bucket=BUCKET)["Contents"]], ["whole"], "the objects")
    equal(s3.list_multipart_uploads(Bucket=BUCKET).get("Uploads", []), [], "the open uploads")

    answer = s3.get_object(Bucket=BUCKET, Key="whole", ChecksumMode="ENABLED")
    same(answer["Body"].read(), b"".join(parts), "the assembled object")
    equal((answer["ETag"], answer["ServerSideEncryption"]), (etag, "AES256"), "its ETag and encryption")


def chosen_contents(case):
    """An aborted upload replaces nothing, and an operator can choose any content of a key."""
    site = Site(case)
    s3 = site.here.s3
    site.write("known")
    straddling = {"Bucket": BUCKET, "Key": "straddling"}
    straddling["UploadId"] = s3.create_multipart_upload(**straddling)["UploadId"]
    parts = [os.urandom(PART_BYTES), os.urandom(LARGE_BYTES)]
    s3.upload_part(**straddling, PartNumber=1, Body=parts[0])
    site.here.cli("backup", "create", *site.backup)

    s3.upload_part(**straddling, PartNumber=2, Body=parts[1])
    site.contents["straddling"] = b"".join(parts)
    site.write("late")
    for key in ("known", "late"):
        name = {"Bucket": BUCKET, "Key": key}
        name["UploadId"] = s3.create_multipart_upload(**name)["UploadId"]
        s3.upload_part(**name, PartNumber=1, Body=b"a fragment")
        s3.abort_multipart_upload(**name)

    site.lose_catalog()
    site.restore()
    salvage = ("catalog", "salvage", f"s3://{BUCKET}/")
    ended = site.here.attempt(*salvage, "--assemble-parts", "--replace-older", "--allow-stale")
    listed = {one["key"]: one for one in json.loads(ended.stdout)["listed"]}
    equal(ended.returncode, 1, "the exit code")
    equal([key for key in listed if listed[key]["is_unrecovered"]], ["known", "late"], "the skipped keys")

    (whole,) = [content["id"] for content in listed["late"]["contents"] if not content["parts"]]
    site.here.refuses(*salvage, "--content", whole, saying=["give the whole key"])
    site.here.cli("catalog", "salvage", f"s3://{BUCKET}/late", "--content", whole)
    site.check_identical()


def moved_parts(case):
    """Uploads that were open at the backup were completed, and have moved. Reconcile relinks their known parts."""
    site = Site(case)
    site.configure(COLD)
    s3 = site.here.s3
    parts = {1: os.urandom(PART_BYTES), 2: os.urandom(LARGE_BYTES)}
    uploads = {number: {"Bucket": BUCKET, "Key": f"known-{number}"} for number in parts}

    def upload_part(name, number):
        return {"PartNumber": number, "ETag": s3.upload_part(**name, PartNumber=number, Body=parts[number])["ETag"]}

    for name in uploads.values():
        name["UploadId"] = s3.create_multipart_upload(**name)["UploadId"]
    known = {number: upload_part(name, number) for number, name in uploads.items()}
    site.here.cli("backup", "create", *site.backup)

    for early, name in uploads.items():
        listed = [known[early] if number == early else upload_part(name, number) for number in parts]
        s3.complete_multipart_upload(**name, MultipartUpload={"Parts": listed})
        site.contents[name["Key"]] = b"".join(parts.values())
    site.move("known", "cold")

    site.lose_catalog()
    for path in site.hot_files():
        path.unlink()
    site.restore()
    equal(site.here.cli("catalog", "reconcile")["found_again"], 2, "the relinked parts")
    site.here.cli("catalog", "salvage", f"s3://{BUCKET}/", "--assemble-parts")
    site.check_identical()


def lost_last_part(case):
    """The backup knows the last part of an upload, on a disk that is lost. The rest is no object."""
    site = Site(case)
    s3 = site.here.s3
    config = pathlib.Path(site.node.config)
    site.configure(COLD)
    with_both = config.read_text()
    name = {"Bucket": BUCKET, "Key": "parts"}
    name["UploadId"] = s3.create_multipart_upload(**name)["UploadId"]

    config.write_text(with_both.replace('write_to = ["hot"]', 'write_to = ["cold"]'))
    site.configure("")
    s3.upload_part(**name, PartNumber=2, Body=os.urandom(LARGE_BYTES))
    config.write_text(with_both)
    site.configure("")
    site.here.cli("backup", "create", *site.backup)
    s3.upload_part(**name, PartNumber=1, Body=os.urandom(PART_BYTES))

    site.lose_catalog()
    config.write_text(with_both.replace(COLD, ""))
    site.restore()
    site.here.cli("backend", "remove", "cold", "--lost", "--accept-loss", 1)
    site.here.refuses("catalog", "salvage", f"s3://{BUCKET}/", "--assemble-parts", saying=["were not recovered"])


def moved_off_a_lost_disk(case):
    """The backup knows an object only on a disk that is lost. It is relinked without `cluster reconcile`."""
    site = Site(case)
    config = pathlib.Path(site.node.config)
    site.configure(COLD)
    site.write("moved")
    site.move("moved", "cold")
    site.here.cli("backup", "create", *site.backup)
    site.move("moved", "hot")

    site.lose_catalog()
    config.write_text(config.read_text().replace(COLD, ""))
    min(site.hot_files(), key=lambda path: path.stat().st_mtime_ns).unlink()
    site.restore()
    site.here.cli("backend", "remove", "cold", "--lost", "--accept-loss", 1)

    eventually(lambda: site.here.attempt("verify").returncode == 0, "the relinking")
    site.check_identical()


def corrupt_after_drain(case):
    """A drained disk is not removed while it holds the last intact copy of an object."""
    site = Site(case)
    site.configure(COLD)
    site.write("object")
    site.move("object", "cold")
    for path in site.hot_files():
        path.unlink()

    site.here.cli("backend", "drain", "cold", "--wait")
    (drained,) = site.hot_files()
    flip_bit(drained)
    site.here.refuses("backend", "remove", "cold", "--lost", "--accept-loss", 0, saying=["last intact copy of 1 blob"])

    eventually(lambda: site.here.attempt("backend", "remove", "cold").returncode == 0, "the repair")
    site.check_identical()


def corrupt_after_move(case):
    """An unmounted disk holds the last intact copy of a moved object. Declaring it lost counts that object."""
    site = Site(case)
    config = pathlib.Path(site.node.config)
    site.configure(COLD)
    site.write("moved")
    site.write("unmoved")
    site.move("", "cold")
    for path in site.hot_files():
        path.unlink()
    site.move("moved", "hot")
    flip_bit(*site.hot_files())

    config.write_text(config.read_text().replace(COLD, ""))
    site.configure("")
    equal(site.here.cli("backend", "losses", "cold")["count"], 2, "the losses")
    site.here.refuses("backend", "remove", "cold", "--lost", "--accept-loss", 1, saying=["--accept-loss 2"])

    site.configure(COLD)
    eventually(lambda: site.here.attempt("verify").returncode == 0, "the repair")
    site.check_identical()


def corrupt_survivor(case):
    """An unmounted disk holds the last intact copies of objects whose other copies are corrupt or unreadable."""
    here = case.region("here", count=2)
    folder = pathlib.Path(here.folder)
    here.cli("bucket", "copies", BUCKET, 2)
    contents = {key: os.urandom(LARGE_BYTES) for key in ("first", "second", "third")}
    for key, content in contents.items():
        put(here, key, content)

    # Node 1 may not know the second disk yet. Repair then adds the copies.
    eventually(lambda: [disk["live_blobs"] for disk in here.cli("backend", "list")["backends"]] == [3, 3], "two copies")
    here.kill()
    corrupt, unreadable, _ = find(folder, "disk-1/blobs/w/**/@*")
    flip_bit(corrupt)
    unreadable.unlink()
    unreadable.symlink_to(unreadable)
    (folder / "disk-2").rename(folder / "unmounted")
    here.start()

    equal(here.cli("backend", "losses", "hot@2")["count"], 2, "the losses")
    here.refuses("backend", "remove", "hot@2", "--lost", saying=["--accept-loss 2", "corrupt, missing or unreadable"])

    here.cli("backend", "remove", "hot@2", "--lost", "--accept-loss", 2)
    (lost,) = (backend for backend in here.cli("backend", "list")["backends"] if backend["state"] == "lost")
    equal(here.cli("backend", "losses", lost["full_name"])["count"], 2, "the losses afterwards")

    name = lost["full_name"]
    here.refuses("backend", "recover", name, "--from", folder / "disk-1", saying=["cannot open", "it holds"])
    here.refuses("backend", "recover", "hot@1", "--from", folder / "disk-1", saying=["not a lost disk"])
    equal(here.cli("backend", "recover", name, "--from", folder / "unmounted")["recovered"], 2, "the recovered blobs")
    for key, content in contents.items():
        same(here.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read(), content, key)


def absent_destination(case):
    """A disk is not given up while it holds the source of an object whose new disk is absent."""
    site = Site(case)
    config = pathlib.Path(site.node.config)
    site.configure(COLD)
    site.write("moved")
    site.move("moved", "cold")

    config.write_text(config.read_text().replace(COLD, ""))
    site.configure("")
    equal(site.here.cli("backend", "losses", "hot")["count"], 1, "the losses")
    site.here.refuses("backend", "remove", "hot", "--lost", "--accept-loss", 0, saying=["last intact copy of 1 blob"])


def lost_destination(case):
    """The disk that an object has moved to is lost, while the source still awaits garbage collection."""
    site = Site(case)
    only_hot = pathlib.Path(site.node.config).read_text()
    site.configure(COLD)
    site.write("moved/nameless")
    for path in site.hot_files():
        os.removexattr(path, "user.vaultaire")
    site.write("moved/named")
    site.move("moved/", "cold")

    pathlib.Path(site.node.config).write_text(only_hot)
    site.configure("")
    site.here.cli("backend", "remove", "cold", "--lost", "--accept-loss", 2)

    eventually(lambda: site.here.attempt("verify").returncode == 0, "the repair")
    site.check_identical()


def lost_archive(case):
    """The same for an archive. No other archive takes the copy, so the disk of its source does."""
    site = Site(case)
    only_hot = pathlib.Path(site.node.config).read_text()
    site.configure(COLD + 'acts_as = "DEEP_ARCHIVE"\n')
    site.here.cli("archive", "rules", BUCKET, "--allow")
    site.write("moved")
    site.move("moved", "cold")

    pathlib.Path(site.node.config).write_text(only_hot)
    site.configure("")
    site.here.cli("backend", "remove", "cold", "--lost", "--accept-loss", 1)
    eventually(lambda: site.here.attempt("verify").returncode == 0, "the repair")

    site.here.cli("archive", "restore", f"s3://{BUCKET}/moved", "--days", 1, "--speed", "bulk")
    eventually(lambda: "false" in site.here.s3.head_object(Bucket=BUCKET, Key="moved")["Restore"], "the restore")
    site.check_identical()


def label_as_released(path, key):
    os.setxattr(path, "user.vaultaire", "\0".join((f"\1{BUCKET}", "", str(path.stat().st_size), key)).encode())


def flip_bit(path):
    stored = bytearray(path.read_bytes())
    stored[len(stored) // 2] ^= 1
    path.write_bytes(stored)
