"""The savings of a cold tier of disks over 100 days, after changes that the access log does not show."""

import pathlib
import shutil

from case import eventually
from harness import MIB, check, payload
from locations import Bucket

DAY_S = 24 * 3600
DAYS = 100
SIZE = 32 * MIB
COLD_DISK = '[backends.cold]\nkind = "disk"\npath = "cold"\n'

# In nano-dollars, for one copy in STANDARD and in STANDARD_IA, in a month of 30 days.
HOT_DAY = 23_000_000 * SIZE / (1024 * MIB) / 30
COLD_DAY = 12_500_000 * SIZE / (1024 * MIB) / 30

# Months differ in length, and the first and the last day count only in part.
SLACK_DAYS = 5


def two_hot_disks_and_a_cold_one(case):
    here = case.region("disks")
    here.stop()

    config = pathlib.Path(here.nodes[0].config)
    text = config.read_text().replace('path = "disk-1"', 'paths = ["disk-1", "disk-2"]')
    config.write_text(f'{text}{COLD_DISK}[access_log]\nevery = "1h"\n')

    here.start()
    here.cli("tier", "prices", "aws-us-east-1", "hot=STANDARD", "cold=STANDARD_IA")
    return here


def move(here, bucket, tier):
    here.cli("tier", "move", f"s3://{bucket}/a", "--to", tier, "--wait")


def restart(here, days_ahead=0):
    """A node stores its log when it stops, and scans when it starts."""
    here.stop()
    here.start_ahead(days_ahead * DAY_S)
    here.run_worker("stored-bytes")


def plan(here):
    eventually(lambda: here.attempt("tier", "plan").returncode == 0, "a plan")
    return here.cli("savings")["buckets"]


def check_savings(here, ledger, bucket, expected):
    tiering = here.cli("tier", "bucket", bucket)
    amounts = {
        "savings": ledger[bucket]["all_hot"] - ledger[bucket]["paid"],
        "addition to the budget": tiering["allowed_nano_usd"] - tiering["budget_nano_usd"],
    }

    for name, amount in amounts.items():
        is_close = abs(amount - expected) <= SLACK_DAYS * HOT_DAY
        check(is_close, f"{bucket}: the {name} is {amount}, not {expected:.0f}: {ledger[bucket]}")


def disk_savings(case):
    """Cold disks save what scans have found, also after a change of copies, a lost move and a lost disk."""
    here = two_hot_disks_and_a_cold_one(case)
    copies = {"steady": 2, "raised": 1, "returned": 2}

    for name, count in copies.items():
        here.s3.create_bucket(Bucket=name)
        here.cli("bucket", "copies", name, count)
        Bucket(here.s3, name).write("a", payload(SIZE))
        move(here, name, "cold")
    restart(here)

    move(here, "returned", "hot")
    here.kill()
    here.start()

    restart(here, DAYS)
    here.cli("bucket", "copies", "raised", 2)
    move(here, "returned", "cold")
    for name in copies:
        here.cli("tier", "bucket", name)

    ledger = plan(here)
    check_savings(here, ledger, "steady", DAYS * (2 * HOT_DAY - COLD_DAY))
    check_savings(here, ledger, "raised", DAYS * (HOT_DAY - COLD_DAY))
    check_savings(here, ledger, "returned", 0)

    # The objects of a lost disk stay in the catalog.
    here.stop()
    shutil.rmtree(pathlib.Path(here.folder, "cold"))
    config = pathlib.Path(here.nodes[0].config)
    config.write_text(config.read_text().replace(COLD_DISK, ""))
    here.start()
    here.cli("backend", "remove", "cold@1", "--lost", "--accept-loss", len(copies))

    restart(here, 2 * DAYS)
    check_savings(here, plan(here), "steady", DAYS * (2 * HOT_DAY - COLD_DAY))
