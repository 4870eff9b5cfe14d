"""Fails a test if one of its servers logged a panic or an unexpected internal error."""

import contextlib
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

SIGNS_FILE = Path(__file__).resolve().parents[1] / "src" / "failure_signs.txt"
SIGNS = [line for line in SIGNS_FILE.read_text().splitlines() if line and not line.startswith("#")]
LINES_SHOWN = 20

# The open logs below each checked folder. An open log stays readable after a test has deleted it.
_readers: dict[Path, list[BinaryIO]] = {}
_lock = threading.Lock()


def watch(path: str) -> None:
    """Includes a server's log in the check of the folder that contains it, if there is such a check."""
    with _lock:
        for folder, readers in _readers.items():
            if Path(path).is_relative_to(folder):
                readers.append(open(path, "rb"))  # noqa: SIM115 (`checked` closes the file)


@contextlib.contextmanager
def checked(folder: str) -> Iterator[list[str]]:
    """Checks the logs of the servers that start below a folder, when the block ends.

    Yields a list, to which the test adds a text from the log line of each failure that it provokes.
    """
    expected: list[str] = []
    with _lock:
        _readers[Path(folder)] = []

    try:
        yield expected
    finally:
        with _lock:
            readers = _readers.pop(Path(folder))
        reports = {_first_failure(reader, expected) for reader in readers} - {""}

    if reports:
        raise AssertionError("a server logged an unexpected failure:\n" + "\n".join(sorted(reports)))


def _first_failure(reader: BinaryIO, expected: list[str]) -> str:
    with reader:
        lines = reader.read().decode(errors="replace").splitlines()

    for number, line in enumerate(lines):
        if any(sign in line for sign in SIGNS) and not any(text in line for text in expected):
            # The cause of a 500 precedes its line, and the message of a panic follows its line.
            return "\n".join([f"--- {reader.name}", *lines[max(number - 1, 0) : number + LINES_SHOWN]])
    return ""
