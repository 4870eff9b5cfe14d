"""Runs the pytest suites in `tests/suites`, and collects the results of the client lanes."""

import json
from collections.abc import Sequence

import lane
import table
from runner import cargo, installs, processes, report
from runner.cargo import Variant
from runner.processes import ROOT
from runner.session import CORES, Session

# Each test has its own, much shorter limit.
SUITES_TIMEOUT_S = 12 * 3600

# Most tests wait for timers, so there are more workers than cores.
WORKERS = CORES + 2

LANE_OUTCOMES: dict[str, report.Outcome] = {"pass": "passed", "fail": "failed", "n/a": "skipped"}


def test(
    session: Session, server: Variant, selection: Sequence[str], workers: int = WORKERS, only: Sequence[str] = ()
) -> bool:
    junit = session.reports / "suites.xml"
    settings = {
        "server": str(server.program("vaultaire")),
        "drivers": str(cargo.DEV.program("")),
        "reports": str(session.reports),
        "seed": session.seed,
        "strict": session.strict,
    }

    pytest = [installs.find(session.reports, "runner-python"), "-B", "-m", "pytest"]
    command = [*pytest, f"--numprocesses={workers}", f"--junitxml={junit}", *selection]
    if only:
        command += ["-k", " or ".join(only)]
    code = processes.run(command, SUITES_TIMEOUT_S, {"VAULTAIRE_SUITE_SETTINGS": json.dumps(settings)})

    entries = report.read_junit(junit)
    session.entries.extend(entries)
    _collect_lanes(session)

    unmatched = report.filters_without_result(entries, only)
    for word in unmatched:
        print(f"no test matching {word!r} ran: check the name, and the reasons of skipped tests", flush=True)
    return code == 0 and not unmatched


def _collect_lanes(session: Session) -> None:
    paths = [session.reports / "lanes" / f"{name}-{scheme}.json" for name in lane.LANES for scheme in ("http", "tls")]
    results = {path.stem: json.loads(path.read_text()) for path in paths if path.exists()}
    if not results:
        return

    for name, result in results.items():
        for step in result["steps"]:
            outcome = LANE_OUTCOMES[step["outcome"]]
            session.entries.append(report.Entry("test", f"lane {name}: {step['step']}", step["seconds"], outcome))

    markdown = table.markdown(list(results.values()))
    (session.reports / "works-with.md").write_text(markdown)
    print(f"\nWorks with:\n\n{markdown}", flush=True)


def update_readme(session: Session) -> bool:
    if table.update(ROOT / table.PAGE, (session.reports / "works-with.md").read_text()):
        return True

    print(f"{table.PAGE} has no line `{table.BEGIN}` to put the table after", flush=True)
    return False
