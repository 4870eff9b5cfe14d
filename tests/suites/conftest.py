"""Fixtures for tests with real clients and faults. Start these tests with `tests/run suites [FILTER]`.

The clients need conflicting Python environments, so most tests run a script in a child process.
"""

import json
import os
import shlex
import shutil
from pathlib import Path

import pytest

import metadata_nodes
import mounted_nodes
from runner import installs, processes, sampling

SETTINGS = "VAULTAIRE_SUITE_SETTINGS"
TIMEOUT_S = 900
OUTPUT_SHOWN = 20_000

# The exit code of the fault harness if it found no violation but did too little for a verdict.
INCONCLUSIVE = 3

# The variables through which scripts find tools.
TOOL_VARIABLES = {
    "node-modules": "VAULTAIRE_NODE_MODULES",
    "restic": "VAULTAIRE_RESTIC",
    "chromium": "VAULTAIRE_CHROMIUM",
}


class Job:
    """The programs and tools of one test."""

    def __init__(self, name):
        settings = json.loads(os.environ[SETTINGS])
        self.name = name
        self.server = Path(settings["server"])
        self.drivers = Path(settings["drivers"])
        self.reports = Path(settings["reports"])
        self.seed = settings["seed"]
        self.strict = settings["strict"]
        self.env = {"PYTHONDONTWRITEBYTECODE": "1"}

    def cannot_run(self, reason):
        if self.strict:
            pytest.fail(f"--strict forbids to skip this test: {reason}", pytrace=False)
        pytest.skip(reason)

    def tool(self, name):
        """The path of a tool. Without the tool, the test cannot run."""
        try:
            path = installs.find(self.reports, name)
        except installs.Missing as missing:
            self.cannot_run(str(missing))

        if name in TOOL_VARIABLES:
            self.env[TOOL_VARIABLES[name]] = path
        return path

    def run(self, *command, timeout_s=TIMEOUT_S, allowed_codes=(0,)):
        words = [str(word) for word in command]
        result = processes.capture(words, timeout_s, self.env)

        if result.code not in allowed_codes:
            ending = "timed out" if result.code == processes.TIMED_OUT else f"exited with {result.code}"
            pytest.fail(f"{shlex.join(words)}\n{ending}:\n{result.output[-OUTPUT_SHOWN:]}", pytrace=False)

        print(result.output)
        return result

    def behind_haproxy(self, script, *options):
        python = self.tool("clients-python")
        self.run(python, f"tests/clients/{script}", "--bin", self.server, "--haproxy", self.tool("haproxy"), *options)

    def faults(self, options, durations_s, timeout_s=TIMEOUT_S):
        """Runs the fault harness. Only an inconclusive run is repeated, with the next duration."""
        harness = [self.drivers / "vaultaire-jepsen", "run", "--binary", self.server, "--seed", self.seed]

        for duration_s in durations_s:
            folder = self.reports / "faults" / f"{self.name}-{duration_s}s"
            command = [*harness, *options.split(), "--time", f"{duration_s}s", "--dir", folder]
            result = self.run(*command, timeout_s=timeout_s, allowed_codes=(0, INCONCLUSIVE))

            if result.code == 0:
                # Only the history and data of a failure are worth their disk space.
                shutil.rmtree(folder)
                return
            if "for want of" in result.output:
                self.cannot_run("this machine cannot inject every kind of fault; the other kinds found nothing")

        pytest.fail(f"the fault harness reached no verdict:\n{result.output[-OUTPUT_SHOWN:]}", pytrace=False)


@pytest.fixture
def job(request, record_property):
    before = os.times()
    yield Job(request.node.originalname)

    after = os.times()
    seconds = after.children_user + after.children_system - before.children_user - before.children_system
    record_property("processor_s", round(seconds, 1))


@pytest.fixture
def site(job, tmp_path):
    with metadata_nodes.Site(job, tmp_path) as started:
        yield started


@pytest.fixture
def mounted_site(job, tmp_path):
    with mounted_nodes.Site(job, tmp_path) as started:
        yield started


class ImmediateFailures:
    """Prints a failure when it happens. Pytest itself prints failures only at the end."""

    def pytest_runtest_logreport(self, report):
        if report.failed:
            print(f"\nFAILED {report.nodeid}\n{report.longreprtext}", flush=True)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Marks the sampled tests that this seed omits, before `-m` selects by the mark."""
    seed = json.loads(os.environ[SETTINGS])["seed"]
    sampled = [item for item in items if item.get_closest_marker("sampled") and not item.get_closest_marker("soak")]

    for item in sampling.omitted(sampled, seed):
        item.add_marker(pytest.mark.soak)


def pytest_configure(config):
    if SETTINGS not in os.environ:
        raise pytest.UsageError("start these tests with `tests/run suites [FILTER]`, which builds the server")

    if hasattr(config, "workerinput"):
        processes.stop_on_signals()
    else:
        config.pluginmanager.register(ImmediateFailures())
