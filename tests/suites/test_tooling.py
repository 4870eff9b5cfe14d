"""The runner and the fixtures report failures, and keep concurrent tests apart."""

import contextlib
import sys
from pathlib import Path

import pytest

import cluster
import server_logs
from runner import installs, processes, report, sampling


@pytest.mark.parametrize(
    ("line", "fails"),
    [
        ("thread 'tokio-runtime-worker' panicked at a.rs:1:1:", True),
        ('{"path":"/data/other","status":500}', True),
        ('{"path":"/data/damaged","status":500}', False),
        ('{"path":"/data/other","status":503}', False),
    ],
    ids=["panic", "500", "expected-500", "503"],
)
def test_a_log_is_checked_even_after_its_deletion(tmp_path, line, fails):
    outcome = pytest.raises(AssertionError, match="unexpected failure") if fails else contextlib.nullcontext()

    with outcome, server_logs.checked(str(tmp_path)) as expected:
        expected.append("/data/damaged")
        log = tmp_path / "node.log"
        log.write_text(f"ready\n{line}\n")
        server_logs.watch(str(log))
        log.unlink()


def test_another_process_does_not_get_a_reserved_port():
    reserved = cluster.free_port()

    command = [sys.executable, "-c", "import cluster; print(cluster.free_port())"]
    assert int(processes.capture(command, 60, installs.PYTHON_PATH).output) != reserved


def test_a_timeout_fails_and_ends_the_descendants():
    result = processes.capture(["sh", "-c", "sleep 600 & echo $!; wait"], timeout_s=3)

    assert result.code == processes.TIMED_OUT
    with contextlib.suppress(FileNotFoundError):
        assert "zombie" in Path(f"/proc/{int(result.output)}/status").read_text()


def test_errors_and_skips_are_not_counted_as_passes(tmp_path):
    bodies = ["", "<failure/>", "<error/>", "<skipped/>", "<system-err>skipped: no moto</system-err>"]
    junit = tmp_path / "junit.xml"
    junit.write_text(f"<testsuite>{''.join(f'<testcase>{body}</testcase>' for body in bodies)}</testsuite>")

    assert report.totals(report.read_junit(junit)) == "1 passed, 2 failed, 2 skipped"


def test_a_filter_that_runs_no_test_is_reported():
    ran = report.Entry("test", "test_lane[boto3]", 1, "passed")
    skipped = report.Entry("test", "test_lane[s3fs]", 0, "skipped")

    assert report.filters_without_result([ran, skipped], ["boto3", "s3fs", "typo"]) == ["s3fs", "typo"]
    assert not report.filters_without_result([ran], [])
    assert report.filters_without_result([skipped], [])


def test_consecutive_seeds_run_each_sampled_test_once():
    tests = range(11)
    seeds = range(2**32, 2**32 + sampling.SEEDS_PER_ROUND)

    ran = [test for seed in seeds for test in tests if test not in sampling.omitted(tests, seed)]
    assert sorted(ran) == list(tests)
