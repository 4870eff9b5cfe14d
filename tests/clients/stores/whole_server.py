"""`vaultaire migrate` against a real MinIO and a real SeaweedFS."""

import base64
import datetime
import json
import os
import pathlib
import subprocess
import tempfile
import time
import types

from botocore import UNSIGNED
from botocore.exceptions import ClientError

import minio_identities
import servers
import stores
import tools
from case import client, equal, eventually, refused
from cluster import BUCKET, COMMAND_MAX_S
from harness import MIB, check, find, payload
from locations import Bucket
from transport import self_signed
from trial import NODE_VARIABLES
from writers import Record, history, writing

OBJECTS = 150
# Moves then last long enough to be interrupted.
SLOW_MOVES = "[tiering]\ncommands_per_second = 40\n"
KMS_KEY = f"own-key:{base64.b64encode(os.urandom(32)).decode()}"
TAGS = [{"Key": "team", "Value": "blue"}]
SECRET_TEXT = b"a text that no disk of the cluster may show"


class Operator:
    """A node, and the `migrate` command for one source."""

    def __init__(self, case, endpoint, *options):
        self.case = case
        self.here = case.region("here", variables=NODE_VARIABLES)
        secret_file = self.here.file("source-secret", endpoint.secret_key)
        self.line = ["migrate", endpoint.url, "--access-key", endpoint.access_key, "--secret-key-file", secret_file]
        self.line += ["--ca-file", endpoint.ca_file] if endpoint.ca_file else []
        self.line += options

    def run(self, *options):
        return self.here.cli(*self.line, *options)

    def fails(self, *options, outcome):
        ended = self.here.attempt(*self.line, *options)
        equal(ended.returncode, 1, f"the exit code of {options}: {ended.stderr}")
        report = json.loads(ended.stdout)
        equal(report["outcome"], outcome, f"the outcome of {options}: {ended.stdout}")
        return report

    def start(self, *options):
        return RunningCommand(self, options)

    def cluster_state(self):
        listings = [self.here.cli(subject, "list") for subject in ("bucket", "user", "group")]
        return [*listings, self.here.cli("adopt", "status")]


class Proxy(stores.Witness):
    """Replaces the `Server` header of a store."""

    server = "nginx"

    def serve(self, request, forward):
        def renamed():
            answer = forward()
            return answer._replace(headers=answer.headers | {"server": self.server})

        super().serve(request, renamed)


class RunningCommand:
    def __init__(self, operator, options):
        here = operator.here
        folder = pathlib.Path(tempfile.mkdtemp(dir=here.folder))
        self.stdout, self.stderr = folder / "stdout.log", folder / "stderr.log"

        line = [here.binary, "--json", *operator.line, *options, "--data-dir", here.data_dir]
        with self.stdout.open("w") as stdout, self.stderr.open("w") as stderr:
            self.process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr)
        operator.case.callback(self.kill)

    def wait_for(self, *prefixes):
        """Returns while the command is running, once it has shown a line with one of these beginnings."""

        def has_shown():
            check(self.process.poll() is None, f"the command ended before {prefixes}: {self.output()}")
            return any(line.startswith(prefixes) for line in self.stderr.read_text().splitlines())

        eventually(has_shown, f"the progress {prefixes}")

    def wait_for_cutover(self, name):
        self.wait_for(*(f"{name}: {activity}" for activity in ("moving", "searching", "verifying", "complete")))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def report(self):
        equal(self.process.wait(COMMAND_MAX_S), 0, f"the exit code: {self.output()}")
        return json.loads(self.stdout.read_text())

    def output(self):
        return self.stderr.read_text() + self.stdout.read_text()


def by_name(report):
    return {bucket["name"]: bucket for bucket in report["buckets"]}


def says(lines, *words):
    check(any(all(word in line for word in words) for line in lines), f"no line has {words}: {lines}")


def new_bucket(s3, name, objects=1, **options):
    s3.create_bucket(Bucket=name, **options)
    record = Record(name)

    # A new SeaweedFS fails some concurrent writes.
    for number in range(objects):
        record.put(s3, f"old/{number:04}", payload(100 + number, name))
    return record


def set_versioning(s3, name, status):
    s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": status})


def set_expiry(s3, name, status):
    rule = {"ID": "scratch", "Status": status, "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 30}}
    s3.put_bucket_lifecycle_configuration(Bucket=name, LifecycleConfiguration={"Rules": [rule]})


def set_public(s3, name, prefix):
    statement = minio_identities.statement("Allow", "GetObject", f"{name}/{prefix}*", Principal="*")
    s3.put_bucket_policy(Bucket=name, Policy=minio_identities.document([statement]))


def add_plain(s3):
    record = new_bucket(s3, "plain", OBJECTS)
    record.current["old/parts"] = payload(6 * MIB, "parts")
    Bucket(s3, "plain").write_parts("old/parts", record.current["old/parts"])

    record.put(s3, "old/tagged", b"tagged", Tagging="team=blue", Metadata={"camera": "one"})
    s3.put_bucket_tagging(Bucket="plain", Tagging={"TagSet": TAGS})
    return record


def add_history(s3, name):
    record = new_bucket(s3, name)
    set_versioning(s3, name, "Enabled")
    for number in range(3):
        record.put(s3, "old/edited", f"edit {number}".encode())

    record.put(s3, "old/deleted", b"behind a delete marker")
    record.delete(s3, "old/deleted")
    return record


def add_minio_buckets(s3, until):
    """Returns the records, and the ID of a locked version."""
    plain = add_plain(s3)
    plain.put(s3, "photo/thumb", b"hidden")
    plain.put(s3, "photo", b"hides the thumbnail")
    check("photo/thumb" not in Bucket(s3, "plain").sizes(), "MinIO lists the hidden object")
    set_expiry(s3, "plain", "Enabled")

    suspended = add_history(s3, "suspended")
    set_versioning(s3, "suspended", "Suspended")
    suspended.put(s3, "old/edited", b"the null version")

    locked = new_bucket(s3, "locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until, "ObjectLockLegalHoldStatus": "ON"}
    version_id = locked.put(s3, "old/contract", b"contract", **lock)["VersionId"]

    encrypted = new_bucket(s3, "encrypted")
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket="encrypted", ServerSideEncryptionConfiguration={"Rules": [rule]})
    encrypted.put(s3, "old/secret", SECRET_TEXT)

    return [plain, add_history(s3, "versioned"), suspended, locked, encrypted], version_id


def mc(people, *arguments):
    """Runs MinIO's client, whose alias is `store`."""
    endpoint = people.endpoint
    program = os.path.join(tools.vault_and_mc(tempfile.gettempdir()), "bin", "mc")
    alias = endpoint.url.replace("://", f"://{endpoint.access_key}:{endpoint.secret_key}@")
    variables = {"HOME": people.folder, "PATH": os.environ["PATH"], "MC_HOST_store": alias, "MC_UPDATE": "off"}

    ended = subprocess.run([program, *arguments], env=variables, capture_output=True, text=True, check=False)
    check(ended.returncode == 0, f"mc {arguments}: {ended.stderr}")


def snapshot(s3, names):
    return {name: history(s3, name) for name in names}


def old_entries(histories):
    return {name: [one for one in entries if one["Key"].startswith("old/")] for name, entries in histories.items()}


def replace_minio(case):
    """Three commands replace a MinIO under load, although the node, MinIO and the command are killed."""
    certificates = os.path.dirname(self_signed(case, "certificates"))
    minio = servers.minio_server(case, certificates=certificates, MINIO_KMS_SECRET_KEY=KMS_KEY)
    source = minio.s3

    until = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(days=1)
    records, locked_version = add_minio_buckets(source, until)
    people = minio_identities.populate(case, minio.endpoint)
    mc(people, "quota", "set", "store/plain", "--size", "1GiB")
    access = people.matrix(minio.endpoint)

    names = [record.name for record in records]
    before = snapshot(source, names)
    options = ["--iam-export", people.export(), "--bucket-export", people.export_buckets()]
    options += ["--source-drive", os.path.join(case.folder, "minio")]
    options += ["--export-keys", os.path.join(case.folder, "keys.json")]
    operator = Operator(case, minio.endpoint, *options)
    here = operator.here
    here.configure("", SLOW_MOVES)

    plan = operator.run("--dry-run")
    equal(sorted(by_name(plan)), sorted([*names, *minio_identities.BUCKETS]), "the buckets of the plan")
    equal([plan["identities"][kind] for kind in ("users", "service_accounts")], [7, 3], "the identities of the plan")
    equal(by_name(plan)["versioned"]["listed"]["versions"], 5, "the versions of the plan")
    says(by_name(plan)["plain"]["notes"], "photo/thumb")
    says(by_name(plan)["plain"]["notes"], "scratch", "disable")

    served = operator.run()
    equal(served["outcome"], "serving", "the second command")
    mc(people, "ilm", "rule", "edit", "--disable", "--id", "scratch", "store/plain")

    # The applications keep their key. They repeat requests themselves, so that their record has every attempt.
    cluster = people.client(here.endpoint, "administrator", attempts=1)
    with writing(cluster, records):
        command = operator.start("--cut-over")
        command.wait_for(*(f"{name}: indexing" for name in names))
        here.kill()
        here.start()

        command.wait_for("plain: moving")
        minio.process.kill()
        minio.process.wait()
        time.sleep(1)
        minio = minio.start()

        for name in names:
            command.wait_for_cutover(name)
        command.kill()

        at_cutover = snapshot(source, names)
        report = operator.start("--cut-over").report()

    equal(report["outcome"], "complete", "the third command")
    equal({bucket["completeness"] for bucket in report["buckets"]}, {"drives-searched"}, "the proof")
    equal(report["coverage"], "matches-drives", "the proof that no bucket is missing")
    shown = json.dumps([plan, served, report]) + command.output()
    check(not any(secret in shown for secret in people.secrets), "a report shows a secret")

    equal(snapshot(source, names), at_cutover, "the source after the cutover")
    equal(old_entries(at_cutover), old_entries(before), "the objects that the source had before")
    minio.process.kill()
    minio.process.wait()

    for record in records:
        record.check(cluster)
    equal(old_entries(snapshot(cluster, names)), old_entries(before), "version IDs, dates and ETags")
    check_settings(here, cluster)
    check_lock(cluster, locked_version, until)
    minio_identities.same_access(access, people.matrix(here.endpoint))


def check_settings(here, s3):
    equal(s3.get_bucket_tagging(Bucket="plain")["TagSet"], TAGS, "the bucket's tags")
    equal(Bucket(s3, "plain").tags("old/tagged"), {"team": "blue"}, "an object's tags")
    equal(here.cli("bucket", "quota", "plain")["size_bytes_max"], 1024 * MIB, "the quota")

    [rule] = s3.get_bucket_lifecycle_configuration(Bucket="plain")["Rules"]
    equal((rule["Status"], rule["Expiration"]), ("Enabled", {"Days": 30}), "the lifecycle rule")

    states = [s3.get_bucket_versioning(Bucket=name).get("Status") for name in ("plain", "versioned", "suspended")]
    equal(states, [None, "Enabled", "Suspended"], "the versioning states")

    block = s3.get_public_access_block(Bucket=minio_identities.DOCS)["PublicAccessBlockConfiguration"]
    equal(sorted(name for name, is_on in block.items() if is_on), ["BlockPublicAcls", "IgnorePublicAcls"], "the block")

    equal(Bucket(s3, "encrypted").head("old/secret")["ServerSideEncryption"], "AES256", "the encryption")
    files = [path for path in find(here.folder, "disk-1/**/*") if path.is_file()]
    check(files and not any(SECRET_TEXT in path.read_bytes() for path in files), "a disk has the plain text")


def check_lock(s3, version_id, until):
    version = {"Bucket": "locked", "Key": "old/contract", "VersionId": version_id}
    retention = s3.get_object_retention(**version)["Retention"]
    equal(retention, {"Mode": "COMPLIANCE", "RetainUntilDate": until}, "the retention")
    equal(s3.get_object_legal_hold(**version)["LegalHold"], {"Status": "ON"}, "the legal hold")

    with refused("AccessDenied"):
        s3.delete_object(**version)


def replace_seaweedfs(case):
    """Three commands replace a SeaweedFS under load, although it, the node and the command are killed."""
    store = servers.seaweedfs(case)
    source = client(store.endpoint)
    records = [add_plain(store.s3), new_bucket(store.s3, "folders")]
    for key in ("docs.html", "docs/a", "docs/deep/b"):
        records[1].put(store.s3, key, key.encode())

    cors = [{"AllowedMethods": ["GET"], "AllowedOrigins": ["https://app.example.com"], "MaxAgeSeconds": 60}]
    source.put_bucket_cors(Bucket="folders", CORSConfiguration={"CORSRules": cors})

    def source_state():
        pages = [page for record in records for page in Bucket(source, record.name).pages("list_objects_v2")]
        return [(entry["Key"], entry["ETag"], entry["LastModified"]) for page in pages for entry in page["Contents"]]

    operator = Operator(case, store.endpoint, "--accept-unlisted")
    here = operator.here
    here.configure("", SLOW_MOVES)
    equal(by_name(operator.run("--dry-run"))["plain"]["listed"]["objects"], len(records[0].current), "the plan")
    operator.run()

    cors[0]["AllowedOrigins"] = ["https://other.example.com"]
    source.put_bucket_cors(Bucket="folders", CORSConfiguration={"CORSRules": cors})

    with writing(here.s3, records):
        command = operator.start("--cut-over")
        for record in records:
            command.wait_for_cutover(record.name)
        at_cutover = source_state()

        store.process.kill()
        store.process.wait()
        store = store.start()

        command.kill()
        here.kill()
        here.start()
        report = operator.start("--cut-over").report()

    equal({bucket["completeness"] for bucket in report["buckets"]}, {"not-proven"}, "what listings prove")
    equal(source_state(), at_cutover, "the source after the cutover")
    store.process.kill()
    store.process.wait()

    for record in records:
        record.check(here.s3)

    rules = here.s3.get_bucket_cors(Bucket="folders")["CORSRules"]
    check(rules[0].pop("ID").startswith("migrated-"), "the CORS rules have no mark")
    equal(rules, cors, "the CORS rules that were changed at the source")


def migrate_customer_keys(case):
    """A noncurrent version with SSE-C blocks the cutover of a locked bucket, and the advice works."""
    certificates = os.path.dirname(self_signed(case, "certificates"))
    minio = servers.minio_server(case, certificates=certificates, MINIO_KMS_SECRET_KEY=KMS_KEY)
    s3 = minio.s3
    records = [new_bucket(s3, "locked", ObjectLockEnabledForBucket=True), add_history(s3, "versioned")]

    operator = Operator(case, minio.endpoint, "--accept-unlisted")
    operator.run()
    check_encrypted_version(operator, s3)
    check_read_only_key(operator, minio.endpoint)

    versions = {}
    for record in records:
        name = {"Bucket": record.name, "Key": "secret"}
        answer = s3.put_object(**name, Body=b"secret", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
        versions[record.name] = name | {"VersionId": answer["VersionId"]}
        record.put(s3, "secret", b"plain")

    plan = by_name(operator.fails("--dry-run", outcome="blocked"))
    says(plan["versioned"]["notes"], versions["versioned"]["VersionId"], "by its ID")

    locked = by_name(operator.fails("--cut-over", outcome="blocked"))["locked"]
    says(locked["blockers"], versions["locked"]["VersionId"], "Object Lock")
    s3.delete_object(**versions["locked"])

    report = operator.fails("--cut-over", outcome="incomplete")
    says([by_name(report)["versioned"]["problem"]], "by its version ID")
    operator.here.s3.delete_object(**versions["versioned"])
    equal(operator.run("--cut-over")["outcome"], "complete", "after the versions were deleted")
    check_late_version(operator, s3)


def check_encrypted_version(operator, s3):
    """One noncurrent version blocks an unencrypted cluster, even if metadata makes MinIO's listing invalid XML."""
    name = {"Bucket": "versioned", "Key": "encrypted"}
    versions = [s3.put_object(**name, Body=b"old", ServerSideEncryption="AES256")]

    for metadata in ({}, {"o'clock": "noon"}):
        versions.append(s3.put_object(**name, Body=b"new", Metadata=metadata))
        report = operator.fails("--cut-over", outcome="blocked")
        says(by_name(report)["versioned"]["blockers"], "--export-keys")

    for version in versions:
        s3.delete_object(**name, VersionId=version["VersionId"])


def check_read_only_key(operator, endpoint):
    """The advice names a command that has the option."""
    people = minio_identities.People(operator.case, endpoint)
    statement = minio_identities.statement
    add_user(people, "reader", [statement("Allow", "*", "*"), statement("Deny", "PutObject", "*")])

    line = operator.line
    operator.line = [*line[:3], "reader", *line[4:]]
    report = operator.fails("--cut-over", "--bucket", "versioned", outcome="incomplete")
    says([by_name(report)["versioned"]["problem"]], "s3:PutObject", "adopt versioned --mode own --exact-keys")
    operator.line = line


def check_late_version(operator, s3):
    """A newer version of the same size is not a copy."""
    late = {"Bucket": "versioned", "Key": "late"}
    s3.put_object(**late, Body=b"source")
    operator.here.s3.put_object(**late, Body=b"second")

    report = operator.fails("--cut-over", outcome="incomplete")
    says([by_name(report)["versioned"]["problem"]], '"late"', "--accept-different-etags")

    accepted = by_name(operator.run("--cut-over", "--accept-different-etags"))["versioned"]
    says(accepted["notes"], "1 version(s)", "only by size")

    operator.here.s3.put_object(**late, Body=b"source")
    counts = by_name(operator.run("--cut-over"))["versioned"]["late_writes"]
    equal(counts, {"copied": 1, "replaced": 0, "matched_by_size": 0}, "the late writes after the copy")


def migrate_refusals(case):
    """A dry run and a blocked run change nothing. What is left behind fails the command, and its advice works."""
    source = servers.minio_server(case)
    s3 = source.s3
    photos = new_bucket(s3, "photos", 3)
    photos.put(s3, "photo/thumb", b"hidden")
    photos.put(s3, "photo", b"hides the thumbnail")
    s3.put_bucket_tagging(Bucket="photos", Tagging={"TagSet": TAGS})
    set_expiry(s3, "photos", "Enabled")
    unfinished = s3.create_multipart_upload(Bucket="photos", Key="unfinished")["UploadId"]
    set_public(s3, "photos", "old/")
    new_bucket(s3, BUCKET)

    operator = Operator(case, source.endpoint)
    check_blockers(operator, s3)
    check_limited_key(operator, source.endpoint)
    s3.abort_multipart_upload(Bucket="photos", Key="unfinished", UploadId=unfinished)

    operator.line += ["--bucket", "photos"]
    check_deleted_bucket(operator, s3)
    check_proxy(operator, Proxy(case, source))
    check_replaced_key(operator, source.endpoint)
    check_extraction(operator)
    operator.here.s3.delete_bucket_tagging(Bucket="photos")
    set_expiry(s3, "photos", "Disabled")
    check_problems(operator, s3, photos, os.path.join(case.folder, "minio"))
    check_changed_policy(operator, s3)
    check_extraction(operator)


def add_user(people, name, statements):
    """The user has the same secret key as the root user."""
    people.admin("user add", name, people.endpoint.secret_key)
    people.put_policy(name, statements)
    people.admin("policy attach", name, "--user", name)


def check_limited_key(operator, endpoint):
    """MinIO hides the other buckets from such a key, without an error."""
    people = minio_identities.People(operator.case, endpoint)
    add_user(people, "limited", [minio_identities.statement("Allow", "*", "photos photos/*")])

    line = operator.line
    operator.line = [*line[:3], "limited", *line[4:]]
    plan = operator.run("--dry-run")
    equal((list(by_name(plan)), plan["coverage"]), (["photos"], "listed-for-key"), "the plan of a limited key")

    drive = os.path.join(operator.case.folder, "minio")
    export = people.export_buckets()
    for option in (["--source-drive", drive], ["--bucket-export", export]):
        says(operator.fails(*option, outcome="blocked")["blockers"], BUCKET, "root key")

    plan = operator.run("--dry-run", "--bucket-export", export, "--bucket", "photos")
    equal(plan["coverage"], "selected", "the plan for one bucket")
    operator.line = line


def check_deleted_bucket(operator, s3):
    s3.create_bucket(Bucket="gone")
    line = operator.line
    operator.line = [*line[:-1], "gone"]
    operator.run()

    operator.line = line
    s3.delete_bucket(Bucket="gone")
    says(operator.run("--dry-run")["notes"], "vaultaire unadopt gone")
    operator.here.cli("unadopt", "gone")


def check_extraction(operator):
    """MinIO would extract the archive with the cluster's key, and the cluster would only store it."""
    with refused("NotImplemented"):
        operator.here.s3.put_object(
            Bucket="photos", Key="files.tar", Body=b"", Metadata={"snowball-auto-extract": "true"}
        )


def check_replaced_key(operator, endpoint):
    """The nodes get the key of each run, so the first one may be removed."""
    people = types.SimpleNamespace(endpoint=endpoint, folder=operator.case.folder)
    key = ["--access-key", "temporary", "--secret-key", endpoint.secret_key]
    mc(people, "admin", "user", "svcacct", "add", "store", endpoint.access_key, *key)

    line = operator.line
    operator.line = [*line[:3], "temporary", *line[4:]]
    operator.run()
    mc(people, "admin", "user", "svcacct", "rm", "store", "temporary")

    operator.line = line
    operator.run()
    operator.here.s3.head_object(Bucket="photos", Key="old/0000")


def check_proxy(operator, proxy):
    """Neither the meaning of a policy nor complete listings are assumed for an unknown store."""
    line = operator.line
    operator.line = ["migrate", proxy.endpoint.url, *line[2:]]

    for server in ("nginx", "AmazonS3"):
        proxy.server = server
        report = operator.fails(outcome="blocked")
        says(by_name(report)["photos"]["blockers"], "does not identify itself", "--skip-policy photos")
        says(report["notes"], "cannot prove")
    operator.line = line


def public_keys(operator):
    anonymous = client(operator.here.endpoint, signature_version=UNSIGNED)
    readable = []
    for key in ("old/0000", "old/0001"):
        try:
            anonymous.get_object(Bucket="photos", Key=key)["Body"].read()
            readable.append(key)
        except ClientError as error:
            equal(error.response["Error"]["Code"], "AccessDenied", f"an anonymous read of {key}")
    return readable


def check_changed_policy(operator, s3):
    """A policy that was set in the cluster does not follow the source, so a revocation stops the command."""
    set_public(operator.here.s3, "photos", "old/")
    s3.delete_bucket_policy(Bucket="photos")
    says(by_name(operator.fails("--cut-over", outcome="blocked"))["photos"]["blockers"], "--skip-policy photos")

    operator.run("--skip-policy", "photos")
    equal(public_keys(operator), ["old/0000", "old/0001"], "the cluster's own policy")


def check_blockers(operator, s3):
    here = operator.here
    before = (operator.cluster_state(), snapshot(s3, ["photos", BUCKET]))

    plan = operator.run("--dry-run", "--bucket", "photos")
    says(plan["notes"], "--source-drive", "--accept-unlisted")
    says(by_name(plan)["photos"]["notes"], "incomplete multipart")
    check(plan["estimate"]["seconds"] and plan["estimate"]["transfer_nano_usd"] is None, f"the estimate: {plan}")

    other = by_name(operator.fails(outcome="blocked"))[BUCKET]
    says(other["blockers"], "another bucket")
    check("multipart" not in str(other["notes"]), f"the upload of another bucket is named: {other}")

    report = operator.fails("--cut-over", "--bucket", "photos", outcome="blocked")
    says(by_name(report)["photos"]["blockers"], "scratch", "disable")

    damaged = here.file("damaged.zip", "PK, and nothing else")
    for option in ("--iam-export", "--bucket-export"):
        here.refuses(*operator.line, "--bucket", "photos", option, damaged, saying=["damaged.zip"], code=2)
    here.refuses(*operator.line, "--source-drive", here.folder, saying=["not a drive of MinIO"], code=2)
    here.refuses(*operator.line, "--bucket", "absent", saying=["no bucket"], code=2)

    equal((operator.cluster_state(), snapshot(s3, ["photos", BUCKET])), before, "the cluster and the source")


def check_problems(operator, s3, photos, drive):
    here = operator.here

    def problem(*options):
        return [by_name(operator.fails("--cut-over", *options, outcome="incomplete"))["photos"]["problem"]]

    equal(public_keys(operator), ["old/0000", "old/0001"], "the imported policy")
    set_public(s3, "photos", "old/0001")
    says(problem(), "cannot prove", "--source-drive")
    equal(public_keys(operator), ["old/0001"], "the policy that was narrowed at the source")

    here.s3.head_object(Bucket="photos", Key="photo/thumb")
    says(problem(), "cannot prove")

    operator.line += ["--source-drive", drive]
    photos.put(s3, "photo/thumb", b"overwritten after its move")
    says(problem(), "1 key(s)", "directly")
    here.cli("adopt", "resolve", "photos", "--keep", "source")

    photos.put(s3, "direct", b"written after the cutover")
    photos.put(s3, "direct-too", b"also written after the cutover")
    says(problem(), "2 key(s)", "directly", "adopt resolve photos --keep source")
    here.cli("adopt", "resolve", "photos", "--keep", "source")
    equal(operator.run("--cut-over")["outcome"], "complete", "after the conflict was resolved")

    here.s3.delete_bucket_lifecycle(Bucket="photos")
    s3.put_object(Bucket="photos", Key="late", Body=b"written after the end")
    says(problem(), "late", "copy")
    photos.put(here.s3, "late", b"another object")
    says(by_name(operator.run("--cut-over"))["photos"]["notes"], "1 object(s)", '"late"', "only copy")
    photos.put(here.s3, "late", b"written after the end")
    equal(operator.run("--cut-over")["outcome"], "complete", "after the object was copied")

    photos.check(here.s3)
    with refused("NoSuchTagSet"):
        here.s3.get_bucket_tagging(Bucket="photos")
    with refused("NoSuchLifecycleConfiguration"):
        here.s3.get_bucket_lifecycle_configuration(Bucket="photos")
