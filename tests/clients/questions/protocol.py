"""Cases about GraphQL over HTTP, and about names in filters."""

import base64
import json
import os
import shutil
import subprocess
import tempfile
import urllib.parse

import tools
from case import equal
from harness import check
from searches import FIND, find
from stock import allowing, ask, stocked, user

JSON = "application/json"
GRAPHQL_RESPONSE = "application/graphql-response+json; charset=utf-8"
VALID = {"query": "{ __typename }"}
AUDIT_TIMEOUT_S = 120

# These four MAYs want status 400 for malformed `extensions` with `Accept: */*`, where released clients get 200.
EXPECTED_FAILURES = {"58B0", "58B1", "58B2", "58B3"}


def address(region):
    return f"{region.nodes[0].ready['http_url']}/graphql"


def authorization(region):
    pair = f"{region.endpoint.access_key}:{region.endpoint.secret_key}"
    return f"Basic {base64.b64encode(pair.encode()).decode()}"


def send(region, method, parameters, accept=None):
    """Returns the status, the parsed body, and the headers with lowercase names."""
    headers = {"Authorization": authorization(region)}
    if accept:
        headers["Accept"] = accept

    url = address(region)
    body = None
    if method == "GET":
        url += "?" + urllib.parse.urlencode(parameters)
    else:
        body = json.dumps(parameters).encode()
        headers["Content-Type"] = JSON

    status, answer, received = region.endpoint.fetch(url, method, body, headers)
    return status, json.loads(answer), {name.lower(): value for name, value in received.items()}


def summary(region, method, parameters, accept=None):
    status, answer, headers = send(region, method, parameters, accept)
    return status, headers["content-type"], sorted(answer)


def node_modules():
    if "VAULTAIRE_NODE_MODULES" in os.environ:
        return os.environ["VAULTAIRE_NODE_MODULES"]

    installed = tools.Tools(tempfile.gettempdir())
    installed.install(only="node")
    check(not installed.missing, installed.missing)
    return installed.node_modules


def http_audit(case):
    """The audit of `graphql-http` passes every MUST and SHOULD, and every MAY that breaks no released client."""
    region = case.region("eu")

    # Node looks for modules beside the importing file, so the script is copied there.
    folder = tempfile.mkdtemp(dir=case.folder)
    script = shutil.copy(os.path.join(os.path.dirname(__file__), "audit.mjs"), folder)
    os.symlink(node_modules(), os.path.join(folder, "node_modules"))

    environment = {**os.environ, "GRAPHQL_URL": address(region), "GRAPHQL_AUTHORIZATION": authorization(region)}
    done = subprocess.run(["node", script], env=environment, capture_output=True, text=True, timeout=AUDIT_TIMEOUT_S)
    check(done.returncode == 0, done.stderr)

    results = json.loads(done.stdout)
    equal(len(results), 61, "the number of audits")
    failed = [result for result in results if result["status"] != "ok"]
    equal({result["id"] for result in failed}, EXPECTED_FAILURES, f"the failed audits {failed}")


def media_types(case):
    """Released clients keep their statuses, type and bodies. Clients of the GraphQL type get 400 for invalid input."""
    region = case.region("eu")
    missing_variable = "query($name: String!) { bucket(name: $name) { name } }"

    for parameters, keys, released_status, status in (
        (VALID, ["data"], 200, 200),
        ({"query": "{ nodes { id } }"}, ["data", "errors"], 200, 200),
        ({"query": "{"}, ["errors"], 200, 400),
        ({"query": "{ colour }"}, ["errors"], 200, 400),
        ({"query": "mutation { __typename }"}, ["errors"], 200, 400),
        ({"query": missing_variable}, ["errors"], 200, 400),
        ({**VALID, "operationName": "Other"}, ["errors"], 200, 400),
        ({**VALID, "variables": "text"}, ["errors"], 400, 400),
    ):
        released = send(region, "POST", parameters)[1]
        for accept in (None, "*/*", JSON, "text/html", f"{GRAPHQL_RESPONSE}; q=0.5, {JSON}"):
            what = f"{parameters} for {accept}"
            equal(summary(region, "POST", parameters, accept), (released_status, JSON, keys), what)
        for accept in (GRAPHQL_RESPONSE, f"{JSON}; q=0.9, {GRAPHQL_RESPONSE}"):
            what = f"{parameters} for {accept}"
            equal(summary(region, "POST", parameters, accept), (status, GRAPHQL_RESPONSE, keys), what)
            equal(send(region, "POST", parameters, accept)[1], released, what)

    malformed = {**VALID, "extensions": []}
    equal(send(region, "POST", malformed)[:2], (200, {"data": {"__typename": "Query"}}), "a released client")
    equal(send(region, "POST", malformed, GRAPHQL_RESPONSE)[0], 400, "malformed extensions")
    equal(send(region, "POST", VALID, f"{JSON}; q=0")[0], 406, "a client that excludes JSON")


def get_requests(case):
    """GET runs only queries, needs a key, and is never cached."""
    region = case.region("eu")

    status, answer, headers = send(region, "GET", {**VALID, "operationName": "", "variables": ""})
    equal((status, answer), (200, {"data": {"__typename": "Query"}}), "a query")
    equal(headers["cache-control"], "no-store", "caching")

    status, _, headers = send(region, "GET", {"query": "mutation { __typename }"})
    equal((status, headers["allow"]), (405, "POST"), "a mutation")

    status, _, headers = send(region, "PUT", VALID)
    equal((status, headers["allow"]), (405, "GET, POST"), "another method")

    for parameters in ({}, {**VALID, "variables": "[]"}, {**VALID, "extensions": "{"}):
        equal(summary(region, "GET", parameters), (400, JSON, ["errors"]), parameters)

    status, _, headers = region.endpoint.fetch(f"{address(region)}?{urllib.parse.urlencode(VALID)}")
    equal(status, 401, "a request without a key")
    check("www-authenticate" not in map(str.lower, headers), "a challenge would make browsers remember the key")


def unknown_names(case):
    """An unknown tier or user in a filter is an error. Only users with vaultaire:View are told the tiers."""
    region = stocked(case)
    viewer = user(region, "viewer", allowing(["vaultaire:View", "s3:*"]))
    lister = user(region, "lister", allowing("s3:ListBucket"))
    stranger = user(region, "stranger")

    def refusal(who, tier):
        [error] = ask(who, FIND, where={"tier": tier})["errors"]
        return error["message"].removeprefix("resolver error: ")

    for tier in ("HOT", "STANDARD", ""):
        unknown = f'There is no tier "{tier}".'
        equal(refusal(viewer, tier), f"{unknown} The tiers are: cold, hot.", "what a viewer is told")
        equal(refusal(lister, tier), f"{unknown} Use a name from the `tier` field of an object.", "a lister")

    equal(find(lister, tier="cold")[0], ["old/scan"], "what a lister finds")
    equal(refusal(stranger, "HOT"), refusal(stranger, "hot"), "what a stranger is told")

    answer = ask(viewer, '{ audit(user: "nobody") { endCursor } }')
    check("nobody" in str(answer.get("errors")), answer)
