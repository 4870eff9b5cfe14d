"""`vaultaire simulate` ranks hosting options by one standard, and its setups name enough disks."""

import json
import re
import subprocess
from datetime import UTC, datetime, timedelta

DAY_S = 86_400
START_S = 20_089 * DAY_S
TB = 10**12
SIMULATION_MAX_S = 300
TAG = {"Tag": {"Key": "kind", "Value": "dump"}}


def simulate(job, folder, old_objects, requests, *options):
    """All objects have 1 TB. `requests` are a day, an object's number, an operation and the bytes sent."""
    inventory = [f"data,{key % 4}/{key},{TB},2022-01-01T00:00:00Z,STANDARD\n" for key in range(old_objects)]
    (folder / "inventory.csv").write_text("Bucket,Key,Size,LastModifiedDate,StorageClass\n" + "".join(inventory))

    log = [
        f"{START_S + day * DAY_S + 60},data,{key % 4}/{key},{operation},{TB},{sent}\n"
        for day, key, operation, sent in sorted(requests)
    ]
    (folder / "log.csv").write_text("timestamp,bucket,key,operation,size,bytes\n" + "".join(log))

    line = [job.server, "simulate", "--log", "log.csv", "--inventory", "inventory.csv", "--json", *options]
    ended = subprocess.run(line, cwd=folder, capture_output=True, text=True, timeout=SIMULATION_MAX_S, check=False)
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout)


def option(report, name):
    return next(option for option in report["hosting"]["options"] if option["name"] == name)


def test_no_move_is_recommended_over_a_cheaper_rule(job, tmp_path):
    headers = [(day, key, "GET", 10**7) for key in range(200) for day in range(key % 20, 365, 20)]
    crawl = [(270 + number // 10, number % 200, "GET", TB) for number in range(300)]
    report = simulate(job, tmp_path, 200, headers + crawl, "--policies", "lifecycle-30-90")

    recommended = option(report, report["hosting"]["recommended"])
    three_years = 36 * recommended["month_nanousd"] + recommended["exit_fee_nanousd"]
    assert three_years <= 3 * report["policies"]["lifecycle-30-90"]["total_nanousd"] * 1.01, recommended


def test_own_disks_cost_what_their_hardware_costs(job, tmp_path):
    """The book `self-hosted` describes four servers with 960 TB for $2,500 a month. They hold two copies of 360 TB."""
    reads = [(day, 0, "GET", TB) for day in range(365)]
    report = simulate(job, tmp_path, 360, reads, "--policies", "none", "--outside-percent", "100", "--servers", "4")

    assert abs(option(report, "own-disks")["month_nanousd"] / 1e9 - 2_500) < 25


def test_the_setup_has_disks_for_what_its_rule_keeps_there(job, tmp_path):
    writes = [(day, 365 + day, "PUT", "") for day in range(14)]
    simulate(job, tmp_path, 365, writes, "--policies", "none", "--choose", "own-disks-and-cloud", "--setup", "plan")

    steps = (tmp_path / "plan/steps.txt").read_text().replace("\n#", "")
    named = re.search(r"at least ([\d.]+) TiB", steps)
    assert named, steps

    # Two copies stay until their move, and for seven days of backups.
    days = json.loads((tmp_path / "plan/tiering.json").read_text())["transition"]["after_days"]
    assert float(named[1]) * 2**40 >= 2 * (days + 7) * TB, steps


def write_inventory(folder, day, rows):
    """A dated S3 Inventory. Each row is a key, the day of its upload, and the end of its retention."""
    data = folder / f"inventory/{day}/data"
    data.mkdir(parents=True)
    dated = [(key, datetime.fromtimestamp(START_S + written * DAY_S, UTC), until) for key, written, until in rows]
    lines = [f"data,{key},{TB},{written:%FT%TZ},STANDARD,{until}\n" for key, written, until in dated]
    (data / f"{day}.csv").write_text("".join(lines))

    manifest = {
        "sourceBucket": "data",
        "creationTimestamp": str((START_S + day * DAY_S) * 1000),
        "fileFormat": "CSV",
        "fileSchema": "Bucket, Key, Size, LastModifiedDate, StorageClass, ObjectLockRetainUntilDate",
        "files": [{"key": f"data/{day}.csv"}],
    }
    (data.parent / "manifest.json").write_text(json.dumps(manifest))
    return data.parent / "manifest.json"


def compare(job, folder, log, inventories, *options):
    (folder / "log.csv").write_text("timestamp,bucket,key,operation,size,bytes\n" + "".join(log))
    inputs = ["--log", "log.csv", *(word for path in inventories for word in ("--inventory", path))]
    line = [job.server, "simulate", *inputs, "--json", "--policies", "none", "--outside-percent", "100", *options]

    ended = subprocess.run(line, cwd=folder, capture_output=True, text=True, timeout=SIMULATION_MAX_S, check=False)
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout)


def test_expiring_backups_cost_the_same_with_a_second_inventory_and_do_not_stay(job, tmp_path):
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 30}}
    (tmp_path / "present.json").write_text(json.dumps({"Rules": [rule]}))
    log = [f"{START_S + day * DAY_S + 60},data,{day},PUT,{TB},\n" for day in range(60)]
    inventories = [write_inventory(tmp_path, end, [(day, day, "") for day in range(end - 30, end)]) for end in (0, 60)]

    one, both = (compare(job, tmp_path, log, inventories[:count], "--lifecycle", "present.json") for count in (1, 2))
    assert abs(option(both, "stay")["month_nanousd"] / option(one, "stay")["month_nanousd"] - 1) < 0.02
    assert both["hosting"]["recommended"] == "backblaze-b2", both["hosting"]["verdict"]


def test_a_move_pays_for_the_locked_objects_that_stay_behind(job, tmp_path):
    log = [f"{START_S + day * DAY_S},data,0,GET,{TB},1\n" for day in range(30)]
    fees = []
    for name, until in {"free": "", "ended": "2020-01-01T00:00:00Z", "locked": "2040-01-01T00:00:00Z"}.items():
        inventory = write_inventory(tmp_path / name, 30, [(key, -400, until) for key in range(10)])
        fees.append(option(compare(job, tmp_path, log, [inventory]), "backblaze-b2")["exit_fee_nanousd"] / 1e9)

    assert fees[1] == fees[0]
    assert abs(fees[2] - fees[0] - 36 * 0.023 * 10 * TB / 2**30) < 1


def daily_dumps(job, folder, *, versions, rule=None, lock_days=0, options=()):
    """Compares the options for 30 days of a dump that is replaced daily, and has so many noncurrent versions."""
    log = [f"{START_S + day * DAY_S + 60},data,db/dump,PUT,{TB},\n" for day in range(30)]
    rows = ["Bucket,Key,Size,LastModifiedDate,IsLatest,ObjectLockRetainUntilDate\n"]
    for age in range(versions + 1):
        written = datetime.fromtimestamp(START_S + (29 - age) * DAY_S + 60, UTC)
        until = f"{written + timedelta(lock_days):%FT%TZ}" if lock_days else ""
        rows.append(f"data,db/dump,{TB},{written:%FT%TZ},{str(age == 0).lower()},{until}\n")

    (folder / "inventory.csv").write_text("".join(rows))
    (folder / "present.json").write_text(json.dumps({"Rules": [{"Status": "Enabled", **rule}] if rule else []}))
    return compare(job, folder, log, ["inventory.csv"], "--lifecycle", "present.json", *options)


def test_the_recommendations_point_to_the_rules_of_the_verdict(job, tmp_path):
    report = daily_dumps(job, tmp_path, versions=90, rule=expiration(90), options=["--min-saving", "100000"])
    assert report["hosting"]["recommended"] == "intelligent-tiering"

    inputs = ["--log", "log.csv", "--inventory", "inventory.csv", "--lifecycle", "present.json"]
    line = [job.server, "simulate", *inputs, "--policies", "none", "--min-saving", "100000"]
    text = subprocess.check_output(line, cwd=tmp_path, text=True, timeout=SIMULATION_MAX_S)

    assert "intelligent-tiering, has its own lifecycle rules" in text
    assert "is certain to" not in text


def expiration(days, selection=None):
    return {"Filter": selection or {}, "NoncurrentVersionExpiration": {"NoncurrentDays": days}}


def assert_same_storage(found, expected):
    for name in ("lifecycle-rules", "intelligent-tiering", "backblaze-b2", "wasabi"):
        ratio = option(found, name)["storage_nanousd"] / option(expected, name)["storage_nanousd"]
        assert abs(ratio - 1) < 0.03, name


def test_an_expiration_with_a_filter_limits_the_lifetime_of_versions(job, tmp_path):
    whole = daily_dumps(job, tmp_path, versions=28, rule=expiration(28))
    prefixed = daily_dumps(job, tmp_path, versions=28, rule=expiration(28, {"Prefix": "db/"}))
    tagged = daily_dumps(job, tmp_path, versions=28, rule=expiration(28, TAG))

    assert_same_storage(prefixed, whole)
    assert_same_storage(tagged, whole)
    assert prefixed["hosting"]["recommended"] == whole["hosting"]["recommended"] == "backblaze-b2"
    assert "tags" in option(tagged, "backblaze-b2")["objection"]
    assert abs(option(prefixed, "stay")["month_nanousd"] / option(whole, "stay")["month_nanousd"] - 1) < 0.001


def test_an_expiration_by_tag_counts_before_it_has_deleted_a_version_of_the_log(job, tmp_path):
    whole, tagged = (daily_dumps(job, tmp_path, versions=35, rule=expiration(35, selection)) for selection in ({}, TAG))
    assert_same_storage(tagged, whole)


def test_locks_keep_versions_beyond_present_and_new_expirations(job, tmp_path):
    unlocked = daily_dumps(job, tmp_path, versions=364, rule=expiration(364))
    present = daily_dumps(job, tmp_path, versions=364, rule=expiration(1), lock_days=365)
    new = daily_dumps(job, tmp_path, versions=364, lock_days=365, options=("--keep-versions", "30"))

    assert_same_storage(present, unlocked)

    # Without a current rule, no version expired during the log, so the bucket was smaller at its start.
    assert_same_storage(new, daily_dumps(job, tmp_path, versions=364))
    assert "former_versions" not in [action["what"] for action in new["actions"]]


def test_a_short_log_shows_what_colder_classes_save_on_versions_that_never_expire(job, tmp_path):
    report = daily_dumps(job, tmp_path, versions=364)
    verdict = " ".join(report["hosting"]["verdict"])
    assert report["hosting"]["recommended"] == "intelligent-tiering", verdict

    automatic, stay = (option(report, name)["ranked_cost_nanousd"] for name in ("intelligent-tiering", "stay"))
    assert automatic < stay / 3, verdict
