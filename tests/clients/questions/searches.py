"""Cases about GraphQL."""

import os

import graphql

from case import equal, keys
from cluster import BUCKET, Node
from harness import HERE, check
from stock import COLD_USD, HOT_USD, allowing, ask, stocked, user, written

FIND = """query($prefix: String, $where: ObjectFilter, $after: String) {
    bucket(name: "data") { objects(prefix: $prefix, where: $where, first: 3, after: $after) { nodes { key } scanned endCursor } } }"""


def find(who, prefix=None, **where):
    """The keys on all pages, and how many were looked at."""
    found, scanned, after = [], 0, ""
    while after is not None:
        answer = ask(who, FIND, prefix=prefix, where=where, after=after)
        check("errors" not in answer, answer)
        page = answer["data"]["bucket"]["objects"]
        found, scanned, after = found + [node["key"] for node in page["nodes"]], scanned + page["scanned"], page["endCursor"]
    return found, scanned


def all_fields(kind):
    fields = getattr(graphql.get_named_type(kind), "fields", {})
    arguments = lambda field: '(name: "data")' if "name" in field.args else '(prefix: "web", first: 2)' if "prefix" in field.args else "(first: 2)" * ("first" in field.args)
    return f"{{ {' '.join(name + arguments(field) + all_fields(field.type) for name, field in fields.items())} }}" if fields else ""


def answers(case):
    """A client reads the schema, in which nothing has broken. Every field answers, and filters and cursors find each key once."""
    region = stocked(case)
    region.cli("bucket", "tiering", BUCKET, "--tiers", "hot,cold")
    region.cli("tier", "plan")
    region.cli("inventory", "all", "--to", "s3://reports/cluster")
    written(region)
    viewer = user(region, "viewer", allowing(["vaultaire:View", "s3:*"]))
    told = ask(viewer, graphql.get_introspection_query())
    check("errors" not in told, told)
    schema = graphql.build_client_schema(told["data"])
    with open(os.path.join(HERE, "../released/schema.graphql"), encoding="utf-8") as file:
        # The library would add directives of its own, which the file does not promise.
        released = graphql.GraphQLSchema(graphql.build_schema(file.read()).query_type, directives=[])
    equal(graphql.find_breaking_changes(released, schema), [], "changes that break questions")
    whole = ask(viewer, all_fields(schema.query_type))
    check("errors" not in whole, whole)
    equal([name for name, value in whole["data"].items() if not value], ["operations"], "what is empty")
    bucket = whole["data"]["bucket"]
    [invoice] = bucket["objects"]["nodes"]
    equal([name for name, value in (bucket | invoice).items() if value is None], [], "what is not known")
    equal((invoice["reads30d"], [version["size"] for version in invoice["versions"]]), (3, [1 << 20, 5]), "reads and versions")
    equal({cost["tier"]: cost["monthUsd"] for cost in invoice["explain"]}, {"hot": round(HOT_USD, 9), "cold": round(COLD_USD, 9)}, "the costs")
    equal(round(bucket["monthUsd"], 8), round(HOT_USD + COLD_USD, 8), "the bucket's cost")
    listed = keys(region)
    for where, expected in (
        ({}, listed), ({"tier": "cold"}, ["old/scan"]), ({"tag": "team=web"}, ["web/invoice.pdf"]), ({"tag": "team"}, ["web/invoice.pdf"]),
        ({"tag": "te"}, []), ({"largerThan": 1, "smallerThan": 1 << 40}, ["old/scan", "web/invoice.pdf"]), ({"olderThanDays": 1}, []),
        ({"keyContains": "a"}, [key for key in listed if "a" in key]),
    ):
        equal(find(region, **where), (expected, len(listed)), where)
    for who in (region, viewer):
        equal(ask(who, '{ buckets(after: "data") { name } bucket(name: "none") { name } }')["data"], {"buckets": [{"name": "reports"}], "bucket": None}, "buckets")
    unused = "".join(f"fragment f{at} on Query {{ ...f{at + 1} ...f{at + 1} }} " for at in range(60)) + "fragment f60 on Query { __typename }"
    for query, variables, words in (
        (" " * 70_000, {}, "64 KiB"), ("{ buckets { colour } }", {}, "colour"), ("{ __typename } " + unused, {}, "must be used"),
        (FIND, {"where": {"largerThan": "big"}}, "non-negative integers"), (FIND, {"after": "x"}, "endCursor"),
    ):
        check(words in str(ask(region, query, **variables)["errors"]), f"nothing says {words}")


def rights(case):
    """Nobody finds what S3 would not show: keys beyond a prefix, tags, versions, sums, the cluster."""
    region = stocked(case)
    stranger, lister = user(region, "stranger"), user(region, "lister", allowing("s3:ListBucket", Condition={"StringLike": {"s3:prefix": "web/*"}}))
    denied = lambda who, query: [error["path"][-1] for error in ask(who, query)["errors"]]
    sums = "owner created objectCount size monthUsd savedUsd"
    for who in (stranger, lister):
        equal(denied(who, f'{{ bucket(name: "data") {{ {sums} objects {{ scanned }} }} }}'), [*sums.split(), "objects"], "what is denied")
    equal(ask(stranger, "{ buckets { name } }")["data"], {"buckets": []}, "a stranger's buckets")
    equal((find(lister, "web/"), find(lister, "web/", tag="team")), ((["web/invoice.pdf"], 1), ([], 1)), "what a lister finds")
    details = '{ bucket(name: "data") { objects(prefix: "web/") { nodes { size contentType tags { name } versions { id } } } } }'
    equal(denied(lister, details), ["contentType", "tags", "versions"], "what is denied")
    of_cluster = "nodes backends tiers operations savings audit".split()
    equal(denied(region, f"{{ {' '.join(name + ' { __typename }' for name in of_cluster)} }}"), of_cluster, "what an owner is denied")
    stranger.endpoint.secret_key = "wrong"
    region.cli("access-key", "delete", lister.endpoint.access_key)
    attempts = ((stranger, {}), (lister, {}), (region, {"Authorization": ""}), (region, {"Content-Type": "text/plain"}))
    equal([ask(who, "{ __typename }", headers=headers)["status"] for who, headers in attempts], [401, 401, 401, 415], "the statuses")


def gateway(case):
    """A gateway, which has no rows, sets an inventory and answers as other nodes do."""
    region = stocked(case)
    node = Node(region.binary, region.folder, 2, False)
    with open(node.config, encoding="utf-8") as file:
        region.file(node.config, file.read().partition("[first]")[0])
    token = region.file("token", region.cli("cluster", "token")["token"])
    node.run("cluster", "join", "--gateway", "--config", node.config, "--member", region.nodes[0].peer, "--token-file", token)
    node.start()
    region.nodes.append(node)
    node.run_cli("inventory", "all", "--to", "s3://reports/cluster")
    written(region)
    query = '{ bucket(name: "data") { monthUsd objects { nodes { key tier reads30d monthUsd } scanned } } }'
    equal(ask(region, query, node=1), {"data": ask(region, query)["data"], "status": 200}, "its answer")
