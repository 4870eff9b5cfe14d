"""Cases about PostgreSQL."""

import collections
import datetime
import ipaddress
import itertools
import json
import os
import random
import re
import subprocess
import time

from botocore.exceptions import BotoCoreError, ClientError
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from case import client, each, equal, eventually, fill, put
from cluster import ACCESS_KEY, BUCKET, SECRET_KEY
from harness import Endpoint, check
from inventories import configure, runs
from postgres import Postgres, caught_up, connected, status
from stock import COLD_USD, EXAMPLES, HOT_USD, REPORTS, meanwhile, stocked


def same_objects(region, database, bucket=BUCKET):
    caught_up(region)
    pages = region.s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    listed = [(one["Key"], one["ETag"].strip('"'), one["Size"]) for page in pages for one in page.get("Contents", []) if "\0" not in one["Key"]]
    equal(database.rows(f"SELECT key, e_tag, size FROM vaultaire.objects WHERE bucket = '{bucket}' ORDER BY key"), listed, "the table")


def tables(case):
    """All tables are loaded, changes follow, a load mends what is wrong, and every panel of the dashboard has rows."""
    region = stocked(case)
    region.cli("bucket", "tiering", BUCKET, "--tiers", "hot,cold")
    region.cli("tier", "plan")
    database = connected(case, region)
    large = lambda: database.rows("SELECT tier, tags ->> 'team', reads_30d, month_usd FROM vaultaire.objects WHERE size > 9999 ORDER BY key")
    same_objects(region, database)
    equal(large(), [("cold", None, 0, round(COLD_USD, 9)), ("hot", "web", 3, round(HOT_USD, 9))], "what S3 cannot tell")
    put(region, "before", b"x")
    region.cli("postgres", "follow", "bi", BUCKET)
    region.s3.put_object_tagging(Bucket=BUCKET, Key="web/invoice.pdf", Tagging={"TagSet": [{"Key": "team", "Value": "app"}]})
    marker = region.s3.delete_object(Bucket=BUCKET, Key="old/scan")["VersionId"]
    put(region, "zero\0byte", b"x")
    same_objects(region, database)
    equal(large(), [("hot", "app", 3, round(HOT_USD, 9))], "the reads after new tags")
    region.s3.delete_object(Bucket=BUCKET, Key="old/scan", VersionId=marker)
    same_objects(region, database)
    equal(database.rows("SELECT event, version, who, address FROM vaultaire.changes WHERE key = 'old/scan' ORDER BY sequencer"),
          [(f"ObjectRemoved:{how}", marker, "admin", "127.0.0.1") for how in ("DeleteMarkerCreated", "Delete")], "the changes")

    rule = {"QueueArn": "arn:minio:sqs::bi:postgresql", "Events": ["s3:ObjectCreated:*"]}
    region.s3.put_bucket_notification_configuration(Bucket=REPORTS, NotificationConfiguration={"QueueConfigurations": [rule]})
    database.kill()
    fill(region, "many", 1100, REPORTS)
    eventually(lambda: "refused" in status(region)["problem"], "the reason why changes wait")
    database.start()
    same_objects(region, database, REPORTS)
    database.run("""ALTER TABLE vaultaire.objects ADD note text; UPDATE vaultaire.objects SET size = 7, note = 'mine'; DROP TABLE vaultaire.savings;
        DELETE FROM vaultaire.objects WHERE bucket = 'reports' AND key LIKE '%9'; INSERT INTO vaultaire.objects (bucket, key) VALUES ('gone', 'a'), ('data', '🗝');
        INSERT INTO vaultaire.objects (bucket, key) SELECT 'reports', 'many/00999-' || number FROM generate_series(1, 21000) AS number""")
    # As an earlier release created it.
    database.run("ALTER TABLE vaultaire.audit DROP principal, DROP details")
    region.cli("postgres", "load", "bi")
    for bucket in (BUCKET, REPORTS):
        same_objects(region, database, bucket)
    equal(database.rows("SELECT DISTINCT bucket, note FROM vaultaire.objects WHERE bucket != 'reports'"), [(BUCKET, "mine")], "the other rows")
    equal(database.rows("SELECT key, tier FROM vaultaire.moves"), [("old/scan", "cold")], "the moves")
    equal(database.rows("SELECT who FROM vaultaire.audit WHERE subject = 's3://data/deleted'"), [("admin",)], "the audit")
    check(database.rows("SELECT 1 FROM vaultaire.audit WHERE nullif(details, '')::jsonb ->> 'name' = 'bi'"), "no record has details")
    with open(os.path.join(EXAMPLES, "dashboard.json"), encoding="utf-8") as file:
        for panel in json.load(file)["panels"]:
            query = re.sub(r"\$__timeFilter\((\w+)\)", r"\1 BETWEEN '2000-01-01T00:00:00Z' AND '2100-01-01T00:00:00Z'", panel["targets"][0]["rawSql"])
            check(database.rows(query), f"{panel['title']} is empty")
    region.refuses("postgres", "delete", "bi", saying=["unfollow"])
    for bucket in status(region)["buckets"]:
        region.cli("postgres", "unfollow", "bi", bucket)
    region.cli("postgres", "delete", "bi")
    eventually(lambda: not database.rows("SELECT pid FROM pg_stat_activity WHERE usename = 'sink'"), "the end of its connections")


def kills(case):
    """Nodes and database are killed under writes, inventories and loads. Then the table is the bucket, and has each acknowledged change once."""
    region, dice, turns = case.region("eu", count=3), random.Random(case.args.seed), itertools.count()
    region.make_versioned()
    database, acknowledged, removed = connected(case, region), [], []
    region.cli("postgres", "follow", "bi", BUCKET)
    region.s3.create_bucket(Bucket=REPORTS)
    configure(region, "all")
    again = lambda *line: lambda: (region.attempt(*line), time.sleep(0.5))

    def writer(node):
        s3, dice = client(Endpoint(node.ready["s3_url"], ACCESS_KEY, SECRET_KEY)), random.Random(case.args.seed + node.number)

        def write():
            # Keys are soon left alone, so that no later change mends their rows.
            target, choice = {"Bucket": BUCKET, "Key": str(len(acknowledged) // 4 + dice.randrange(3))}, dice.random()
            try:
                made = s3.put_object(**target, Body=dice.randbytes(9)) if choice < 0.6 else s3.delete_object(**target)
                acknowledged.append((target["Key"], made["VersionId"]))
                if dice.random() < 0.2:
                    s3.delete_object(**target, VersionId=made["VersionId"])
                    removed.append((f"s3://{BUCKET}/{target['Key']} (version {made['VersionId']})",))
            except (BotoCoreError, ClientError):
                time.sleep(0.1)

        return write

    # A load would mend what the changes have missed, so only the second half has any.
    for work in (again("inventory", "now", BUCKET), again("postgres", "load", "bi")):
        with meanwhile(*map(writer, region.nodes)), meanwhile(work):
            for turn in range(case.args.kills // 2):
                victim, count = region.nodes[next(turns) % 3] if turn % 2 else database, len(acknowledged)
                victim.kill()
                time.sleep(dice.random() * 2)
                victim.start()
                eventually(lambda: len(acknowledged) > count + 20, "writes")
                time.sleep(dice.random() * 2)
        same_objects(region, database)
    told = collections.Counter(database.rows("SELECT key, version FROM vaultaire.changes WHERE event != 'ObjectRemoved:Delete'"))
    equal([change for change in acknowledged if told[change] != 1], [], f"of {len(acknowledged)} changes, those that are not there once")
    region.cli("postgres", "load", "bi")
    recorded = collections.Counter(database.rows("SELECT subject FROM vaultaire.audit"))
    equal({recorded[subject] for subject in removed}, {1}, "how many audit records a deletion has")
    # Reading a run checks that it has all its files.
    check(list(runs(region, "data/all/")), "no inventory was completed")


def lost_changes(case):
    """What a shard drops while the database is gone becomes one row, and the next load mends the table."""
    region = case.region("eu", shards=1)
    region.make_versioned()
    put(region, "last", b"x")
    database = connected(case, region)
    region.cli("postgres", "follow", "bi", BUCKET)
    database.kill()
    each(lambda page: region.s3.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": f"{page}/{key}"} for key in range(1000)], "Quiet": True}), range(101))
    region.s3.delete_object(Bucket=BUCKET, Key="last")
    database.start()
    caught_up(region)
    equal(database.rows("SELECT event, count(*), sum(size) FROM vaultaire.changes GROUP BY 1 ORDER BY 1"),
          [("ChangesLost", 1, 1001), ("ObjectRemoved:DeleteMarkerCreated", 100_000, None)], "the changes")
    region.cli("postgres", "load", "bi")
    same_objects(region, database)


def failed_deliveries(case):
    """Health reports a few events that have waited long, and nightly exports that fail, until they succeed."""
    region = case.region("eu", shards=1)
    region.make_versioned()
    database = connected(case, region)
    region.cli("postgres", "follow", "bi", BUCKET)
    region.s3.create_bucket(Bucket=REPORTS)
    region.cli("inventory", "all", "--to", f"s3://{REPORTS}/cluster")

    def problems():
        found = json.loads(region.attempt("info").stdout)["problems"]
        return {(one["code"], one["subject"]) for one in found if one["code"] in ("events_waiting", "export_failing")}

    database.kill()
    put(region, "a", b"x")
    equal(problems() & {("events_waiting", "bi")}, set(), "the problems after a short outage")

    region.cli("bucket", "quota", REPORTS, "--objects", 1)
    region.stop()
    region.start_ahead(2 * 86400)
    expected = {("events_waiting", "bi"), ("export_failing", "database bi"), ("export_failing", "inventory all")}
    eventually(lambda: problems() == expected, "the problems")

    database.start()
    region.cli("postgres", "load", "bi")
    region.cli("bucket", "quota", REPORTS, "--objects", 100)
    region.cli("inventory", "now")
    eventually(lambda: not problems(), "the end of the problems")


def restart_with_tls(database, days_left):
    """Returns the certificate."""
    key, name, pem = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=database"), serialization.Encoding.PEM
    end = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=days_left)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1).not_valid_before(end - datetime.timedelta(days=9)).not_valid_after(end)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), critical=False)
    certificate = builder.sign(key, hashes.SHA256()).public_bytes(pem)
    database.kill()
    database.file("server.crt", certificate)
    database.file("server.key", key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
    database.start("--ssl=on")
    return certificate.decode()


def certificates(case):
    """`analytics postgres set` takes what psql takes: a certificate from `openssl req -x509`, a large bundle, and verify-ca without a name."""
    region = case.region("eu")
    database = Postgres(case)

    def create(name, *options):
        """Returns the file of a new certificate."""
        line = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}"]
        subprocess.run([*line, "-keyout", f"{name}.key", "-out", f"{name}.crt", *options], cwd=region.folder, capture_output=True, check=True)
        return os.path.join(region.folder, f"{name}.crt")

    def serve(name):
        database.kill()
        for suffix in ("crt", "key"):
            with open(os.path.join(region.folder, f"{name}.{suffix}"), "rb") as file:
                database.file(f"server.{suffix}", file.read())
        database.start("--ssl=on")

    def line(mode):
        return database.set_line(region, f"storage?sslmode={mode}")

    self_signed = create("self-signed", "-addext", "subjectAltName=IP:127.0.0.1")
    serve("self-signed")
    region.cli(*line("verify-full"), "--ca-file", self_signed)

    ca_file = create("ca")
    unnamed = create("unnamed", "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE")
    serve("unnamed")
    with open(ca_file, encoding="ascii") as file:
        bundle = region.file("bundle.crt", file.read() * 350)
    region.cli(*line("verify-ca"), "--ca-file", bundle)
    region.refuses(*line("verify-full"), "--ca-file", ca_file, saying=["does not name this host"])
    region.refuses(*line("verify-ca"), "--ca-file", self_signed, saying=["not trusted", "--ca-file"])

    region.refuses(*database.set_line(region), "--pinned-certificate", self_signed, saying=["not the pinned one"])
    region.cli(*database.set_line(region), "--pinned-certificate", unnamed)
    check(status(region)["connection"]["has_pinned_certificate"], "the list does not show the pin")
    region.cli("postgres", "load", "bi")


def bad_databases(case):
    """`analytics postgres set` names what is wrong: database, password, rights, columns, encoding, certificate, another cluster, a standby."""
    region, database = case.region("eu"), Postgres(case)
    database.run("CREATE DATABASE theirs; CREATE DATABASE latin OWNER sink ENCODING LATIN1 TEMPLATE template0; SET ROLE sink;"
                 "CREATE SCHEMA vaultaire; CREATE TABLE vaultaire.changes (at date)")
    for options, words in (
        ({"database": "nothing"}, "CREATE DATABASE"), ({"password": "wrong"}, "--password-file"), ({"database": "theirs"}, "have CREATE"),
        ({"database": "latin"}, "UTF8"), ({}, "vaultaire.changes lacks the column at timestamptz"), ({"database": "storage?sslmode=require"}, "sslmode=disable"),
    ):
        region.refuses(*database.set_line(region, **options), saying=[words])
    equal(database.rows("SELECT tablename FROM pg_tables WHERE schemaname = 'vaultaire'"), [("changes",)], "the tables after refusals")
    database.run("DROP TABLE vaultaire.changes")
    region.refuses(*database.set_line(region), "--ca-file", region.file("ca.pem", restart_with_tls(database, -1)), saying=["expired"])
    authority = region.file("ca.pem", restart_with_tls(database, 1))
    region.refuses(*database.set_line(region, "storage?sslmode=verify-full"), saying=["--ca-file"])
    equal(region.cli("postgres", "list")["databases"], [], "what was set")
    region.cli(*database.set_line(region), "--ca-file", authority)
    region.cli("postgres", "load", "bi")
    region.refuses("webhook", "set", "bi", "--url", region.endpoint.url, saying=["same name"])
    other = case.region("us")
    other.refuses(*database.set_line(other), saying=["another cluster"])
    database.kill()
    database.file("standby.signal", b"")
    database.start("--ssl=on")
    region.refuses("postgres", "load", "bi", saying=["standby"])
    check("standby" in status(region)["load"]["problem"], "the list does not say why")
    region.refuses(*database.set_line(region), saying=["standby"])
