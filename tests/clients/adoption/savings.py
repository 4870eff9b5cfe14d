"""Cases about money: plans tag objects, and the store's own rules move them."""

import copy
import glob
import gzip
import itertools
import json
import os
import random
import subprocess
import threading
import time
import types
import urllib.parse

import stores
from amazon import DAY_S, LOGS, Amazon, Bucket, Object, error, moment
from case import client, equal, eventually
from harness import check
from stores import HERE, THERE

TAG = "vaultaire-class"
GIGABYTE = 1 << 30
LOGGED_DAYS = 120
ODD = ["dead/a b+c%41", "dead/ü&<>", "dead/d//e"]
OWN_RULES = [
    {"ID": "scratch", "Status": "Enabled", "Filter": {"Prefix": "scratch/"}, "Expiration": {"Days": 500}},
    {"ID": "a&b", "Status": "Disabled", "Filter": {"And": {"Prefix": "x", "Tags": [{"Key": "k", "Value": "v"}]}}, "Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]},
]


def filled(case, dead=40, has_versions=False):
    """A store whose bucket has objects that nobody reads, others that are read each day, and some that must stay."""
    store, bucket = Amazon(case), Bucket()
    store.buckets[THERE], bucket.rules, bucket.has_versions = bucket, list(OWN_RULES), has_versions
    old_s = store.now_s() - 400 * DAY_S
    for key in [*ODD, *(f"dead/{number}" for number in range(dead - len(ODD))), *(f"busy/{number}" for number in range(10)), "scratch/old"]:
        bucket.put(key, Object(GIGABYTE, old_s))
    bucket.put("dead/own-tags", Object(GIGABYTE, old_s, tags={"team": "blue"}))
    bucket.put("dead/small", Object(100_000, old_s))
    bucket.put("dead/young", Object(GIGABYTE, store.now_s() - 20 * DAY_S))
    bucket.put("dead/automatic", Object(GIGABYTE, old_s, "INTELLIGENT_TIERING"))
    bucket.put("dead/archived", Object(GIGABYTE, old_s, "DEEP_ARCHIVE"))
    for at_s in range(store.now_s() - LOGGED_DAYS * DAY_S, store.now_s() + 1, DAY_S):
        for number in range(10):
            store.read(THERE, f"busy/{number}", at_s)
        store.deliver_logs(at_s)
    return store, bucket


def watching(case, store, *more, mode="read-only", **options):
    here = case.region("here", **options)
    here.cli(*stores.adopt_line(here, store.endpoint, "--mode", mode, "--prices", "aws-us-east-1", "--log", f"s3://{LOGS}/{THERE}/", *more))
    return here


def status(here, name=HERE):
    return json.loads(here.attempt("adopt", "status", name).stdout)["buckets"][0]


def plan(here, *problem):
    """Plans at once. Returns the saving, and checks that nothing is wrong, or one thing with these words."""
    here.attempt("learner", "run")
    told = status(here)
    check(len(told["problems"]) == bool(problem) and all(word in told["problems"][0] for word in problem), f"{told['problems']}, expected {problem}")
    return told["saving"]


def go_live(here, bucket, name=HERE, risk="1000usd"):
    bucket.rules = here.cli("adopt", "rule", name)["LifecycleConfiguration"]["Rules"]
    here.cli("bucket", "tiering", name, "--live", "--risk", risk)


def travel(here, store, to_s):
    """Starts a cluster of one node again at a later time, which the store has reached too."""
    here.stop()
    store.ahead_s = to_s - int(time.time())
    store.night()
    here.start_ahead(store.ahead_s)


def tagged(bucket):
    return {key for key, one in [*bucket.objects.items(), *bucket.former.items()] if TAG in one.tags}


def writes(store):
    return {kind for _, _, _, kind, _ in store.requests if kind.startswith(("PUT", "DELETE"))}


def apart_from_classes(bucket):
    return {key: (one.etag, one.modified_s, one.version, one.tags) for key, one in bucket.objects.items()}


def in_place(case):
    """A bucket is watched, saves by tags and rules, and is given back with nothing changed but classes."""
    store, bucket = filled(case)
    before, here = copy.deepcopy(apart_from_classes(bucket)), watching(case, store)
    watched = plan(here)
    equal(watched["staying"], {"small": 1, "young": 1, "automatic": 1, "archived": 1, "own_rules": 1}, "what would stay")
    equal((watched["objects"], watched["planned_objects"], watched["direct_share"]), (len(before), 41, 1.0), "what would move")
    check(0.8 < watched["year_saving_nano_usd"] / (41 * 12 * 19e6) < 1, f"the saving of 41 gigabytes: {watched}")
    check("would move" in text(here, "explain", f"s3://{HERE}/dead/1"), "the plan for a watched object")
    here.refuses("bucket", "tiering", HERE, "--live", saying=[f"vaultaire adopt rule {HERE}"])
    here.refuses("bucket", "tiering", HERE, "--tiers", "DEEP_ARCHIVE", saying=["GLACIER_IR"])
    equal(writes(store), set(), "what a watched bucket's store was sent")
    rules = here.cli("adopt", "rule", HERE)
    equal((rules["LifecycleConfiguration"]["Rules"][:2], rules["TransitionDefaultMinimumObjectSize"]), (OWN_RULES, "all_storage_classes_128K"), "the present rules")
    # Amazon's own model of the request accepts the file, and so does a real store.
    moto = stores.moto(case)
    case.aws(types.SimpleNamespace(name="moto", endpoint=moto.endpoint)).api("put-bucket-lifecycle-configuration", "--cli-input-json", f"file://{here.file('rules.json', json.dumps(rules))}")
    equal(len(moto.s3.get_bucket_lifecycle_configuration(Bucket=THERE)["Rules"]), 5, "the rules at moto")

    # Each of these moves risks $0.13.
    go_live(here, bucket, risk="2usd")
    check(10 < plan(here)["staying"]["tagged"] == len(tagged(bucket)) <= 15, f"the budget allows 15 tags: {tagged(bucket)}")
    plan(here)
    check(len(tagged(bucket)) <= 15 and here.cli("bucket", "tiering", HERE)["risked_nano_usd"] <= 2e9, "a second plan spends the budget again")
    go_live(here, bucket)
    plan(here)
    equal(tagged(bucket), {key for key in bucket.objects if key in ODD or key[5:].isdigit() and key.startswith("dead")}, "what is tagged")
    equal(here.cli("explain", f"s3://{HERE}/dead/1")["moves_to"], "GLACIER_IR", "a tagged object")
    here.refuses("bucket", "tiering", HERE, "--off", saying=["--shadow"])
    store.night()
    moved = plan(here)
    equal((moved["moved"], moved["staying"]["own_tags"], tagged(bucket)), ({"GLACIER_IR": 40}, 1, set()), "after the store's night")
    explained = here.cli("explain", f"s3://{HERE}/{ODD[0]}")
    equal((explained["tiers"], explained["planned"]["to"]), (["GLACIER_IR"], "GLACIER_IR"), "a moved object")
    check("younger than 30 days" in text(here, "explain", f"s3://{HERE}/dead/young"), "why an object stays")
    ledger = here.cli("savings", "--bucket", HERE)
    equal([tier["objects"] for tier in ledger["tiers"] if tier["tier"] == "GLACIER_IR"], [40], "the ledger")
    asked = len(store.requests)
    plan(here)
    equal({kind for _, name, _, kind, _ in store.requests[asked:] if name == THERE and "tagging" in kind}, set(), "a plan with nothing to do")

    bucket.put("dead/late", Object(GIGABYTE, store.now_s() - 99 * DAY_S))
    before["dead/late"] = copy.deepcopy(apart_from_classes(bucket)["dead/late"])
    plan(here)
    equal(tagged(bucket), {"dead/late"}, "a tag that is open")
    store.before = lambda *_: error(503, "ServiceUnavailable")
    here.refuses("unadopt", HERE, saying=["--keep-tags", "still served"])
    store.before = lambda *_: None
    equal(here.cli("unadopt", HERE)["removed_tags"], 1, "the tags that were taken off")
    equal(apart_from_classes(bucket), before, "keys, ETags, dates and tags")
    equal(writes(store), {"PUT tagging", "DELETE tagging"}, "what the store was sent")
    for path in glob.glob(os.path.join(here.data_dir, "learner", "*")):
        with open(path, "rb") as file:
            check(b"dead/" not in (content := file.read()) and b"busy/" not in content, f"{path} shows names")


def text(here, *line):
    """What a command prints for people."""
    return subprocess.run([here.binary, *line, "--data-dir", here.data_dir], capture_output=True, text=True, check=True).stdout


def races(case):
    """Programs replace, delete and tag objects while plans do. Their tags stay, and what is new keeps none of a plan."""
    for has_versions in (False, True):
        store, bucket = filled(case, has_versions=has_versions)
        here = case.region(f"here-{has_versions}")
        here.cli(*stores.adopt_line(here, store.endpoint, "--prices", "aws-us-east-1", "--log", f"s3://{LOGS}"))

        def meddle(kind, _, key, store=store, bucket=bucket):
            if (kind, key) in [("HEAD", "dead/1"), ("PUT tagging", "dead/2")] and bucket.objects[key].size == GIGABYTE:
                bucket.put(key, Object(GIGABYTE + 1, store.now_s()))
            if (kind, key) == ("GET tagging", "dead/3") and key in bucket.objects:
                bucket.delete(key)

        store.before = meddle
        go_live(here, bucket)
        plan(here)
        check(not bucket.objects["dead/1"].tags and not bucket.objects["dead/2"].tags, "a new object has got a tag")
        bucket.objects["dead/4"].tags["team"] = "red"
        bucket.put("dead/5", Object(GIGABYTE, store.now_s()))
        store.night()
        equal(plan(here)["moved"], {"GLACIER_IR": 36}, "what has moved")
        equal((tagged(bucket), bucket.objects["dead/4"].tags), (set(), {"team": "red"}), "the tags of all versions")
        bucket.delete("dead/6")
        equal(plan(here)["moved"], {"GLACIER_IR": 35}, "after a deletion")


def crashes(case):
    """The node that plans is killed while it sets and removes tags, and two plan at once. No tag is forgotten, no budget exceeded."""
    store, bucket = filled(case, dead=300)
    before, here, dice = copy.deepcopy(apart_from_classes(bucket)), watching(case, store, count=3), random.Random(case.args.seed)
    plan(here)
    go_live(here, bucket, risk="20usd")
    runs = [threading.Thread(target=node.run, args=("learner", "run", "--data-dir", node.data_dir)) for node in here.nodes]
    [run.start() for run in runs], [run.join() for run in runs]
    check(100 < len(tagged(bucket)) <= 20 / 0.132, f"{len(tagged(bucket))} tags within a budget for 151")
    for risk, night in [("30usd", False), ("30usd", True), ("1000usd", False)]:
        go_live(here, bucket, risk=risk)
        night and store.night()
        count, fatal = itertools.count(), dice.randrange(1, 60)
        store.before = lambda kind, *_, count=count, fatal=fatal: here.kill() if "tagging" in kind and next(count) == fatal else None
        here.attempt("learner", "run")
        store.before = lambda *_: None
        check(next(count) > fatal, "the plan has ended before the kill")
        here.start()
    eventually(lambda: here.attempt("unadopt", HERE).returncode == 0, "giving the bucket back")
    equal(apart_from_classes(bucket), before, "keys, ETags, dates and tags")


def copy_up(case):
    """What is read again comes back up by a copy, but only where that was allowed, and never with the loss of an ACL."""
    store, bucket = filled(case)
    here = watching(case, store)
    here.refuses("adopt", HERE, "--copy-up", saying=["--mode shared"])
    go_live(here, bucket)
    plan(here)
    store.night()
    plan(here)
    bucket.objects["dead/2"].is_public = True
    for day, key in itertools.product(range(1, 4), ["dead/1", "dead/2"]):
        store.read(THERE, key, store.now_s() + day * DAY_S)
    store.read(THERE, "dead/3", store.now_s() + 3 * DAY_S)
    travel(here, store, store.now_s() + 4 * DAY_S)
    store.deliver_logs(store.now_s())
    plan(here)
    check("PUT" not in writes(store), "a copy that nobody has allowed")
    here.cli("adopt", HERE, "--mode", "shared", "--copy-up")
    plan(here)
    equal([bucket.objects[f"dead/{number}"].storage_class for number in (1, 2, 3)], ["STANDARD", "GLACIER_IR", "GLACIER_IR"], "the classes")
    equal(plan(here)["moved"], {"GLACIER_IR": 39}, "what stays below")


def deliver_inventory(store, bucket, age_days=1, source=THERE, form="CSV", configuration="all", prefix=""):
    at_s, folder = store.now_s() - age_days * DAY_S, f"lists/{source}/{configuration}"
    quote = urllib.parse.quote_plus
    rows = [f'"{source}","{quote(key)}","{one.size}","{moment(one.modified_s, "%Y-%m-%dT%H:%M:%S.000Z")}","{one.storage_class}"\n' for key, one in bucket.objects.items() if key.startswith(prefix)]
    files = [f"{folder}/data/{at_s}-{half}.csv.gz" for half in (0, 1)]
    for half, key in enumerate(files):
        store.deliver(key, gzip.compress("".join(rows[half::2]).encode()), at_s)
    manifest = {
        "sourceBucket": source, "destinationBucket": f"arn:aws:s3:::{LOGS}", "version": "2016-11-30", "creationTimestamp": f"{at_s}000", "fileFormat": form,
        "fileSchema": "Bucket, Key, Size, LastModifiedDate, StorageClass", "files": [{"key": key, "size": store.buckets[LOGS].objects[key].size, "MD5checksum": ""} for key in files],
    }
    store.deliver(f"{folder}/{moment(at_s, '%Y-%m-%dT%H-%MZ')}/manifest.json", json.dumps(manifest).encode(), at_s)


def sources(case):
    """Listings in ranges and S3 Inventory tell the same. Whatever is wrong with them, the log, the rules or the key stops new tags, and is named."""
    store, bucket = filled(case)
    for number in range(9_000):
        bucket.put(f"many/{number}", Object(number, store.now_s()))
    here = watching(case, store)
    first, lists = plan(here), lambda: sum(kind == "list" and name == THERE for _, name, _, kind, _ in store.requests)
    same = lambda saving: [saving[name] for name in ("objects", "size_bytes", "planned_objects", "staying")]  # noqa: E731
    equal((first["objects"], same(plan(here))), (len(bucket.objects), same(first)), "a listing in ranges")
    pages = itertools.count()
    store.before = lambda kind, name, _: error(403, "AccessDenied") if (kind, name) == ("list", THERE) and next(pages) == 3 else None
    equal(same(plan(here, "AccessDenied", "tier plan")), same(first), "after a listing that has failed")
    store.before = lambda *_: None

    here.refuses("adopt", HERE, "--inventory", "s3://missing/lists/", saying=["NoSuchBucket", "nothing was changed"])
    here.refuses("adopt", HERE, "--log", "logs", saying=["s3://"])
    here.refuses("adopt", HERE, "--nodes-in", "moon", saying=["other-region"])
    here.refuses("adopt", HERE, "--prices", "aws-moon-1", saying=["aws-us-east-1"])
    here.cli("adopt", HERE, "--inventory", f"s3://{LOGS}/lists/")
    deliver_inventory(store, bucket, 0, "another")
    plan(here, "has no manifest.json")
    deliver_inventory(store, bucket, 20)
    plan(here, "the newest inventory", "is of")
    deliver_inventory(store, bucket, 3, form="ORC")
    plan(here, "ORC")
    deliver_inventory(store, bucket)
    listed = lists()
    here.cli("learner", "run")
    equal(lists(), listed, "listings beside an inventory")
    equal(same(plan(here)), same(first), "an inventory")

    store.deliver(f"{THERE}/notes.txt", b"nothing of a log\n", store.now_s())
    go_live(here, bucket)
    plan(here, "notes.txt"), plan(here, "notes.txt")
    store.buckets[LOGS].delete(f"{THERE}/notes.txt")
    recent = {key: one for key, one in store.buckets[LOGS].objects.items() if key.startswith(THERE) and one.modified_s > store.now_s() - 5 * DAY_S}
    [store.buckets[LOGS].delete(key) for key in recent]
    plan(here, "has received no file since")
    here.cli("adopt", HERE, "--log", "none")
    plan(here, "--all-traffic-here")
    [store.buckets[LOGS].put(key, one) for key, one in recent.items()]
    here.cli("adopt", HERE, "--log", f"s3://{LOGS}/{THERE}/")
    rules, bucket.rules = bucket.rules, []
    plan(here, "adopt rule")
    bucket.rules, store.before = rules, lambda kind, *_: error(403, "AccessDenied") if kind == "GET lifecycle" else None
    plan(here, "s3:GetLifecycleConfiguration")
    here.refuses("adopt", "rule", HERE, saying=["would remove them"])
    store.before = lambda kind, *_: error(403, "AccessDenied") if kind == "PUT tagging" else None
    plan(here, "s3:PutObjectTagging")
    equal((writes(store), here.cli("bucket", "tiering", HERE)["risked_nano_usd"]), (set(), 0), "what all these plans have written and risked")
    store.before = lambda *_: None
    plan(here)
    equal(len(tagged(bucket)), 40, "the tags once all is well")
    here.cli("bucket", "tiering", HERE, "--shadow")
    plan(here)
    equal(tagged(bucket), set(), "the tags of a bucket that is only watched again")


def overdue(case):
    """A store that does not carry out its rules gets no more tags after a week, and the operator is told."""
    store, bucket = filled(case)
    here, store.night = watching(case, store), lambda: None
    go_live(here, bucket)
    plan(here)
    bucket.objects["dead/1"].tags.clear()
    travel(here, store, store.now_s() + 8 * DAY_S)
    store.read(THERE, "busy/1", store.now_s())
    store.deliver_logs(store.now_s())
    equal(plan(here, "39 tags have had no effect")["staying"]["tagged"], 39, "the tags that the journal knows")
    equal(len(tagged(bucket)), 39, "the tags at the store")


def transfer(case):
    """Reads through the cluster are in the ledger with their transfer, and rules are read as another store has them."""
    store = stores.moto(case)
    store.s3.put_object(Bucket=THERE, Key="a b", Body=bytes(1 << 20))
    store.s3.put_bucket_lifecycle_configuration(Bucket=THERE, LifecycleConfiguration={"Rules": OWN_RULES})
    here = stores.front(case, store.endpoint, "read-only")
    here.refuses("bucket", "tiering", HERE, saying=["--prices"])
    here.configure("", '\n[access_log]\nevery = "1s"\n')
    here.cli("adopt", HERE, "--prices", "aws-us-east-1", "--nodes-in", "internet", "--all-traffic-here")
    equal(here.cli("adopt", "rule", HERE)["LifecycleConfiguration"]["Rules"][:2], store.s3.get_bucket_lifecycle_configuration(Bucket=THERE)["Rules"], "the rules")
    s3 = client(here.endpoint)
    for _ in range(3):
        s3.get_object(Bucket=HERE, Key="a b")["Body"].read()
    # A stop stores the access log, so the plan sees all three reads.
    here.stop()
    here.start()
    saving = eventually(lambda: (told := plan(here))["transfer_month_nano_usd"] and told, "the read in the ledger")
    equal(saving["transfer_month_nano_usd"], round(0.09e9 / 1024), "a megabyte to the internet, and two cache hits")
    check(saving["saved_nano_usd"] < -saving["transfer_month_nano_usd"] and saving["decides_ms"], f"{saving}")
