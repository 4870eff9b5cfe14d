"""With default settings, one command brings back the objects whose bytes have survived."""

import contextlib
import json
import shutil
import signal
import subprocess

import pytest
from botocore.exceptions import ClientError

from cluster import ACCESS_KEY, BUCKET, wait_until
from metadata_nodes import ENCRYPTED, client

READ_ONLY = {"Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}]}


def increments(disk):
    return sorted(disk.glob("blobs/l/*/*/@*"), key=lambda path: path.name)


def mirror_disk(node):
    return next((disk for disk in node.disks if any(disk.glob("log-mirror/*.open"))), None)


def save_secret(site, node):
    assert "recovery secret" in node.warnings()
    node.cli("backup", "secret", site.secret)
    assert "recovery secret" not in node.warnings()
    return ("--secret-file", site.secret)


def test_a_node_with_four_disks_loses_no_write_with_its_metadata_disk(site):
    node = site.one_node(disks=4)
    deleted = node.fill("deleted")

    with node.under_load() as acknowledged:
        wait_until(lambda: len(acknowledged) > 50, "writes")
        secret = save_secret(site, node)
        node.back_up()

        count = len(acknowledged)
        wait_until(lambda: len(acknowledged) > count + 100, "writes after the last backup")
        for key in deleted:
            node.s3.delete_object(Bucket=BUCKET, Key=key)

        assert node.cli("backup", "list")["kept_ms"] == 0
        node.lose_metadata()

    assert "vaultaire cluster restore" in node.try_start()
    assert "--secret-file" in node.refused_restore()
    assert node.restore(*secret)["from_log_mirror"]

    node.start()
    node.assert_serves(acknowledged | node.fill("later"))
    assert not node.keys() & deleted.keys()

    key = site.secret.read_text().strip()
    node.kill()
    for path in filter(lambda path: path.is_file(), node.folder.glob("disk*/**/*")):
        assert not any(text in path.read_bytes() for text in (key.encode(), bytes.fromhex(key), b"load-1-")), path


def test_the_log_mirror_moves_when_its_disk_fails(site):
    node = site.one_node(disks=4)
    secret = save_secret(site, node)
    objects = node.fill("before")

    mirror_disk(node).rename(site.folder / "failed")
    wait_until(lambda: mirror_disk(node), "a new mirror")
    objects |= node.fill("after", Metadata={"color": "blue"})
    node.lose_metadata()

    assert "not examined" in node.refused_restore(*secret)
    node.restore(*secret, "--accept-incomplete", code=1)
    node.start()
    node.assert_serves(objects)
    assert node.s3.head_object(Bucket=BUCKET, Key="after-7")["Metadata"] == {"color": "blue"}


def test_unencrypted_objects_return_although_no_secret_was_saved(site):
    node = site.one_node(disks=2)
    objects = node.fill("plain")
    user = node.cli("access-key", "list")["keys"][0]["name"]
    node.lose_metadata()

    assert "--without-secret" in node.refused_restore()
    assert node.restore("--without-secret")["has_new_keys"]

    node.start()
    key = ("--access-key", ACCESS_KEY, "--secret-key-file", node.folder / "s3-secret")
    node.cli("access-key", "create", "--name", user, *key)
    save_secret(site, node)
    node.assert_serves(objects | node.fill("new", **ENCRYPTED))


def test_a_restore_without_the_secret_reports_what_is_lost(site):
    node = site.one_node(disks=2)
    encrypted = node.fill("confidential", 3, **ENCRYPTED)
    (site.folder / "policy").write_text(json.dumps(READ_ONLY))
    reader = node.cli("access-key", "create", "--name", "reader", "--policy", site.folder / "policy")

    other = site.configure("n2")
    other.config.write_text(other.config.read_text().rsplit("[first]", 1)[0])
    other.start()
    token = site.folder / "token"
    token.write_text(node.cli("site", "token", "--name", "eu", "--url", node.url)["token"])
    other.cli("site", "join", token, "--name", "us", "--url", other.url)
    wait_until(lambda: other.keys() == encrypted.keys(), "the replicas")
    node.lose_metadata()

    report = node.restore("--without-secret", code=1)
    assert report["objects"]["inconsistent"] == len(encrypted)
    assert report["has_lost_site_key"]
    policies = {key["access_key"]: key["policy"] for key in report["restricted_keys"]}
    assert json.loads(policies[reader["access_key"]]) == READ_ONLY

    node.start()
    assert "confidential-0" in json.dumps(node.cli("verify", code=1))
    wait_until(lambda: "3 blob(s) have lost their master key" in node.attempt("info").stdout, "the problem of the keys")
    wait_until(lambda: "site remove NAME" in node.attempt("info").stdout, "the problem of the site")

    node.cli("site", "leave", "--force")
    wait_until(lambda: "site remove NAME" not in node.attempt("info").stdout, "the end of that problem")

    # If the site joins again nevertheless, its encrypted versions do not count as replicated.
    other.cli("site", "remove", "eu", "--force")
    token.write_text(other.cli("site", "token", "--name", "us", "--url", other.url)["token"])
    merged = ("--merge-user", "admin", "--merge-user", "reader", "--merge-bucket", BUCKET)
    node.cli("site", "join", token, "--name", "eu", "--url", node.url, *merged)
    wait_until(lambda: "lost the master key" in other.attempt("replication", "status").stdout, "failed versions")
    for comparing, difference in ((other, "undecryptable there"), (node, "undecryptable here")):
        (found,) = comparing.cli("replication", "verify", BUCKET, code=1)["remotes"].values()
        assert [one["kind"] for one in found["differences"]] == [difference] * len(encrypted)
        assert found["equal"] == found["equal_objects"] == 0


def test_three_lost_nodes_return_from_their_cloud_tier(site):
    cloud, section = site.minio()
    nodes = site.three_nodes(section)
    first = nodes[0]
    secret = save_secret(site, first)

    objects = {}
    with nodes[1].under_load():
        for prefix, options in (("plain", {}), ("confidential", ENCRYPTED)):
            objects |= first.fill(prefix, Tagging="case=private-tag", **options)
            first.cli("tier", "move", f"s3://{BUCKET}/{prefix}", "--prefix", "--to", "cold", "--wait")
            wait_until(lambda: cloud.list_objects_v2(Bucket="cold", Prefix="l/")["KeyCount"], "a cloud backup")

        reader = first.cli("access-key", "create", "--name", "reader")
        (site.folder / "policy").write_text(json.dumps(READ_ONLY))
        first.cli("user", "policy", "reader", "--file", site.folder / "policy")
        moved_later = first.fill("moved")
        written_ms = first.s3.head_object(Bucket=BUCKET, Key="moved-7")["LastModified"].timestamp() * 1000 + 1000

        def is_backed_up(node):
            node.back_up()
            return any(
                one["backend"] == "cold" and one["restorable_until_ms"] > written_ms for one in node.destinations()
            )

        wait_until(lambda: any(map(is_backed_up, nodes)), "the restorable time")
        first.cli("tier", "move", f"s3://{BUCKET}/moved", "--prefix", "--to", "cold", "--wait")
        for node in nodes:
            node.kill()
            shutil.rmtree(node.folder)

    for entry in cloud.list_objects_v2(Bucket="cold")["Contents"]:
        stored = cloud.get_object(Bucket="cold", Key=entry["Key"])["Body"].read()
        assert not any(word in stored for word in (b"confidential", b"private-tag", b"reader")), entry["Key"]

    new = site.configure("new", sections=section, has_peers=True)
    assert "not examined" in new.refused_restore(*secret, "--take-over", "cold")

    # The objects of the load were only on the lost disks.
    report = new.restore(*secret, "--take-over", "cold", "--accept-incomplete", "--read-clouds", code=1)
    assert report["complete_until_ms"] > written_ms - 1000

    new.start()
    new.assert_serves(objects | moved_later)
    limited = client(new.url, reader["access_key"], reader["secret_key"])
    assert limited.get_object(Bucket=BUCKET, Key="confidential-0")["Body"].read() == objects["confidential-0"]
    with pytest.raises(ClientError, match="AccessDenied"):
        limited.delete_object(Bucket=BUCKET, Key="plain-0")


def test_a_gap_is_refused_and_then_salvaged(site):
    node = site.one_node(disks=1)
    secret = save_secret(site, node)

    objects = {}
    for prefix in ("full", "lost", "last"):
        objects |= node.fill(prefix)
        node.back_up()
    node.lose_metadata()
    increments(node.disks[0])[-2].unlink()

    assert "missing or corrupt" in node.refused_restore(*secret)
    assert node.restore(*secret, "--accept-incomplete")["objects"]["salvaged"] > 0
    node.start()
    node.assert_serves(objects)


def test_one_disk_fills_the_gap_of_another(site):
    node = site.one_node(disks=2)
    secret = save_secret(site, node)

    objects = {}
    for prefix in ("full", "first", "second", "third", "fourth"):
        objects |= node.fill(prefix)
        node.back_up()
    node.lose_metadata()
    increments(node.disks[0])[-4].write_bytes(b"corrupt")
    increments(node.disks[1])[-2].unlink()

    assert node.restore(*secret)["from_log_mirror"]
    node.start()
    node.assert_serves(objects)


def test_a_restore_ignores_an_abandoned_history(site):
    node = site.one_node(disks=1)
    secret = save_secret(site, node)
    node.fill("old")
    node.stop()
    shutil.copytree(node.data_dir, site.folder / "earlier")

    node.start()
    for key in node.fill("abandoned", 60) | node.fill("old"):
        node.s3.delete_object(Bucket=BUCKET, Key=key)
    node.stop()

    shutil.rmtree(node.data_dir)
    (site.folder / "earlier").rename(node.data_dir)
    node.start()
    node.cli("catalog", "declare-rollback")
    objects = node.fill("old", content="rewritten")
    node.back_up()
    node.lose_metadata()

    node.restore(*secret)
    node.start()
    node.assert_serves(objects)


def test_the_log_is_kept_for_a_cloud_that_hangs(site):
    cloud, section = site.minio()
    node = site.one_node(disks=1, sections=section)
    secret = save_secret(site, node)
    node.fill("cold")
    node.cli("tier", "move", f"s3://{BUCKET}/cold", "--prefix", "--to", "cold", "--wait")
    wait_until(lambda: cloud.list_objects_v2(Bucket="cold", Prefix="l/")["KeyCount"], "a cloud backup")

    site.minio_process.send_signal(signal.SIGSTOP)
    objects = node.fill("unsaved", 100)
    node.back_up()
    site.minio_process.send_signal(signal.SIGCONT)
    node.back_up()
    assert cloud.list_objects_v2(Bucket="cold", Prefix="b/")["KeyCount"] == 1

    node.lose_metadata()
    for kind in "bl":
        shutil.rmtree(node.disks[0] / "blobs" / kind)
    assert node.restore(*secret, "--take-over", "cold")["objects"]["salvaged"] == 0
    node.start()
    node.assert_serves(objects)


def test_a_cloud_that_was_rolled_back_gets_a_backup_without_a_gap(site):
    cloud, section = site.minio()
    node = site.one_node(disks=1, sections=section)
    secret = save_secret(site, node)
    node.fill("cold")
    node.cli("tier", "move", f"s3://{BUCKET}/cold", "--prefix", "--to", "cold", "--wait")

    def cloud_increments():
        return {one["Key"] for one in cloud.list_objects_v2(Bucket="cold", Prefix="l/").get("Contents", [])}

    wait_until(cloud_increments, "a cloud backup")
    snapshot = cloud_increments()
    objects = node.fill("rolled-back")
    node.back_up()
    lost = cloud_increments() - snapshot
    assert lost
    for key in lost:
        cloud.delete_object(Bucket="cold", Key=key)

    objects |= node.fill("later")
    node.back_up()
    node.lose_metadata()
    for kind in "bl":
        shutil.rmtree(node.disks[0] / "blobs" / kind)

    assert node.restore(*secret, "--take-over", "cold")["objects"]["salvaged"] == 0
    node.start()
    node.assert_serves(objects)


def test_no_restore_runs_beside_a_live_cluster(site):
    node = site.three_nodes()[2]
    node.back_up()
    node.lose_metadata()

    assert "still running" in node.refused_restore("--without-secret", "--accept-incomplete")


def test_a_repeated_restore_uses_a_disk_that_has_returned(site):
    node = site.one_node(disks=3)
    secret = save_secret(site, node)
    node.back_up()
    objects = node.fill("late", Metadata={"color": "blue"})
    node.lose_metadata()

    disk = mirror_disk(node)
    disk.rename(site.folder / "away")
    assert not node.restore(*secret, "--accept-incomplete", code=1)["from_log_mirror"]

    (site.folder / "away").rename(disk)
    assert node.restore(*secret)["from_log_mirror"]
    node.start()
    node.assert_serves(objects)
    assert node.s3.head_object(Bucket=BUCKET, Key="late-7")["Metadata"] == {"color": "blue"}


def test_a_restore_salvages_the_writes_after_a_failed_mirror(site):
    node = site.one_node(disks=2)
    secret = save_secret(site, node)
    node.back_up()

    mirror = max(mirror_disk(node).glob("log-mirror/*.open"))
    content = mirror.read_bytes()
    objects = node.fill("late")
    node.lose_metadata()

    # The mirror's disk had become read-only, which only the other disk could record.
    mirror.write_bytes(content)
    other = next(disk for disk in node.disks if disk not in mirror.parents) / "log-mirror"
    other.mkdir(exist_ok=True)
    (other / "failures").write_text(mirror.stem)

    report = node.restore(*secret)
    assert not report["from_log_mirror"]
    assert report["objects"]["salvaged"] == len(objects)
    assert sorted(report["objects"]["salvaged_objects"]) == [f"s3://{BUCKET}/{key}" for key in objects]
    node.start()
    node.assert_serves(objects)


def test_a_restore_does_not_choose_among_the_contents_of_a_key(site):
    node = site.one_node(disks=1)
    secret = save_secret(site, node)
    node.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    node.back_up()
    for content in ("first", "second"):
        node.fill("versions", 1, content)
    node.lose_metadata()

    assert node.restore(*secret, code=1)["objects"]["not_salvaged"] == 1


def test_a_backup_file_can_undo_later_deletions(site):
    node = site.one_node(disks=2, sections='[backup]\nto = ["hot"]\npassphrase_file = "s3-secret"\n')
    backup = (site.folder / "backup", "--passphrase-file", node.folder / "s3-secret")
    objects = node.fill("deleted")
    node.cli("backup", "create", *backup)
    for key in objects:
        node.s3.delete_object(Bucket=BUCKET, Key=key)
    node.lose_metadata()

    node.restore(*backup, "--no-incrementals")
    node.start()
    node.assert_serves(objects)


@pytest.mark.parametrize("options", [{}, ENCRYPTED], ids=["plain", "encrypted"])
def test_a_locked_noncurrent_version_is_not_discarded(site, options):
    node = site.one_node(disks=1)
    secret = save_secret(site, node)
    node.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    node.back_up()
    for body in (b"older", b"newer"):
        node.s3.put_object(Bucket="locked", Key="deed", Body=body, ObjectLockLegalHoldStatus="ON", **options)
    node.lose_metadata()
    node.restore(*secret, code=1)
    node.start()

    salvage = ("catalog", "salvage", "s3://locked/deed")
    discard = ("catalog", "reconcile", "--discard", "2")
    newer, older = (content["id"] for content in node.cli(*salvage)["listed"][0]["contents"])

    # A client's upload of the same size does not stand for the older version.
    node.s3.put_object(Bucket="locked", Key="deed", Body=b"later", **options)
    assert node.cli("catalog", "reconcile")["unrecovered"] == 1
    assert "Object Lock" in node.attempt(*discard).stderr

    # Neither does a second salvage of the newer version.
    node.cli(*salvage, "--content", newer, "--replace-older")
    assert "Object Lock" in node.attempt(*discard).stderr

    node.cli(*salvage, "--content", older, "--replace-older")
    node.cli(*discard)


@pytest.mark.parametrize("options", [{}, ENCRYPTED], ids=["plain", "encrypted"])
def test_the_same_bytes_without_a_lock_do_not_replace_a_locked_version(site, options):
    node = site.one_node(disks=1)
    secret = save_secret(site, node)
    node.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    node.back_up()
    for lock in ({"ObjectLockLegalHoldStatus": "ON"}, {}):
        node.s3.put_object(Bucket="locked", Key="deed", Body=b"same", **lock, **options)
    node.lose_metadata()
    node.restore(*secret, code=1)
    node.start()

    salvage = ("catalog", "salvage", "s3://locked/deed")
    discard = ("catalog", "reconcile", "--discard", "2")
    locked = node.cli(*salvage)["listed"][0]["contents"][1]["id"]
    assert "Object Lock" in node.attempt(*discard).stderr

    node.cli(*salvage, "--content", locked, "--replace-older")
    node.cli(*discard)
    assert node.s3.head_object(Bucket="locked", Key="deed")["ObjectLockLegalHoldStatus"] == "ON"


def test_the_directory_of_dev_is_restored(job, tmp_path):
    data_dir = ("--data-dir", tmp_path / "dev")
    addresses = [f"--{name}-addr=127.0.0.1:0" for name in ("s3", "admin", "http")]

    @contextlib.contextmanager
    def running():
        with subprocess.Popen([job.server, "--json", "dev", *data_dir, *addresses], stdout=subprocess.PIPE) as process:
            try:
                ready = json.loads(process.stdout.readline())
                yield client(ready["s3_url"], ready["access_key"], ready["secret_key"])
            finally:
                process.terminate()

    with running() as s3:
        s3.create_bucket(Bucket="notes")
        s3.put_object(Bucket="notes", Key="page", Body=b"content")
    for name in ("journal", "tables"):
        shutil.rmtree(tmp_path / "dev" / name)

    assert "vaultaire dev" in job.run(job.server, "cluster", "restore", *data_dir).output
    with running() as s3:
        assert s3.get_object(Bucket="notes", Key="page")["Body"].read() == b"content"


def test_evacuated_disks_keep_their_default_backups(site):
    node = site.one_node(disks=2, sections=f'[backends.next]\nkind = "disk"\npath = "{site.folder / "next"}"\n')
    secret = save_secret(site, node)
    objects = node.fill("moved", 2, **ENCRYPTED)
    node.back_up()
    node.stop()

    node.config.write_text(node.config.read_text().replace('write_to = ["hot"]', 'write_to = ["next"]'))
    node.start()
    assert node.cli("evacuate", "hot", "--to", "next", "--manifest", site.folder / "manifest")["backups"] == 0
    assert all(any(disk.glob("blobs/b/*/@*")) and increments(disk) for disk in node.disks)

    objects |= node.fill("later", 2)
    node.lose_metadata()
    assert node.restore(*secret)["from_log_mirror"]
    node.start()
    node.assert_serves(objects)


def test_a_restore_names_an_upload_that_was_completed_later(site):
    node = site.one_node(disks=1)
    secret = save_secret(site, node)
    upload = {"Bucket": BUCKET, "Key": "large"}
    upload["UploadId"] = node.s3.create_multipart_upload(**upload)["UploadId"]
    etag = node.s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]
    upload["MultipartUpload"] = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
    node.back_up()
    node.s3.complete_multipart_upload(**upload)
    node.lose_metadata()

    report = node.restore(*secret, code=1)["objects"]
    assert report["open_uploads"] == 1
    assert f"s3://{BUCKET}/large" in report["notes"][0]

    node.start()
    node.s3.complete_multipart_upload(**upload)
    node.assert_serves({"large": b"part"})
