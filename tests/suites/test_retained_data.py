"""The deleted data that backups retain survives the failures that existing objects survive."""

import pytest
from botocore.exceptions import ClientError

import harness
from cluster import ACCESS_KEY, BUCKET
from metadata_nodes import ENCRYPTED
from mounted_nodes import Volume, eventually

BACKUPS = '[backup]\nto = ["hot"]\npassphrase_file = "s3-secret"\n'


def start(site, disks, sections=""):
    node = site.configure("n1", disks, BACKUPS + sections)
    node.start()
    eventually(lambda: node.cli("backup", "list")["kept_ms"], bool, "retention")
    return node


def back_up(node, name):
    backup = (node.folder / name, "--passphrase-file", node.folder / "s3-secret")
    node.cli("backup", "create", *backup)
    return backup


def delete(node, objects):
    node.s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in objects]})


def wait_for_two_copies(node, volumes, objects):
    bodies = list(objects.values())

    def short_keys():
        paths = [path for volume in volumes for path in harness.find(volume.files, "vaultaire/blobs/w/**")]
        stored = b"".join(path.read_bytes() for path in paths if path.is_file())
        return [key for key, body in objects.items() if stored.count(body) < 2 * bodies.count(body)]

    eventually(short_keys, lambda found: not found, "the rebuild")
    eventually(lambda: node.problems("copies_missing", "copies_in_repair"), lambda found: not found, "health")


def lost_disks(node):
    return [backend for backend in node.cli("backend", "list")["backends"] if backend["state"] == "lost"]


def restore(node, backup):
    node.lose_metadata()
    node.attempt("cluster", "restore", "--config", node.config, *backup, "--no-incrementals")
    node.start()
    node.attempt("catalog", "reconcile")


def test_a_backup_restores_deleted_objects_after_two_disks_have_failed(mounted_site):
    node = start(mounted_site, disks=4)
    plain = node.fill("photo", 30) | {f"equal-{number}": b"<equal content>" for number in range(20)}
    for key in list(plain)[30:]:
        node.s3.put_object(Bucket=BUCKET, Key=key, Body=plain[key])
    encrypted = node.fill("secret", 20, **ENCRYPTED)
    backup = back_up(node, "before")
    delete(node, encrypted)
    delete(node, plain)

    for number in (4, 3):
        node.volumes.pop().destroy()
        wait_for_two_copies(node, node.volumes, plain)

        node.cli("backend", "remove", f"hot.{number}", "--lost")
        eventually(lambda: lost_disks(node), lambda found: not found, "the removal")

    restore(node, backup)
    node.assert_serves(plain | encrypted)


@pytest.mark.parametrize("check", ["scrub", "verify"])
def test_retained_data_that_a_cloud_has_lost_is_a_problem(mounted_site, check):
    store, section = mounted_site.minio()
    node = start(mounted_site, disks=1, sections=section)
    objects = node.put("photo", 2 * harness.MIB)
    node.cli("tier", "move", f"s3://{BUCKET}/photo", "--to", "cold", "--wait")
    eventually(lambda: node.blob_files(2 * harness.MIB), lambda files: not files, "the deletion of the source")
    delete(node, objects)

    for one in store.list_objects_v2(Bucket="cold", Prefix="w/")["Contents"]:
        store.delete_object(Bucket="cold", Key=one["Key"])
    if check == "scrub":
        node.stop()
        node.start()
    else:
        node.attempt("verify")

    eventually(lambda: node.problems("retained_data_lost"), bool, "the problem")


def test_a_replacement_gets_retained_data_that_no_salvage_revives(mounted_site):
    node = start(mounted_site, disks=2)
    objects = node.fill("photo")
    delete(node, objects)
    backup = back_up(node, "after")

    node.volumes[1].destroy()
    eventually(lambda: str(node.problems("copies_missing")), lambda text: "backups retain" in text, "the problem")
    node.cli("backend", "remove", "hot.2", "--lost")

    node.stop()
    node.volumes.pop()
    node.add_disk()
    node.start()
    wait_for_two_copies(node, node.volumes, objects)
    eventually(lambda: lost_disks(node), lambda found: not found, "the removal")

    restore(node, backup)
    node.attempt("catalog", "salvage", f"s3://{BUCKET}/")
    assert not node.keys()


@pytest.mark.parametrize("moment", ["before", "after"])
def test_retained_packs_are_rebuilt(mounted_site, moment):
    volumes = [Volume(mounted_site, mounted_site.folder / f"cold{number}", 64) for number in range(4)]
    paths = [str(volume.mount_point / "vaultaire") for volume in volumes]
    node = start(mounted_site, 2, f'[backends.cold]\nkind="disk"\npaths={paths}\n')
    node.cli("bucket", "packing", BUCKET, "--on")
    objects = node.fill("photo", 60)
    node.cli("tier", "move", f"s3://{BUCKET}/", "--prefix", "--wait", "--to", "cold")

    backups = {"before": back_up(node, "before")}
    kept = {key: objects[key] for key in list(objects)[::3]}
    delete(node, objects.keys() - kept.keys())
    backups["after"] = back_up(node, "after")

    for _ in range(2):
        volumes.pop().destroy()
        wait_for_two_copies(node, volumes, objects)

    restore(node, backups[moment])
    node.attempt("catalog", "salvage", f"s3://{BUCKET}/")
    expected = objects if moment == "before" else kept
    assert node.keys() == expected.keys()
    node.assert_serves(expected)


def test_retained_data_spreads_to_an_added_node(mounted_site):
    (first,) = mounted_site.cluster(1, sections=BACKUPS)
    objects = first.fill("photo")
    eventually(lambda: first.cli("backup", "list")["kept_ms"], bool, "retention")
    delete(first, objects)

    second = mounted_site.configure("n2", sections=BACKUPS, has_peers=True)
    second.join(first)
    wait_for_two_copies(first, [first.volumes[0], *second.volumes], objects)


def test_a_refused_upload_is_not_retained(mounted_site):
    node = start(mounted_site, disks=2)
    node.cli("bucket", "quota", BUCKET, "--size", "1KiB")
    free_bytes = node.volumes[0].free_bytes()
    with pytest.raises(ClientError, match="QuotaExceeded"):
        node.put("large", 8 * harness.MIB)

    eventually(node.volumes[0].free_bytes, lambda now: now > free_bytes - 6 * harness.MIB, "the deletion")


def test_the_loss_of_retained_data_needs_consent(mounted_site):
    node = start(mounted_site, disks=2)
    delete(node, node.fill("photo"))
    for volume in node.volumes:
        volume.destroy()

    assert "backups retain" in node.attempt("backend", "remove", "hot.2", "--lost").stderr
    for destination in node.cli("backup", "list")["destinations"]:
        assert not destination["restorable_until_ms"], destination


def test_verify_has_a_missing_retained_copy_replaced(mounted_site):
    node = start(mounted_site, disks=2)
    objects = node.put("large", 2 * harness.MIB)
    delete(node, objects)
    node.blob_files(2 * harness.MIB)[0].unlink()

    node.cli("verify")
    wait_for_two_copies(node, node.volumes, objects)


def test_an_aborted_part_is_not_retained_and_a_restore_cannot_complete_it(mounted_site):
    node = start(mounted_site, disks=2)
    body = harness.payload(2 * harness.MIB, "part")
    upload = {"Bucket": BUCKET, "Key": "large"}
    upload["UploadId"] = node.s3.create_multipart_upload(**upload)["UploadId"]
    etag = node.s3.upload_part(**upload, PartNumber=1, Body=body)["ETag"]
    parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
    backup = back_up(node, "during")

    # Shards learn of the retention before their first scan.
    node.stop()
    node.start()
    eventually(lambda: node.cli("info")["tolerance"][0]["survives"], bool, "a scan of every shard")
    files = node.blob_files(len(body))
    node.s3.abort_multipart_upload(**upload)
    eventually(lambda: [path.exists() for path in files], lambda found: found == [False, False], "the deletion")

    restore(node, backup)
    with pytest.raises(ClientError, match="InvalidPart.*Upload the part again"):
        node.s3.complete_multipart_upload(**upload, MultipartUpload=parts)

    node.s3.upload_part(**upload, PartNumber=1, Body=body)
    node.s3.complete_multipart_upload(**upload, MultipartUpload=parts)
    node.assert_serves({"large": body})


def test_a_relinked_pack_is_rebuilt_once_it_is_retained(mounted_site):
    volumes = [Volume(mounted_site, mounted_site.folder / f"cold{number}", 64) for number in range(3)]
    paths = [str(volume.mount_point / "vaultaire") for volume in volumes]
    node = start(mounted_site, 2, f'[backends.cold]\nkind="disk"\npaths={paths}\n')
    node.cli("bucket", "packing", BUCKET, "--on")
    objects = node.fill("photo", 30)
    backup = back_up(node, "before")
    node.cli("tier", "move", f"s3://{BUCKET}/", "--prefix", "--wait", "--to", "cold")

    node.stop()
    for path in node.blob_files(0):
        path.unlink()
    restore(node, backup)
    node.cli("catalog", "reconcile", "--discard", "1000")
    node.assert_serves(objects)

    delete(node, objects)
    volumes.pop().destroy()
    wait_for_two_copies(node, volumes, objects)


def test_a_restored_migration_fetches_lost_parts_again(mounted_site):
    minio, _ = mounted_site.minio()
    body = harness.payload(6 * harness.MIB, "source")
    large = {"Bucket": "cold", "Key": "large"}
    upload = large | {"UploadId": minio.create_multipart_upload(**large)["UploadId"]}
    parts = [
        {"PartNumber": number, "ETag": minio.upload_part(**upload, PartNumber=number, Body=part)["ETag"]}
        for number, part in enumerate([body[: 5 * harness.MIB], body[5 * harness.MIB :]], start=1)
    ]
    minio.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    node = start(mounted_site, disks=2)
    credentials = ("--access-key", ACCESS_KEY, "--secret-key-file", node.folder / "s3-secret")
    node.cli("adopt", "s3://cold", "--endpoint", minio.meta.endpoint_url, *credentials, "--mode", "shared")
    node.cli("adopt", "cold", "--mode", "own")
    eventually(lambda: node.attempt("adopt", "status", "cold").stdout, lambda text: '"owned"' in text, "the cutover")

    # Without its second part at the source, the move stops after the first one.
    (second,) = (mounted_site.folder / "minio/cold/large").glob("*/part.2")
    hidden = second.rename(mounted_site.folder / "part.2")
    move = ("tier", "move", "s3://cold/large", "--to", "hot")
    node.cli(*move)
    eventually(node.log.read_text, lambda text: "move" in text and "large" in text, "the failure of the move")
    backup = back_up(node, "during")

    node.stop()
    first_copies = node.blob_files(5 * harness.MIB)
    assert len(first_copies) == 2
    for path in first_copies:
        path.unlink()
    hidden.rename(second)

    restore(node, backup)
    node.cli("adopt", "cold", "--mode", "own")
    node.cli(*move, "--wait")
    mounted_site.minio_process.kill()
    assert node.s3.get_object(**large)["Body"].read() == body


def test_deleted_data_counts_as_retained_at_once_and_moved_data_does_not(site):
    node = site.configure("n1", 1, BACKUPS + '[backends.cold]\nkind = "disk"\npath = "cold"\n')
    node.start()
    eventually(lambda: node.cli("backup", "list")["kept_ms"], bool, "retention")
    for key in ("moved", "deleted"):
        node.s3.put_object(Bucket=BUCKET, Key=key, Body=harness.payload(harness.MIB, key))

    node.cli("tier", "move", f"s3://{BUCKET}/moved", "--to", "cold", "--wait")
    delete(node, ["deleted"])

    assert node.cli("backup", "list")["kept_bytes"] // harness.MIB == 1


def test_costs_state_the_data_that_backups_retain(site):
    node = site.one_node(1, BACKUPS)
    eventually(lambda: node.cli("backup", "list")["kept_ms"], bool, "retention")
    node.cli("tier", "prices", "aws-us-east-1", "hot=STANDARD")
    node.s3.put_object(Bucket=BUCKET, Key="photo", Body=harness.payload(harness.MIB, "photo"))
    (existing,) = node.cli("costs")["costs"]

    delete(node, ["photo"])

    costs = node.cli("costs")
    assert costs["costs"][0]["size_bytes"] == 0
    assert costs["backup_retained"]["size_bytes"] // harness.MIB == 1
    assert costs["backup_retained"]["month_nano_usd"] == pytest.approx(existing["month_nano_usd"], rel=0.05)
