"""Made-up buckets for each kind of wrong bill or advice. A function makes one bucket of its kind from the dice of its case."""

import json
import math

import files
import kinds
import prices
import program
from books import AMAZON, AZURE, GOOGLE
from files import END, START, Event, stamp
from kinds import MB, made, moment
from prices import ALWAYS, DAY, Lifecycle, Object

GB = 1024 * MB
PROVIDERS = (AMAZON, AZURE, GOOGLE)


def rule(prefix, *moves, **more):
    """A rule of Amazon with these pairs of days and class."""
    transitions = {"Transitions": [{"Days": days, "StorageClass": name} for days, name in moves]} if moves else {}
    return {"ID": f"present {prefix}", "Status": "Enabled", "Filter": {"Prefix": prefix}, **transitions, **more}


def videos(dice, bucket="video", folder="", first=0, count=24):
    """Large files that are read in their first two weeks, and some once more."""
    days = [0, 350] + [dice.randrange(first, 350) for _ in range(count - 2)]
    ages = lambda: dice.sample(range(1, 14), dice.randint(2, 6)) + [dice.randint(40, 200)] * (dice.random() < 0.3)
    return [made(dice, bucket, f"{folder}{n}.mov", dice.randint(5, 100) * GB, day, ages()) for n, day in enumerate(days)]


def dated(case, key, tomorrow):
    """Nobody reads the folders from before the log, so that they would be best off with a rule of their own."""
    case.use(case.pick(*PROVIDERS))
    objects = kinds.lake(case.dice, key, first=-90, every=3)
    for item in objects:
        if item.born < START:
            item.size, item.reads = 3 * item.size, []
    today, advised = case.simulate(objects, inventory=True)
    case.check(case.moves(objects[0].bucket, tomorrow, objects[0].size), f"no rule covers {tomorrow}")
    case.check(advised.total < 0.8 * today.total, f"the file saves only ${today.total - advised.total:.2f} of ${today.total:.2f}")


def folders_by_day(case):
    key = case.pick("events/%Y-%m-%d/p", "events/dt=%Y%m%d/p", "%Y-%m-%d/p", "%Y/%m/%d/p", "t/year=%Y/month=%m/%d", "dumps/%d.%m.%Y/p")
    dated(case, key, stamp(END + DAY, key))


def folders_by_year(case):
    key = case.pick("logs/%Y/%m%d", "%Y/%m%d", "logs/app/%Y/%m%d", "scans-%Y/%j", "logs/year=%Y/%j", "archive/%Y-%m/%d")
    dated(case, key, stamp(END + DAY, key))


def folders_by_run(case):
    key = case.pick("runs/{run}/out", "builds/{count}/out", "{run}/out", "ci/job-{count:05}/out", "run-{count}/out", "x/exp_{run}/out")
    dated(case, key, key.format(run="f00dfeed", count=500))


def more_folders_than_rules(case):
    """Folders that are read all the time lie among those that nobody reads, so that no one rule fits."""
    case.use(case.pick(AZURE, GOOGLE, AZURE, GOOGLE, AMAZON, GOOGLE))
    dice, objects = case.dice, []
    for n in range(dice.randint(130, 170)):
        name, is_read = "".join(dice.choices("ghjkmnpqrstvwxyz", k=8)), n % 8 == 0
        for day in (dice.randrange(0, 20), dice.randrange(120, 200), dice.randrange(300, 360)):
            size = dice.randint(1, 9) * GB * (5 if is_read else 1)
            objects.append(made(dice, "tenants", f"{name}/{day}.bin", size, day, range(1, 365 - day, 8) if is_read else ()))
    today, advised = case.simulate(objects)
    case.check(advised.total < 0.95 * today.total, f"the file saves only ${today.total - advised.total:.2f} of ${today.total:.2f}")


def good_rule_is_kept(case):
    """S3's log tells what the rule moved. The next year must not be dearer with the file than with the rule."""
    key = case.pick("events/%Y-%m-%d/part", "%Y/%m/%d/part", "events/{run}/part")
    present = {"Rules": [rule("", (30, "STANDARD_IA"), (case.pick(90, 91), "GLACIER_IR"))]}
    both_years = kinds.lake(case.dice, key, first=-200, last=730, every=4)
    objects, before = [item for item in both_years if item.born < END], Lifecycle((ALWAYS, present))
    log = files.events(objects)
    log = sorted(log + files.transitions(case.book, objects, *files.span(log), before))
    case.simulate(objects, log, files.access_log, present, inventory=True)
    after = Lifecycle((ALWAYS, present), (END, case.file))
    kept, advised = (prices.bill(case.book, both_years, END, END + 365 * DAY, each).total for each in (before, after))
    case.check(advised <= 1.01 * kept, f"the next year costs ${advised:.2f} with the file, and ${kept:.2f} with the present rule")


def inventory_of_today(case, form=files.table):
    moves = case.pick([(30, "GLACIER_IR")], [(30, "STANDARD_IA"), (90, "GLACIER_IR")], [(45, "STANDARD_IA")], [(0, "GLACIER_IR")])
    objects = videos(case.dice, first=case.pick(0, -300, -60))
    case.simulate(objects, form=form, present={"Rules": [rule("", *moves)]}, inventory=True)


def inventory_of_today_with_cloudtrail(case):
    inventory_of_today(case, files.cloudtrail)


def present_rules_are_the_baseline(case):
    dice, days = case.dice, case.dice.randint(15, 60)
    objects = videos(dice, folder="films/") + [made(dice, "video", f"tmp/{n}", 20 * GB, dice.randrange(360), [1]) for n in range(12)]
    azure = {
        "filters": {"blobTypes": ["blockBlob"], "prefixMatch": ["video/films/", "video/tmp/"]},
        "actions": {"baseBlob": {"tierToCool": {"daysAfterModificationGreaterThan": days}}},
    }
    google = {"action": {"type": "SetStorageClass", "storageClass": "COLDLINE"}, "condition": {"age": days, "matchesPrefix": ["films/"]}}
    large = {"Filter": {"And": {"Prefix": "films/", "ObjectSizeGreaterThan": 40 * GB}}}
    book, present = case.pick(
        (AMAZON, {"Rules": [rule("films/", (days, "GLACIER_IR")), rule("tmp/", Expiration={"Days": 7})]}),
        (AMAZON, {"Rules": [rule("", (30, "STANDARD_IA")), rule("films/", (days + 20, "GLACIER_IR"), **large)]}),
        (AMAZON, {"Rules": [rule("", (0, "INTELLIGENT_TIERING")), rule("tmp/", (0, "GLACIER_IR"), Status="Disabled")]}),
        (AMAZON, {"video": {"Rules": [rule("", (days, "GLACIER_IR"))]}, "sound": {"Rules": [rule("", (30, "STANDARD_IA"))]}}),
        (AZURE, {"rules": [{"enabled": True, "name": "present", "type": "Lifecycle", "definition": azure}]}),
        (GOOGLE, {"rule": [google]}),
    )
    case.use(book)
    case.simulate(objects + (videos(dice, "sound") if "sound" in present else []), present=present)


def short_lived_backups(case):
    """A client deletes them, or a rule. Up to 14 days in the hot tier cost less than any minimum stay."""
    case.use(case.pick(AMAZON, AMAZON, AMAZON, AZURE, GOOGLE, AMAZON))
    days, present = case.pick(14, 14, 7, 14, 12, 10), None
    name = case.pick("%Y-%m-%d/db.dump", "db-%Y%m%d.dump", "%Y%m%d/db.dump", "%Y-%m-%d/db.dump", "%Y-%m/%d.dump")
    objects = kinds.backups(case.dice, kept_days=days, name=name)
    if case.pick(False, True, False, False, False, True):
        present = {"Rules": [rule("daily/", Expiration={"Days": days})]}
        for item in objects:
            item.ended = math.inf
    case.simulate(objects, present=present, inventory=case.number < 3)
    for key in (objects[-1].key, objects[-5].key, stamp(END + DAY, f"daily/{name}")):
        early = [step for step in case.moves("backups", key, objects[-1].size) if step.days <= days]
        case.check(not early, f"{key} lives {days} days and is moved: {early[:1]}")


def small_objects(case):
    dice = case.dice
    moves = case.pick([(1, "GLACIER")], [(30, "DEEP_ARCHIVE")], [(30, "STANDARD_IA"), (60, "GLACIER")], [(0, "GLACIER_IR")])
    least = "all_storage_classes_128K" if case.number == 5 else "varies_by_storage_class"
    objects = [made(dice, "trail", f"logs/{n}.gz", dice.randint(1_000, 100_000), dice.randrange(365)) for n in range(1200)]
    objects += [made(dice, "trail", f"logs/all-{n}.gz", 50 * MB, dice.randrange(365)) for n in range(10)]
    case.simulate(objects, present={"TransitionDefaultMinimumObjectSize": least, "Rules": [rule("", *moves)]})


def lists(case):
    """All lie between the first and the last request for an object."""
    dice, objects = case.dice, videos(case.dice, count=4)
    when = lambda: moment(dice, dice.randrange(1, 350))
    listings = [Event(when(), "video", "", "REST.GET.BUCKET", 0, 4000, query="?list-type=2") for _ in range(dice.randint(500, 1500))]
    heads = [Event(when(), "video", objects[0].key, "HEAD", objects[0].size) for _ in range(dice.randint(100, 500))]
    case.simulate(objects, sorted(files.events(objects) + listings + heads), files.access_log)
    case.besides("lists", len(listings) * case.book.hot.put, within=1e-6, count=len(listings))
    case.besides("other_requests", len(heads) * case.book.hot.get, within=1e-6, count=len(heads))


def egress(case):
    dice, objects = case.dice, videos(case.dice)
    for item in objects:
        item.reads = [(at, dice.choice([sent, sent // 7])) for at, sent in item.reads]
    outside, inside = ["198.51.100.7", "203.0.113.80", "192.0.2.3"], ["10.0.3.4", "172.16.0.9", "172.31.255.1", "192.168.1.20"]
    log = [event._replace(address=dice.choice(outside + inside)) for event in files.events(objects)]
    case.simulate(objects, log, files.access_log)
    sent = sum(event.sent for event in log if event.address in outside)
    case.besides("egress", sent * case.book.internet, bytes=sent)


def unfinished_uploads(case):
    """Uploads are left, aborted or completed. Two may be of one key."""
    dice, objects = case.dice, videos(case.dice, count=4)
    log, parts, unfinished = files.events(objects), 0, []
    for n in range(dice.randint(6, 12)):
        began, fate = moment(dice, dice.randrange(1, 300)), ("left", "aborted", "completed")[n % 3]
        key = f"uploads/{n if fate == 'completed' else n // 4}-{fate == 'completed'}.tar"
        sent = [(began + 10 * part, dice.randint(1, 5) * GB) for part in range(1, dice.randint(3, 30))]
        log.append(Event(began, "video", key, "REST.POST.UPLOADS", 0, query="?uploads"))
        for part, (at, size) in enumerate(sent, 1):
            log.append(Event(at, "video", key, "REST.PUT.PART", size, query=f"?partNumber={part}&uploadId=U{n}"))
        parts, until = parts + len(sent), math.inf
        if fate == "completed":
            objects.append(Object("video", key, sum(size for _, size in sent), began + 300))
            log.append(Event(began + 300, "video", key, "REST.POST.UPLOAD", objects[-1].size, query=f"?uploadId=U{n}"))
            continue
        if fate == "aborted":
            until = began + dice.randint(2, 50) * DAY
            log.append(Event(until, "video", key, "REST.DELETE.UPLOAD", 0, query=f"?uploadId=U{n}"))
        unfinished += [(at, until, size) for at, size in sent]
    case.simulate(objects, sorted(log), files.access_log)
    end, hot = files.span(log)[1], case.book.hot
    case.besides("unfinished_uploads", sum(hot.month(size) * prices.months(at, min(until, end)) for at, until, size in unfinished))
    # The tolerance leaves open whether the requests that begin the uploads are counted too.
    case.besides("other_requests", parts * hot.put, within=13 * hot.put)


def former_versions(case):
    """All became former before the log began, so that they are paid for during all of it."""
    dice, lines, former = case.dice, ["Bucket,Key,VersionId,IsLatest,IsDeleteMarker,Size,LastModifiedDate,StorageClass"], []
    objects = [made(dice, "state", f"db/{n}", dice.randint(1, 9) * GB, -dice.randint(1, 50), range(60, 420, 9)) for n in range(5)]
    objects += [made(dice, "state", f"new/{day}", GB, day) for day in (0, 364)]
    lines += [f"state,{item.key},now,true,false,{item.size},{stamp(item.born)},STANDARD" for item in objects]
    lines.append(f"state,db/gone,marker,true,true,,{stamp(START - 55 * DAY)},")
    for n in range(dice.randint(20, 200)):
        key, size, name = f"db/{dice.choice([0, 1, 2, 'gone'])}", dice.randint(1, 9) * GB, dice.choice(["STANDARD", "STANDARD_IA"])
        lines.append(f"state,{key},v{n},false,false,{size},{stamp(moment(dice, -60 - n))},{name}")
        former.append((size, case.book.tiers[name].month(size)))
    case.simulate(objects, inventory="\n".join(lines) + "\n")
    month, months = sum(cost for _, cost in former), prices.months(*files.span(files.events(objects)))
    line = case.besides("former_versions", month * months, count=len(former), bytes=sum(size for size, _ in former))
    # A twelfth of this year and a month of 30.4375 days differ by 0.07 %.
    case.equal("a month of former versions", line.get("month_nanousd"), month, within=0.005 + month / 1000)


def read_is_never_archived(case):
    """A few pictures are read all the time, beside terabytes that nobody reads."""
    case.use(case.pick(AMAZON, AMAZON, AZURE))
    dice, every = case.dice, case.pick(1, 3, 7, 2, 14, 30)
    raw, site = case.pick(("raw/", "site/"), ("media/raw/", "media/site/"), ("raw/", ""))
    objects = [made(dice, "photos", f"{raw}{n}.mp4", dice.randint(1, 90) * GB, 0) for n in range(100)]
    pictures = [made(dice, "photos", f"{site}{n}.jpg", dice.randint(200_000, 900_000), 0, range(1, 699, every)) for n in range(2)]
    log = files.events(objects + pictures, end=START + 700 * DAY)
    _, advised = case.simulate(objects + pictures, log, options=["--allow-archive"])
    archives = lambda item: any(case.book.tiers[step.storage_class].restore for step in case.moves("photos", item.key, item.size))
    case.check(not any(map(archives, pictures)), f"what is read goes to an archive: {advised.restores} restores")
    case.check(archives(objects[0]), "what nobody reads goes to no archive")


def cloudwatch_bytes(case):
    """Everything is read so often that the retrieval decides."""
    dice, every = case.dice, case.dice.randint(14, 28)
    objects = [made(dice, "photos", f"a/{n}", dice.randint(100, 9000) * MB, 0, range(every, 365, every)) for n in range(20)]
    present = case.pick(None, {"Rules": [rule("", (0, "GLACIER_IR"))]}, {"Rules": [rule("", (30, "STANDARD_IA"))]})
    case.simulate(objects, form=files.cloudwatch, present=present)


def old_prefix(case):
    dice = case.dice
    old = [{"ID": "old tmp", "Prefix": "tmp/", "Status": "Enabled", "Expiration": {"Days": dice.randint(3, 30)}}]
    more = {"Transitions": [{"Days": dice.randint(60, 200), "StorageClass": "STANDARD_IA"}]}
    more = case.pick(more, {"NoncurrentVersionExpiration": {"NoncurrentDays": 30}}, {"Expiration": {"Days": 3650}})
    old.append({"ID": "old films", "Prefix": case.pick("", "films/"), "Status": "Enabled", **more})
    objects = videos(dice, folder="films/") + [made(dice, "video", f"tmp/{n}", 9 * GB, dice.randrange(360), [1]) for n in range(9)]
    case.simulate(objects, present={"Rules": old})
    case.check("NoncurrentVersionExpiration" not in more or '"NoncurrentDays": 30' in json.dumps(case.file), "former versions now stay")


def table_downloaded_twice(case):
    """Two equal lines within one table are two reads all the same."""
    objects = videos(case.dice)
    objects[0].reads = sorted(objects[0].reads * 2)
    for name in case.pick(["log (1).csv"], ["log - Copy.csv"], ["log (1).csv", "log (2).csv"], ["again/log.csv"]):
        case.write(f"log/{name}", files.table(files.events(objects)))
    case.simulate(objects, present={"Rules": [rule("", (case.pick(0, 2, 5), "GLACIER_IR"))]})


def inventory_alone(case):
    """Objects are large or, at Amazon, too small to save anywhere. What is in a colder tier has been there for years."""
    case.use(case.pick(*PROVIDERS))
    dice, book = case.dice, case.book
    instant = sorted((tier for tier in book.tiers.values() if not tier.restore and not tier.native), key=lambda tier: tier.coldness)
    tiers = [book.hot] * 900 + dice.choices(instant, k=300)
    large = [(tier, dice.randint(20, 3000) * MB) for tier in tiers]
    small = [(book.hot, dice.randint(100, 4000)) for _ in range(900 * (book.name == AMAZON))]
    objects = [
        Object("shelf", f"{'abc'[n % 3]}/{n}", size, moment(dice, -dice.randrange(300) - 900 * (tier != book.hot)), storage_class=tier.name)
        for n, (tier, size) in enumerate(large + small)
    ]
    path = case.write("inventory.csv", files.inventory(book, objects, END, Lifecycle()))
    result = program.simulate(case.args.bin, "--inventory", path, "--prices", book.name)
    case.equal("a month", result["paid"]["month_nanousd"], sum(tier.month(size) for tier, size in large + small))
    for target in instant[1:]:
        line = next((line for line in result["unread"] if line["storage_class"] == target.name), {})
        moved = [(tier, size) for tier, size in large if tier.coldness < target.coldness]
        saving = sum(tier.month(size) - target.month(size) for tier, size in moved)
        reads = saving / sum(target.read(size) - tier.read(size) for tier, size in moved)
        case.equal(f"the saving in {target.name}", line.get("saving_month_nanousd"), saving)
        case.equal(f"the fee of {target.name}", line.get("fee_nanousd"), len(moved) * target.transition, within=1e-5)
        told = line.get("reads_a_month") or 0
        case.check(abs(told - reads) <= 0.01 * reads, f"{told:.3f} reads eat up the saving in {target.name}, not {reads:.3f}")


KINDS = [
    folders_by_day, folders_by_year, folders_by_run, more_folders_than_rules, good_rule_is_kept, inventory_of_today,
    inventory_of_today_with_cloudtrail, present_rules_are_the_baseline, short_lived_backups, small_objects, lists, egress,
    unfinished_uploads, former_versions, read_is_never_archived, cloudwatch_bytes, old_prefix, table_downloaded_twice, inventory_alone,
]
