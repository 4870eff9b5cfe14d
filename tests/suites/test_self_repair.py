"""Left alone, a cluster regains its redundancy."""

import json
import shutil
import tempfile
import time
from pathlib import Path

import pytest

from cluster import ACCESS_KEY, wait_until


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


def copies(disks, objects):
    """The numbers of disks that have the content of an object."""
    files = [[path for path in (disk / "blobs/w").rglob("*") if path.is_file()] for disk in disks]
    contents = [b"".join(path.read_bytes() for path in paths) for paths in files]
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
    node.start()
    wait_until(lambda: copies(node.disks, objects) == {2}, "the repair")


def test_a_node_starts_although_a_provider_refuses_its_key(site):
    _, section = site.minio()
    node = site.one_node(disks=1, sections=section)
    objects = node.fill("photo")
    node.stop()

    node.config.write_text(node.config.read_text().replace(section, section.replace(ACCESS_KEY, "REVOKED")))
    node.start()
    node.assert_serves(objects)
    assert "backend cold" in " ".join(node.cli("info")["nodes"][0]["problems"])
