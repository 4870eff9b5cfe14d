"""What the cases share: a node with prices and objects, other users, and questions in GraphQL."""

import base64
import contextlib
import json
import os
import threading
import types

from case import client, each, eventually, put
from cluster import BUCKET
from harness import HERE, ODD_KEYS, Endpoint

EXAMPLES = os.path.join(HERE, "../../deploy/questions")
REPORTS = "reports"
ODD = [*ODD_KEYS.values(), "=1+1", "-2", "line\nbreak", "back\\slash'); DROP TABLE objects; --"]
# A mebibyte for a month, by AWS's prices for a gibibyte.
HOT_USD, COLD_USD = 0.023 / 1024, 0.004 / 1024


def stocked(case):
    """A node with two tiers. `web/invoice.pdf` was read three times, and `old/scan` is cold."""
    region = case.region("eu")
    region.make_versioned()
    region.s3.create_bucket(Bucket=REPORTS)
    put(region, "web/invoice.pdf", b"draft")
    put(region, "web/invoice.pdf", bytes(1 << 20), Tagging="team=web", ContentType="application/pdf")
    put(region, "old/scan", bytes(1 << 20), ContentType="=cmd")
    each(lambda key: put(region, key, b"x"), [*ODD, "deleted"])
    region.s3.delete_object(Bucket=BUCKET, Key="deleted")
    for _ in range(3):
        region.s3.get_object(Bucket=BUCKET, Key="web/invoice.pdf")["Body"].read()
    region.configure("", '[backends.cold]\nkind = "disk"\npath = "cold"\n')
    region.cli("tier", "prices", "aws-us-east-1")
    region.cli("tier", "price", "hot", "STANDARD")
    region.cli("tier", "price", "cold", "GLACIER_IR")
    region.cli("tier", "move", f"s3://{BUCKET}/old/scan", "--to", "cold", "--wait")
    # A node that stops stores its access log.
    region.configure("")
    return region


def user(region, name, *statements):
    """With a policy of these statements, if there are any."""
    key = region.cli("access-key", "create", "--name", name)
    if statements:
        region.cli("user", "policy", name, "--file", region.file("policy.json", json.dumps({"Statement": statements})))
    endpoint = Endpoint(region.endpoint.url, key["access_key"], key["secret_key"])
    return types.SimpleNamespace(endpoint=endpoint, s3=client(endpoint), nodes=region.nodes)


def allowing(action, resource="*", **more):
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def written(region, since_ms=0):
    """Waits for the runs that nobody has to start."""
    eventually(lambda: all((one["run"]["completed_ms"] or 0) > since_ms for one in region.cli("inventory", "list")["inventories"]), "the inventories")


def ask(who, query, node=0, headers=(), **variables):
    """The answer, with the status of HTTP."""
    pair = base64.b64encode(f"{who.endpoint.access_key}:{who.endpoint.secret_key}".encode()).decode()
    headers = {"Content-Type": "application/json", "Authorization": f"Basic {pair}", **dict(headers)}
    body = json.dumps({"query": query, "variables": variables}).encode()
    status, answer, _ = who.endpoint.fetch(f"{who.nodes[node].ready['http_url']}/graphql", "POST", body, headers)
    return {**json.loads(answer), "status": status}


@contextlib.contextmanager
def meanwhile(*actions):
    """Repeats each action on a thread of its own while the block runs."""
    over, raised = threading.Event(), []

    def repeat(action):
        try:
            while not over.is_set():
                action()
        except Exception as error:  # noqa: BLE001: it is raised again below
            raised.append(error)

    threads = [threading.Thread(target=repeat, args=(action,)) for action in actions]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()
    if raised:
        raise raised[0]
