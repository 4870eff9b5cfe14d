"""The steps of each tier. Cheap checks come first, and their failure ends the run."""

from collections.abc import Sequence
from functools import partial

from runner import cargo, checks, installs, releases, rust, sampling, suites
from runner.cargo import DEV, OPTIMISED, Variant
from runner.processes import ROOT
from runner.rust import Queue
from runner.session import CORES, Session

SERVER = ["vaultaire", "vaultaire-functions"]
DRIVERS = ["vaultaire-jepsen", "lane-aws-sdk-rust"]
TIDY = ["--workspace", "--test=tidy"]
END_TO_END = ["--workspace", "--test=end_to_end"]
RACE_TEST = "reads_racing_with_overwrites"

# The tests of these packages only compute, so they run optimised and need no prompt scheduling.
COMPUTE = ["vaultaire-learner", "vaultaire-simulation", "vaultaire-model"]

# The share of their cases, and of those of the unit tests, that `--all` runs.
SAMPLE_PERCENT = 25

# Its tests take ten minutes to optimise. `--all` runs them unoptimised, with this share of the cases.
STATE_MACHINE = "vaultaire-proto"
STATE_MACHINE_PERCENT = 4

# `--all` leaves these searches over many simulations to `--soak`.
SOAK_TESTS = ["a_crash_at_any_step", "an_unattended_cluster_repeats", "disasters_cost_nothing", "what_is_planted"]

# The default tier leaves these packages to `--all`, because they add minutes to a first build.
COSTLY_TO_BUILD = ["vaultaire-functions", "vaultaire-jepsen", "vaultaire-benches"]

# Too slow without optimisation at any case count.
SLOW_PACKAGES = ["vaultaire-learner", "vaultaire-model"]
SLOW_TESTS = [
    "journal::tests::damage::",
    "journal::tests::killed::",
    "journal::tests::rotation::",
    "a_backup_chain_restores",
    "a_crash_at_any_step_costs_nothing",
    "a_seed_repeats_bit_by_bit",
    "an_unattended_cluster",
    "disasters_cost_nothing",
    "nobody_deletes_what",
    "what_is_planted",
]

# The end-to-end tests of the default tier. They need no root and no third-party store.
FIRST_END_TO_END = [
    "clusters::any_node_serves_everything_and_a_dead_leader_is_replaced",
    "start::a_restart_keeps_credentials_bucket_and_objects",
    "commands::",
    "fixtures::",
    "page_tables::",
    "pages::",
    "workers::",
]


def crate(session: Session, package: str, only: Sequence[str], variant: Variant, show_output: bool) -> None:
    selection = [*cargo.packages([package]), "--tests"]
    queue = Queue("unit", selection, variant, only, show_output=show_output)

    if session.step("build", lambda: cargo.build(session, variant, selection)):
        session.step("tests", lambda: rust.test(session, queue))


def end_to_end(session: Session, only: Sequence[str], server: Variant, show_output: bool) -> None:
    installing = session.start("install stores", lambda: installs.install(session, rust.STORES))
    queue = Queue("end-to-end", END_TO_END, only=only, server=server, show_output=show_output)

    if _build_server(session, server, ["--test=end_to_end"]) and installing.result():
        session.step("end-to-end tests", lambda: rust.test(session, queue))


def suite(session: Session, keywords: Sequence[str], server: Variant) -> None:
    _run_suites(session, server, list(installs.INSTALLERS), ["tests/suites"], only=keywords)


def lanes(session: Session, names: Sequence[str], server: Variant) -> None:
    tools = ["runner-python", "clients-python", *(tool for name, tool in installs.LANE_TOOLS.items() if name in names)]
    tests = [f"tests/suites/test_lanes.py::test_lane[{name}-{scheme}]" for name in names for scheme in ("http", "tls")]
    _run_suites(session, server, tools, tests)


def fast(session: Session, without: Sequence[str] = ()) -> bool:
    """Returns whether the build succeeded."""
    if not (_cheap_checks(session) and _lint_and_build(session, without)):
        return False

    queue = Queue("unit", _tests_except([*without, *SLOW_PACKAGES]), skip=SLOW_TESTS)
    session.step("unit tests", lambda: rust.test(session, queue))
    return True


def default(session: Session) -> None:
    if not fast(session, without=[*COSTLY_TO_BUILD, *SLOW_PACKAGES]):
        return

    queue = Queue("end-to-end", END_TO_END, only=FIRST_END_TO_END, server=DEV)
    session.step("end-to-end tests", lambda: rust.test(session, queue))

    tests = ["tests/suites/test_tooling.py", "tests/suites/test_three_nodes.py"]
    session.step("three nodes serve boto3", lambda: suites.test(session, DEV, tests, workers=1))


def everything(session: Session) -> None:
    if not _cheap_checks(session):
        return

    tools = [name for name in installs.INSTALLERS if name not in installs.SOAK_TOOLS]
    installing = session.start("install tools", lambda: installs.install(session, tools))
    if not _lint_and_build(session):
        return

    session.start("lints without test features", checks.without_test_features)
    unit = Queue(
        "unit",
        _tests_except([STATE_MACHINE, *COMPUTE]),
        skip=sampling.omitted(sampling.LONG_UNIT_TESTS, session.seed),
        variables=_share_of_cases(session, SAMPLE_PERCENT),
    )
    session.step("unit tests", lambda: rust.test(session, unit))

    if not (_build_server(session, OPTIMISED, []) and installing.result()):
        return

    # The tests that compute, and their build, use the time in which real processes wait.
    session.start("tests that compute", lambda: _compute(session))

    # The suites keep two cores busy, and would slow the end-to-end tests towards their timeouts.
    omitted = sampling.omitted(sampling.LONG_END_TO_END_TESTS, session.seed)
    processes = Queue("end-to-end", END_TO_END, skip=omitted, server=OPTIMISED)
    session.step("end-to-end tests", lambda: rust.test(session, processes))
    session.step("clients and faults", lambda: suites.test(session, OPTIMISED, ["tests/suites", "-m", "not soak"]))


def soak(session: Session, keywords: Sequence[str]) -> None:
    for release in releases.UPGRADED_FROM:
        users = f"test_upgrade[{release}] test_upgrade_of_sites[{release}] test_upgrade_of_the_package_from_{release}"
        if not keywords or any(word in users for word in keywords):
            session.step(f"build release {release}", partial(releases.build, release))

    if not keywords:
        reads = [("VAULTAIRE_RACE_READS", "100000")]
        race = Queue("compute", [*cargo.packages(["vaultaire-router"]), "--tests"], only=[RACE_TEST], variables=reads)
        session.step("100,000 racing reads", lambda: rust.test(session, race))

        packages = cargo.packages(["vaultaire-cluster", "vaultaire-jepsen"])
        unit = Queue("unit", [*packages, "--tests"], only=["journal::", *sampling.LONG_UNIT_TESTS])
        session.step("long unit tests", lambda: rust.test(session, unit))

        end_to_end(session, sampling.LONG_END_TO_END_TESTS, OPTIMISED, show_output=False)

        compute = Queue("compute", [*cargo.packages([STATE_MACHINE, *COMPUTE]), "--tests"], OPTIMISED)
        session.step("simulations and properties", lambda: rust.test(session, compute))

    programs = cargo.programs("vaultaire-simulate", "vaultaire-model")
    if session.step("build simulators", lambda: cargo.build(session, OPTIMISED, programs)):
        files = sorted(path.name for path in (ROOT / "tests/suites").glob("test_*.py"))
        tests = [*(f"tests/suites/{name}" for name in ["soak.py", *files]), "-m", "soak"]
        _run_suites(session, OPTIMISED, list(installs.INSTALLERS), tests, workers=1, only=keywords)


def _compute(session: Session) -> bool:
    # These tests come first, because the build takes cargo's lock, which the end-to-end tests need to begin.
    state_machine = Queue(
        "state-machine",
        [*cargo.packages([STATE_MACHINE]), "--tests"],
        skip=sampling.omitted(sampling.LONG_STATE_MACHINE_TESTS, session.seed),
        threads=CORES,
        low_priority=True,
        variables=_share_of_cases(session, STATE_MACHINE_PERCENT),
    )
    session.step("state machine", lambda: rust.test(session, state_machine))

    selection = [*cargo.packages(COMPUTE), "--tests"]
    if not session.step("build optimised tests", lambda: cargo.build(session, OPTIMISED, selection, low_priority=True)):
        return False

    simulations = Queue(
        "compute",
        selection,
        OPTIMISED,
        skip=[*SOAK_TESTS, *sampling.omitted(sampling.LONG_COMPUTE_TESTS, session.seed)],
        threads=CORES,
        low_priority=True,
        variables=_share_of_cases(session, SAMPLE_PERCENT),
    )
    return session.step("simulations and properties", lambda: rust.test(session, simulations))


def _share_of_cases(session: Session, percent: int) -> list[tuple[str, str]]:
    return [("VAULTAIRE_CASES_PERCENT", str(max(1, session.cases_percent * percent // 100)))]


def _cheap_checks(session: Session) -> bool:
    results = [
        session.step("Rust format", checks.rust_format),
        session.step("install the runner's tools", lambda: installs.install(session, ["runner-python"])),
        session.step("Python lints and types", lambda: checks.python(session)),
        session.step("shared features", checks.shared_features),
        session.step("purity of the state machine", checks.pure_core),
        session.step("build house rules", lambda: cargo.build(session, DEV, TIDY))
        and session.step("house rules and links", lambda: rust.test(session, Queue("tidy", TIDY))),
    ]
    return all(results)


def _lint_and_build(session: Session, without: Sequence[str] = ()) -> bool:
    selection = ["--workspace", "--bins", "--tests", *(f"--exclude={name}" for name in without)]
    return session.step("lints and build", lambda: cargo.build(session, DEV, selection, deny_warnings=True))


def _build_server(session: Session, server: Variant, drivers: Sequence[str]) -> bool:
    """Builds the server, and the targets that drive it. The drivers are never optimised."""
    programs = cargo.programs(*SERVER)
    if server == DEV:
        return session.step("build", lambda: cargo.build(session, DEV, [*programs, *drivers]))

    if drivers and not session.step("build", lambda: cargo.build(session, DEV, ["--workspace", *drivers])):
        return False
    return session.step("build optimised server", lambda: cargo.build(session, server, programs))


def _run_suites(
    session: Session,
    server: Variant,
    tools: Sequence[str],
    tests: Sequence[str],
    workers: int = suites.WORKERS,
    only: Sequence[str] = (),
) -> None:
    installing = session.start("install tools", lambda: installs.install(session, tools))

    if _build_server(session, server, [f"--bin={name}" for name in DRIVERS]) and installing.result():
        session.step("clients and faults", lambda: suites.test(session, server, tests, workers, only))


def _tests_except(packages: Sequence[str]) -> list[str]:
    """Selects by exclusion, so that the tests of a new package run without a change here."""
    excluded = [*packages, "vaultaire-tidy", "vaultaire-tests"]
    return ["--workspace", "--tests", *(f"--exclude={name}" for name in excluded)]
