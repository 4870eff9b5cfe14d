"""The first page: its savings in the demonstration, and what its alarms say about data."""

import json
import os
import re
import subprocess
import time
import types

from case import client
from cluster import ACCESS_KEY, BUCKET, SECRET_KEY
from harness import Endpoint, check, same
from person import Person

DEMO_MAX_S = 300


def start_demo(case):
    """Returns what `Person` needs of a region."""
    data_dir = os.path.join(case.folder, "demo")
    addresses = [word for name in ("s3", "admin", "http") for word in (f"--{name}-addr", "127.0.0.1:0")]
    command = [case.args.bin, "dev", "--demo", "--json", "--data-dir", data_dir, *addresses]
    with open(data_dir + ".log", "w") as log:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log)
    case.callback(process.wait)
    case.callback(process.kill)

    def cli(*line):
        return json.loads(subprocess.check_output([case.args.bin, *line, "--json", "--data-dir", data_dir]))

    node = types.SimpleNamespace(ready=json.loads(process.stdout.readline()))
    return types.SimpleNamespace(nodes=[node], cli=cli)


def demo_home(case):
    """In the demonstration, Home shows the same savings as the Savings page, and pages have a banner."""
    demo = start_demo(case)
    person = Person(case, demo).as_operator().sees("Demo, day ", demo.nodes[0].ready["s3_url"])

    def saved(path):
        person.open(path)
        found = re.search(r"\$([\d,.]+)\s+saved in (\d+ simulated days)", person.text())
        return (float(found[1].replace(",", "")), found[2]) if found else (0, "")

    # The ledger can advance between the two pages.
    deadline = time.monotonic() + DEMO_MAX_S
    while (home := saved("/")) != (savings := saved("/costs/savings")) or home[0] < 1:
        check(time.monotonic() < deadline, f"Home says {home}, and Savings says {savings}")
        time.sleep(1)

    person.click("Home").sees("Capacity", "Traffic")
    check(person.page.get_by_role("img", name="savings over time").count(), "Home has no chart of the savings")
    person.click("Buckets").sees("Demo, day ")


def data_at_risk(case):
    """A dead node is one alarm, which does not call data safe that has no other copy."""
    region = case.region("eu", count=3)
    region.cli("bucket", "copies", BUCKET, "1")

    # A node stores the first copy on its own disk.
    third = client(Endpoint(region.nodes[2].ready["s3_url"], ACCESS_KEY, SECRET_KEY, None))
    third.put_object(Bucket=BUCKET, Key="only-copy", Body=bytes(1_000_000))
    person = Person(case, region).as_operator().sees("No alarms", "3 of 3")

    region.nodes[2].kill()
    person.click("Home").sees("1 alarm", "Node node-3 is unreachable", "Data is at risk", "2 of 3 voters")
    same(person.page.locator(".alarm").count(), 1, "the number of alarms")


def states(case):
    """Home names each versioning state, and paused garbage collection, which its alarm resumes."""
    region = case.region("eu")
    person = (
        Person(case, region).as_operator().sees("Unversioned", "0 B of object data", "File system: ", "Other usage: ")
    )
    same(person.text(f"tr:has-text('{BUCKET}') td"), "0", "the number of objects")
    for status, shown in (("Enabled", "Versioned"), ("Suspended", "Suspended")):
        region.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": status})
        cells = person.click("Home").page.locator("tr", has_text=BUCKET).locator("td").all_inner_texts()
        check(shown in cells, f"the bucket's row is {cells}")

    person.click("Activity").click("Pause garbage collection").sees("Garbage collection is paused")
    person.click("Home").sees("Garbage collection has been paused since")
    person.click("Resume garbage collection").sees("Garbage collection is resumed", "Pause garbage collection")
