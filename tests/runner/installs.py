"""Installs the tools that tests need, by name, while cargo compiles."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

import tools
from runner import processes
from runner.processes import ROOT
from runner.session import BUILD_DIR, Session

INSTALL_TIMEOUT_S = 3600
PYTHON_PATH = {"PYTHONPATH": f"{ROOT / 'tests'}:{ROOT / 'tests/clients'}", "PYTHONDONTWRITEBYTECODE": "1"}


def _environment(requirements: str) -> object:
    return tools.python_of(ROOT / "tests" / requirements, BUILD_DIR)


def _client_tool(name: str) -> tools.Tools:
    installed = tools.Tools(BUILD_DIR)
    installed.install(only=name)
    _raise_if(installed.missing.get(name))
    return installed


def _debian_python() -> str:
    _client_tool("debian")
    return "/usr/bin/python3"


def _haproxy() -> object:
    path = tools.Tools(BUILD_DIR).haproxy()
    if not path:
        raise RuntimeError("haproxy is not installed")
    return path


def _raise_if(problem: str | None) -> None:
    if problem:
        raise RuntimeError(problem)


# Each function returns the tool's path, if tests need one.
INSTALLERS: dict[str, Callable[[], object]] = {
    "runner-python": lambda: _environment("runner/requirements.txt"),
    "clients-python": lambda: _client_tool("python").python,
    "ministack-python": lambda: _environment("clients/ministack.txt"),
    "chart-python": lambda: _environment("clients/chart.txt"),
    "console-python": lambda: _environment("clients/console/requirements.txt"),
    "questions-python": lambda: _environment("clients/questions/requirements.txt"),
    "stores-python": lambda: _environment("clients/stores/requirements.txt"),
    "debian-python": _debian_python,
    "node-modules": lambda: _client_tool("node").node_modules,
    "iam-simulate": lambda: tools.iam_simulate(BUILD_DIR),
    "restic": lambda: _client_tool("restic").restic,
    "chromium": lambda: _client_tool("browser").browser,
    "haproxy": _haproxy,
    "postgres": tools.postgres,
    "opentofu": lambda: tools.opentofu(BUILD_DIR),
    "vault": lambda: tools.vault_and_mc(BUILD_DIR),
    "minio": lambda: tools.minio(BUILD_DIR),
    "seaweedfs": lambda: tools.seaweedfs(BUILD_DIR),
    "prometheus": lambda: tools.prometheus(BUILD_DIR),
    "promtool": lambda: tools.Tools(BUILD_DIR).promtool(),
    "actionlint": lambda: tools.actionlint(BUILD_DIR),
    "compose": lambda: tools.compose(BUILD_DIR),
    "packaging-tools": tools.packaging_tools,
    "c-compiler": lambda: tools.c_compiler(BUILD_DIR),
    "go": lambda: tools.go(BUILD_DIR),
    "fault-tools": lambda: _raise_if(tools.fault_tools()),
    "namespaces": lambda: _raise_if(tools.refused_namespaces()),
    "kubernetes": lambda: tools.kubernetes(BUILD_DIR),
}

# Only tests with the mark `soak` use these tools, so `--all` does not install them.
SOAK_TOOLS = {"kubernetes"}

# The tool of each client lane that needs more than `clients-python`.
LANE_TOOLS = {
    "aws_sdk_js": "node-modules",
    "restic": "restic",
    "browser": "chromium",
    "s3fs": "debian-python",
    "boto3_debian": "debian-python",
    "awscli_debian": "debian-python",
}


class Missing(Exception):
    """A tool could not be installed."""


def install(session: Session, names: Iterable[str]) -> bool:
    """Installs in a child process, so that a signal ends the installation. Tests report missing tools."""
    command = [sys.executable, "-m", __name__, str(session.reports), *names]
    return processes.run(command, INSTALL_TIMEOUT_S, PYTHON_PATH) == 0


def find(reports: Path, name: str) -> str:
    """The path of a tool that this run has installed."""
    record = reports / "tools" / f"{name}.json"
    if not record.exists():
        raise Missing(f"{name} is not installed in this tier")

    result: dict[str, str] = json.loads(record.read_text())
    if "error" in result:
        raise Missing(f"{name} is not available: {result['error']}")
    return result["path"]


def _install_all(reports: Path, names: list[str]) -> None:
    (reports / "tools").mkdir(exist_ok=True)

    for name in names:
        try:
            result = {"path": str(INSTALLERS[name]() or "")}
        except (OSError, subprocess.SubprocessError, RuntimeError) as error:
            print(f"{name} is not available: {error}", flush=True)
            result = {"error": str(error)}
        (reports / "tools" / f"{name}.json").write_text(json.dumps(result))


if __name__ == "__main__":
    _install_all(Path(sys.argv[1]), sys.argv[2:])
