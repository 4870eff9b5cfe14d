"""The years that `months` cuts: their logs and objects, and the files of each cut. All is kept in a folder for the next run."""

import dataclasses
import os
import pickle
import random

import files
import kinds
import program
from prices import DAY, Lifecycle

MONTH_DAYS = 30.4375
SCENARIOS = ["plain", "crawler", "regime-change", "cold-turns-hot", "adversarial", "shuffled"]
# Each was in use before the year began.
OWN = {
    "lake": lambda dice: kinds.lake(dice, first=-200, parts=3),
    "backups": lambda dice: kinds.backups(dice, first=-400, hosts=3, monthly_days=365),
    "photo-site": lambda dice: kinds.photos(dice, first=-300, a_day=3),
    "log-archive": lambda dice: kinds.log_archive(dice, first=-400),
}
STEADY = ["plain", *OWN]


@dataclasses.dataclass
class Year:
    folder: str
    objects: list
    end: int

    def cut(self, months_left):
        """The midnight from which this many months are left, as near as whole days come."""
        return self.end - round(months_left * MONTH_DAYS) * DAY

    def options(self, months_left):
        """The log up to the cut, and the inventory of that day."""
        return ["--log", self.path("log", months_left), "--inventory", self.path("inventory", months_left)]

    def path(self, what, months_left):
        return os.path.join(self.folder, f"{what}-{12 - months_left:02}.csv")


def names(args):
    traces = sorted(os.listdir(args.traces)) if args.traces else []
    return [*SCENARIOS, *OWN, *(name for name in traces if os.path.exists(os.path.join(args.traces, name, "log.csv")))]


def year(args, book, name):
    label = f"{name}-{args.objects}-{args.seed}" if name in SCENARIOS else f"{name}-{args.seed}" if name in OWN else name
    folder = os.path.join(args.dir, label)
    kept = os.path.join(folder, "objects.pickle")
    if os.path.exists(kept):
        with open(kept, "rb") as file:
            return Year(folder, *pickle.load(file))
    os.makedirs(folder, exist_ok=True)
    log, objects = history(args, name, folder)
    found = Year(folder, objects, files.span(log)[1])
    log = [event for event in log if event.at >= found.end - 365 * DAY]
    for left in range(12):
        program.write(found.path("log", left), files.table(event for event in log if event.at < found.cut(left)))
        program.write(found.path("inventory", left), files.inventory(book, objects, found.cut(left), Lifecycle()))
    with open(kept, "wb") as file:
        pickle.dump((found.objects, found.end), file)
    return found


def history(args, name, folder):
    """The log and the objects of a scenario, of a kind of our own, or of a trace."""
    if name in OWN:
        objects = OWN[name](random.Random(f"{name} {args.seed}"))
        return files.events(objects), objects
    if name in SCENARIOS:
        path, listed = os.path.join(folder, "generated.csv"), []
        options = ["--objects", args.objects, "--days", 365, "--seed", args.seed, "--scenario", name, "--output", path]
        program.command(args.bin, "generate-trace", *options)
    else:
        path, listed = os.path.join(args.traces, name, "log.csv"), files.read_inventory(os.path.join(args.traces, name, "inventory.csv"))
    log = files.read_table(path)
    return log, files.objects_of(log, listed)
