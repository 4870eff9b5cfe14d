"""A pytest plugin that points LocalStack's S3 tests at a node, selects them, and records their results.

`run` loads it in place of the suite's own `conftest.py` files, which would start LocalStack.
"""

import importlib
import json
import os
import socket
import sys
import types

import pytest

# LocalStack's build generates this module, so a checkout lacks it.
sys.modules["localstack.version"] = types.SimpleNamespace(__version__="0")

pytest_plugins = ["localstack.testing.pytest.fixtures"]

LOCAL_DOMAINS = ("localhost", "localhost.localstack.cloud", "127.0.0.1")

results = {}
system_getaddrinfo = socket.getaddrinfo


def resolve_locally(host, *arguments, **options):
    """Resolves LocalStack's host names to loopback, as its public DNS records do, and no other name."""
    if not any(f".{host}".endswith(f".{domain}") for domain in LOCAL_DOMAINS):
        raise socket.gaierror(socket.EAI_NONAME, f"{host} is not a name of the node")

    return system_getaddrinfo("127.0.0.1", *arguments, **options)


def pytest_configure():
    socket.getaddrinfo = resolve_locally

    # The suite presigns with LocalStack's built-in key, which the node does not have.
    constants = importlib.import_module("localstack.services.s3.constants")
    constants.DEFAULT_PRE_SIGNED_ACCESS_KEY_ID = os.environ["TEST_AWS_ACCESS_KEY_ID"]
    constants.DEFAULT_PRE_SIGNED_SECRET_ACCESS_KEY = os.environ["TEST_AWS_SECRET_ACCESS_KEY"]

    # With this flag, the suite skips the tests that need KMS, Lambda, IAM or STS.
    importlib.import_module("tests.aws.services.s3.conftest").TEST_S3_IMAGE = True

    suite_utilities().is_aws_cloud = is_asked_by_test


def is_asked_by_test():
    """Makes tests assert what AWS does where LocalStack differs. Their helpers must keep building local URLs."""
    return sys._getframe(1).f_code.co_name.startswith("test_")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    items[:] = [item for item in items if is_selected(item)]

    for item in items:
        results[name_of(item.nodeid)] = {"failure": "it was not run", "differences": [], "responses": {}}


def is_selected(item):
    conditions = [mark.kwargs.get("condition", all(mark.args)) for mark in item.iter_markers("skipif")]
    is_skipped = any(conditions) or item.get_closest_marker("skip")
    needs_sqs = "sqs_create_queue" in item.fixturenames

    return item.get_closest_marker("aws_validated") and not is_skipped and not needs_sqs


def pytest_runtest_logreport(report):
    result = results[name_of(report.nodeid)]

    if not report.passed:
        result["failure"] = report.longreprtext[-3000:]
    elif report.when == "call":
        result["failure"] = None


def pytest_sessionfinish():
    with open(os.environ["VAULTAIRE_LOCALSTACK_RESULTS"], "w", encoding="utf-8") as file:
        json.dump(results, file, indent=1, default=str)


def name_of(node_id):
    """`CLASS::TEST`, which is unique among the selected files."""
    return node_id.split("::", 1)[1]


def suite_utilities():
    return importlib.import_module("localstack.testing.aws.util")


@pytest.fixture(scope="session")
def aws_session():
    return suite_utilities().base_aws_session()


@pytest.fixture(scope="session")
def aws_client_factory(aws_session):
    return suite_utilities().base_aws_client_factory(aws_session)


@pytest.fixture(scope="session")
def aws_client(aws_client_factory):
    return aws_client_factory()


@pytest.fixture(scope="session")
def secondary_aws_client():
    session = suite_utilities().secondary_aws_session()
    return suite_utilities().base_aws_client_factory(session)()


@pytest.fixture
def snapshot(request):
    """Collects a test's responses, and compares their statuses and error codes with those that AWS returned."""
    snapshots = importlib.import_module("localstack_snapshot.snapshots")
    transformers = importlib.import_module("localstack.testing.snapshots.transformer_utility")

    session = snapshots.SnapshotSession(base_file_path=str(request.path.with_suffix("")), scope_key=request.node.nodeid)
    session.transform = transformers.TransformerUtility
    yield session

    result = results[name_of(request.node.nodeid)]
    result["responses"] = session.observed_state

    for label, response in session.observed_state.items():
        recorded = outcome((session.recorded_state or {}).get(label))
        observed = outcome(response)

        if recorded != observed:
            result["differences"].append(f"{label}: AWS returned {recorded}, the node {observed}")


def outcome(value):
    """The statuses and error codes anywhere in a response."""
    if isinstance(value, list):
        return sorted(found for element in value for found in outcome(element))

    if not isinstance(value, dict):
        return []

    own = [str(value[name]) for name in ("HTTPStatusCode", "StatusCode", "Code") if name in value]
    return sorted(own + outcome(list(value.values())))
