"""How pages look, and that they work for everybody."""

import os

from axe_playwright_python.sync_playwright import Axe

from cluster import BUCKET
from harness import Failure, check, same
from person import Person, keys, priced_region, put, read

PAGE_BYTES_MAX = 60_000
PLAIN = """/ /sign-in /account /buckets /links /people /people/groups /storage /storage/tiers /storage/regions /storage/adopted /storage/keys
    /costs /costs/savings /activity /activity/audit /activity/traffic /activity/tables /ask""".split()
HERE = {"bucket": BUCKET}
PAGES = {
    **{path: {} for path in PLAIN}, "/folder": HERE, "/folder/past": HERE, "/object": {**HERE, "key": "notes.txt", "preview": "yes"},
    "/search": {"text": "IMG_004"}, "/settings": HERE, "/settings/document": {**HERE, "name": "policy", "example": "Read access for another user"},
    "/people/user": {"name": "admin"}, "/people/why": {**HERE, "key": "notes.txt"}, "/storage/backend": {"name": "hot"},
    "/settings/notifications": HERE, "/settings/replication": HERE,
}
TABS_MAX = 120
FOCUS = """() => {
    const it = document.activeElement, label = it.labels?.[0];
    const isMarked = it == document.body || [it, label].some((one) => one && getComputedStyle(one).outlineStyle != 'none' && getComputedStyle(one).opacity > 0);
    return [(it.ariaLabel ?? (label ?? it).innerText).trim().split('\\n')[0], isMarked];
}"""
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
    region.cli("inventory", "all", "--to", f"s3://{BUCKET}/inventory")
    region.cli("inventory", "now")
    region.cli("gc", "pause")
    region.cli("webhook", "set", "thumbnails", "--url", region.endpoint.url)
    case.connect(region, case.region("us"))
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
    for text, said in (("first", "is uploaded"), ("second", "was not overwritten")):
        person.open("/folder", **HERE)
        person.page.locator("[name=file]").set_input_files(region.file("a.txt", text))
        with person.page.expect_navigation():
            person.page.locator("noscript button").press("Enter")
        person.sees(said)
    person.click("Go back").click("a.txt").fill({"New tag key": "team", "New tag value": "a b"}).click("Save tags")
    person.click("Copy or move…").fill({"Destination folder": "new", "New name": "b.txt"}).page.get_by_label("Move:").check()
    person.click("Start").sees("Moved 1 object.")
    same((keys(region), read(region, "new/b.txt")), (["new/b.txt"], b"first"), "the bucket")
    person.click("Copy URL").sees(f"/{BUCKET}/").click("Back to the folder")
    same(region.s3.get_object_tagging(Bucket=BUCKET, Key="new/b.txt")["TagSet"], [{"Key": "team", "Value": "a b"}], "its tags")
    person.click("Settings").fill({"Size limit": "5 GiB"})
    for form in ("Size limit", "Tiering planner", "Retrieval tier"):
        person.click("Save", row=form).sees("Saved.")
    same(region.cli("bucket", "quota", BUCKET)["size_bytes_max"], 5 << 30, "the quota")
    for name in ("publicAccessBlock", "ownershipControls", "cors", "encryption", "object-lock", "website", "tagging", "policy"):
        person.open("/settings/document", **HERE, name=name)
        person.click(person.page.get_by_text("Example:").last.inner_text()).click("Save").sees("Saved.")
    theirs = region.s3.get_bucket_policy(Bucket=BUCKET)["Policy"].replace("DeleteObjectVersion", "RestoreObject")
    person.click("Bucket policy")
    region.s3.put_bucket_policy(Bucket=BUCKET, Policy=theirs)
    person.click("Save").sees("Somebody else", "RestoreObject", "DeleteObjectVersion")
    same(region.s3.get_bucket_policy(Bucket=BUCKET)["Policy"], theirs, "the policy")


def keyboard(case):
    """With keys alone, and always seeing where the focus is: sign in, make a bucket, upload, delete, set an inventory, ask a question."""
    region = priced_region(case)
    person = Person(case, region)
    page = person.page

    def reach(words):
        for _ in range(TABS_MAX):
            page.keyboard.press("Tab")
            name, is_marked = page.evaluate(FOCUS)
            check(is_marked, f"{page.url}: nothing shows that {name!r} has the focus")
            if name == words:
                return page.keyboard
        raise Failure(f"{page.url}: Tab does not reach {words!r}")

    def enter(words, text=""):
        reach(words).type(text)
        with page.expect_navigation():
            page.keyboard.press("Enter")
        return person

    person.open("/")
    enter("Code", region.cli("console")["code"])
    enter("Buckets")
    enter("Name", "notes")
    with page.expect_file_chooser() as chooser:
        reach("Upload files").press("Space")
    chooser.value.set_files([region.file(name, "words") for name in ("a.txt", "<b>.txt")])
    person.sees("5 B")
    reach("a.txt").press("Space")
    enter("Delete…")
    enter("Delete").sees("Deleted 1 object")
    enter("Settings")
    reach("Destination bucket").type(BUCKET)
    enter("Create daily inventory").sees(f"s3://{BUCKET}/notes/daily/")
    region.cli("inventory", "now", "notes")
    enter("Delete…")
    enter("Delete").sees("configuration is deleted")
    enter("Objects").sees("not read")
    enter("Query")
    enter("Run query").sees("objectCount", "notes")
    reach("GraphQL query").press("Control+A")
    page.keyboard.insert_text("{ buckets(first: 5) { name objects { nodes { key size monthUsd } scanned } } }")
    enter("Run query").sees("<b>.txt")
    if case.args.pictures:
        page.screenshot(path=os.path.join(case.args.pictures, "light-answer.png"), full_page=True, caret="initial")
