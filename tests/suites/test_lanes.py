"""Each S3 client against one node, over HTTP and over TLS."""

import pytest

from lane import LANES
from runner.installs import LANE_TOOLS

# These clients start an interpreter for each operation.
SLOW = {"awscli", "awscli_debian", "s3cmd"}

PAIRS = [
    pytest.param(client, scheme, marks=pytest.mark.sampled if client in SLOW or scheme == "tls" else ())
    for client in LANES
    for scheme in ("http", "tls")
]


@pytest.mark.parametrize(("client", "scheme"), PAIRS)
def test_lane(job, client, scheme):
    python = job.tool("debian-python" if client.endswith("_debian") else "clients-python")
    if client in LANE_TOOLS:
        job.tool(LANE_TOOLS[client])
    job.env["VAULTAIRE_LANE_AWS_SDK_RUST"] = str(job.drivers / "lane-aws-sdk-rust")

    result = job.reports / "lanes" / f"{client}-{scheme}.json"
    result.parent.mkdir(exist_ok=True)

    tls = ["--tls"] if scheme == "tls" else []
    job.run(python, "tests/clients/lane.py", "--lane", client, "--bin", job.server, "--out", result, *tls)
