"""Evacuations and cutovers outlast their command, and can be cancelled."""

import json
import subprocess
import time

from cluster import ACCESS_KEY, BUCKET, wait_until


def operations(node):
    return node.cli("operations")["operations"]


def keeps_old_data(node):
    listed = subprocess.check_output([*node.command, "backend", "list", "--data-dir", node.data_dir], text=True)
    return "evacuate old" in listed


def evacuating_node(site):
    """A node whose objects are in the tier `old`, with an evacuation that has lost its command."""
    sections = f'[backends.old]\nkind = "disk"\npath = "{site.folder / "old"}"\n'
    node = site.one_node(disks=1, sections=sections)
    objects = node.fill("photo", 20)
    node.cli("tier", "move", f"s3://{BUCKET}/", "--prefix", "--to", "old", "--wait")

    node.cli("tier", "pause")
    line = ("evacuate", "old", "--to", "hot", "--manifest", site.folder / "manifest")
    environment = {"VAULTAIRE_DATA_DIR": str(node.data_dir)}
    with subprocess.Popen([*node.command, *line], env=environment, stdout=subprocess.DEVNULL) as command:
        wait_until(lambda: operations(node), "the operation")
        command.kill()

    [operation] = operations(node)
    return node, objects, line, operation["operation"]


def test_an_evacuation_outlasts_its_command_and_a_crash(site):
    node, objects, line, name = evacuating_node(site)
    node.kill()
    node.start()
    node.cli("tier", "resume")

    assert node.cli("operations", "wait", name)["left"] == 0
    assert keeps_old_data(node)
    node.assert_serves(objects)

    # The second command finds the same moves, and must not count them again.
    assert [node.cli(*line)["versions"] for _ in range(2)] == [len(objects)] * 2
    assert operations(node) == []
    assert not keeps_old_data(node)

    lines = [json.loads(line) for line in (site.folder / "manifest").read_text().splitlines()]
    parts = [part for line in lines if "arrived" in line for part in line["arrived"]["parts"]]
    assert {(part["old"][0]["backend"], part["new"][0]["backend"]) for part in parts} == {("old", "hot")}

    node.stop()
    checked = node.cli("verify-manifest", site.folder / "manifest", "--config", node.config)
    assert checked["read_versions"] == len(objects)


def test_a_cancelled_evacuation_frees_its_tier_and_is_no_success(site):
    node, objects, line, name = evacuating_node(site)
    time.sleep(2)

    node.cli("operations", "cancel", name)

    assert "was cancelled" in node.attempt("operations", "wait", name).stderr
    wait_until(lambda: operations(node) == [], "the withdrawal")
    assert not keeps_old_data(node)

    # The queued moves must not run once moves resume.
    node.cli("tier", "resume")
    node.cli("workers", "run", "transitions", "--wait")
    assert node.cli(*line, "--dry-run")["versions"] == len(objects)
    node.assert_serves(objects)


def test_a_cutover_can_be_watched_and_cancelled(site):
    minio, _ = site.minio()
    minio.put_bucket_versioning(Bucket="cold", VersioningConfiguration={"Status": "Enabled"})
    page = {"Bucket": "cold", "Key": "page"}
    minio.put_object(**page, Body=b"old")
    node = site.one_node(disks=1)
    credentials = ("--access-key", ACCESS_KEY, "--secret-key-file", node.folder / "s3-secret")
    node.cli("adopt", "s3://cold", "--endpoint", minio.meta.endpoint_url, *credentials, "--mode", "shared")

    # An open upload delays the cutover.
    upload = page | {"UploadId": minio.create_multipart_upload(**page)["UploadId"]}
    node.cli("adopt", "cold", "--mode", "own")
    wait_until(lambda: any("upload" in one["problem"] for one in operations(node)), "the obstacle")

    node.cli("operations", "cancel", "cutovers/cold")
    assert "cancelled" in node.attempt("operations", "wait", "cutovers/cold").stderr
    wait_until(lambda: '"shared"' in node.attempt("adopt", "status", "cold").stdout, "the former mode")

    minio.abort_multipart_upload(**upload)
    node.cli("adopt", "cold", "--mode", "own")
    assert node.cli("operations", "wait", "cutovers/cold")["done"]
    assert '"owned"' in node.attempt("adopt", "status", "cold").stdout
    assert node.s3.get_object(**page)["Body"].read() == b"old"


def test_an_evacuation_names_the_rules_that_would_fill_its_tier_again(site):
    sections = f'[backends.old]\nkind = "disk"\npath = "{site.folder / "old"}"\n'
    node = site.one_node(disks=1, sections=sections)
    node.fill("photo", 1)
    dry_run = ("evacuate", "old", "--to", "hot", "--dry-run")
    assert node.cli(*dry_run)["refilled_by"] == []

    node.cli("tier", "watermark", "hot", "90", "--to", "old")
    rule = {"Status": "Enabled", "Filter": {}, "Transitions": [{"Days": 30, "StorageClass": "old"}]}
    node.s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})

    assert node.cli(*dry_run)["refilled_by"] == ["the watermark of tier hot", f"a lifecycle rule of bucket {BUCKET}"]
