"""Migrations from MinIO and SeaweedFS, where those stores differ from Amazon S3."""

import http.server
import json
import os
import subprocess
import tempfile

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import estate
import servers
import stores
import tools
from case import client, equal, eventually, refused
from cluster import REGION
from estate import PART_BYTES, go_home, move_line, own, until_custody, until_problem
from harness import MIB, Endpoint, check, payload
from locations import Bucket
from stores import HERE
from trial import Route, Trial, same_contents

APPLICATION_SECRET = "application-secret-0123456789-0123456789"


class Migration:
    """A node of its own, and a new bucket of the store that it shares. Each object contains its key."""

    def __init__(self, case, store, name, keys=(), url=None):
        self.source = store.new_bucket("source")
        self.contents = {key: key.encode() for key in keys}
        for key, body in self.contents.items():
            self.source.write(key, body)

        self.trial = Trial(case, name, store, Route(url or store.endpoint.url), 0)
        self.here = self.trial.here
        self.here.cli(*self.trial.adopt_line(self.source), "--mode", "shared")
        self.bucket = Bucket(self.here.s3, HERE)

    def finish(self, *options):
        self.here.cli("adopt", "finish", HERE, *options)
        eventually(lambda: not self.status(), "the end of the migration")
        equal(self.here.cli("adopt", "status")["buckets"], [], "the adopted buckets")

    def status(self):
        return estate.status(self.here)

    def remaining(self):
        return [entry["key"] for entry in self.here.cli("adopt", "remaining", HERE)["objects"]]

    def check_missing(self, keys):
        for key in keys:
            with refused("NoSuchKey"):
                self.bucket.read(key)


def hidden_objects(case, store):
    deleted = ["photo/deleted", "photo/batch", "photo/replaced"]
    migration = Migration(case, store, "hidden", ["photo/thumb", "photo/taken", "photo/unread", *deleted, "photo"])
    here, bucket = migration.here, migration.bucket
    equal(list(migration.source.sizes()), ["photo"], "what MinIO lists")
    own(here, "--keep-originals")

    equal(bucket.read("photo/thumb"), b"photo/thumb", "a hidden object")
    with refused("PreconditionFailed"):
        bucket.write("photo/taken", b"new", IfNoneMatch="*")

    bucket.delete("photo/deleted")
    here.s3.delete_objects(Bucket=HERE, Delete={"Objects": [{"Key": "photo/batch"}]})
    bucket.write("photo/replaced", b"new")
    bucket.delete("photo/replaced")
    migration.check_missing(deleted)

    here.cli(*move_line())
    here.refuses("adopt", "finish", HERE, saying=["does not list", "--accept-unlisted"])

    # Deleting `photo` at the source uncovers the object that nobody has asked for.
    here.cli("adopt", HERE, "--keep-originals=false")
    here.cli("adopt", "finish", HERE)
    until_custody(here, stage="owned", originals=1, strays=0)
    equal(migration.remaining(), ["photo/unread"], "what the final comparison has found")

    here.cli(*move_line())
    migration.finish()
    migration.check_missing(deleted)
    same_contents(bucket, {key: body for key, body in migration.contents.items() if key not in deleted})
    equal(migration.source.sizes(), {}, "the source")


def normalized_keys(case, store, spell):
    """`spell` gives a key another spelling that the store accepts."""
    migration = Migration(case, store, "normalized", ["img/a", "img/b", "img/c"])
    here, bucket = migration.here, migration.bucket
    own(here, "--keep-originals")
    equal(bucket.read(spell("img/a")), b"img/a", "another spelling after the cutover")

    bucket.write(spell("img/a"), b"new")
    here.s3.delete_objects(Bucket=HERE, Delete={"Objects": [{"Key": spell("img/b")}]})
    here.cli(*move_line())
    migration.finish("--accept-unlisted")

    here.s3.copy_object(Bucket=HERE, Key=spell("img/copy"), CopySource={"Bucket": HERE, "Key": spell("img/c")})
    same_contents(bucket, {"img/a": b"new", "img/c": b"img/c", "img/copy": b"img/c"})
    equal(bucket.read(spell("img/a")), b"new", "another spelling after the migration")

    listed = here.s3.list_objects_v2(Bucket=HERE, Prefix=spell("img/c"))["Contents"]
    equal([entry["Key"] for entry in listed], ["img/c", "img/copy"], "the listing of another spelling")

    actions = ["s3:GetObject", "s3:DeleteObject"]
    resource = f"arn:aws:s3:::{HERE}/{spell('img/a')}"
    deny = {"Effect": "Deny", "Principal": "*", "Action": actions, "Resource": resource}
    here.s3.put_bucket_policy(Bucket=HERE, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    with refused("AccessDenied"):
        here.s3.get_object(Bucket=HERE, Key=spell("img/a"))
    with refused("AccessDenied"):
        here.s3.copy_object(Bucket=HERE, Key="stolen", CopySource={"Bucket": HERE, "Key": spell("img/a")})
    errors = here.s3.delete_objects(Bucket=HERE, Delete={"Objects": [{"Key": spell("img/a")}]})["Errors"]
    equal([error["Code"] for error in errors], ["AccessDenied"], "the deletion of a denied spelling")


def blocked_rollback(case, store, obstacles, **harmless):
    """`obstacles` has the keys that the store cannot hold beside `d/x` and `p/x`, each with the options of its PUT."""
    migration = Migration(case, store, "rollback", ["d/x", "p/x"])
    here, bucket = migration.here, migration.bucket
    own(here, "--exact-keys")

    bucket.write("d/", b"")
    bucket.write("new", b"new", **harmless)
    for key, request in obstacles.items():
        bucket.write(key, b"obstacle", **request)

    here.cli("adopt", HERE, "--mode", "shared")
    until_problem(here, "cannot be written back", *(f'"{key}":' for key in obstacles))
    eventually(lambda: migration.remaining() == sorted(obstacles), "the list of the obstacles")
    equal(migration.status()["custody"]["strays"], 0, "the out-of-band writes")

    for key in obstacles:
        bucket.delete(key)
    go_home(here)
    same_contents(migration.source, {"d/": b"", "d/x": b"d/x", "p/x": b"p/x", "new": b"new"})


def write_latin_1(store, bucket, key):
    """The header is added after signing, because botocore would sign it as UTF-8."""
    endpoint = store.endpoint
    path = f"/{bucket.name}/{key}"
    request = AWSRequest("PUT", endpoint.url + path, {"host": endpoint.host}, b"latin")
    S3SigV4Auth(Credentials(endpoint.access_key, endpoint.secret_key), "s3", REGION).add_auth(request)

    headers = {**dict(request.headers), "Content-Disposition": 'attachment; filename="Köln.pdf"'}
    equal(stores.exchange(endpoint.host, "PUT", path, headers, b"latin").status, 200, "the PUT with Latin-1")


def write_with_gap(bucket, key):
    upload = bucket.address(key)
    upload["UploadId"] = bucket.s3.create_multipart_upload(**upload)["UploadId"]

    parts = []
    for number, size_bytes in ((2, PART_BYTES + 9), (5, 2)):
        etag = bucket.s3.upload_part(**upload, PartNumber=number, Body=payload(size_bytes))["ETag"]
        parts.append({"PartNumber": number, "ETag": etag})
    bucket.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def portraits(bucket):
    def portrait(key):
        head = bucket.head(key)
        return head["ETag"], head["LastModified"], bucket.read(key)

    return {key: portrait(key) for key in bucket.sizes()}


def sound_objects_at_minio(case, store):
    migration = Migration(case, store, "objects")
    source = migration.source
    estate.upload(source.s3, source.name, "empty-last-part", [PART_BYTES, 0])
    estate.upload(source.s3, source.name, "summed", [PART_BYTES, 7], ChecksumAlgorithm="CRC32")
    source.s3.copy_object(**source.address("copy"), CopySource=f"{source.name}/summed")
    write_latin_1(store, source, "latin")
    before = portraits(source)

    own(migration.here).cli(*move_line())
    equal(migration.remaining(), [], "the objects that stayed")
    check(portraits(migration.bucket) == before, "the objects differ after their move")


def unverifiable_object_at_seaweedfs(case, store):
    migration = Migration(case, store, "objects")
    here, source = migration.here, migration.source
    estate.upload(source.s3, source.name, "empty-last-part", [PART_BYTES, 0])
    write_with_gap(source, "gap")
    before = portraits(source)

    own(here).refuses(*move_line(), saying=["gap", "--accept-unverified"])
    eventually(lambda: migration.remaining() == ["gap"], "the list of the objects that stayed")

    here.cli("adopt", HERE, "--accept-unverified")
    here.cli(*move_line())
    equal(migration.remaining(), [], "the objects that stayed")
    check(portraits(migration.bucket) == before, "the objects differ after their move")
    here.cli("verify")


class AnonymousProxy(stores.Witness):
    """Hides which store is behind it."""

    def serve(self, request, forward):
        answer = forward()
        answer.headers.pop("server", None)
        super().serve(request, lambda: answer)


def unidentified_order(case, store):
    keys = ["docs-old/a", "docs.html", "docs/a", "docs0"]
    migration = Migration(case, store, "order", keys, AnonymousProxy(case, store).endpoint.url)
    equal(migration.status()["store"]["provider"], "unknown", "the provider")

    own(migration.here)
    equal(list(migration.bucket.sizes()), keys, "the listing")


def minio_hidden_objects(case):
    """Objects that MinIO does not list are served, stay deleted, and are moved before the migration ends."""
    hidden_objects(case, servers.minio(case))


def minio_migration(case):
    """Leading slashes keep working, unusual objects move, and a rollback names what MinIO cannot hold."""
    store = servers.minio(case)
    normalized_keys(case, store, lambda key: f"/{key}")
    sound_objects_at_minio(case, store)

    obstacles = {"/d/x": {}, "a//b": {}, "p": {}, "tagged": {"Tagging": "city=K%C3%B6ln"}}
    blocked_rollback(case, store, obstacles, StorageClass="STANDARD_IA")


def seaweedfs_migration(case):
    """The same at SeaweedFS, whose order of listings is also recognized behind a proxy."""
    store = servers.seaweedfs(case)
    normalized_keys(case, store, lambda key: key.replace("/", "//"))
    unverifiable_object_at_seaweedfs(case, store)
    unidentified_order(case, store)
    blocked_rollback(case, store, {"d//x": {}, "d/x/below": {}, "e/": {}})


def minio_notifications(case):
    """No listener hears that a moved object was deleted, and the cluster reports new objects."""
    events = []

    class Hook(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            events.append(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    def rule(arn, event):
        return {"QueueConfigurations": [{"QueueArn": arn, "Events": [event]}]}

    url = stores.serve_in_background(case, Hook)
    store = servers.minio(case, MINIO_NOTIFY_WEBHOOK_ENABLE_app="on", MINIO_NOTIFY_WEBHOOK_ENDPOINT_app=url)
    migration = Migration(case, store, "events", ["moved-object"])
    here, source = migration.here, migration.source
    removals = rule("arn:minio:sqs::app:webhook", "s3:ObjectRemoved:*")
    store.s3.put_bucket_notification_configuration(Bucket=source.name, NotificationConfiguration=removals)

    own(here).cli(*move_line())
    until_problem(here, "notification rule")
    equal(source.read("moved-object"), b"moved-object", "the source object")

    here.cli("webhook", "set", "hook", "--url", url)
    creations = rule("arn:vaultaire:sqs::hook:webhook", "s3:ObjectCreated:*")
    here.s3.put_bucket_notification_configuration(Bucket=HERE, NotificationConfiguration=creations)
    migration.bucket.write("new-object", b"new")
    eventually(lambda: any("new-object" in event for event in events), "the event of a new object")

    store.s3.put_bucket_notification_configuration(Bucket=source.name, NotificationConfiguration={})
    until_custody(here, remnants=0)
    equal([event for event in events if "moved-object" in event], [], "the events about the moved object")


def follow_advice(here, line, programs, words):
    """Runs a command, saves the policy that it prints, and runs the commands that it proposes for these programs."""
    printed = subprocess.run([here.binary, *line, "--data-dir", here.data_dir], capture_output=True, text=True)
    check(printed.returncode == 0, printed.stderr)

    lines = [line.strip() for line in printed.stdout.splitlines()]
    (policy,) = [line[line.index("{") :] for line in lines if "2012-10-17" in line]
    words = words | dict.fromkeys(["policy.json", "deny.json"], here.file("advised.json", policy))

    commands = [line.split() for line in lines if line.split(" ")[0] in programs]
    equal(len(commands), 2, f"the number of commands in {lines}")
    for program, *arguments in commands:
        programs[program](*(words.get(word, word) for word in arguments))


def minio_advice(case):
    """The printed commands give an application's key only read access here, and stop its writes at MinIO."""
    store = servers.minio(case)
    source = store.new_bucket("source")
    source.write("a", b"a")
    trial = Trial(case, "advice", store, Route(store.endpoint.url), 0)
    here = trial.here

    def mc(*arguments):
        program = os.path.join(tools.vault_and_mc(tempfile.gettempdir()), "bin", "mc")
        alias = f"http://{store.endpoint.access_key}:{store.endpoint.secret_key}@{store.endpoint.host}"
        variables = {**os.environ, "HOME": case.folder, "MC_HOST_store": alias, "MC_UPDATE": "off"}
        subprocess.run([program, *arguments], env=variables, check=True, capture_output=True)

    def as_application(url, name):
        return Bucket(client(Endpoint(url, "application", APPLICATION_SECRET)), name)

    mc("admin", "user", "add", "store", "application", APPLICATION_SECRET)
    mc("admin", "policy", "attach", "store", "readwrite", "--user", "application")
    direct = as_application(store.endpoint.url, source.name)
    direct.write("b", b"b")

    words = {"KEY": "application", "FILE": here.file("application-secret", APPLICATION_SECRET)}
    follow_advice(here, [*trial.adopt_line(source), "--mode", "shared"], {"vaultaire": here.cli}, words)
    through_cluster = as_application(here.endpoint.url, HERE)
    equal(through_cluster.read("a"), b"a", "a read through the cluster")
    with refused("AccessDenied"):
        through_cluster.delete("a")

    follow_advice(here, ["adopt", HERE, "--mode", "own"], {"mc": mc}, {"ALIAS": "store", "USER": "application"})
    with refused("AccessDenied"):
        direct.write("c", b"c")
    until_custody(here, stage="owned", originals=2)


def minio_conditions(case):
    """The conditions of copies and deletions hold in a shared bucket, although MinIO ignores them."""
    shared = Migration(case, servers.minio(case), "here")
    s3 = shared.here.s3
    address = shared.bucket.address

    # Larger than the socket buffers, so a GET would keep MinIO's lock on the key during a PUT.
    etag = shared.source.write("large", payload(24 * MIB))["ETag"]
    edit = {"CopySource": address("large"), "MetadataDirective": "REPLACE", "Metadata": {"team": "a"}}
    with refused("PreconditionFailed"):
        s3.copy_object(**address("large"), **edit, IfMatch='"other"')
    s3.copy_object(**address("large"), **edit, IfMatch=etag)
    equal(s3.head_object(**address("large"))["Metadata"], {"team": "a"}, "the edited metadata")

    written = shared.source.write("small", b"content", ChecksumAlgorithm="SHA256")
    with refused("NoSuchKey"):
        s3.copy_object(**address("copy"), CopySource=address("small"), IfMatch=etag)
    s3.copy_object(**address("copy"), CopySource=address("small"), IfNoneMatch="*")
    copied = s3.head_object(**address("copy"), ChecksumMode="ENABLED")
    equal(copied.get("ChecksumSHA256"), written["ChecksumSHA256"], "the checksum of the copy")

    with refused("PreconditionFailed"):
        s3.delete_object(**address("copy"), IfMatchSize=1)
    with refused("PreconditionFailed"):
        s3.delete_object(**address("copy"), IfMatchLastModifiedTime="2020-01-01")

    s3.delete_object(**address("copy"), IfMatchLastModifiedTime=copied["LastModified"])
    with refused("NoSuchKey"):
        s3.put_object(**address("copy"), Body=b"stale", IfMatch=copied["ETag"])
