"""Builds and tests the repository. The tools that tests need are installed on first use.

  tests/run                      checks, unit tests, and three nodes that serve boto3; needs no root
  tests/run CRATE [FILTER...]    the tests of one crate whose names contain a FILTER
  tests/run end-to-end [FILTER]  Rust tests of real processes
  tests/run suites [FILTER]      real clients, applications and faults
  tests/run --all                every check of CI
  tests/run --soak [FILTER]      long fault campaigns, outside S3 suites and upgrades from real releases

The last line is `N passed, N failed, N skipped`. The exit code is 1 if anything failed.
"""

import argparse
import os
import shutil
import sys
import tomllib
from pathlib import Path

import lane
from runner import cargo, processes, suites, tiers
from runner.cargo import DEV, OPTIMISED
from runner.processes import ROOT
from runner.session import Session

END_TO_END = "end-to-end"
SUITES = "suites"


def main() -> int:
    args = _arguments()
    for program in ("cargo", "clippy-driver", "rustfmt"):
        if not shutil.which(program):
            sys.exit(f"{program} is not on PATH. Install Rust with rustup, including clippy and rustfmt.")

    processes.stop_on_signals()
    # One thread for matrix products, as in the server.
    os.environ["RAYON_NUM_THREADS"] = "1"

    tier = _tier(args)
    seed = _commit_seed() if args.seed is None else args.seed
    cases_percent = args.cases or (100 if tier in ("all", "soak") else 1)
    session = Session(tier, seed, cases_percent, args.strict)

    _run(session, tier, args)
    if args.update_readme:
        session.step("update the table of clients", lambda: suites.update_readme(session))
    return session.finish()


def _run(session: Session, tier: str, args: argparse.Namespace) -> None:
    variant = OPTIMISED if args.optimised else DEV

    if tier == "default":
        tiers.default(session)
    elif tier == "fast":
        tiers.fast(session)
    elif tier == "all":
        tiers.everything(session)
    elif tier == "soak":
        tiers.soak(session, args.soak)
    elif tier == "lane":
        tiers.lanes(session, args.lane or lane.LANES, variant)
    elif tier == "exec":
        _execute(session, args.exec[0], args.exec[1:])
    elif args.crate == END_TO_END:
        tiers.end_to_end(session, args.filters, variant, args.show_output)
    elif args.crate == SUITES:
        tiers.suite(session, args.filters, variant)
    else:
        tiers.crate(session, _packages()[args.crate], args.filters, variant, args.show_output)


def _execute(session: Session, name: str, arguments: list[str]) -> None:
    """Replaces this process with a program of the workspace. Returns only if the build fails."""
    variant = DEV if name in tiers.DRIVERS else OPTIMISED
    if not session.step("build", lambda: cargo.build(session, variant, cargo.programs(name))):
        return

    if name == "vaultaire-jepsen" and "VAULTAIRE_BINARY" not in os.environ:
        if not session.step("build server", lambda: cargo.build(session, OPTIMISED, cargo.programs(*tiers.SERVER))):
            return
        os.environ["VAULTAIRE_BINARY"] = str(OPTIMISED.program("vaultaire"))

    os.execv(variant.program(name), [name, *arguments])


def _tier(args: argparse.Namespace) -> str:
    for name in ("crate", "fast", "all", "soak", "lane", "exec"):
        if getattr(args, name) not in (None, False):
            return name
    if args.update_readme:
        return "lane"
    return "all" if args.strict else "default"


def _packages() -> dict[str, str]:
    """The packages with tests of their own, by the names of their folders."""
    members = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["members"]
    return {
        Path(member).name: tomllib.loads((ROOT / member / "Cargo.toml").read_text())["package"]["name"]
        for member in members
        if member not in ("tests", "tests/features", "node/functions/client")
    }


def _crate_name(text: str) -> str:
    """Accepts a folder or a package name: `server`, `node/server/` or `vaultaire-server`."""
    name = Path(text).name.removeprefix("vaultaire-").replace("_", "-")
    return {"vaultaire": "cli", "tests": END_TO_END}.get(name, name)


def _commit_seed() -> int:
    """Each commit explores other cases, and every run of one commit explores the same."""
    if not shutil.which("git"):
        return 1

    commit = processes.capture(["git", "rev-parse", "HEAD"], timeout_s=60)
    return int(commit.output.split()[-1][:8], 16) if commit.code == 0 else 1


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="tests/run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    crates = [*_packages(), END_TO_END, SUITES]
    parser.add_argument("crate", nargs="?", type=_crate_name, choices=crates, metavar="CRATE", help=", ".join(crates))
    parser.add_argument("filters", nargs="*", metavar="FILTER", help="part of a test's name")

    tier = parser.add_mutually_exclusive_group()
    tier.add_argument("--fast", action="store_true", help="format, lints, house rules and unit tests")
    tier.add_argument("--all", action="store_true", help="every check of CI")
    tier.add_argument("--soak", nargs="*", metavar="FILTER", help="the checks before a release; takes hours")
    tier.add_argument("--lane", action="append", choices=lane.LANES, metavar="CLIENT", help="one S3 client; repeatable")
    tier.add_argument("--exec", nargs=argparse.REMAINDER, help="build and run a program, such as vaultaire-simulate")

    parser.add_argument("--strict", action="store_true", help="fail if a test cannot run; alone, implies --all")
    parser.add_argument("--update-readme", action="store_true", help="run the client lanes, and write their table")
    parser.add_argument("--optimised", action="store_true", help="with CRATE or --lane: use the build of --all")
    parser.add_argument("--show-output", action="store_true", help="with CRATE: print the output of passed Rust tests")
    parser.add_argument("--cases", type=int, metavar="PERCENT", help="share of randomised cases [1; with --all, 100]")
    parser.add_argument("--seed", type=int, help="seed of randomised tests [from the commit]")

    args = parser.parse_intermixed_args()
    if args.crate and (args.fast or args.all or args.lane or args.exec or args.soak is not None):
        parser.error("CRATE cannot be combined with --fast, --all, --soak, --lane or --exec")
    if args.exec == []:
        parser.error("--exec needs the name of a program, such as vaultaire-simulate")
    if args.optimised and _tier(args) in ("default", "fast"):
        parser.error("--optimised needs CRATE or --lane")
    if args.update_readme and _tier(args) != "lane":
        parser.error("--update-readme needs the client lanes: use it alone or with --lane")
    if args.cases is not None and args.soak is not None:
        parser.error("--soak has fixed case counts; select fewer tests with a FILTER")
    if args.cases is not None and args.cases < 1:
        parser.error("--cases must be at least 1")
    if args.seed is not None and not 0 <= args.seed < 2**64:
        parser.error("--seed must be an unsigned 64-bit number")
    return args
