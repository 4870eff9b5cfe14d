"""What people come to the console for. S3 and the command line tell whether it was done."""

import pathlib
import time

from botocore.exceptions import ClientError

from case import client
from cluster import BUCKET
from harness import Endpoint, check, same
from person import Person, keys, priced_region, put, read

CLICKS_MAX = 5


def twelve_tasks(case):
    """Each takes five clicks at most from the first page. Typing is not counted."""
    region = priced_region(case)
    region.cli("bucket", "archive", BUCKET, "--allow")
    put(region, "reports/2026/Invoice 17.txt", b"seventeen")
    put(region, "film.bin", bytes(300_000))
    person, counts = Person(case, region), {}
    person.page.goto(region.cli("console")["url"], wait_until="commit")
    person.sees("Monthly storage cost")
    for task in (find, undelete, share, upload, add_reader, why_refused, costs, restore, lifecycle, who_deleted, rotate, replace_disk):
        person.open("/")
        person.clicks = 0
        task(person, region)
        counts[task.__name__] = person.clicks
    print("clicks:", counts)
    check(max(counts.values()) <= CLICKS_MAX, "a task takes too many clicks")


def answer(region, key, operation, **more):
    try:
        getattr(client(Endpoint(region.endpoint.url, *key, None)), operation)(**{"Bucket": BUCKET, **more})
        return "OK"
    except ClientError as error:
        return error.response["Error"]["Code"]


def find(person, _):
    person.fill({"Search objects": "invoice"}).click("Search").click(f"{BUCKET}/reports/2026/Invoice 17.txt").sees("Stored in hot", "Transition cost")
    person.click("Preview").sees("seventeen")


def undelete(person, region):
    for key in ("docs/kept", "docs/gone before", "docs/deep/lost"):
        put(region, key, b"Tuesday")
    region.s3.delete_object(Bucket=BUCKET, Key="docs/gone before")
    tuesday = region.s3.list_object_versions(Bucket=BUCKET)["DeleteMarkers"][0]["LastModified"]
    # Times are chosen by the second.
    time.sleep(1.5)
    for key in ("docs/kept", "docs/deep/lost"):
        put(region, key, b"Wednesday")
    region.s3.delete_object(Bucket=BUCKET, Key="docs/deep/lost")
    person.click(BUCKET).click("Versions").fill({"Point in time": f"{tuesday:%Y-%m-%dT%H:%M:%S}".removesuffix(":00")}).click("Show")
    person.click("Restore…", row="docs/").click("Restore").sees("Restored 1 object.")
    same({key: read(region, key) for key in keys(region, "docs/")}, {"docs/deep/lost": b"Tuesday", "docs/kept": b"Wednesday"}, "the folder")


def share(person, _):
    url = person.click(BUCKET).click("film.bin").click("Create share link").text(".copy pre")
    guest = person.context.browser.new_context().request
    same(len(guest.get(url).body()), 300_000, "what a guest gets")
    person.click("Share links").click("Revoke")
    same(guest.get(url).status, 404, "a withdrawn link")


def upload(person, region):
    folder = pathlib.Path(region.folder, "holiday")
    (folder / "day 1").mkdir(parents=True)
    (folder / "day 1" / "sea+sun.txt").write_text("sea")
    (folder / "empty").touch()
    person.click(BUCKET).choose("Upload folder", folder).sees("holiday/")
    same({key: read(region, key) for key in keys(region, "holiday/")}, {"holiday/day 1/sea+sun.txt": b"sea", "holiday/empty": b""}, "the folder")


def add_reader(person, region):
    region.alice = person.click("Users").fill({"Name": "alice", "Bucket": BUCKET}).click("Create user").shown_key()
    same(answer(region, region.alice, "get_object", Key="docs/kept"), "OK", "her read")
    same(answer(region, region.alice, "create_bucket", Bucket="hers"), "AccessDenied", "her new bucket")


def why_refused(person, region):
    same(answer(region, region.alice, "put_object", Key="mine"), "AccessDenied", "her write")
    person.click("Users").click("Access check").click("Check access", row="alice").sees("Denied: no policy allows alice to write")


def costs(person, _):
    dearest = person.click("Costs").click(BUCKET).text("tbody tr")
    # 300,000 bytes at $0.023 for a GiB.
    check("film.bin" in dearest and "$0.0000064" in dearest, f"the dearest is {dearest}")


def restore(person, region):
    region.cli("tier", "move", f"s3://{BUCKET}/film.bin", "--to", "deep", "--wait")
    person.click(BUCKET).click("film.bin").sees("hours (bulk)").click("Restore").sees("The restore has started")
    check("Restore" in region.s3.head_object(Bucket=BUCKET, Key="film.bin"), "no restore was asked for")


def lifecycle(person, region):
    person.click(BUCKET).click("Settings").fill({"After days": "30", "Prefix": "holiday/"}).click("Preview rule…").sees("2 versions (3 B)")
    region.refuses("lifecycle", "preview", BUCKET, saying=["no lifecycle rules"])
    person.click("Save rules").sees("Expire after 30 days", "Objects with prefix holiday/")


def who_deleted(person, _):
    record = person.click("Activity").click("Audit log").fill({"Key, name": "gone before"}).click("Search").text("tbody")
    check(all(word in record for word in ("DeleteObject", "admin via S3", "127.0.0.1")), f"the record is {record}")


def rotate(person, region):
    new = person.click("Users").click("alice").click("Rotate").shown_key()
    person.click("Delete the old key…").click("Delete")
    same([answer(region, key, "list_objects") for key in (region.alice, new)], ["InvalidAccessKeyId", "OK"], "her keys")
    same([(row["user"], row["via"]) for row in region.cli("audit", "DeleteKey")["records"]], [("admin", "console")], "the record")


def replace_disk(person, region):
    region.cli("tier", "move", f"s3://{BUCKET}/docs/kept", "--to", "cold", "--wait")
    person.click("Storage").click("cold").click("Drain…").click("Drain").sees("in 0 blobs").click("Remove").sees("Done.")
    same(read(region, "docs/kept"), b"Wednesday", "what it held")
