"""Two months of three buckets, a day at a time. The saving is worked out from the store's own listings and requests."""

import calendar
import collections
import pathlib
import random
import time

import stores
from amazon import DAY_S, LOGS, SMALL_BYTES, Amazon, Bucket, Object
from harness import check
from savings import go_live, status, travel

DAYS, LOGGED_DAYS, YEAR_DAYS = 60, 120, 365
# A node that does not lead yet looks again after a minute.
PLAN_BEGINS_MAX_S = 120
# In dollars, from Amazon's price list for us-east-1: a gigabyte for a month and once read; one GET, PUT and transition.
Prices = collections.namedtuple("Prices", "storage retrieval get put transition")
PRICES = {
    "STANDARD": Prices(0.023, 0, 0.4e-6, 5e-6, 0),
    "STANDARD_IA": Prices(0.0125, 0.01, 1e-6, 10e-6, 10e-6),
    "GLACIER_IR": Prices(0.004, 0.03, 10e-6, 20e-6, 20e-6),
    "INTELLIGENT_TIERING": Prices(0.023, 0, 0.4e-6, 5e-6, 10e-6),
}
MONITORING, TAG_MONTH = 2.5e-6, 1e-6
# A folder, its share of the objects, and the chance that one of them is read on a day.
FOLDERS = [("raw", 0.55, 0), ("exports", 0.25, 0.0005), ("reports", 0.12, 0.01), ("site", 0.08, 0.5)]
OWN_RULES = [{"ID": "cool", "Status": "Enabled", "Filter": {"Prefix": "raw/"}, "Transitions": [{"Days": 30, "StorageClass": "STANDARD_IA"}]}]


class Company:
    """A bucket, its readers, and two bills of it: as it is, and as it would be if nobody had moved anything."""

    def __init__(self, store, name, count, dice, class_of):
        self.store, self.name, self.dice, self.bucket, self.chances = store, name, dice, Bucket(), {}
        store.buckets[name] = self.bucket
        for folder, share, chance in FOLDERS:
            for number in range(int(count * share)):
                key = f"{folder}/{number % 7}/{number}.bin"
                self.bucket.put(key, Object(int(dice.lognormvariate(16, 1.5)), store.now_s() - dice.randrange(150, 900) * DAY_S, class_of(key)))
                if chance:
                    self.chances[key] = chance
        self.homes = {key: one.storage_class for key, one in self.bucket.objects.items()}
        self.used_s, self.entered_s, self.saved, self.month_saves = {}, {}, 0.0, 0.0

    def draw_reads(self, at_s):
        keys = [key for key, chance in self.chances.items() if self.dice.random() < chance]
        self.used_s.update(dict.fromkeys(keys, at_s))
        return keys

    def read(self, at_s):
        keys = self.draw_reads(at_s)
        for key in keys:
            self.store.read(self.name, key, at_s)
        return keys

    def take_stock(self, at_s):
        """Finds what a month of storage saves in the present classes. In Intelligent-Tiering that depends on the day."""
        self.month_saves = 0.0
        for key, one in self.bucket.objects.items():
            self.month_saves -= len(one.tags) * TAG_MONTH
            if one.storage_class != self.homes[key]:
                self.month_saves += (PRICES[self.homes[key]].storage - PRICES[one.storage_class].storage) * one.size / 2**30
                if one.storage_class == "INTELLIGENT_TIERING":
                    self.entered_s.setdefault(key, at_s)

    def bill_day(self, at_s, reads):
        month, frequent = 1 / calendar.monthrange(*time.gmtime(at_s)[:2])[1], PRICES["INTELLIGENT_TIERING"].storage
        self.saved += self.month_saves * month
        for key, entered_s in self.entered_s.items():
            size, idle_days = self.bucket.objects[key].size, (at_s - max(self.used_s.get(key, 0), entered_s)) / DAY_S
            rate = 0.004 if idle_days >= 90 else 0.0125 if idle_days >= 30 else frequent
            self.saved += ((frequent - rate) * size / 2**30 - MONITORING * (size >= SMALL_BYTES)) * month
        for key in reads:
            one, home = self.bucket.objects[key], PRICES[self.homes[key]]
            self.saved -= (PRICES[one.storage_class].retrieval - home.retrieval) * one.size / 2**30 + PRICES[one.storage_class].get - home.get

    def requests(self, since):
        """What the cluster's requests and the transitions have cost."""
        own = [(kind, PRICES[its]) for _, name, key, kind, its in self.store.requests[since:] if name == self.name or (name == LOGS and key.startswith(self.name))]
        by_kind = {"read": lambda _: 0, "transition": lambda prices: prices.transition, "list": lambda prices: prices.put, "DELETE": lambda _: 0, "PUT": lambda prices: prices.put}
        return sum(by_kind.get(kind.split()[0], lambda prices: prices.get)(prices) for kind, prices in own)


def pass_night(here, store, midnight_s):
    """The node plans by itself an hour after midnight, when the store has carried out its rules."""
    travel(here, store, midnight_s + 3_600)
    deadline = time.monotonic() + here.command_max_s + PLAN_BEGINS_MAX_S
    # `adopt status` would send requests to the store, which the bill counts.
    planned = f'"tiering plan completed","until":{midnight_s}'
    while not any(planned in log.read_text() for log in pathlib.Path(here.folder).glob("*.log")):
        check(time.monotonic() < deadline, "no plan was made")
        time.sleep(0.5)


def two_months(case):
    """Direct readers, rules of its own, Intelligent-Tiering: the ledger and the promise hold against the store's own bill."""
    store, dice, count = Amazon(case), random.Random(1), case.args.objects
    # The pauses before retries would lengthen the longest case.
    store.failing_share = 0
    classes = {
        "direct": lambda _: "STANDARD",
        "ruled": lambda key: "STANDARD_IA" if key.startswith("raw/") else "STANDARD",
        "automatic": lambda key: "STANDARD" if key.startswith("exports/") else "INTELLIGENT_TIERING",
    }
    companies = [Company(store, name, count, dice, class_of) for name, class_of in classes.items()]
    store.buckets["ruled"].rules = list(OWN_RULES)
    first_s = (store.now_s() // DAY_S + 1) * DAY_S
    for at_s in range(first_s - LOGGED_DAYS * DAY_S + DAY_S // 2, first_s, DAY_S):
        [company.read(at_s) for company in companies]
        store.deliver_logs(at_s)
    here = case.region("here")
    # A plan sends several requests for each object that it moves.
    here.command_max_s += count / 20
    began, promised = len(store.requests), {}
    for company in companies:
        here.cli(*stores.adopt_line(here, store.endpoint, "--prices", "aws-us-east-1", "--log", f"s3://{LOGS}/{company.name}/", bucket=company.name, name=company.name))
    pass_night(here, store, first_s)
    for company in companies:
        promised[company.name] = status(here, company.name)["saving"]["year_saving_nano_usd"] / 1e9
        go_live(here, company.bucket, company.name, "100000usd")
    here.cli("learner", "run")
    for day in range(DAYS):
        # The first nights decide. Later ones are spaced out, to keep this short.
        if day in (*range(1, DAYS, case.args.plan_every), DAYS - 1):
            pass_night(here, store, first_s + day * DAY_S)
        store.ahead_s = first_s + day * DAY_S + DAY_S // 2 - int(time.time())
        store.night()
        for company in companies:
            company.take_stock(store.now_s())
            company.bill_day(store.now_s(), company.read(store.now_s()))
        store.deliver_logs(store.now_s())
    wrong = []
    for company in companies:
        told, fees = status(here, company.name), company.requests(began)
        check(not told["problems"], f"{told['problems']}")
        billed, ledger = company.saved - fees, told["saving"]["saved_nano_usd"] / 1e9
        # The rest of the year, with the same readers and no further move.
        for at_s in range(store.now_s() + DAY_S, first_s + YEAR_DAYS * DAY_S, DAY_S):
            company.bill_day(at_s, company.draw_reads(at_s))
        year = company.saved - fees - told["saving"]["listing_nano_usd"] / 1e9 * (YEAR_DAYS - DAYS)
        figures = f"{company.name}: two months saved ${billed:.4f}, the ledger says ${ledger:.4f}; a year saves ${year:.4f}, promised were ${promised[company.name]:.4f}"
        print(figures, told["saving"]["moved"], flush=True)
        if not (billed > 0 and abs(ledger / billed - 1) < 0.1 and abs(promised[company.name] / year - 1) < 0.1):
            wrong.append(figures)
    check(not wrong, "\n".join(wrong))
