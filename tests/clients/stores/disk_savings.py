"""The savings of a cold tier of disks over 100 days, after changes that the access log does not show."""

import pathlib
import shutil
import time

from case import eventually
from harness import MIB, check, find, payload
from locations import Bucket

DAY_S = 24 * 3600
DAYS = 100
SIZE = 32 * MIB
COPIES = {"steady": 2, "raised": 1, "returned": 2, "missing": 2}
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


def restart(here, noon_s, day):
    """A node stores its log when it stops, and scans when it starts. No day ends between two steps."""
    here.stop()
    here.start_ahead(noon_s + day * DAY_S)
    here.run_worker("stored-bytes")


def plan(here):
    """Returns the savings of each bucket, and their additions to its risk budget."""
    for name in COPIES:
        here.cli("tier", "bucket", name)
    eventually(lambda: here.attempt("tier", "plan").returncode == 0, "a plan")

    ledgers = here.cli("savings")["buckets"]
    savings = {name: ledger["all_hot"] - ledger["paid"] for name, ledger in ledgers.items()}
    tierings = {name: here.cli("tier", "bucket", name) for name in COPIES}
    return savings, {name: one["allowed_nano_usd"] - one["budget_nano_usd"] for name, one in tierings.items()}


def check_close(amount, expected, slack, what):
    check(abs(amount - expected) <= slack, f"{what}: {amount}, not {expected:.0f}")


def lose_largest_file(here):
    files = [path for path in find(here.folder, "cold/**/*") if path.is_file()]
    max(files, key=lambda path: path.stat().st_size).unlink()
    here.refuses("verify", saying=["dangling"])


def lose_cold_disk(here):
    here.stop()
    shutil.rmtree(pathlib.Path(here.folder, "cold"))
    config = pathlib.Path(here.nodes[0].config)
    config.write_text(config.read_text().replace(COLD_DISK, ""))

    here.start()
    here.cli("backend", "remove", "cold@1", "--lost", "--accept-loss", len(COPIES))


def disk_savings(case):
    """Cold disks save what scans have found, also after a change of copies, a lost move, and lost bytes."""
    here = two_hot_disks_and_a_cold_one(case)
    noon_s = (DAY_S // 2 - int(time.time())) % DAY_S
    steady_day = 2 * HOT_DAY - COLD_DAY

    for name, count in COPIES.items():
        here.s3.create_bucket(Bucket=name)
        here.cli("bucket", "copies", name, count)
        Bucket(here.s3, name).write("a", payload(SIZE + MIB if name == "missing" else SIZE))
        move(here, name, "cold")
    restart(here, noon_s, 0)

    move(here, "returned", "hot")
    here.kill()
    here.start()

    restart(here, noon_s, DAYS)
    here.cli("bucket", "copies", "raised", 2)
    move(here, "returned", "cold")

    savings, budgets = plan(here)
    for name, day in {"steady": steady_day, "raised": HOT_DAY - COLD_DAY, "returned": 0}.items():
        check_close(savings[name], DAYS * day, SLACK_DAYS * steady_day, f"the savings of {name}")
        check_close(budgets[name], 0, 2 * steady_day, f"the budget of {name} from days without scans")

    lose_largest_file(here)
    for day in (1, 2):
        restart(here, noon_s, DAYS + day)
    later = plan(here)[1]
    check_close(later["steady"] - budgets["steady"], 2 * steady_day, steady_day / 4, "the budget from two days")
    check(later["missing"] <= budgets["missing"], f"missing bytes add to the budget: {budgets}, then {later}")

    lose_cold_disk(here)
    restart(here, noon_s, 2 * DAYS)
    check_close(plan(here)[0]["steady"], (DAYS + 2) * steady_day, SLACK_DAYS * steady_day, "the savings of a lost disk")
