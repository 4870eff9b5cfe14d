"""The users, groups and service accounts of a real MinIO, and which requests each of their keys may send."""

import datetime
import glob
import json
import os
import shutil
import subprocess
import tempfile
import zipfile

from botocore import UNSIGNED
from botocore.exceptions import ClientError

import tools
from case import client, each
from harness import Endpoint, check

DOCS, HOMES, HISTORY = BUCKETS = ("iam-docs", "iam-homes", "iam-history")
ANN = "ann@example.com"
ANONYMOUS = "anonymous"
OBJECTS = {DOCS: ["report", "public/logo", "secret/plan"], HOMES: [f"{ANN}/note", "reader/note"]}


def statement(effect, actions, resources, **more):
    return {
        "Effect": effect,
        "Action": [f"s3:{action}" for action in actions.split()],
        "Resource": [f"arn:aws:s3:::{resource}" for resource in resources.split()],
        **more,
    }


def document(statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


POLICIES = {
    "home": [
        statement("Allow", "ListBucket", HOMES, Condition={"StringLike": {"s3:prefix": "${aws:username}/*"}}),
        statement("Allow", "GetObject PutObject DeleteObject", HOMES + "/${aws:userid}/*"),
    ],
    # At MinIO, `bucket/*` also names the bucket, and these actions also cover versions.
    "history": [statement("Allow", "ListBucket DeleteObject ListenBucketNotification", f"{HISTORY}/*")],
    "guard": [
        statement("Deny", "DeleteObjectVersion", "*"),
        statement("Deny", "GetObject", f"{DOCS}/secret/* {HISTORY}/*"),
        statement("Deny", "PutBucketPolicy GetBucketPolicy", f"{DOCS}/*"),
    ],
}

# Each user with its own policies.
USERS = {
    "administrator": ["consoleAdmin"],
    "keeper": ["readwrite", "guard"],
    ANN: [],
    "reader": ["readonly"],
    "former": ["readwrite"],
    "contractor": ["readonly"],
    "newcomer": [],
}

# Each group with its policy and its members.
GROUPS = {
    "staff": ("home", [ANN, "reader"]),
    "archivists": ("history", ["reader"]),
    "external": ("home", ["contractor"]),
}

# Each service account with its parent and its session policy. None is the root user, and no policy.
SERVICE_ACCOUNTS = {
    "backup-job": ("keeper", [statement("Allow", "GetObject ListBucket", f"{DOCS} {DOCS}/*")]),
    "ann-laptop": (ANN, None),
    "root-uploader": (None, [statement("Allow", "*", f"{HISTORY} {HISTORY}/*")]),
}


class People:
    """The identities of one MinIO."""

    def __init__(self, case, endpoint):
        self.endpoint = endpoint
        self.folder = tempfile.mkdtemp(prefix=".mc-", dir=case.folder)
        self.keys = {name: f"secret-of-{name}" for name in [*USERS, *SERVICE_ACCOUNTS]}
        # The shortest secret that MinIO accepts.
        self.keys[ANN] = "s3cr/t+8"
        self.version_id = None

        if endpoint.ca_file:
            authorities = os.path.join(self.folder, ".mc", "certs", "CAs")
            os.makedirs(authorities)
            shutil.copy(endpoint.ca_file, authorities)

    @property
    def secrets(self):
        return list(self.keys.values())

    def admin(self, command, *arguments, folder=None):
        """Runs `mc admin COMMAND ALIAS ARGUMENTS`."""
        program = os.path.join(tools.vault_and_mc(tempfile.gettempdir()), "bin", "mc")
        alias = self.endpoint.url.replace("://", f"://{self.endpoint.access_key}:{self.endpoint.secret_key}@")
        variables = {"HOME": self.folder, "PATH": os.environ["PATH"], "MC_HOST_store": alias, "MC_UPDATE": "off"}
        line = [program, "admin", *command.split(), "store", *arguments]

        ended = subprocess.run(line, env=variables, cwd=folder, capture_output=True, text=True, check=False)
        check(ended.returncode == 0, f"mc admin {command}: {ended.stderr}")

    def policy_file(self, statements):
        with tempfile.NamedTemporaryFile("w", suffix=".json", dir=self.folder, delete=False) as file:
            file.write(document(statements))
        return file.name

    def put_policy(self, name, statements):
        self.admin("policy create", name, self.policy_file(statements))

    def export(self):
        """The path of a new IAM export."""
        return self.exported("cluster iam export")

    def export_buckets(self):
        """The path of a new export of the buckets' settings."""
        return self.exported("cluster bucket export")

    def exported(self, command):
        folder = tempfile.mkdtemp(dir=self.folder)
        self.admin(command, folder=folder)
        [path] = glob.glob(os.path.join(folder, "*.zip"))
        return path

    def client(self, endpoint, access_key, attempts=4):
        # MinIO closes a connection without notice after some refusals.
        retries = {"total_max_attempts": attempts, "mode": "standard"}
        if access_key == ANONYMOUS:
            # Over TLS, boto3 sends a trailing checksum, which MinIO accepts only with a signature.
            checksums = {"request_checksum_calculation": "when_required"}
            return client(endpoint, signature_version=UNSIGNED, retries=retries, **checksums)
        return client(Endpoint(endpoint.url, access_key, self.keys[access_key], endpoint.ca_file), retries=retries)

    def matrix(self, endpoint):
        """Whether the server allows each request with each key. Only keys that contain `scratch/` are changed."""

        def row(numbered):
            number, access_key = numbered
            asked = requests(self.client(endpoint, access_key), f"iam-new-{number}", self.version_id)
            return {(access_key, name): outcome(send, f"{name} by {access_key}") for name, send in asked.items()}

        rows = each(row, enumerate([*self.keys, ANONYMOUS]))
        return {cell: result for cells in rows for cell, result in cells.items()}


def populate(case, endpoint):
    """Gives a MinIO three buckets, seven users, three groups and three service accounts."""
    people = People(case, endpoint)
    people.version_id = add_buckets(client(endpoint))

    people.admin("cluster iam import", users_and_groups(people))

    tomorrow = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    for name, (parent, statements) in SERVICE_ACCOUNTS.items():
        options = ["--access-key", name, "--secret-key", people.keys[name]]
        if statements:
            options += ["--policy", people.policy_file(statements), "--expiry", f"{tomorrow:%Y-%m-%dT%H:%M:%SZ}"]
        people.admin("user svcacct add", parent or endpoint.access_key, *options)

    people.admin("group disable", "external")
    return people


def users_and_groups(people):
    """Writes a file for MinIO's own import, which is much faster than one `mc` command for each entry."""
    statuses = {name: "disabled" if name == "former" else "enabled" for name in USERS}
    files = {
        "policies": {name: json.loads(document(statements)) for name, statements in POLICIES.items()},
        "users": {name: {"secretKey": people.keys[name], "status": statuses[name]} for name in USERS},
        "groups": {name: {"status": "enabled", "members": members} for name, (_, members) in GROUPS.items()},
        "user_mappings": {name: {"policy": ",".join(policies)} for name, policies in USERS.items() if policies},
        "group_mappings": {name: {"policy": policy} for name, (policy, _) in GROUPS.items()},
    }

    path = os.path.join(people.folder, "initial.zip")
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in files.items():
            archive.writestr(f"iam-assets/{name}.json", json.dumps(content))
    return path


def add_buckets(s3):
    """Returns the ID of a noncurrent version."""
    for bucket in BUCKETS:
        s3.create_bucket(Bucket=bucket)
        for key in OBJECTS.get(bucket, []):
            s3.put_object(Bucket=bucket, Key=key, Body=key.encode())

    # At MinIO, neither statement applies to a signed request.
    public = statement("Allow", "GetObject", f"{DOCS}/public/*", Principal="*")
    private = statement("Deny", "GetObject", f"{DOCS}/report", Principal="*")
    s3.put_bucket_policy(Bucket=DOCS, Policy=document([public, private]))

    s3.put_bucket_versioning(Bucket=HISTORY, VersioningConfiguration={"Status": "Enabled"})
    first = s3.put_object(Bucket=HISTORY, Key="ledger", Body=b"first")
    s3.put_object(Bucket=HISTORY, Key="ledger", Body=b"second")
    return first["VersionId"]


def requests(s3, new_bucket, version_id):
    def read(bucket, key, **options):
        return lambda: s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read()

    def write_and_delete(bucket, key):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")
        s3.delete_object(Bucket=bucket, Key=key)

    def start_and_abort_upload():
        upload = s3.create_multipart_upload(Bucket=DOCS, Key="scratch/upload")
        s3.abort_multipart_upload(Bucket=DOCS, Key="scratch/upload", UploadId=upload["UploadId"])

    def create_and_delete_bucket():
        s3.create_bucket(Bucket=new_bucket)
        write_and_delete(new_bucket, "scratch/a")
        s3.delete_bucket(Bucket=new_bucket)

    return {
        **{f"read {bucket}/{key}": read(bucket, key) for bucket, keys in OBJECTS.items() for key in keys},
        "read the current version": read(HISTORY, "ledger"),
        "read a noncurrent version": read(HISTORY, "ledger", VersionId=version_id),
        "read tags": lambda: s3.get_object_tagging(Bucket=DOCS, Key="report"),
        "read the policy": lambda: s3.get_bucket_policy(Bucket=DOCS),
        "read the location": lambda: s3.get_bucket_location(Bucket=DOCS),
        "read the versioning state": lambda: s3.get_bucket_versioning(Bucket=HISTORY),
        "head a bucket": lambda: s3.head_bucket(Bucket=HISTORY),
        "list buckets": s3.list_buckets,
        "list objects": lambda: s3.list_objects_v2(Bucket=DOCS),
        "list all homes": lambda: s3.list_objects_v2(Bucket=HOMES),
        "list one home": lambda: s3.list_objects_v2(Bucket=HOMES, Prefix=f"{ANN}/"),
        "list versions": lambda: s3.list_object_versions(Bucket=HISTORY),
        "list uploads": lambda: s3.list_multipart_uploads(Bucket=DOCS),
        "write": lambda: write_and_delete(DOCS, f"scratch/{new_bucket}"),
        "write to one home": lambda: write_and_delete(HOMES, f"{ANN}/scratch/{new_bucket}"),
        "upload in parts": start_and_abort_upload,
        "delete": lambda: s3.delete_object(Bucket=DOCS, Key="scratch/none"),
        "delete a version": lambda: s3.delete_object(Bucket=HISTORY, Key="scratch/none", VersionId="null"),
        "create a bucket": create_and_delete_bucket,
    }


def outcome(send, what):
    try:
        send()
    except ClientError as error:
        check(error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, f"{what}: {error}")
        return "denied"
    return "allowed"


def same_access(before, after):
    check(set(before.values()) == {"allowed", "denied"}, "the requests were all allowed, or all denied")
    changed = [f"{cell[1]} by {cell[0]}: {after[cell]}" for cell in before if before[cell] != after[cell]]
    check(not changed, f"unlike at MinIO: {'; '.join(changed)}")
