"""Cases about inventories."""

import base64
import collections
import csv
import gzip
import hashlib
import io
import itertools
import json
import os
import time
import urllib.parse

import pyarrow.parquet

import lane_duckdb
import setting_up
from case import equal, fill, keys, milliseconds, put, refused, versions
from cluster import BUCKET
from harness import check
from stock import COLD_USD, EXAMPLES, HOT_USD, ODD, REPORTS, allowing, ask, meanwhile, stocked, user, written

FIELDS = """Size LastModifiedDate ETag StorageClass IsMultipartUploaded ReplicationStatus EncryptionStatus ObjectLockRetainUntilDate ObjectLockMode
    ObjectLockLegalHoldStatus IntelligentTieringAccessTier BucketKeyStatus ChecksumAlgorithm ObjectAccessControlList ObjectOwner""".split()
# The columns of CREATE TABLE in the Amazon S3 User Guide, "Querying Amazon S3 Inventory with Amazon Athena".
# It declares the second date as bigint, but AWS's own files have a timestamp there too.
ATHENA = """bucket string key string version_id string is_latest boolean is_delete_marker boolean size bigint last_modified_date timestamp
    e_tag string storage_class string is_multipart_uploaded boolean replication_status string encryption_status string
    object_lock_retain_until_date timestamp object_lock_mode string object_lock_legal_hold_status string intelligent_tiering_access_tier string
    bucket_key_status string checksum_algorithm string object_access_control_list string object_owner string""".split()
ATHENA_TYPES = {"string": "string", "bool": "boolean", "int64": "bigint", "timestamp[ms, tz=UTC]": "timestamp", "double": "double"}
RESOURCE = """resource "aws_s3_bucket_inventory" "weekly" {
  bucket                   = var.bucket
  name                     = "weekly"
  included_object_versions = "All"
  optional_fields          = ["Size", "ETag"]
  schedule { frequency = "Weekly" }
  filter { prefix = "photos/" }
  destination {
    bucket {
      format     = "Parquet"
      bucket_arn = "arn:aws:s3:::${var.bucket}"
      prefix     = "lists"
    }
  }
}
"""


def configure(who, name, bucket=BUCKET, to=REPORTS, kind="Parquet", **more):
    configuration = {
        "Id": name, "IsEnabled": True, "IncludedObjectVersions": "All", "Schedule": {"Frequency": "Daily"}, "OptionalFields": FIELDS[::-1],
        "Destination": {"S3BucketDestination": {"Bucket": f"arn:aws:s3:::{to}", "Format": kind}}, **more,
    }
    who.s3.put_bucket_inventory_configuration(Bucket=bucket, Id=name, InventoryConfiguration=configuration)
    return configuration


def read(region, key, bucket=REPORTS):
    return region.s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def runs(region, folder, bucket=REPORTS):
    """Each whole run with its manifest and the contents of its files, oldest first."""
    for key in keys(region, bucket):
        if key.startswith(folder) and key.endswith("manifest.checksum"):
            text = read(region, key.replace(".checksum", ".json"), bucket)
            equal(read(region, key, bucket).decode(), hashlib.md5(text).hexdigest(), "the checksum of the manifest")
            manifest = json.loads(text)
            files = [read(region, file["key"], bucket) for file in manifest["files"]]
            equal([(len(file), hashlib.md5(file).hexdigest()) for file in files], [(file["size"], file["MD5checksum"]) for file in manifest["files"]], "the files")
            yield manifest, files


def table(files):
    return pyarrow.concat_tables(pyarrow.parquet.ParquetFile(pyarrow.BufferReader(file)).read(use_threads=False) for file in files)


def newest(region, folder, bucket=REPORTS):
    return table(list(runs(region, folder, bucket))[-1][1])


def layout(case):
    """Parquet and CSV equal the list of versions, have Athena's columns, and are read by `simulate`. Seven runs stay."""
    region = stocked(case)
    wanted = [configure(region, "csv", kind="CSV"), configure(region, "parquet")]
    equal(region.s3.list_bucket_inventory_configurations(Bucket=BUCKET)["InventoryConfigurationList"], wanted, "the configurations")
    written(region)
    found, listed = newest(region, "data/parquet/"), sorted(map(tuple, versions(region)))
    equal([word for field in found.schema for word in (field.name, ATHENA_TYPES[str(field.type)])][: len(ATHENA)], ATHENA, "the columns")
    rows = found.to_pylist()
    as_listed = lambda row: (row["key"], row["version_id"], row["is_latest"], milliseconds(row["last_modified_date"]), row["e_tag"] and f'"{row["e_tag"]}"', row["size"])
    equal(sorted(map(as_listed, rows)), listed, "the rows")
    own = lambda row: (row["tier"], row["tags"], row["reads_30d"], bool(row["last_read_date"]), row["month_usd"])
    equal([own(row) for row in rows if row["size"] in (5, 1 << 20)], [
        ("cold", None, 0, False, round(COLD_USD, 9)), ("hot", '{"team":"web"}', 3, True, round(HOT_USD, 9)), ("hot", None, None, False, 0),
    ], "what S3 cannot tell")
    equal(json.loads(base64.b64decode(rows[0]["object_access_control_list"]))["grants"][0]["permission"], "FULL_CONTROL", "the owner's grant")

    [(manifest, [file])] = runs(region, "data/csv/")
    lines = list(csv.DictReader(io.StringIO(gzip.decompress(file).decode()), manifest["fileSchema"].split(", ")))
    equal([(urllib.parse.unquote_plus(line["Key"]), line["Tags"] or None) for line in lines], [(row["key"], row["tags"]) for row in rows], "the lines")
    equal([text for line in lines for text in line.values() if text.startswith(tuple("=+-@"))], [], "formulas")
    links = [read(region, key).decode() for key in keys(region, REPORTS) if key.startswith("data/csv/hive/dt=")]
    equal(links, [f"s3://{REPORTS}/{manifest['files'][0]['key']}\n"], "Hive's links")

    put(region, "data/csv/data/notes.parquet", b"mine", REPORTS)
    for _ in range(8):
        region.cli("inventory", "now", BUCKET)
    equal((len(list(runs(region, "data/csv/"))), len(keys(region, REPORTS))), (7, 2 * 7 * 4 + 1), "the runs and files that stay")
    lane = case.lane(region)
    for key in keys(region, REPORTS):
        lane.write(key, read(region, key))
    for name in ("csv", "parquet"):
        told = json.loads(lane.command(region.binary, "--json", "simulate", "--inventory", lane.path(f"data/{name}")).stdout)
        equal((told["objects"], told["former_versions"]["bytes"]), (len(keys(region)), 6), f"what `simulate` finds in {name}")


def one_moment(case):
    """Under writes, a run of several pages is the bucket at one moment. A Raft learner writes it, and all nodes know its reads."""
    region = case.region("eu", count=2, shards=1)
    region.cli("cluster", "demote", "2")
    region.make_versioned()
    region.s3.create_bucket(Bucket=REPORTS)
    before, history, turns = set(fill(region, "m", 1100)), [], itertools.cycle(["a", "z", "m/00990"])
    region.s3.get_object(Bucket=BUCKET, Key="m/01050")
    region.configure("")
    with meanwhile(lambda: history.append(put(region, next(turns), b""))):
        configure(region, "all")
        written(region)
        with meanwhile(lambda: region.nodes[1].run_cli("inventory", "now", BUCKET)):
            for _ in range(3):
                acknowledged = len(history)
                region.cli("inventory", "now", BUCKET)
    counts = []
    for _, files in runs(region, "data/all/"):
        rows = [(row["key"], row["version_id"]) for row in table(files).to_pylist()]
        counts.append(len(rows) - len(before))
        equal(sorted(rows), sorted([*before, *history[: counts[-1]]]), "a run")
    check(len(set(counts)) > 1 and max(counts) >= acknowledged, f"the runs have {counts} of {acknowledged} writes")
    for node in (0, 1):
        found = ask(region, '{ bucket(name: "data") { objects(prefix: "m/0105", first: 2) { nodes { reads30d } } } }', node)
        equal(found["data"]["bucket"]["objects"]["nodes"], [{"reads30d": 1}, {"reads30d": 0}], "the reads")


def half_a_year(case):
    """The cluster's inventory and its accesses come again after midnight. DuckDB answers the ten questions, and GraphQL what nobody reads."""
    region, half_year_s = stocked(case), 181 * 86400
    unread = lambda days: ask(region, 'query($days: Int) { bucket(name: "data") { objects(where: {notReadForDays: $days, largerThan: 9}) { nodes { key } } } }', days=days)
    check("inventory" in unread(1)["errors"][0]["message"], "without an inventory, nothing may count as unread")
    region.cli("inventory", "all", "--to", "s3://reports/cluster")
    region.cli("inventory", "accesses", "--to", "s3://reports/accesses/")
    written(region)
    accesses = [row for _, files in runs(region, "accesses/") for row in table(files).to_pylist() if row["bucket"] == BUCKET]
    equal(collections.Counter(row["operation"] for row in accesses), {"PUT": len(ODD) + 4, "GET": 3, "DELETE": 1}, "the accesses")
    check(set(ODD) < {row["key"] for row in accesses}, "keys have changed on their way")
    region.cli("inventory", "now")
    with open(os.path.join(EXAMPLES, "inventory.sql"), encoding="utf-8") as file:
        duckdb, parts = lane_duckdb.connect(case.lane(region)), file.read().split("\n\n")
    answers = [duckdb.execute(part).fetchall() for part in parts][1:]
    equal([bool(answer) for answer in answers], [True, False, *[True] * 8], "the questions that find something")
    equal((answers[3][0], answers[9]), (("web", round(HOT_USD, 9)), [(BUCKET, "web/invoice.pdf", 1 << 20)]), "the answers")
    equal(unread(1)["data"]["bucket"]["objects"]["nodes"], [], "what is unread")

    url = region.cli("share", "create", f"s3://{BUCKET}/web/invoice.pdf", "--valid", "300d")["url"]
    for ahead_s in (half_year_s, half_year_s + 86400):
        since_ms = (time.time() + ahead_s) * 1000
        region.stop()
        region.start_ahead(ahead_s)
        written(region, since_ms)
        equal(region.endpoint.fetch(url)[0], 200, "a read by a client whose clock does not matter")
    equal(unread(180)["data"]["bucket"]["objects"]["nodes"], [{"key": "old/scan"}], "what is unread after half a year")
    found = ask(region, '{ bucket(name: "data") { objects(prefix: "web/") { nodes { reads30d } } } }')
    equal(found["data"]["bucket"]["objects"]["nodes"], [{"reads30d": 1}], "the recent reads")


def bad_destinations(case):
    """A destination that is missing, somebody else's, full, deleted or taken over; wrong settings; no objects and no access log."""
    region = case.region("eu")
    region.configure("", "[access_log]\nenabled = false\n")
    bob, clerk = user(region, "bob"), user(region, "clerk", allowing("s3:PutInventoryConfiguration"))
    region.refuses("inventory", "now", BUCKET, saying=["put-bucket-inventory-configuration"])
    with refused("InvalidArgument", "create it first"):
        configure(region, "daily")
    region.s3.create_bucket(Bucket=REPORTS)
    bob.s3.create_bucket(Bucket="bobs")
    for who, options, error in (
        (region, {"to": "bobs"}, ("AccessDenied", "s3:PutObject")), (clerk, {}, ("AccessDenied", "s3:PutObject")), (bob, {"to": "bobs"}, ("AccessDenied",)),
        (region, {"kind": "ORC"}, ("NotImplemented", "Parquet")), (region, {"Id": "other"}, ("InvalidArgument", "Id")),
        (region, {"OptionalFields": ["Colour"]}, ("InvalidArgument", "ETag")), (region, {"Schedule": {"Frequency": "Hourly"}}, ("MalformedXML", "Daily")),
    ):
        with refused(*error):
            configure(who, "daily", **options)
    configure(region, "daily", IsEnabled=False, kind="CSV")
    configure(region, "daily")
    written(region)
    [(manifest, files)] = runs(region, "data/daily/")
    equal((manifest["accessLog"], table(files).num_rows), (False, 0), "an empty bucket")
    put(region, "a", b"")
    region.cli("inventory", "now", BUCKET)
    equal([(row["version_id"], row["reads_30d"], row["month_usd"]) for row in newest(region, "data/").to_pylist()], [(None,) * 3], "what is not known")
    region.refuses("inventory", "accesses", "--to", "s3://reports/log", saying=["[access_log]"])
    region.refuses("inventory", "all", "--to", "s3://reports/data/daily", saying=["choose another"])
    region.refuses("inventory", "all", "--to", "reports/cluster", saying=["s3://"])

    former = keys(region, REPORTS)
    for room in (0, 2):
        region.cli("bucket", "quota", REPORTS, "--objects", len(former) + room)
        region.refuses("inventory", "now", BUCKET, saying=["quota"])
        equal(keys(region, REPORTS), former, "the files after a failure")
    for key in former:
        region.s3.delete_object(Bucket=REPORTS, Key=key)
    region.s3.delete_bucket(Bucket=REPORTS)
    region.refuses("inventory", "now", BUCKET, saying=[REPORTS])
    bob.s3.create_bucket(Bucket=REPORTS)
    region.refuses("inventory", "now", BUCKET, saying=["a different owner"])
    [listed] = region.cli("inventory", "list")["inventories"]
    check("a different owner" in listed["run"]["problem"] and listed["run"]["rows"] == 1, f"the list says {listed}")

    for number in range(20):
        configure(bob, str(number), "bobs", IsEnabled=False)
    with refused("TooManyConfigurations"):
        configure(bob, "more", "bobs")
    bob.s3.delete_bucket(Bucket="bobs")
    equal((len(region.cli("inventory", "list")["inventories"]), keys(bob, REPORTS)), (1, []), "what is left of a deleted bucket's")


def terraform(case):
    """Terraform's provider sets an inventory into the bucket itself, plans no change after that, and removes it."""
    region = case.region("eu")
    for key in ("photos/a", "other"):
        put(region, key, b"x")
    tofu = setting_up.opentofu(case, region, setting_up.TERRAFORM.partition("resource ")[0] + RESOURCE)
    tofu("apply", "-auto-approve")
    tofu("plan", "-detailed-exitcode")
    written(region)
    found = newest(region, "lists/data/weekly/", BUCKET)
    equal((found["key"].to_pylist(), found.column_names[5:8]), (["photos/a"], ["size", "e_tag", "tier"]), "the table")
    tofu("destroy", "-auto-approve")
    with refused("NoSuchConfiguration"):
        region.s3.get_bucket_inventory_configuration(Bucket=BUCKET, Id="weekly")
