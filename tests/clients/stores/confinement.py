"""The cases about `own-store`: it changes nothing that it did not create, and leaves nothing behind."""

import os
import re
import signal
import subprocess
import threading

import servers
from case import PATIENCE_S, POLL_S, equal
from harness import Failure, check
from locations import TAGS, Bucket
from stores import Answer, Witness

COMMAND = os.path.join(os.path.dirname(os.path.abspath(__file__)), "own-store")
BUCKET = "company-data"
# Some of these keys and buckets resemble those of Vaultaire, and those of another run.
OTHER_RUN = "vaultaire-conformance-0123456789abcdef"
FOREIGN_KEYS = ["report.pdf", "identity.json", "w/1/blob", ".vaultaire/origin.json", f"{OTHER_RUN}-backend/w/1/blob"]
DENIED = Answer(403, {}, b"<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>")
RUN_MAX_S = 600


class Scene:
    """A MinIO with foreign data, behind a proxy that records requests and can deny some."""

    def __init__(self, case, is_versioned=False):
        self.case = case
        self.store = servers.minio(case)
        self.proxy = Gate(case, self.store)

        for name in (BUCKET, f"{OTHER_RUN}-source"):
            self.store.s3.create_bucket(Bucket=name)
            bucket = Bucket(self.store.s3, name)
            if is_versioned:
                bucket.enable_versioning()
            for key in FOREIGN_KEYS:
                bucket.write(key, key.encode())
            bucket.set_tags("report.pdf", TAGS)
            self.store.s3.create_multipart_upload(**bucket.address("unfinished"))

    def snapshot(self):
        """Every bucket, with its versions, delete markers and incomplete uploads."""
        found = {}
        for name in (entry["Name"] for entry in self.store.s3.list_buckets()["Buckets"]):
            bucket = Bucket(self.store.s3, name)
            pages = list(bucket.pages("list_object_versions"))
            versions = [entry for page in pages for entry in page.get("Versions", []) + page.get("DeleteMarkers", [])]
            found[name] = (versions, sorted(upload["UploadId"] for upload in bucket.uploads()))
        return found

    def start(self, *options, **variables):
        self.before = self.snapshot()
        self.proxy.seen.clear()

        endpoint = self.proxy.endpoint
        settings = {
            "STORE_ENDPOINT": endpoint.url,
            "STORE_BUCKET": BUCKET,
            "STORE_ACCESS_KEY": endpoint.access_key,
            "STORE_SECRET_KEY": endpoint.secret_key,
            "STORE_REGION": "",
            "STORE_CA_FILE": "",
        }
        line = [COMMAND, "--bin", self.case.args.bin, *options]
        env = {**os.environ, **settings, **variables}
        self.process = subprocess.Popen(line, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.case.callback(self.process.wait)
        self.case.callback(self.process.terminate)

    def finish(self, code):
        """Checks the exit code, and that only the announced locations were written. Returns the output."""
        output = self.process.communicate(timeout=RUN_MAX_S)[0]
        check(self.process.returncode == code, f"exit code {self.process.returncode}, expected {code}:\n{output}")

        prefixes = tuple(f"/{location}" for location in re.findall(r"^using s3://(\S+)$", output, re.MULTILINE))
        buckets = re.findall(r"^creating s3://(\S+)$", output, re.MULTILINE)
        equal(set(buckets) & set(self.before), set(), "existing buckets that were announced as new")

        for method, path, _, _, body in self.proxy.seen:
            if path.split("/")[1] not in buckets and not is_settings_read(method, path):
                targets = deleted_paths(path, body) or [path]
                check(all(target.startswith(prefixes) for target in targets), f"{method} of the foreign {targets}")
        return output

    def finish_without_traces(self, code):
        output = self.finish(code)
        equal(self.snapshot(), self.before, "the store afterwards")
        return output

    def refuses(self, saying, **variables):
        self.start(**variables)
        output = self.finish_without_traces(2)
        check(saying in output, f"the refusal does not say {saying!r}: {output}")
        equal({method for method, *_ in self.proxy.seen} - {"GET", "HEAD"}, set(), "the methods of a refused run")


class Gate(Witness):
    """Denies the requests that `denies` selects, as a restrictive policy would."""

    def denies(self, method, target):
        return False

    def serve(self, request, forward):
        super().serve(request, (lambda: DENIED) if self.denies(request.command, request.path) else forward)


def is_settings_read(method, path):
    """Whether a request reads a listing or a setting, and no object."""
    return method in ("GET", "HEAD") and "/" not in path.strip("/")


def deleted_paths(path, body):
    """The paths of the objects in a DeleteObjects request."""
    if "/" in path.strip("/") or b"<Delete" not in body:
        return []
    return [f"{path.rstrip('/')}/{key}" for key in re.findall(r"<Key>(.*?)</Key>", body.decode())]


def has_row(output, *cells):
    check(re.search("^" + " +".join(cells), output, re.MULTILINE), f"the table has no row {cells}:\n{output}")


def own_store(case):
    """`own-store` passes in every role at a MinIO with foreign data, and leaves that MinIO as it was."""
    scene = Scene(case)
    scene.start()
    output = scene.finish_without_traces(0)

    for role, name in (("backend", "packs"), ("source", "migration"), ("replica", "tags"), ("all", "cleanup")):
        has_row(output, role, name, "ok")
    check(scene.store.endpoint.secret_key not in output, "the output contains the secret key")


def own_store_refusals(case):
    """`own-store` refuses what it could not clean up, and reports what it could not run or remove."""
    scene = Scene(case, is_versioned=True)
    scene.refuses("STORE_SECRET_KEY", STORE_SECRET_KEY="")
    scene.refuses("without a bucket", STORE_ENDPOINT=f"{scene.proxy.endpoint.url}/{BUCKET}")
    scene.refuses("NoSuchBucket", STORE_BUCKET="no-such-bucket")

    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    scene.store.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    scene.store.s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
    scene.refuses("default retention", STORE_BUCKET="locked")

    rules = b"<ReplicationConfiguration><Rule><Status>Enabled</Status></Rule></ReplicationConfiguration>"
    scene.proxy.documents["replication"] = Answer(200, {}, rules)
    scene.refuses("is replicated")
    scene.proxy.documents.clear()

    scene.proxy.denies = lambda _, target: target.endswith("?object-lock")
    scene.refuses("AccessDenied")

    scene.proxy.denies = lambda method, target: method == "PUT" and "/" not in target.strip("/")
    scene.start("--role", "source")
    has_row(scene.finish_without_traces(3), "source", "all", "not run", "cannot create")

    scene.proxy.denies = lambda method, _: method == "DELETE"
    scene.start("--role", "backend")
    has_row(scene.finish(1), "all", "cleanup", "FAILED", f"delete s3://{BUCKET}/")
    left = set(Bucket(scene.store.s3, BUCKET).sizes()) - set(FOREIGN_KEYS)
    equal([key.rpartition("/")[2] for key in left], ["deletion-test"], "what remains without the permission to delete")


def own_store_interrupted(case):
    """SIGTERM during a multipart upload to a versioned bucket leaves no version and no upload behind."""
    scene = Scene(case, is_versioned=True)
    is_uploading = threading.Event()
    is_cleaning = threading.Event()

    def hold_parts(method, _key, query):
        if method == "PUT" and "partNumber" in query:
            is_uploading.set()
            is_cleaning.wait(PATIENCE_S)
        elif method == "DELETE" and "uploadId" in query:
            is_cleaning.set()

    scene.proxy.before = hold_parts
    scene.start("--role", "backend")
    while not is_uploading.wait(POLL_S):
        if scene.process.poll() is not None:
            raise Failure(f"no multipart upload began:\n{scene.process.stdout.read()}")
    scene.process.send_signal(signal.SIGTERM)

    has_row(scene.finish_without_traces(3), "all", "remaining checks", "not run", "interrupted by SIGTERM")
    check(is_cleaning.is_set(), "the cleanup aborted no upload")
