"""Reads lifecycle files of Amazon, Azure and Google as the providers document them, and says which of them a provider would refuse."""

import dataclasses
import math

SMALL_BYTES = 128 * 1024
TAKE_SMALL_OBJECTS = ("GLACIER", "DEEP_ARCHIVE")
AZURE_ACTIONS = {"tierToCool": "Cool", "tierToCold": "Cold", "tierToArchive": "Archive", "delete": None}
AMAZON_RULES_MAX, AZURE_RULES_MAX, AZURE_PREFIXES_MAX, GOOGLE_PREFIXES_MAX = 1000, 100, 10, 50


@dataclasses.dataclass(frozen=True)
class Step:
    """One action of a rule. Without a storage class it deletes."""

    prefix: str
    days: int
    storage_class: str | None
    larger_than: int | None = None
    smaller_than: float = math.inf
    # The provider's own limit, where the rule names no size.
    bytes_min: int = 0

    def takes(self, key, size):
        is_large_enough = size >= self.bytes_min and (self.larger_than is None or size > self.larger_than)
        return key.startswith(self.prefix) and is_large_enough and size < self.smaller_than


def configurations(document):
    """The configurations in a file by bucket. That of `None` is for every bucket."""
    if not document:
        return {}
    is_one = any(isinstance(document.get(word), list) for word in ("Rules", "rules", "rule")) or "rule" in document.get("lifecycle", {})
    return {None: document} if is_one else document


def steps(document, bucket):
    """What a file does in this bucket."""
    found = configurations(document)
    own = found.get(bucket, found.get(None))
    if own is None:
        return []
    if "Rules" in own:
        return list(amazon(own))
    return list(azure(own, bucket) if "rules" in own else google(own))


def amazon(configuration):
    varies = configuration.get("TransitionDefaultMinimumObjectSize") == "varies_by_storage_class"
    for rule in configuration["Rules"]:
        if rule["Status"] != "Enabled":
            continue
        chosen = rule.get("Filter", {})
        chosen = chosen.get("And", chosen)
        prefix = chosen.get("Prefix", rule.get("Prefix", ""))
        sizes = chosen.get("ObjectSizeGreaterThan"), chosen.get("ObjectSizeLessThan", math.inf)
        for move in rule.get("Transitions", []):
            takes_small = sizes != (None, math.inf) or (varies and move["StorageClass"] in TAKE_SMALL_OBJECTS)
            yield Step(prefix, move["Days"], move["StorageClass"], *sizes, 0 if takes_small else SMALL_BYTES)
        if "Days" in rule.get("Expiration", {}):
            yield Step(prefix, rule["Expiration"]["Days"], None, *sizes)


def azure(configuration, container):
    for rule in configuration["rules"]:
        if not rule.get("enabled", True):
            continue
        for match in rule["definition"]["filters"].get("prefixMatch") or [f"{container}/"]:
            name, slash, prefix = match.partition("/")
            if name == container or (not slash and container.startswith(name)):
                for action, when in rule["definition"]["actions"].get("baseBlob", {}).items():
                    yield Step(prefix, when["daysAfterModificationGreaterThan"], AZURE_ACTIONS[action])


def google(configuration):
    for rule in configuration.get("lifecycle", configuration)["rule"]:
        action, condition = rule["action"], rule["condition"]
        if action["type"] in ("SetStorageClass", "Delete") and "age" in condition and condition.get("isLive", True):
            for prefix in condition.get("matchesPrefix") or [""]:
                yield Step(prefix, condition["age"], action.get("storageClass"))


def refusals(document, book):
    """Why the provider would not take this file."""
    for own in configurations(document).values():
        if "Rules" in own:
            yield from amazon_refusals(own["Rules"], book)
        elif "rules" in own:
            if len(own["rules"]) > AZURE_RULES_MAX:
                yield f"{len(own['rules'])} rules"
            if any(len(rule["definition"]["filters"].get("prefixMatch", [])) > AZURE_PREFIXES_MAX for rule in own["rules"]):
                yield f"more than {AZURE_PREFIXES_MAX} prefixes in a rule"
        elif (count := len({step.prefix for step in google(own)} - {""})) > GOOGLE_PREFIXES_MAX:
            yield f"{count} prefixes"


def amazon_refusals(rules, book):
    if len(rules) > AMAZON_RULES_MAX:
        yield f"{len(rules)} rules"
    if any("Prefix" in rule for rule in rules) and any("Filter" in rule for rule in rules):
        yield "Prefix beside Filter"
    names = [rule["ID"] for rule in rules if "ID" in rule]
    if len(set(names)) < len(names):
        yield "two rules with one ID"
    for rule in rules:
        moves = sorted((move["Days"], move["StorageClass"]) for move in rule.get("Transitions", []))
        if any(name == "STANDARD_IA" and days < 30 for days, name in moves):
            yield "STANDARD_IA before 30 days"
        if any(later - days < book.tiers[name].stay_days for (days, name), (later, _) in zip(moves, moves[1:])):
            yield f"a rule that moves on within a minimum stay: {moves}"
        if moves and rule.get("Expiration", {}).get("Days", math.inf) <= moves[-1][0]:
            yield "a rule that deletes no later than it moves"
