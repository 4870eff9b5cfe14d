"""The outcome and duration of every step, compilation and test of one run."""

import json
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree

SLOWEST_SHOWN = 10
SLOW_MIN_S = 2.0

Outcome = Literal["passed", "failed", "skipped"]


@dataclass(frozen=True)
class Entry:
    kind: Literal["step", "compilation", "test"]
    name: str
    seconds: float
    outcome: Outcome


def read_junit(path: Path) -> list[Entry]:
    """The tests in a report of nextest or pytest. A runner that failed to start writes none."""
    if not path.exists():
        return []

    return [
        Entry("test", f"{case.get('classname')} {case.get('name')}", float(case.get("time", 0)), _outcome(case))
        for case in ElementTree.parse(path).iter("testcase")
    ]


def _outcome(case: ElementTree.Element) -> Outcome:
    tags = {child.tag for child in case}
    if tags & {"failure", "error"}:
        return "failed"

    # A Rust test cannot skip itself at run time, so it prints the reason and returns.
    if "skipped" in tags or case.findtext("system-err", "").startswith("skipped: "):
        return "skipped"
    return "passed"


def filters_without_result(entries: list[Entry], filters: Sequence[str]) -> list[str]:
    """The filters that matched no test, or only skipped ones. Without filters, any test has to run."""
    names = [entry.name.lower() for entry in entries if entry.outcome != "skipped"]
    return [word for word in filters or [""] if not any(word.lower() in name for name in names)]


def save(entries: list[Entry], path: Path) -> None:
    path.write_text("".join(json.dumps(asdict(entry)) + "\n" for entry in entries))


def summary(entries: list[Entry]) -> str:
    slow = sorted((entry for entry in entries if entry.seconds >= SLOW_MIN_S), key=lambda entry: -entry.seconds)
    sections = {
        "Slowest compilations": [entry for entry in slow if entry.kind == "compilation"][:SLOWEST_SHOWN],
        "Slowest tests": [entry for entry in slow if entry.kind == "test"][:SLOWEST_SHOWN],
        "Steps": [entry for entry in entries if entry.kind == "step"],
        "Failures": [entry for entry in entries if entry.outcome == "failed"],
    }

    lines = []
    for title, listed in sections.items():
        if listed:
            lines += ["", f"{title}:", *(f"  {entry.seconds:7.1f} s  {entry.name}" for entry in listed)]
    return "\n".join(lines)


def totals(entries: list[Entry]) -> str:
    counts = Counter(entry.outcome for entry in entries if entry.kind != "compilation")
    return f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped"
