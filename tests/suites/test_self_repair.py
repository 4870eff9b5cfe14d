"""Left alone, a cluster regains its redundancy."""

import json
import re
import shutil
import tempfile
import time
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from cluster import ACCESS_KEY, BUCKET, wait_until
from harness import MIB
from mounted_nodes import LoopDisk, eventually, flip_bit, http_get


@pytest.fixture
def site(site):
    """Shortens the delay, and puts the disks in memory: a rebuild would not use a nearly full file system."""
    memory = Path(site.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
    configure = site.configure

    def configure_in_memory(name, *arguments, **options):
        node = configure(name, *arguments, **options)
        text = node.config.read_text().replace('# rebuild_after = "10m"', 'rebuild_after = "1s"')
        text = text.replace("\n[access_log]", "\n[access_log]\nenabled = false")
        node.config.write_text(text.replace(f"{node.folder}/disk", f"{memory}/{name}-disk"))
        node.disks = [memory / f"{name}-{disk.name}" for disk in node.disks]
        return node

    site.configure = configure_in_memory
    return site


def content_of(disk):
    return b"".join(path.read_bytes() for path in (disk / "blobs/w").rglob("*") if path.is_file())


def copies(disks, objects):
    """The numbers of disks that have the content of an object."""
    contents = [content_of(disk) for disk in disks]
    return {sum(body in content for content in contents) for body in objects.values()}


def blobs_by_disks(node):
    """The numbers of disks with a reachable copy, as the cluster reports them."""
    found = json.loads(node.attempt("info").stdout)["redundancy"]
    return {disks for disks, blobs in enumerate(found["blobs_by_disks"]) if blobs}


def test_disks_fail_one_after_another(site):
    node = site.one_node(disks=4)
    objects = node.fill("photo", 40)

    for _ in range(2):
        shutil.rmtree(node.disks.pop(), ignore_errors=True)
        wait_until(lambda: copies(node.disks, objects) == {2}, "the rebuild")
        node.assert_serves(objects)


def test_a_mounted_disk_with_io_errors_is_rebuilt(mounted_site):
    node = mounted_site.configure("n1", disks=3)

    # Equal file systems, because new objects avoid the fullest disk.
    disks = [LoopDisk(mounted_site, volume) for volume in node.volumes]
    node.start()
    objects = node.fill("photo", 40)
    remaining = [volume.files / "vaultaire" for volume in node.volumes[1:]]
    assert 1 in copies(remaining, objects)

    # No request or command until the rebuild: the node must notice by itself, although its caches still answer.
    disks[0].fail()
    eventually(lambda: copies(remaining, objects), lambda found: found == {2}, "the rebuild")
    node.assert_serves(objects)


def test_the_blobs_of_an_unreachable_disk_count_as_short_of_copies(mounted_site):
    node = mounted_site.configure("n1", disks=3)

    # A rebuild would lower the count, and the blobs of the access log would raise it.
    node.set(rebuild_after="1h", enabled=False)
    node.start()
    objects = node.fill("photo", 40)
    content = content_of(node.volumes[0].files / "vaultaire")
    affected = sum(body in content for body in objects.values())
    assert 0 < affected < len(objects)

    def short_blobs():
        return int(re.search(r"(?m)^vaultaire_blobs_short_of_copies (\d+)", http_get(node.http, "/metrics"))[1])

    node.volumes[0].detach()
    eventually(short_blobs, lambda count: count == affected, f"a count of {affected}")

    node.volumes[0].reattach()
    eventually(short_blobs, lambda count: count == 0, "a count of 0")


def test_a_node_is_rebuilt_after_maintenance_and_the_surplus_goes(site):
    first, second, third = site.three_nodes()
    objects = third.fill("photo", 30)
    remaining = first.disks + second.disks

    assert "at most 7 days" in first.attempt("backend", "maintenance", "8days").stderr
    first.cli("backend", "maintenance", "1h")
    assert "maintenance window" in first.warnings()
    third.stop()

    wait_until(lambda: 1 in blobs_by_disks(first), "the report of the outage")
    time.sleep(6)
    assert 1 in copies(remaining, objects)

    first.cli("backend", "maintenance", "0s")
    wait_until(lambda: copies(first.disks, objects) == copies(second.disks, objects) == {1}, "the rebuild")

    def live_blobs():
        return sum(backend["live_blobs"] for backend in first.cli("backend", "list")["backends"])

    wait_until(lambda: blobs_by_disks(first) == {2}, "the report of the rebuild")
    assert live_blobs() > 2 * len(objects)
    third.start()
    wait_until(lambda: live_blobs() == 2 * len(objects), "the removal of the surplus")
    third.assert_serves(objects)


def test_a_disk_returns_with_older_content(site):
    node = site.configure("n1")
    node.config.write_text(node.config.read_text().replace('# scrub_every = "24h"', 'scrub_every = "0s"'))
    node.start()
    node.stop()
    shutil.copytree(node.disks[1], site.folder / "snapshot")

    def saved_marks():
        path = node.data_dir / "disk-marks.json"
        return list(json.loads(path.read_text()).values()) if path.exists() else []

    old_mark = max(saved_marks(), default=0)
    node.start()
    objects = node.fill("photo", 20)
    wait_until(lambda: sum(mark >= old_mark + len(objects) for mark in saved_marks()) == 2, "new marks")
    node.stop()

    shutil.rmtree(node.disks[1])
    shutil.copytree(site.folder / "snapshot", node.disks[1])
    assert copies(node.disks, objects) == {1}

    # A restart during the repair must not lose the missing copies.
    text = node.config.read_text()
    node.config.write_text(text.replace("\n[repair]", '\n[repair]\nbytes_per_second = "1KiB"'))
    node.start()
    wait_until(lambda: "were reported as" in node.attempt("info").stdout, "the reports")
    node.kill()
    assert 1 in copies(node.disks, objects)

    node.config.write_text(text)
    node.start()
    wait_until(lambda: copies(node.disks, objects) == {2}, "the repair")


def test_a_node_rejoins_with_disks_that_have_older_content(site):
    nodes = site.cluster(3, disks=1)
    first, _, third = nodes
    wait_until(lambda: any(third.disks[0].glob("blobs/p/*/*/*/@*")), "a mark")
    first.cli("backend", "maintenance", "1h")
    third.stop()
    shutil.copytree(third.disks[0], site.folder / "snapshot")
    third.start()
    objects = third.fill("photo", 20)

    third.lose_metadata()
    shutil.rmtree(third.disks[0])
    shutil.copytree(site.folder / "snapshot", third.disks[0])
    disks = [node.disks[0] for node in nodes]
    assert 1 in copies(disks, objects)

    first.cli("cluster", "remove", "3", "--keep-disks", "--wait")
    third.config.write_text(third.config.read_text().replace('# scrub_every = "24h"', 'scrub_every = "0s"'))
    third.join(first)
    wait_until(lambda: copies(disks, objects) == {2}, "the repair")


def test_repair_combines_the_intact_blocks_of_corrupt_copies(mounted_site):
    node = mounted_site.one_node(disks=2)
    objects = node.put("large", 3 * MIB)
    first, second = node.blob_files(3 * MIB)
    flip_bit(first, 700_000)
    flip_bit(second, 2_400_000)

    node.assert_serves(objects)
    eventually(lambda: node.attempt("verify"), lambda ended: ended.returncode == 0, "the repair")
    eventually(lambda: node.problems("objects_unreadable", "copies_damaged"), lambda found: not found, "health")

    node.volumes[0].destroy()
    node.assert_serves(objects)


def test_a_node_starts_although_a_provider_refuses_its_key(site):
    _, section = site.minio()
    node = site.one_node(disks=1, sections=section)
    objects = node.fill("photo")
    node.stop()

    node.config.write_text(node.config.read_text().replace(section, section.replace(ACCESS_KEY, "REVOKED")))
    node.start()
    node.assert_serves(objects)
    assert "backend cold" in " ".join(node.cli("info")["nodes"][0]["problems"])


def test_a_cloud_without_its_section_is_a_problem(mounted_site):
    _, section = mounted_site.minio()
    node = mounted_site.one_node(disks=1, sections=section)
    node.fill("photo")
    node.cli("tier", "move", f"s3://{BUCKET}/photo", "--prefix", "--to", "cold", "--wait")
    node.stop()

    node.config.write_text(node.config.read_text().replace(section, ""))
    node.start()
    assert [problem["subject"] for problem in node.problems("objects_unavailable")] == ["cold"]


def test_a_cloud_that_was_emptied_while_the_node_was_stopped_is_a_problem(mounted_site):
    store, section = mounted_site.minio()
    node = mounted_site.one_node(disks=1, sections=section)
    node.put("photo", 2 * MIB)
    node.cli("tier", "move", f"s3://{BUCKET}/photo", "--to", "cold", "--wait")
    eventually(lambda: node.blob_files(2 * MIB), lambda files: not files, "the deletion of the move's source")
    node.stop()

    # The day's scrub of the cloud has ended.
    now_ms = int(time.time() * 1000)
    ended = dict(began_ms=now_ms, ended_ms=now_ms, shard=1, after=None, copies=1, bytes=0, damaged=0)
    (node.metadata.files / "scrub.json").write_text(json.dumps({"format": 1, "backends": {"2": ended}}))

    (bucket,) = (one["Name"] for one in store.list_buckets()["Buckets"])
    for one in store.list_objects_v2(Bucket=bucket)["Contents"]:
        if "identity" not in one["Key"]:
            store.delete_object(Bucket=bucket, Key=one["Key"])

    node.start()
    eventually(lambda: node.problems("objects_unreadable"), bool, "the problem")


def test_a_copy_in_a_bucket_without_its_identity_does_not_release_its_source(mounted_site):
    """Such a bucket may be a substitute, from a store that has started without its volume."""
    store, section = mounted_site.minio()
    node = mounted_site.one_node(disks=1, sections=section)
    node.put("released", 2 * MIB)
    node.cli("tier", "move", f"s3://{BUCKET}/released", "--to", "cold", "--wait")
    eventually(lambda: node.blob_files(2 * MIB), lambda files: not files, "the deletion of the first source")

    body = node.put("kept", 2 * MIB)["kept"]
    node.cli("cluster", "gc", "pause")
    node.cli("tier", "move", f"s3://{BUCKET}/kept", "--to", "cold", "--wait")
    identity = store.get_object(Bucket="cold", Key="identity.json")["Body"].read()
    store.delete_object(Bucket="cold", Key="identity.json")
    node.cli("cluster", "gc", "resume")

    eventually(lambda: node.problems("backend_failed"), bool, "the problem of the bucket")
    assert node.blob_files(2 * MIB)

    # The volume returns without the blobs. No client reads them.
    for one in store.list_objects_v2(Bucket="cold")["Contents"]:
        store.delete_object(Bucket="cold", Key=one["Key"])
    store.put_object(Bucket="cold", Key="identity.json", Body=identity)

    eventually(lambda: node.problems("objects_unreadable"), bool, "the problem of the released object")
    eventually(lambda: node.blob_files(2 * MIB), lambda files: not files, "the repair from the second source")
    assert node.s3.get_object(Bucket=BUCKET, Key="kept")["Body"].read() == body


def test_no_upload_is_acknowledged_into_a_bucket_without_its_identity(mounted_site):
    store, section = mounted_site.minio()
    node = mounted_site.one_node(disks=1, sections=section)
    write_to_cloud(node)
    node.put("before", MIB)

    store.delete_object(Bucket="cold", Key="identity.json")
    with pytest.raises(ClientError, match="SlowDown|ServiceUnavailable"):
        node.put("after", MIB)


def test_one_missing_copy_in_a_cloud_leads_to_the_others(mounted_site):
    store, section = mounted_site.minio()
    node = mounted_site.one_node(disks=1, sections=section)
    write_to_cloud(node)
    mounted_site.expected_failures.extend(["has no blob at", "We encountered an internal error"])
    scrubbed = 'vaultaire_scrub_progress_percent{backend="cold"} 100'
    wait_until(lambda: scrubbed in http_get(node.http, "/metrics"), "the first scrub")

    for index in range(5):
        node.put(f"photo-{index}", 2 * MIB)
    for one in store.list_objects_v2(Bucket="cold")["Contents"]:
        if one["Size"] >= 2 * MIB:
            store.delete_object(Bucket="cold", Key=one["Key"])

    with pytest.raises(ClientError):
        node.s3.get_object(Bucket=BUCKET, Key="photo-0")
    wait_until(lambda: "vaultaire_unreadable_blobs 5" in http_get(node.http, "/metrics"), "the count of all losses")


@pytest.mark.parametrize("is_packed", [False, True])
def test_a_cloud_that_was_rolled_back_keeps_the_former_copies_of_lost_objects(mounted_site, is_packed):
    store, section = mounted_site.minio()
    node = mounted_site.configure("n1", disks=1, sections=section)
    gc = '\n[gc]\nupload_grace = "3s"\nresweep = ["20s", "40s", "60s", "80s"]\n'
    node.config.write_text(node.config.read_text().replace("\n[gc]\n", gc))
    mounted_site.expected_failures.extend(["has no blob at", "We encountered an internal error"])
    node.start()

    size = MIB // 2 if is_packed else 2 * MIB
    if is_packed:
        node.cli("bucket", "packing", BUCKET, "--on")
    body = node.put("photo", size)["photo"]
    node.cli("tier", "move", f"s3://{BUCKET}/photo", "--to", "cold", "--wait")
    (former,) = cloud_blobs(store, size)
    assert former.endswith(".pack") == is_packed
    stored = store.get_object(Bucket="cold", Key=former)
    snapshot = {"Key": former, "Body": stored["Body"].read(), "Metadata": stored["Metadata"]}

    # The restart closes the write epoch of the first copy.
    node.stop()
    node.start()
    for tier in ("hot", "cold"):
        node.cli("tier", "move", f"s3://{BUCKET}/photo", "--to", tier, "--wait")
    wait_until(lambda: former not in cloud_blobs(store, size) and not node.blob_files(size), "garbage collection")

    store.delete_object(Bucket="cold", Key=cloud_blobs(store, size)[0])
    store.put_object(Bucket="cold", **snapshot)
    eventually(lambda: node.problems("objects_unreadable"), bool, "the problem")
    wait_until(lambda: Path(node.log).read_text().count("blobs without metadata are kept") >= 2, "two sweeps")

    node.cli("cluster", "declare-rollback")
    node.attempt("cluster", "reconcile", "--read-clouds")
    assert node.s3.get_object(Bucket=BUCKET, Key="photo")["Body"].read() == body


def cloud_blobs(store, size):
    listed = store.list_objects_v2(Bucket="cold", Prefix="w/").get("Contents", [])
    return [one["Key"] for one in listed if one["Size"] >= size]


def write_to_cloud(node):
    node.stop()
    node.config.write_text(node.config.read_text().replace('write_to = ["hot"]', 'write_to = ["cold"]'))
    node.start()


def test_the_loss_of_one_of_two_disks_stays_a_problem(mounted_site):
    node = mounted_site.one_node(disks=2)
    node.fill("photo")

    node.volumes[1].destroy()
    for code in ("writes_refused", "copies_missing"):
        eventually(lambda code=code: node.problems(code), bool, code)

    node.cli("backend", "remove", "hot.2", "--lost")
    assert "only one disk left" in node.warnings()


def test_a_bucket_that_needs_a_full_disk_is_a_problem(mounted_site):
    node = mounted_site.configure("n1", disks=3, disk_mib=32)
    node.start()
    node.cli("bucket", "copies", BUCKET, "3")

    with node.volumes[0].filled():
        eventually(lambda: node.problems("writes_refused"), bool, "the problem")


def test_a_damaged_secret_file_is_written_again_or_reported(site):
    node = site.one_node(disks=1)
    file = node.data_dir / "secrets.key"
    secret = file.read_text()

    file.write_text("0" * 64)
    wait_until(lambda: file.exists() and file.read_text() == secret, "the rewritten file")
    assert (node.data_dir / "secrets.key.damaged").read_text() == "0" * 64

    # The name of the temporary file is taken, so the next write fails.
    obstacle = node.data_dir / "secrets.new"
    obstacle.mkdir()
    file.unlink()
    wait_until(lambda: "secret_file_damaged" in node.attempt("info").stdout, "the problem")

    obstacle.rmdir()
    wait_until(lambda: "secret_file_damaged" not in node.attempt("info").stdout, "the end of the problem")
    assert file.read_text() == secret


def test_a_deleted_journal_is_a_problem(site):
    node = site.one_node(disks=1)
    assert "data_dir_missing" not in node.attempt("info").stdout

    shutil.rmtree(node.data_dir / "journal")
    wait_until(lambda: "data_dir_missing" in node.attempt("info").stdout, "the problem")
