"""Runs cases side by side, since most of them mostly wait. Of one that fails, the status and the ends of the logs are shown."""

import concurrent.futures
import contextlib
import glob
import os
import tempfile
import time
import traceback

import server_logs
from case import Case
from harness import HERE as CLIENTS

AT_ONCE = 5
LOG_LINES_SHOWN = 12


def by_name(*cases):
    return {case.__name__.replace("_", "-"): case for case in cases}


def add_arguments(parser, cases):
    parser.add_argument("--bin", required=True, type=os.path.abspath)
    parser.add_argument("--only", action="append", choices=cases, metavar="CASE", help=f"this case alone (repeatable): {', '.join(cases)}")
    parser.add_argument("--skip", action="append", choices=cases, metavar="CASE", default=[], help="not this case (repeatable)")
    parser.add_argument("--opentofu", type=os.path.abspath, help="the folder of OpenTofu and its provider [default: it is installed]")


def chosen(cases, args):
    return {name: cases[name] for name in args.only or cases if name not in args.skip}


def evidence(case):
    """What the regions of a failed case say."""
    lines = []
    for region in case.regions:
        with contextlib.suppress(Exception):
            lines.append(f"--- status of {region.name}: {' '.join(region.attempt('replication', 'status').stdout.split())}\n")
    for path in sorted(glob.glob(os.path.join(case.folder, "**", "*.log"), recursive=True)):
        with open(path, encoding="utf-8", errors="replace") as file:
            lines += [f"--- {os.path.relpath(path, case.folder)}\n", *file.readlines()[-LOG_LINES_SHOWN:]]
    return "".join(lines)


def passes(name, action, args):
    began, report = time.monotonic(), ""
    with tempfile.TemporaryDirectory(prefix=f"vaultaire-{name}-") as folder, Case(folder, args) as case:
        try:
            with server_logs.checked(folder) as case.expected_failures:
                action(case)
                # Ends the servers first, so that their logs are complete.
                case.close()
        except Exception as raised:  # noqa: BLE001: a client library raises whatever it likes, and the other cases go on
            ours = [frame for frame in traceback.extract_tb(raised.__traceback__)[1:] if frame.filename.startswith(CLIENTS)]
            report = f"\n{''.join(traceback.format_list(ours))}{type(raised).__name__}: {raised}\n{evidence(case)}"
    print(f"{'FAIL' if report else 'ok  '} {time.monotonic() - began:5.1f} s  {name}: {action.__doc__}{report}", flush=True)
    return not report


def run(cases, args, at_once=AT_ONCE):
    """Returns the exit code."""
    with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
        failed = [name for name, passed in zip(cases, pool.map(lambda name: passes(name, cases[name], args), cases)) if not passed]
    print(f"{len(cases) - len(failed)} of {len(cases)} cases passed" + (f"; failed: {', '.join(failed)}" if failed else ""))
    return 1 if failed else 0
