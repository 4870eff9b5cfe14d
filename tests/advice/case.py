"""One made-up bucket before the program: writes its files, and holds the answer to what must be true of every answer."""

import json
import os
import random

import books
import files
import prices
import program
import rules
from prices import ALWAYS, Lifecycle
from program import NANO

HALF_A_CENT = 0.005


class Case:
    """Collects all that is wrong, so that one fault does not hide the next."""

    def __init__(self, args, folder, name, number):
        self.args, self.folder, self.number = args, folder, number
        self.dice = random.Random(f"{name} {number} {args.seed}")
        self.book = books.book(books.AMAZON)
        self.faults = []
        self.result = self.file = None

    def pick(self, *choices):
        """Another choice for each of the buckets of a kind."""
        return choices[self.number % len(choices)]

    def use(self, book):
        self.book = books.book(book)

    def write(self, name, text):
        return program.write(os.path.join(self.folder, name), text)

    def check(self, is_true, fault):
        if not is_true:
            self.faults.append(fault)

    def equal(self, what, nanousd, dollars, within=HALF_A_CENT):
        if nanousd is None:
            self.faults.append(f"{what} is not told")
        else:
            self.check(abs(nanousd * NANO - dollars) < within, f"{what} is ${nanousd * NANO:.5f}, not ${dollars:.5f}")

    def besides(self, what, dollars, within=HALF_A_CENT, **figures):
        """Checks a line of what is not in `today`, and returns it."""
        line = next((line for line in self.result.get("besides", []) if line["what"] == what), {})
        self.equal(what, line.get("total_nanousd"), dollars, within)
        for name, right in figures.items():
            self.check(not line or line[name] == right, f"{name} of {what} is {line.get(name)}, not {right}")
        return line

    def moves(self, bucket, key, size):
        """The steps of the written file that would move such an object."""
        return [step for step in rules.steps(self.file, bucket) if step.storage_class and step.takes(key, size)]

    def simulate(self, objects, log=None, form=files.table, present=None, inventory=None, options=()):
        """Checks today's bill, the written file and its promise. `inventory` is a text, or `True` for one of the last day."""
        log = log or files.events(objects)
        start, end = files.span(log)
        before = Lifecycle((ALWAYS, present))
        self.write("log/log.csv" if form is files.table else "log/log", form(log))
        options = ["--log", os.path.join(self.folder, "log"), "--prices", self.book.name, "--policies", self.args.policies, *options]
        if inventory:
            text = files.inventory(self.book, objects, end, before) if inventory is True else inventory
            options += ["--inventory", self.write("inventory.csv", text)]
        named = ["--lifecycle", self.write("present.json", json.dumps(present))] if present else []
        written = os.path.join(self.folder, "rules.json")
        self.result, self.file = program.advise(self.args.bin, written, *options, *named)

        today = prices.bill(self.book, objects, start, end, before)
        advised = prices.bill(self.book, objects, start, end, Lifecycle((ALWAYS, present), (start, self.file or present)))
        self.equal("today", self.result["today"]["total_nanousd"], today.total)
        self.equal("the saving of the file", self.result.get("rules_saving_nanousd"), today.total - advised.total)
        self.check(advised.total < today.total + HALF_A_CENT, f"the file costs ${advised.total:.2f}, and today ${today.total:.2f}")
        self.faults += [f"the provider refuses {why}" for why in rules.refusals(self.file, self.book)]
        self.check_told({item.bucket for item in objects}, present)
        if self.file:
            self.check_fed_back(written, options)
        return today, advised

    def check_told(self, buckets, present):
        """What is told is what is new in the file, and what the present rules delete is still deleted."""
        steps = lambda file: {(name, s.prefix, s.larger_than, s.days, s.storage_class) for name in buckets for s in rules.steps(file, name)}
        old, written = steps(present), steps(self.file or present)
        deleting = lambda found: {step for step in found if step[-1] is None}
        self.check(deleting(old) == deleting(written), f"the file deletes {deleting(written)}, the present rules {deleting(old)}")
        if "rules" not in self.result:
            self.faults.append("the rules are not told")
            return
        told = {
            (rule["bucket"], rule["prefix"], rule.get("larger_than"), move["days"], move["storage_class"])
            for rule in self.result["rules"] for move in rule["transitions"]
        }
        self.check(told <= written, f"told but not written: {list(told - written)[:3]}")
        self.check(written - old <= told, f"written but not told: {list(written - old - told)[:3]}")

    def check_fed_back(self, written, options):
        try:
            result, again = program.advise(self.args.bin, os.path.join(self.folder, "again.json"), *options, "--lifecycle", written)
        except program.Refused as error:
            self.faults.append(f"fed back, the file is refused: {error}")
            return
        self.check(again == self.file, "fed back, the file changes")
        self.check(not result.get("rules"), f"fed back, there are new rules: {result.get('rules', [])[:1]}")
        self.equal("fed back, the saving", result.get("rules_saving_nanousd", 0), 0)
