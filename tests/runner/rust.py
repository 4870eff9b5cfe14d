"""Runs Rust tests, with nextest where it is installed and with cargo's own runner otherwise."""

import contextlib
import json
import re
import shutil
from collections.abc import Sequence
from dataclasses import dataclass

from runner import cargo, installs, processes, report
from runner.cargo import Variant
from runner.session import CORES, Session

TEST_TIMEOUT_S = 4800

# The `threads-required` of an ordinary test in the profiles of `.config/nextest.toml`, where that is not 1.
SLOTS_PER_TEST = {"end-to-end": 3}

# The variables through which end-to-end tests find third-party stores.
STORES = {
    "clients-python": "VAULTAIRE_MOTO_PYTHON",
    "ministack-python": "VAULTAIRE_MINISTACK_PYTHON",
    "node-modules": "VAULTAIRE_NODE_MODULES",
}


@dataclass(frozen=True)
class Queue:
    """Tests that one runner schedules together."""

    # A profile of `.config/nextest.toml`.
    profile: str
    # Cargo's options for packages and targets.
    selection: Sequence[str]
    variant: Variant = cargo.DEV
    # Parts of test names.
    only: Sequence[str] = ()
    skip: Sequence[str] = ()
    # The build of the server that the tests start.
    server: Variant | None = None
    # Many tests wait for timers and disks, so there is one more than there are cores.
    threads: int = CORES + 1
    low_priority: bool = False
    show_output: bool = False
    variables: Sequence[tuple[str, str]] = ()


def test(session: Session, queue: Queue) -> bool:
    run = _run_nextest if shutil.which("cargo-nextest") else _run_cargo_test
    code, tests = run(session, queue)
    session.entries.extend(tests)

    unmatched = report.filters_without_result(tests, queue.only)
    for part in unmatched:
        print(f"No test ran whose name contains {part!r}.", flush=True)
    return code == 0 and not unmatched


def _run_nextest(session: Session, queue: Queue) -> tuple[int, list[report.Entry]]:
    # Nextest takes the report's path only from a file.
    junit = session.reports / f"{queue.profile}.xml"
    config = junit.with_suffix(".toml")
    config.write_text(f"[profile.{queue.profile}.junit]\npath = {json.dumps(str(junit), ensure_ascii=False)}\n")

    options = [
        f"--profile={queue.profile}",
        f"--tool-config-file=run:{config}",
        f"--test-threads={queue.threads * SLOTS_PER_TEST.get(queue.profile, 1)}",
        f"--success-output={'immediate' if queue.show_output else 'never'}",
        "--show-progress=none",
        "--cargo-quiet",
    ]
    code = processes.run(_command(queue, ["nextest", "run", *options]), TEST_TIMEOUT_S, _env(session, queue))
    config.unlink()
    return code, report.read_junit(junit)


def _run_cargo_test(session: Session, queue: Queue) -> tuple[int, list[report.Entry]]:
    print("Install cargo-nextest to get the duration of each test.", flush=True)
    log = session.reports / f"{queue.profile}.log"
    command = [*_command(queue, ["test", "--no-fail-fast"]), f"--test-threads={queue.threads}"]

    # Only its output tells that a test has skipped itself.
    command.append("--show-output")

    logged = ["bash", "-o", "pipefail", "-c", '"$@" | tee "$0"', str(log), *command]
    code = processes.run(logged, TEST_TIMEOUT_S, _env(session, queue))

    text = log.read_text(errors="replace")
    skipped = set(re.findall(r"^---- (\S+) stdout ----\nskipped: ", text, re.MULTILINE))

    entries = []
    for name, word in re.findall(r"^test (\S+) .*\.\.\. (ok|FAILED)$", text, re.MULTILINE):
        unless_failed: report.Outcome = "skipped" if name in skipped else "passed"
        entries.append(report.Entry("test", name, 0, unless_failed if word == "ok" else "failed"))
    return code, entries


def _command(queue: Queue, subcommand: list[str]) -> list[str]:
    prefix = processes.LOW_PRIORITY if queue.low_priority else []
    filters = [*queue.only, *(word for part in queue.skip for word in ("--skip", part))]
    return [*prefix, "cargo", *subcommand, "--locked", *queue.variant.options, *queue.selection, "--", *filters]


def _env(session: Session, queue: Queue) -> dict[str, str]:
    env = {
        **queue.variant.env(),
        "PROPTEST_RNG_SEED": str(session.seed),
        "VAULTAIRE_CASES_PERCENT": str(session.cases_percent),
        "VAULTAIRE_STRICT": str(int(session.strict)),
        **dict(queue.variables),
    }

    if queue.server:
        env["VAULTAIRE_BIN"] = str(queue.server.program("vaultaire"))
        for tool, variable in STORES.items():
            with contextlib.suppress(installs.Missing):
                env[variable] = installs.find(session.reports, tool)
    return env
