"""The buttons that are pressed seldom, and on bad days."""

from cluster import ACCESS_KEY, BUCKET, SECRET_KEY
from harness import check, same
from person import Person, keys, put, read


def dead_node(case):
    """The first page tells of a node that is gone. Its disk is given up and it is removed, and no object is lost."""
    region = case.region("eu", count=3)
    for key in "abcdef":
        put(region, key)
    person = Person(case, region).as_operator().click("Storage").click("Add node").sees("vaultaire cluster join")
    person.click("Storage").click("hot@2").click("Mark as lost…").click("Mark as lost").sees("Request failed")
    region.nodes[2].stop()
    person.click("Home").sees("1 alarm", "Node node-3 is unreachable", "Data is safe, with reduced redundancy")
    same(person.page.locator(".alarm").count(), 1, "the number of alarms")
    person.click("View nodes and disks").click("hot@3").click("Mark as lost…")
    person.sees("has a copy elsewhere").fill({"Backend name": "hot@3"}).click("Mark as lost").sees("is marked as lost")
    person.click("Remove…", row="3: node-3").page.get_by_label("has failed permanently").check()
    person.click("Remove").sees("is being removed")
    same([read(region, key) for key in "abcdef"], [b"x"] * 6, "the objects")


def other_places(case):
    """A region is paused; an adopted bucket is browsed and given back; versions, groups, roles and webhooks come and go."""
    eu, us = case.one_way()
    person = Person(case, eu).as_operator().click("Storage").click("Replication").sees(f"{BUCKET} to us").click("Pause")
    check(eu.sending()["is_paused"], "the remote is not paused")
    put(us, "far/a b+c")
    eu.cli("adopt", f"s3://{BUCKET}", "--as", "old", "--owner", "admin", "--endpoint", us.endpoint.url, "--access-key", ACCESS_KEY,
           "--secret-key-file", eu.file("us.secret", SECRET_KEY))
    same(person.click("Adopted buckets").click("old").click("far/").click("a b+c").download("Download").read_bytes(), b"x", "its object")
    person.click("old/").click("Settings").click("Delete this bucket…").sees("End the adoption instead")
    person.click("Storage").click("Adopted buckets").click("End adoption…").click("End adoption").sees("No adopted buckets")
    same(keys(us), ["far/a b+c"], "what its store has")

    for body in (b"old", b"newer"):
        put(eu, "k", body)
    person.click("Home").click(BUCKET).click("k").click("Restore version").click("Delete version…", row="5 B").click("Delete version")
    same([row["Size"] for row in eu.s3.list_object_versions(Bucket=BUCKET)["Versions"]], [3, 3], "the versions")
    person.click("Users").click("Groups and roles")
    for kind in ("group", "role"):
        person.page.get_by_text(f"New {kind}").click()
        person.page.locator("details[open] [name=name]").fill("team")
        if kind == "role":
            person.field("admin").check()
        person.click(f"Create {kind}").page.get_by_text("team", exact=True).click()
        person.click("Delete…").click("Delete").sees(f"The {kind} is deleted")
    person.click("Activity").fill({"Name": "hook", "URL": us.endpoint.url}).click("Save webhook").click("Delete…").click("Delete").sees("is deleted")
    check(int(person.click("Traffic").text(".figures b")) >= 2, "the requests were not counted")
