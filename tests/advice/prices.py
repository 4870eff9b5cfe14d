"""What objects cost under lifecycle rules, from the providers' documented rules alone: it shares no code with the program.

A month's price is spread over the seconds of that calendar month. A rule of N days acts at the first midnight (UTC) at or after
creation + N days, and on older objects at the first midnight at which it is in force. Of the rules that are due, one that deletes wins,
then the coldest class; nothing moves back. A move pays the fee of the new class and the rest of the minimum stay in the old one.
"""

import bisect
import calendar
import collections
import dataclasses
import functools
import math
import time

import rules

DAY = 86_400
ALWAYS = 0


@dataclasses.dataclass
class Object:
    """One version of a key. `reads` has times and bytes, in order. `ended` is when a client deleted or overwrote it."""

    bucket: str
    key: str
    size: int
    born: int
    reads: list = dataclasses.field(default_factory=list)
    ended: float = math.inf
    storage_class: str | None = None


@dataclasses.dataclass
class Bill:
    """Dollars. `owed` is the rest of the minimum stays of what is alive at the end, and is no part of `total`."""

    total: float = 0.0
    owed: float = 0.0
    restores: int = 0


def midnight_from(at):
    return -(-at // DAY) * DAY


@functools.cache
def month_of(day):
    date = time.gmtime(day * DAY)
    length = calendar.monthrange(date.tm_year, date.tm_mon)[1] * DAY
    return (date.tm_year - 2025) * 12 + date.tm_mon, (day - date.tm_mday + 1) * DAY, length


def months(start, end):
    """The calendar months between two times."""
    if end <= start:
        return 0.0
    (first, first_start, first_length), (last, last_start, last_length) = month_of(int(start // DAY)), month_of(int(end // DAY))
    return last - first + (end - last_start) / last_length - (start - first_start) / first_length


class Lifecycle:
    """Rules over time: pairs of a time and the file that is in force from then on, in place of the one before."""

    def __init__(self, *files):
        self.files = files
        self.by_bucket = {}

    def periods(self, bucket):
        if bucket not in self.by_bucket:
            ends = [since for since, _ in self.files[1:]] + [math.inf]
            self.by_bucket[bucket] = [(since, end, rules.steps(file, bucket)) for (since, file), end in zip(self.files, ends)]
        return self.by_bucket[bucket]

    def stays(self, book, item):
        """Where an object is in its life: a list of class, arrival and departure."""
        due = collections.defaultdict(list)
        for since, until, steps in self.periods(item.bucket):
            for step in steps:
                if step.takes(item.key, item.size):
                    at = midnight_from(max(item.born + max(step.days * DAY, 1), since))
                    if at < until and at <= item.ended:
                        due[at].append(step.storage_class)
        tier, arrived, found = book.tiers.get(item.storage_class, book.hot), item.born, []
        for at in sorted(due):
            if None in due[at]:
                return found + [(tier, arrived, at)]
            coldest = max((book.tiers[name] for name in due[at]), key=lambda each: each.coldness)
            if coldest.coldness > tier.coldness:
                found.append((tier, arrived, at))
                tier, arrived = coldest, at
        return found + [(tier, arrived, item.ended)]


def bill(book, objects, start, end, lifecycle=None):
    """What the objects cost from `start` to `end`."""
    lifecycle, found = lifecycle or Lifecycle(), Bill()
    for item in objects:
        if item.born >= end or item.ended < start:
            continue
        stays = lifecycle.stays(book, item)
        for place, (tier, arrived, left) in enumerate(stays):
            if arrived >= end or left < start:
                continue
            if arrived >= start:
                found.total += tier.transition if place else tier.put
            # A read in the second of a DELETE came before it; one in the second of a move comes after it.
            is_last = place == len(stays) - 1
            charge_stay(found, tier, item, arrived, max(arrived, start), min(left, end), min(left + is_last, end))
            rest = tier.month(item.size) * months(min(left, end), arrived + tier.stay_days * DAY)
            if left < end:
                found.total += rest
            else:
                found.owed += rest
    return found


def charge_stay(found, tier, item, arrived, start, end, reads_end):
    """Charges storage and reads in one class."""
    first, last = bisect.bisect_left(item.reads, (start,)), bisect.bisect_left(item.reads, (reads_end,))
    found.total += (last - first) * tier.get
    if tier.retrieval:
        found.total += tier.retrieval * sum(sent for _, sent in item.reads[first:last])
    if tier.native and item.size >= tier.native["bytes_min"]:
        found.total += self_tiering(tier, item, [arrived] + [at for at, _ in item.reads[:last] if at >= arrived], start, end)
    else:
        found.total += tier.month(item.size) * months(start, end)
    if tier.restore:
        copy_until = 0
        for at, _ in item.reads[first:last]:
            if at >= copy_until:
                copy_until = midnight_from(at + DAY)
                found.total += tier.restoring(item.size) + item.size * tier.hot_storage * months(at, min(copy_until, end))
                found.restores += 1


def self_tiering(tier, item, touches, start, end):
    """Storage and monitoring in Intelligent-Tiering, whose price falls with the time since the object came or was read."""
    steps = [(0, tier.storage)] + [(step["idle_days"] * DAY, float(step["storage_gb_month"]) / 2**30) for step in tier.native["steps"]]
    cost = float(tier.native["monitoring_1000_month"]) / 1000 * months(start, end)
    for touched, again in zip(touches, touches[1:] + [end]):
        for (idle, price), (next_idle, _) in zip(steps, steps[1:] + [(math.inf, 0)]):
            cost += item.size * price * months(max(touched + idle, start), min(touched + next_idle, again, end))
    return cost
