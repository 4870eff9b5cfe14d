"""Every cargo build of `tests/run`. All of them share one compiled copy of each library.

Cargo includes the path of the workspace's compiler wrapper in the names of our crates' artifacts.
Each checkout has its own wrappers, so checkouts share the libraries and never each other's code.
"""

import json
import re
import shutil
import sys
import tempfile
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from runner import processes
from runner.processes import ROOT
from runner.report import Entry
from runner.session import BUILD_DIR, TARGET_DIR, Session

BUILD_TIMEOUT_S = 3600

# Selecting this package gives any selection the features of the whole workspace.
FEATURES_PACKAGE = "vaultaire-features"


@dataclass(frozen=True)
class Variant:
    """One way to compile our crates."""

    name: str
    wrapper: str
    target_dir: Path
    options: tuple[str, ...] = ()

    def env(self) -> dict[str, str]:
        return {
            "CARGO_BUILD_BUILD_DIR": str(BUILD_DIR),
            "CARGO_TARGET_DIR": str(self.target_dir),
            "RUSTC_WORKSPACE_WRAPPER": str(ROOT / "tests/runner/wrappers" / self.wrapper),
        }

    def program(self, name: str) -> Path:
        return self.target_dir / "debug" / name


# Clippy lints while it compiles, whereas `cargo clippy` would check every crate and library again.
DEV = Variant("dev", "lint", TARGET_DIR)
OPTIMISED = Variant("optimised", "plain", TARGET_DIR / "optimised", ("--config", str(ROOT / ".config/optimised.toml")))


def packages(names: Iterable[str]) -> list[str]:
    return [f"--package={name}" for name in (*names, FEATURES_PACKAGE)]


def programs(*names: str) -> list[str]:
    return ["--workspace", *(f"--bin={name}" for name in names)]


def build(
    session: Session,
    variant: Variant,
    selection: Sequence[str],
    *,
    deny_warnings: bool = False,
    low_priority: bool = False,
) -> bool:
    """Builds the selected targets, and records the duration of each compilation."""
    timings = variant.target_dir / "cargo-timings"
    shutil.rmtree(timings, ignore_errors=True)

    prefix = processes.LOW_PRIORITY if low_priority else []
    command = [*prefix, "cargo", "build", *selection, "--locked", "--timings", *variant.options]
    code = processes.run(command, BUILD_TIMEOUT_S, variant.env())
    _keep_timings(session, variant, timings / "cargo-timing.html")

    return code == 0 and not (deny_warnings and _has_warnings(variant, selection))


def _has_warnings(variant: Variant, selection: Sequence[str]) -> bool:
    """Lets cargo replay the warnings of a finished build. `-D warnings` would need other artifacts than editing."""
    command = ["cargo", "build", *selection, "--locked", "--quiet", "--message-format=json", *variant.options]
    with tempfile.TemporaryFile() as output:
        code = processes.run(command, BUILD_TIMEOUT_S, variant.env(), stdout=output)
        output.seek(0)
        records = [json.loads(line) for line in output]

    crates = {record["target"]["name"] for record in records if record["reason"] == "compiler-message"}
    if crates:
        print(f"Fix the warnings above, in: {', '.join(sorted(crates))}", file=sys.stderr, flush=True)
    return code != 0 or bool(crates)


def _keep_timings(session: Session, variant: Variant, page: Path) -> None:
    """Stable cargo writes its timings only as a page, with the data in a script."""
    if not page.exists():
        return

    data = re.search(r"const UNIT_DATA = (\[.*?\]);", page.read_text(), re.DOTALL)
    units = [unit for unit in json.loads(data[1]) if unit["duration"]] if data else []
    for unit in units:
        name = f"{unit['name']}{unit['target']} [{variant.name}]"
        session.entries.append(Entry("compilation", name, unit["duration"], "passed"))

    if units:
        number = len(list(session.reports.glob("build-*.html"))) + 1
        shutil.copy(page, session.reports / f"build-{number}-{variant.name}.html")
