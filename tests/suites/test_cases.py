"""One test for each case of the scripts `tests/clients/*/run`."""

import ast

import pytest

from runner.processes import ROOT

# These cases change a node's clock with libfaketime.
NEED_FAKETIME = {
    "two-months",
    "copy-up",
    "overdue",
    "wrong-clock",
    "site-partition",
    "rejoin",
    "disk-savings",
    "minio-provider-prices",
}

# These cases are long, or repeat another case with a further store. `--all` leaves them to `--soak`.
SOAK = {
    "adoption": ["two-months", "container"],
    "applications": ["languages", "placement"],
    "console": ["demo-home", "keyboard", "many-objects", "other-places", "sorting", "without-script"],
    "integrity": ["unreachable-services", "corrupt-indexes", "corrupt-relinked-copy", "older-metadata"],
    "stores": [
        "azurite-faults",
        "disk-savings",
        "hosting-own-disks",
        "hosting-own-disks-and-cloud",
        "lost-responses",
        "minio-mass-removal",
        "minio-metered-cluster",
        "moto",
        "own-store",
        "replace-seaweedfs",
        "seaweedfs",
        "seaweedfs-faults",
        "seaweedfs-migration",
        "seaweedfs-versions",
    ],
    "regions": ["mass-deletion", "temporary-files", "terraform", "third-site-after-restore", "half-restored-site"],
    "questions": ["half-a-year", "kills", "terraform"],
}

# `--all` runs only a sample of their other cases.
SAMPLED = {"adoption", "applications", "console", "integrity", "questions", "regions", "stores"}


def cases(subject, without=()):
    """Reads a script's `CASES` from its source, because its imports need another environment."""
    tree = ast.parse((ROOT / "tests/clients" / subject / "run").read_text())
    assignments = [node for node in tree.body if ast.unparse(node).startswith("CASES")]
    assert len(assignments) == 1, f"{subject}/run must list all cases in one `CASES = runner.by_name(...)`"

    names = [function.attr.replace("_", "-") for function in assignments[0].value.args]
    long = SOAK.get(subject, [])
    assert set(long) <= set(names), f"{subject}/run lacks a case that SOAK names"

    others = pytest.mark.sampled if subject in SAMPLED else ()
    marked = [pytest.param(name, marks=pytest.mark.soak if name in long else others) for name in names]
    return pytest.mark.parametrize("case", [case for case in marked if case.values[0] not in without])


def run_case(job, python, subject, case, *options):
    if case in NEED_FAKETIME:
        job.tool("fault-tools")

    result = job.run(job.tool(python), f"tests/clients/{subject}/run", "--bin", job.server, "--only", case, *options)
    assert "1 of 1 cases passed" in result.output


@cases("adoption")
def test_adoption(job, case):
    job.tool("node-modules")
    run_case(job, "clients-python", "adoption", case, "--seed", job.seed)


@cases("integrity")
def test_integrity(job, case):
    for tool in ("vault", "minio"):
        job.tool(tool)
    run_case(job, "clients-python", "integrity", case)


@cases("stores")
def test_stores(job, case):
    for tool in ("minio", "seaweedfs", "vault", "node-modules"):
        job.tool(tool)
    run_case(job, "stores-python", "stores", case)


@cases("regions")
def test_regions(job, case):
    if case == "terraform":
        job.tool("opentofu")
    run_case(job, "clients-python", "regions", case, "--haproxy", job.tool("haproxy"))


# `lost-changes` needs the longer time limit of `soak.py`.
@cases("questions", without=["lost-changes"])
def test_questions(job, case):
    for tool in ("postgres", "opentofu", "fault-tools", "node-modules"):
        job.tool(tool)
    run_case(job, "questions-python", "questions", case, "--seed", job.seed)


# `module` needs a checkout that no package registry has.
@cases("applications", without=["module"])
def test_applications(job, case):
    for tool in ("vault", "c-compiler", "go", "node-modules", "chromium", "fault-tools"):
        job.tool(tool)
    run_case(job, "clients-python", "applications", case)


@cases("console")
def test_console(job, case):
    job.tool("chromium")
    run_case(job, "console-python", "console", case)


@cases("access")
def test_access(job, case):
    run_case(job, "clients-python", "access", case)
