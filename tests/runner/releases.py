"""Builds earlier releases from the git history, for the upgrade tests of the soak tier."""

import re
import shutil
import tempfile
from pathlib import Path

from runner import processes
from runner.cargo import BUILD_TIMEOUT_S
from runner.processes import ROOT, Command
from runner.session import BUILD_DIR

UPGRADED_FROM = ["3eb1cf6", "9a8d5c8", "0bab28d"]
LEVEL_FILE = "proto/src/level.rs"
RELEASED_LEVEL_FILE = "proto/src/command/level.rs"


def binary(release: str) -> Path:
    return BUILD_DIR / "releases" / release / "vaultaire"


def build(release: str) -> bool:
    """Builds a release once, and keeps only its program."""
    kept = binary(release)
    if kept.exists():
        return True

    kept.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=kept.parent) as folder:
        archive = Path(folder, "source.tar")
        commands: list[Command] = [
            ["git", "archive", f"--output={archive}", release],
            ["tar", "-xf", archive, "-C", folder],
            ["cargo", "build", "--locked", "--release", f"--manifest-path={folder}/Cargo.toml"],
        ]
        for command in commands:
            if processes.run(command, BUILD_TIMEOUT_S, {"CARGO_TARGET_DIR": f"{folder}/target"}) != 0:
                print(f"Cannot build {release}. Fetch the whole history, or put its program at {kept}.", flush=True)
                return False

        shutil.move(Path(folder, "target/release/vaultaire"), kept)
    return True


def has_current_command_level(release: str) -> bool:
    released = processes.capture(["git", "show", f"{release}:{RELEASED_LEVEL_FILE}"], timeout_s=60)
    return _command_level(released.output) == _command_level((ROOT / LEVEL_FILE).read_text())


def _command_level(source: str) -> int:
    found = re.search(r"const COMMAND_LEVEL: u32 = (\d+);", source)
    if not found:
        raise RuntimeError(f"found no command level in: {source[:200]}")
    return int(found[1])
