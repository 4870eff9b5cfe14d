"""What users with few permissions, or none, are shown."""

import pathlib
import re
import socket

from accounts import READ, allow, arns, new_user, policy_file
from case import equal, put
from cluster import BUCKET
from harness import HERE, check
from web import Console, fetch

CHANGE_NOTHING = {"Download as ZIP", "Copy or move…", "Copy URL", "Run query", "Show temporary credentials"}
NAMES = {"/people/user": "admin", "/storage/backend": "hot", "/settings/document": "policy"}


def offered_controls(case):
    """No page offers a change to a viewer. Writers get an upload form, and users find their home folders."""
    region = case.region("eu")
    region.make_versioned()
    for key in ("a", "a", "member/notes", "other/notes"):
        put(region, key, b"x")
    region.cli("share", "create", f"s3://{BUCKET}/a")
    region.cli("group", "policy", "readers", "--file", policy_file(region, allow(READ)))

    viewer = Console(region, new_user(region, "viewer", allow(["s3:Get*", "s3:List*", "vaultaire:View"])))
    routes = pathlib.Path(HERE, "../../node/console/src/routes.rs").read_text()
    paths = re.findall(r'GET +"(?!/sign-in|/graphql)(.*)"', routes)
    check(len(paths) > 20, f"only {paths} were found")
    for path in paths:
        page = viewer.open(path, bucket=BUCKET, key="a", name=NAMES.get(path)).says()
        equal(page.offers() - CHANGE_NOTHING, set(), f"what {path} offers a viewer")

    seen = viewer.open("/settings", bucket=BUCKET).revision()
    for path, fields in (
        ("/settings/encryption", {"algorithm": "AES256"}),
        ("/settings/public-access", {}),
        ("/settings/object-lock", {"enabled": "yes"}),
        ("/settings/ownership", {"ownership": "ObjectWriter"}),
        ("/settings/tags", {"tag": "team", "value": "web"}),
        ("/settings/website", {"enabled": "yes", "index": "index.html"}),
        ("/settings/notifications", {"webhook": "hook", "events": "s3:ObjectCreated:*"}),
        ("/settings/replication", {"remote": "us", "to": BUCKET}),
        ("/folder/rename", {"chosen": "a", "to_name": "b"}),
    ):
        viewer.post(path, bucket=BUCKET, seen=seen, confirmed="yes", **fields).says(status=403)

    writer = Console(region, new_user(region, "writer", allow("s3:PutObject")))
    writer.open("/").says("Open a bucket by its name")
    equal(writer.open("/folder", bucket=BUCKET).offers(), {"Upload"}, "what a writer is offered")

    pager = new_user(region, "pager", allow("s3:ListBucket", Condition={"NumericLessThanEquals": {"s3:max-keys": "5"}}))
    for first, is_denied in ((5, False), (6, True)):
        query = f'{{ bucket(name: "{BUCKET}") {{ objects(first: {first}) {{ scanned }} }} }}'
        answer = fetch(f"{viewer.node.ready['http_url']}/graphql", "POST", json={"query": query}, auth=pager).json()
        equal("errors" in answer, is_denied, f"errors in {answer}")

    bucket = arns(BUCKET)[0]
    home = [
        allow("s3:ListAllMyBuckets"),
        allow("s3:*", bucket + "/${aws:username}/*"),
        allow("s3:ListBucket", bucket, Condition={"StringLike": {"s3:prefix": "${aws:username}/*"}}),
    ]
    member = Console(region, new_user(region, "member", *home))
    member.open("/").says(BUCKET)
    member.open("/folder", bucket=BUCKET).says(f"{BUCKET}/member/")
    check("other/" not in member.open("/search", text="notes").says("member/notes").text, "the search shows too much")
    check(
        {"Upload", "Rename…", "Delete…"} <= member.open("/folder", bucket=BUCKET, prefix="member/").offers(),
        "controls are missing",
    )


def savings_page(case):
    """`/savings` needs the token through a proxy, and always if `anonymous_loopback` is off."""
    region = case.region("eu")
    node = region.nodes[0]
    url = f"{node.ready['http_url']}/savings"
    token = ("", pathlib.Path(node.data_dir, "admin.token").read_text().strip())

    def statuses(**options):
        return [fetch(url, auth=auth, **options).status_code for auth in (None, token)]

    equal(statuses(), [200, 200], "direct requests")
    equal(statuses(headers={"X-Forwarded-For": "192.0.2.1"}), [401, 200], "forwarded requests")

    # A bare `proxy_pass` of nginx sends this.
    with socket.create_connection(node.http.split(":")) as connection:
        connection.sendall(f"GET /savings HTTP/1.0\r\nHost: {node.http}\r\nConnection: close\r\n\r\n".encode())
        equal(connection.makefile().readline().split()[1], "401", "a request in HTTP/1.0")

    config = pathlib.Path(node.config)
    config.write_text(config.read_text().replace("[http]\n", "[http]\nanonymous_loopback = false\n"))
    region.configure("")
    equal(statuses(), [401, 200], "direct requests with the setting off")
