"""The settings, directories and results of one run."""

import os
import shutil
import time
import traceback
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import tools
from runner import processes, report
from runner.processes import ROOT

# Intermediate files, which all checkouts share; and the programs and reports of this checkout.
BUILD_DIR = Path(tools.target_dir(str(ROOT)))
TARGET_DIR = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").absolute()

CORES = len(os.sched_getaffinity(0))
REPORTS_KEPT = 20
BACKGROUND_STEPS_MAX = 8


class Session:
    def __init__(self, tier: str, seed: int, cases_percent: int, strict: bool) -> None:
        self.seed = seed
        self.cases_percent = cases_percent
        self.strict = strict
        self.entries: list[report.Entry] = []
        self.reports = _new_report_dir(TARGET_DIR / "reports" / tier)
        self._background = ThreadPoolExecutor(BACKGROUND_STEPS_MAX)
        self._started = time.monotonic()

    def step(self, name: str, action: Callable[[], bool]) -> bool:
        """Runs a step and records its outcome and duration."""
        if processes.stopping.is_set():
            return False

        print(f"=== {name}", flush=True)
        started = time.monotonic()
        try:
            passed = action()
        except processes.Stopped:
            passed = False
        except Exception:
            # An exception in a background step would otherwise go unnoticed.
            traceback.print_exc()
            passed = False

        seconds = time.monotonic() - started
        self.entries.append(report.Entry("step", name, seconds, "passed" if passed else "failed"))
        print(f"=== {name}: {'ok' if passed else 'FAILED'} in {seconds:.1f} s", flush=True)
        return passed

    def start(self, name: str, action: Callable[[], bool]) -> Future[bool]:
        """Runs a step in the background. `finish` waits for the step."""
        return self._background.submit(self.step, name, action)

    def finish(self) -> int:
        """Saves and prints the report. Returns the exit code of the run."""
        self._background.shutdown()
        if processes.stopping.is_set():
            self.entries.append(report.Entry("step", "the run was interrupted", 0, "failed"))
        report.save(self.entries, self.reports / "timings.jsonl")

        seconds = time.monotonic() - self._started
        times = os.times()
        processor_s = times.children_user + times.children_system

        print(report.summary(self.entries))
        print(f"\nTook {seconds:.0f} s and {processor_s:.0f} s of processor time. Reports: {self.reports}")
        print(f"Randomised tests ran with --seed {self.seed} --cases {self.cases_percent}")
        print(report.totals(self.entries), flush=True)
        return int(any(entry.outcome == "failed" for entry in self.entries))


def _new_report_dir(parent: Path) -> Path:
    folder = parent / f"{time.strftime('%Y%m%d-%H%M%S', time.gmtime())}-{os.getpid()}"
    folder.mkdir(parents=True)

    for old in sorted(parent.iterdir())[:-REPORTS_KEPT]:
        shutil.rmtree(old, ignore_errors=True)
    return folder
