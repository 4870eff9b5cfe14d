"""How pages look, and that they work for everybody."""

import os

from axe_playwright_python.sync_playwright import Axe

from cluster import BUCKET
from harness import check, same
from person import Person, keys, priced_region, put, read

PAGE_BYTES_MAX = 60_000
PLAIN = """/ /sign-in /account /buckets /links /people /people/groups /storage /storage/tiers /storage/regions /storage/adopted /storage/keys
    /costs /costs/savings /activity /activity/audit /activity/traffic""".split()
HERE = {"bucket": BUCKET}
PAGES = {
    **{path: {} for path in PLAIN}, "/folder": HERE, "/folder/past": HERE, "/object": {**HERE, "key": "notes.txt", "preview": "yes"},
    "/search": {"text": "IMG_004"}, "/settings": HERE, "/settings/document": {**HERE, "name": "policy", "example": "Another user may read"},
    "/people/user": {"name": "admin"}, "/people/why": {**HERE, "key": "notes.txt"}, "/storage/backend": {"name": "hot"},
}
LOADED_BYTES = "performance.getEntries().filter((entry) => entry.initiatorType != 'fetch').reduce((sum, entry) => sum + (entry.decodedBodySize ?? 0), 0)"


def every_page(case):
    """Wide and light, narrow and dark: no serious fault of axe-core, no error, no overflow, and 60 KB at most."""
    region = priced_region(case)
    for key in ("notes.txt", "notes.txt", "long" * 60, *(f"photos/IMG_{number:04}.jpg" for number in range(101))):
        put(region, key, b"Some words.")
    region.cli("share", "create", f"s3://{BUCKET}/photos/")
    region.cli("bucket", "tiering", BUCKET, "--tiers", "hot,cold")
    # A node that stops stores its access log.
    region.configure("")
    region.cli("tier", "plan")
    region.cli("gc", "pause")
    person, faults = Person(case, region).as_operator(), []
    page = person.page
    page.on("console", lambda message: message.type == "error" and faults.append(f"{page.url}: {message.text}"))
    page.on("pageerror", lambda error: faults.append(f"{page.url}: {error}"))
    for path, fields in PAGES.items():
        same(person.open(path, **fields).status, 200, path)
        check(page.evaluate(LOADED_BYTES) <= PAGE_BYTES_MAX, f"{path} is too large")
        for width, scheme in ((1280, "light"), (390, "dark")):
            page.set_viewport_size({"width": width, "height": 700})
            page.emulate_media(color_scheme=scheme)
            found = Axe().run(page).response["violations"]
            faults += [f"{path} {scheme}: {one['id']} {one['nodes'][0]['html']}" for one in found if one["impact"] in ("serious", "critical")]
            faults += [f"{path} overflows at {width}"] * (page.evaluate("document.documentElement.scrollWidth") > width)
            if case.args.pictures:
                page.screenshot(path=os.path.join(case.args.pictures, f"{scheme}{path.replace('/', '-')}.png"), full_page=True, caret="initial")
    check(not faults, "\n".join(faults))
    person.open("/folder", **HERE, prefix="photos/")
    check(page.evaluate(LOADED_BYTES) <= PAGE_BYTES_MAX, "a full folder is too large")
    person.click("Next page").sees("IMG_0100.jpg")


def without_script(case):
    """Without JavaScript people upload, tag, move, and save every setting. Of two who edit one text, the second sees both."""
    region = priced_region(case)
    person = Person(case, region, java_script_enabled=False).as_operator()
    for text, said in (("first", "is uploaded"), ("second", "was kept")):
        person.open("/folder", **HERE)
        person.page.locator("[name=file]").set_input_files(region.file("a.txt", text))
        with person.page.expect_navigation():
            person.page.locator("noscript button").press("Enter")
        person.sees(said)
    person.click("Go back").click("a.txt").fill({"New tag": "team", "Its value": "a b"}).click("Save the tags")
    person.click("Copy or move…").fill({"Into the folder": "new", "New name": "b.txt"}).page.get_by_label("Move:").check()
    person.click("Begin").sees("Moved 1 object.")
    same((keys(region), read(region, "new/b.txt")), (["new/b.txt"], b"first"), "the bucket")
    same(region.s3.get_object_tagging(Bucket=BUCKET, Key="new/b.txt")["TagSet"], [{"Key": "team", "Value": "a b"}], "its tags")
    person.click("Settings").fill({"Most bytes": "5 GiB"})
    for form in ("Most bytes", "The learner", "Speed"):
        person.click("Save", row=form).sees("Saved.")
    same(region.cli("bucket", "quota", BUCKET)["size_bytes_max"], 5 << 30, "the quota")
    for name in ("publicAccessBlock", "ownershipControls", "cors", "encryption", "object-lock", "website", "tagging", "policy"):
        person.open("/settings/document", **HERE, name=name)
        person.click(person.page.get_by_text("Example:").last.inner_text()).click("Save").sees("Saved.")
    theirs = region.s3.get_bucket_policy(Bucket=BUCKET)["Policy"].replace("DeleteObjectVersion", "RestoreObject")
    person.click("Policy")
    region.s3.put_bucket_policy(Bucket=BUCKET, Policy=theirs)
    person.click("Save").sees("Somebody else", "RestoreObject", "DeleteObjectVersion")
    same(region.s3.get_bucket_policy(Bucket=BUCKET)["Policy"], theirs, "the policy")
