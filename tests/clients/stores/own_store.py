"""Runs the conformance checks against your own S3 service, and prints a table of results.

  STORE_ENDPOINT     the URL of the service
  STORE_BUCKET       an existing bucket, of which only a new random prefix is used
  STORE_ACCESS_KEY   an access key
  STORE_SECRET_KEY   its secret
  STORE_REGION       the region [default: us-east-1]
  STORE_CA_FILE      a PEM file of CA certificates [default: the system's]

The roles `source` and `replica` act on whole buckets, so they run only in temporary buckets that this command creates.

Exit codes: 0 all checks passed; 1 a check or the cleanup failed; 2 refused to start; 3 some checks could not run.
"""

import argparse
import os
import signal
import sys
import tempfile
import urllib.parse

from botocore.exceptions import BotoCoreError, ClientError

import differences
from case import Case
from cluster import REGION
from conformance import ROLES, run_reactions, run_role
from guarded import GuardedStore, Refusal
from harness import Endpoint
from trial import Result, Route, table

REQUIRED = ("STORE_ENDPOINT", "STORE_BUCKET", "STORE_ACCESS_KEY", "STORE_SECRET_KEY")
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
PASSED, FAILED, REFUSED, INCOMPLETE = range(4)


def store_from_environment():
    """The usual AWS variables are not read, so that the checks never run with credentials meant for other work."""
    missing = [name for name in REQUIRED if not os.environ.get(name)]
    if missing:
        raise Refusal(f"set {', '.join(missing)}; --help describes the variables")

    url, bucket, access_key, secret_key = (os.environ[name] for name in REQUIRED)
    parts = urllib.parse.urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.path.strip("/") or parts.query:
        raise Refusal("STORE_ENDPOINT must be a URL without a bucket or path, such as https://s3.example.com")

    ca_file = os.environ.get("STORE_CA_FILE")
    endpoint = Endpoint(url, access_key, secret_key, os.path.abspath(ca_file) if ca_file else None)
    return GuardedStore(endpoint, os.environ.get("STORE_REGION") or REGION, bucket)


def run_checks(case, store, results):
    """Appends to `results`, so that an interruption keeps the results of finished roles."""
    route = Route(store.endpoint.url, ca_file=store.endpoint.ca_file)
    roles = case.args.role or list(ROLES)
    if "backend" in roles:
        results += run_role(case, store, ROLES["backend"], route)

    whole_bucket_roles = [name for name in roles if name != "backend"]
    if not whole_bucket_roles:
        return

    try:
        store.differences = differences.observed_at(store)
    except Refusal as refusal:
        results += [Result(name, "all", "not run", str(refusal)) for name in whole_bucket_roles]
        return

    for name in whole_bucket_roles:
        results += run_role(case, store, ROLES[name], route)
    results += run_reactions(case, store, route)


def interrupt(number, _frame):
    ignore_signals()
    raise KeyboardInterrupt(signal.Signals(number).name)


def ignore_signals():
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def run(store, args):
    results = []
    for number in SIGNALS:
        signal.signal(number, interrupt)

    try:
        # Leaving the case kills the nodes, so nothing writes to the store during the cleanup.
        with tempfile.TemporaryDirectory(prefix="vaultaire-own-store-") as folder, Case(folder, args) as case:
            try:
                run_checks(case, store, results)
            finally:
                ignore_signals()
    except KeyboardInterrupt as interruption:
        results.append(Result("all", "remaining checks", "not run", f"interrupted by {interruption}"))
    except Exception as error:
        results.append(Result("all", "preparation", "FAILED", f"{type(error).__name__}: {error}"))

    problems = store.clean_up()
    results.append(Result("all", "cleanup", "FAILED" if problems else "ok", "\n    ".join(problems)))
    return results


def main():
    arguments = argparse.ArgumentParser("own-store", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    arguments.add_argument("--bin", required=True, type=os.path.abspath, help="the vaultaire program")
    arguments.add_argument("--role", action="append", choices=ROLES, help="only this role (repeatable)")
    args = arguments.parse_args()
    if not os.access(args.bin, os.X_OK):
        arguments.error(f"{args.bin} is not a program")

    try:
        store = store_from_environment()
        store.check_bucket()
    except (Refusal, BotoCoreError, ClientError) as error:
        print(f"refused, and nothing was written: {error}", file=sys.stderr)
        return REFUSED

    results = run(store, args)
    print(table(results))

    outcomes = {result.outcome for result in results}
    if "FAILED" in outcomes:
        return FAILED
    return INCOMPLETE if "not run" in outcomes else PASSED


if __name__ == "__main__":
    sys.exit(main())
