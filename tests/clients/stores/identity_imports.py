"""`vaultaire migrate --iam-export` against a real MinIO."""

import json
import os
import pathlib
import time

import minio_identities
import servers
from case import client, equal, refused
from cluster import BUCKET
from harness import check
from minio_identities import DOCS, HISTORY, same_access, statement
from stores import first_user

# A ZIP file records times in steps of this length.
ZIP_RESOLUTION_S = 2


class Import:
    """A MinIO with its identities, and a node that has a bucket of its own."""

    def __init__(self, case):
        self.source = servers.minio(case).endpoint
        self.people = minio_identities.populate(case, self.source)
        self.here = case.region("here")
        self.here.s3.create_bucket(Bucket="earlier")
        self.here.s3.put_object(Bucket="earlier", Key="a", Body=b"a")

    def line(self, export, *options):
        secret = self.here.file("source-secret", self.source.secret_key)
        key = ["--access-key", self.source.access_key, "--secret-key-file", secret]
        return ["migrate", self.source.url, *key, "--iam-export", export, *options]

    def run(self, export, *options):
        """Returns the report on identities."""
        report = self.here.cli(*self.line(export, *options))
        self.check_no_secret(json.dumps(report))
        return report["identities"]

    def refuses(self, export, *options, saying):
        before = self.state()
        ended = self.here.attempt(*self.line(export, *options))
        said = ended.stdout + ended.stderr

        check(ended.returncode != 0 and saying in said, f"exit code {ended.returncode}, expected {saying!r}: {said}")
        self.check_no_secret(said)
        equal(self.state(), before, f"the cluster after {saying!r}")

    def state(self):
        """The revisions of all users, groups and keys, and the buckets."""
        lists = [self.here.cli(kind, "list") for kind in ("user", "group", "access-key")]
        buckets = [entry["name"] for entry in self.here.cli("adopt", "status")["buckets"]]
        return [*values_of("revision", lists), *buckets]

    def check_no_secret(self, text):
        check(not any(secret in text for secret in self.people.secrets), "a secret was printed")

    def client(self, access_key):
        return self.people.client(self.here.endpoint, access_key)

    def check_same_access(self):
        same_access(self.people.matrix(self.source), self.people.matrix(self.here.endpoint))


def values_of(name, value):
    """The members with this name, at any depth of a JSON value."""
    if isinstance(value, dict):
        own = [value[name]] if name in value else []
        return own + values_of(name, list(value.values()))
    if isinstance(value, list):
        return [found for element in value for found in values_of(name, element)]
    return []


def minio_identities_keep_their_access(case):
    """Each key is allowed and denied as at MinIO, also after revocations there or in the cluster."""
    migration = Import(case)
    people, here = migration.people, migration.here
    first = people.export()
    exported = time.monotonic()

    before = migration.state()
    planned = migration.run(first, "--dry-run")
    equal((planned["users"], planned["groups"], planned["service_accounts"]), (7, 3, 3), "the identities")
    check(any("admin:*" in note for note in planned["notes"]), f"admin actions are not named: {planned['notes']}")
    equal(migration.state(), before, "the cluster after a dry run")

    migration.run(first)
    migration.check_same_access()
    equal(migration.run(first)["changes"], [], "the changes of a second run")

    administrator = migration.client("administrator")
    with refused("AccessDenied"):
        administrator.get_object(Bucket="earlier", Key="a")
    listed = [bucket["Name"] for bucket in administrator.list_buckets()["Buckets"]]
    equal(listed, sorted(minio_identities.BUCKETS), "the buckets of a wildcard policy")

    # As at MinIO, a wildcard also reaches the buckets that other users create.
    administrator.create_bucket(Bucket="later")
    migration.client("keeper").put_object(Bucket="later", Key="a", Body=b"a")

    narrower = people.policy_file([statement("Allow", "ListBucket", DOCS)])
    people.admin("user svcacct edit", "backup-job", "--policy", narrower)
    people.admin("user svcacct disable", "ann-laptop")
    people.admin("user remove", "administrator")
    people.admin("group remove", "archivists", "reader")
    people.put_policy("guard", [statement("Deny", "*", f"{HISTORY}/*")])
    time.sleep(max(0, exported + ZIP_RESOLUTION_S - time.monotonic()))

    migration.refuses(first, "--cut-over", saying="have changed since the export")
    without_export = migration.line(first)[:-2]
    ended = here.attempt(*without_export, "--cut-over")
    check(ended.returncode == 1 and "may have been revoked" in ended.stdout, f"without an export: {ended.stdout}")

    second = people.export()
    migration.run(second)
    migration.check_same_access()
    migration.refuses(first, saying="a newer export")

    here.cli("access-key", "delete", "backup-job")
    here.cli("user", "disable", "keeper")
    equal(migration.run(second)["changes"], [], "the changes after revocations in the cluster")
    for access_key in ("backup-job", "keeper"):
        with refused("InvalidAccessKeyId"):
            migration.client(access_key).list_objects_v2(Bucket=DOCS)

    migration.run(second, "--overwrite-identities")
    migration.client("backup-job").list_objects_v2(Bucket=DOCS)
    migration.check_no_secret(pathlib.Path(f"{here.data_dir}.log").read_text())


def minio_identities_refused(case):
    """A wrong file, a Deny that cannot be enforced and a collision each stop the migration before it begins."""
    migration = Import(case)
    people, here = migration.people, migration.here
    export = people.export()

    truncated = os.path.join(here.folder, "truncated.zip")
    pathlib.Path(truncated).write_bytes(pathlib.Path(export).read_bytes()[:-100])
    migration.refuses(truncated, saying="truncated")
    migration.refuses(people.export_buckets(), saying="an export of buckets")

    # The test gives MinIO's root user the access key of the cluster's first user.
    migration.refuses(export, "--import-root-key", saying=f"access key {migration.source.access_key} already exists")

    # The imported users would gain access to the cluster's own buckets, whose names MinIO has too.
    for name in (BUCKET, "earlier"):
        client(migration.source).create_bucket(Bucket=name)
    options = ["--bucket", DOCS, "--owner", first_user(here)]
    migration.refuses(export, *options, saying="buckets of its own")
    for name in (BUCKET, "earlier"):
        client(migration.source).delete_bucket(Bucket=name)

    here.cli("user", "create", "reader")
    migration.refuses(export, saying="user reader already exists")

    of_group = {"StringEquals": {"aws:groups": "staff"}}
    people.put_policy("guard", [statement("Deny", "GetObject", "*", Condition=of_group)])
    migration.refuses(people.export(), saying="cannot be enforced")
