"""Runs child processes with a time limit, and leaves none of their descendants behind."""

import contextlib
import os
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO

ROOT = Path(__file__).resolve().parents[2]
STOP_GRACE_S = 20
POLL_S = 0.05
TIMED_OUT = 124

# Where the kernel shares processors between sessions, `nice` alone has no effect.
LOW_PRIORITY = ["sh", "-c", '{ echo 19 > /proc/self/autogroup; } 2> /dev/null; exec nice -n 19 "$@"', "sh"]

Command = Sequence[str | Path]

# A signal handler sets this. Every running command then ends, and no other one starts.
stopping = threading.Event()


class Stopped(Exception):
    """The run was interrupted by a signal."""


@dataclass(frozen=True)
class Result:
    code: int
    output: str


def stop_on_signals() -> None:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # `nohup` asks that its signal stays ignored.
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda *_: stopping.set())


def run(
    command: Command,
    timeout_s: float,
    env: Mapping[str, str] | None = None,
    stdout: IO[bytes] | None = None,
    stderr: IO[bytes] | None = None,
) -> int:
    """Runs a command in the repository's root, with additional variables. Returns its exit code."""
    if stopping.is_set():
        raise Stopped

    process = subprocess.Popen(
        command,
        cwd=ROOT,
        env={**os.environ, **(env or {})},
        stdin=subprocess.DEVNULL,
        stdout=stdout,
        stderr=stderr,
        start_new_session=True,
    )

    deadline = time.monotonic() + timeout_s
    try:
        while process.poll() is None:
            if stopping.is_set():
                raise Stopped
            if time.monotonic() > deadline:
                print(f"timed out after {timeout_s} s: {' '.join(map(str, command))}", flush=True)
                return TIMED_OUT
            time.sleep(POLL_S)
        return process.returncode
    finally:
        _end_group(process)


def capture(command: Command, timeout_s: float, env: Mapping[str, str] | None = None) -> Result:
    """Like `run`, and returns standard output and standard error together."""
    with tempfile.TemporaryFile() as file:
        code = run(command, timeout_s, env, stdout=file, stderr=file)
        file.seek(0)
        return Result(code, file.read().decode(errors="replace"))


def _end_group(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGTERM)

        deadline = time.monotonic() + STOP_GRACE_S
        while time.monotonic() < deadline:
            process.poll()
            os.killpg(process.pid, 0)
            time.sleep(POLL_S)

        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
