"""The checks before a release, which take hours. Only `tests/run --soak` collects this file."""

import os
import sys

import pytest

from runner import releases

pytestmark = pytest.mark.soak

TIMEOUT_S = 4 * 3600

CAMPAIGNS = {
    "all-faults": "--all",
    "five-nodes": "--nodes 5",
    "adopted": "--adopted",
    "three-regions": "--clusters 3",
    "region-recovery": "--clusters 3 --changes --first-region-nodes 3 --operations 100000",
    "three-sites": "--clusters 3 --changes --sites",
    "200-kills": "--nodes 1 --gateways 0 --workload durable --nemesis kill --nemesis kill-starting --restarts 200",
}

# These come after the load, so a short load is enough.
BLOB_FAULTS = {
    "lost-disk": "--nemesis lost-disk",
    "plain-ranges": "--nemesis corrupt-range",
    "pack-collected-early": "--nemesis compaction --planted pack-collected-early",
    "member-off-by-one": "--nemesis compaction --planted member-off-by-one",
}

DISASTERS = ["snapshots", "rewind", "damage", "clocks", "survivors", "restore"]
SIMULATIONS = {
    "chaos": "--seeds 10000 --seconds 10",
    "regions": "--regions --seeds 24",
    "region-changes": "--regions --changes --seeds 200",
    "unattended": "--unattended --seeds 100",
    "migration": "--migration --seeds 32 --seconds 10",
    **{name: f"--disaster {name} --seeds 50 --seconds 10" for name in DISASTERS},
}


@pytest.mark.parametrize("release", releases.UPGRADED_FROM)
def test_upgrade(job, release):
    options = ["--same-level"] if releases.has_current_command_level(release) else []
    job.behind_haproxy("upgrade.py", "--former", releases.binary(release), *options)


@pytest.mark.parametrize("release", ["0bab28d"])
def test_upgrade_of_sites(job, release):
    script = "tests/clients/regions/mixed_releases.py"
    job.run(job.tool("clients-python"), script, "--bin", job.server, "--former", releases.binary(release))


def test_s3_tests(job):
    checkout = os.environ.get("VAULTAIRE_S3_TESTS")
    if not checkout:
        job.cannot_run("set VAULTAIRE_S3_TESTS to a checkout of ceph/s3-tests at commit 8f0ae7b4")

    job.run(sys.executable, "tests/s3-tests/run", checkout, "--binary", job.server, timeout_s=TIMEOUT_S)


def test_localstack(job):
    checkout = os.environ.get("VAULTAIRE_LOCALSTACK")
    if not checkout:
        job.cannot_run("set VAULTAIRE_LOCALSTACK to a checkout of localstack/localstack at commit 8b9a79f0")

    job.run(sys.executable, "tests/localstack/run", checkout, "--binary", job.server, timeout_s=TIMEOUT_S)


@pytest.mark.parametrize("name", CAMPAIGNS)
def test_campaign(job, name):
    job.name = name
    job.faults(CAMPAIGNS[name], durations_s=[240, 480], timeout_s=TIMEOUT_S)


@pytest.mark.parametrize("name", BLOB_FAULTS)
def test_blob_fault(job, name):
    job.name = name
    job.faults(f"--workload set {BLOB_FAULTS[name]}", durations_s=[10, 60], timeout_s=TIMEOUT_S)


@pytest.mark.parametrize("name", SIMULATIONS)
def test_simulation(job, name):
    program = job.server.with_name("vaultaire-simulate")
    job.run(program, "--seed", job.seed, *SIMULATIONS[name].split(), timeout_s=TIMEOUT_S)


def test_model(job):
    job.run(job.server.with_name("vaultaire-model"), "check", timeout_s=TIMEOUT_S)


def test_lost_changes(job):
    for tool in ("postgres", "opentofu"):
        job.tool(tool)

    script = [job.tool("questions-python"), "tests/clients/questions/run"]
    job.run(*script, "--bin", job.server, "--only", "lost-changes", timeout_s=TIMEOUT_S)
