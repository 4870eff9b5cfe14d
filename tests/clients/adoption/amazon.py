"""A store with Amazon's rules for classes, which no store that runs here has. Objects have sizes but no bytes.

It carries out lifecycle rules at night, keeps a server access log, and notes every request. It shares no code with the product.
"""

import base64
import bisect
import dataclasses
import datetime
import functools
import hashlib
import itertools
import re
import socketserver
import sys
import threading
import time
import urllib.parse
import xml.etree.ElementTree as Xml
from xml.sax.saxutils import escape

from harness import Endpoint

DAY_S = 86_400
LOGS = "logs"
SMALL_BYTES = 128 << 10
# Rules move objects down this list only.
WATERFALL = ["STANDARD", "STANDARD_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"]
LISTS = {"Rules": "Rule", "Transitions": "Transition", "Tags": "Tag", "NoncurrentVersionTransitions": "NoncurrentVersionTransition"}
OWNER = "<Owner><ID>owner</ID></Owner><AccessControlList><Grant><Grantee><ID>owner</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant>"
NUMBERS = itertools.count(1)


@dataclasses.dataclass(slots=True)
class Object:
    size: int
    modified_s: int
    storage_class: str = "STANDARD"
    tags: dict = dataclasses.field(default_factory=dict)
    etag: str = dataclasses.field(default_factory=lambda: f'"{next(NUMBERS):032x}"')
    version: str | None = None
    body: bytes | None = None
    is_public: bool = False


class Bucket:
    def __init__(self):
        # `former` has the versions that are not current, by their ids.
        self.objects, self.former, self.rules, self.has_versions, self.sorted, self.lines = {}, {}, [], False, [], []

    def put(self, key, new):
        if self.has_versions:
            new.version = f"v{next(NUMBERS)}"
            self.former.update({old.version: old for old in [self.objects.get(key)] if old})
        self.objects[key], self.sorted = new, None

    def delete(self, key):
        del self.objects[key]
        self.sorted = None

    def page(self, after, prefix, count):
        """The next keys with their objects."""
        keys = self.sorted = self.sorted or sorted(self.objects)
        first = max(bisect.bisect_right(keys, after), bisect.bisect_left(keys, prefix))
        return [(key, self.objects[key]) for key in keys[first : first + count] if key.startswith(prefix)]


@functools.lru_cache(4096)
def moment(at_s, form):
    return datetime.datetime.fromtimestamp(at_s, datetime.timezone.utc).strftime(form)


def log_line(bucket, at_s, key, size, operation="GET"):
    key = urllib.parse.quote(urllib.parse.quote(key))
    sent, when = size if operation == "GET" else "-", moment(at_s, "%d/%b/%Y:%H:%M:%S +0000")
    return f'owner {bucket} [{when}] 10.0.0.7 reader {next(NUMBERS):016X} REST.{operation}.OBJECT {key} "{operation} /{key} HTTP/1.1" 200 - {sent} {size} 9 8 "-" "sdk" -\n'


def to_xml(name, value):
    if isinstance(value, list):
        return "".join(to_xml(LISTS[name], item) for item in value)
    inner = "".join(to_xml(*field) for field in value.items()) if isinstance(value, dict) else escape(str(value))
    return f"<{name}>{inner}</{name}>"


def admitted(rule, objects):
    """The keys that the filter of a rule admits."""
    conditions = rule["Filter"].get("And", rule["Filter"])
    tags = conditions.get("Tags", []) + [conditions["Tag"]] if "Tag" in conditions else conditions.get("Tags", [])
    prefix, tags = conditions.get("Prefix", ""), {tag["Key"]: tag["Value"] for tag in tags}.items()
    return [key for key, one in objects.items() if (not tags or one.tags and tags <= one.tags.items()) and key.startswith(prefix)]


def read_headers(file):
    while line := file.readline().strip():
        name, _, value = line.decode("latin-1").partition(":")
        yield name.lower(), value.strip()


@functools.lru_cache(16)
def parse_query(query):
    return dict(urllib.parse.parse_qsl(query, True))


def error(status, code):
    return status, {}, f"<Error><Code>{code}</Code><Message>{code}</Message></Error>".encode()


class Amazon:
    def __init__(self, case):
        # `requests` has the time, bucket, key, kind and class of each. `before` may change things, or answer in its place.
        self.buckets, self.requests, self.ahead_s, self.lock, self.before = {LOGS: Bucket()}, [], 0, threading.RLock(), lambda *_: None
        self.hangs_up = False
        # The next GET of each of these keys ends in the middle of its body.
        self.breaks_off = set()
        store = self

        class Handler(socketserver.StreamRequestHandler):
            """`http.server` reads headers as mail, which takes most of the time of millions of requests."""

            disable_nagle_algorithm = True

            def handle(self):
                while first := self.rfile.readline():
                    method, target, _ = first.decode().split()
                    path, _, query = target.partition("?")
                    bucket, _, key = urllib.parse.unquote(path[1:]).partition("/")
                    sent = dict(read_headers(self.rfile))
                    body = self.rfile.read(int(sent.get("content-length", 0)))
                    with store.lock:
                        status, headers, answer = store.answer(method, bucket, key, parse_query(query), sent, body)
                    lines = "".join(f"{name}: {value}\r\n" for name, value in {"content-length": len(answer), "server": "AmazonS3", **headers}.items())
                    if (method, status) == ("GET", 200) and key in store.breaks_off:
                        store.breaks_off.remove(key)
                        self.wfile.write(f"HTTP/1.1 {status} \r\n{lines}\r\n".encode() + answer[: len(answer) // 2])
                        return
                    self.wfile.write(f"HTTP/1.1 {status} \r\n{lines}\r\n".encode() + (b"" if method == "HEAD" else answer))
                    if store.hangs_up and status == 412 and body:
                        self.rfile.peek()
                        return

        class Server(socketserver.ThreadingTCPServer):
            request_queue_size, daemon_threads = 256, True

            def handle_error(self, request, client_address):
                """Nodes are killed in the middle of requests."""

        server = Server(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        case.callback(server.server_close)
        case.callback(server.shutdown)
        self.endpoint = Endpoint(f"http://127.0.0.1:{server.server_address[1]}", "testing", "testing")

    def now_s(self):
        return int(time.time()) + self.ahead_s

    def read(self, name, key, at_s):
        """A program reads an object at the store directly."""
        bucket = self.buckets[name]
        bucket.lines.append(log_line(name, at_s, key, bucket.objects[key].size))
        self.requests.append((at_s, name, key, "read", bucket.objects[key].storage_class))

    def deliver(self, key, body, at_s):
        self.buckets[LOGS].put(key, Object(len(body), at_s, body=body))

    def deliver_logs(self, at_s):
        for name, bucket in self.buckets.items():
            if bucket.lines:
                self.deliver(f"{name}/{moment(at_s, '%Y-%m-%d-%H-%M-%S')}-{next(NUMBERS):016X}", "".join(bucket.lines).encode(), at_s)
                bucket.lines = []

    def night(self):
        """Carries out the rules of all buckets."""
        with self.lock:
            for name, bucket in self.buckets.items():
                now_s, targets = self.now_s(), {}
                for rule in (rule for rule in bucket.rules if rule["Status"] == "Enabled"):
                    for key in admitted(rule, bucket.objects):
                        one = bucket.objects[key]
                        age_days = (now_s - one.modified_s) / DAY_S
                        for step in rule.get("Transitions", []):
                            if age_days >= step["Days"] and WATERFALL.index(step["StorageClass"]) > WATERFALL.index(targets.get(key, one.storage_class)):
                                targets[key] = step["StorageClass"]
                        if "Expiration" in rule and age_days >= rule["Expiration"]["Days"]:
                            bucket.delete(key)
                for key, target in targets.items():
                    if (one := bucket.objects.get(key)) and one.size >= SMALL_BYTES:
                        one.storage_class = target
                        self.requests.append((now_s, name, key, "transition", target))

    def answer(self, method, name, key, query, headers, body):
        kind = "list" if "list-type" in query else method + "".join(f" {part}" for part in sorted(query) if part != "versionId")
        if planted := self.before(kind, name, key):
            return planted
        if name not in self.buckets:
            return error(404, "NoSuchBucket")
        bucket = self.buckets[name]
        one = bucket.objects.get(key)
        if "versionId" in query and (one is None or one.version != query["versionId"]):
            one = bucket.former.get(query["versionId"])
        self.requests.append((self.now_s(), sys.intern(name), key, sys.intern(kind), one.storage_class if one else "STANDARD"))
        if not key:
            return self.of_bucket(kind, name, query)
        if kind in ("PUT", "DELETE") and "x-amz-copy-source" not in headers:
            return self.write(kind, bucket, key, headers, body)
        return self.of_object(kind, (name, key), one, headers, body) if one else error(404, "NoSuchKey")

    def write(self, kind, bucket, key, headers, body):
        etag = getattr(bucket.objects.get(key), "etag", None)
        if headers.get("if-match", etag) != etag or etag and "if-none-match" in headers:
            return error(412, "PreconditionFailed")
        if kind == "PUT":
            bucket.put(key, new := Object(len(body), self.now_s(), body=body))
            return 200, {"etag": new.etag}, b""
        if etag:
            bucket.delete(key)
        return 204, {}, b""

    def of_bucket(self, kind, name, query):
        bucket = self.buckets[name]
        if kind == "list":
            count = int(query.get("max-keys", 1000))
            page = bucket.page(query.get("continuation-token") or query.get("start-after", ""), query.get("prefix", ""), count + 1)
            coded = (lambda key: urllib.parse.quote_plus(key, "/")) if "encoding-type" in query else escape
            entries = "".join(
                f"<Contents><Key>{coded(key)}</Key><LastModified>{moment(one.modified_s, '%Y-%m-%dT%H:%M:%S.000Z')}</LastModified>"
                f"<ETag>{one.etag}</ETag><Size>{one.size}</Size><StorageClass>{one.storage_class}</StorageClass></Contents>"
                for key, one in page[:count]
            )
            more = f"true</IsTruncated><NextContinuationToken>{escape(page[count - 1][0])}</NextContinuationToken>" if page[count:] else "false</IsTruncated>"
            coding = "<EncodingType>url</EncodingType>" if "encoding-type" in query else ""
            return 200, {}, f"<ListBucketResult><Name>{name}</Name>{coding}<IsTruncated>{more}{entries}</ListBucketResult>".encode()
        if kind == "GET lifecycle" and bucket.rules:
            minimum = {"x-amz-transition-default-minimum-object-size": "all_storage_classes_128K"}
            return 200, minimum, to_xml("LifecycleConfiguration", {"Rules": bucket.rules}).encode()
        if kind == "GET versioning":
            return 200, {}, to_xml("VersioningConfiguration", {"Status": "Enabled"} if bucket.has_versions else {}).encode()
        return error(404, "NoSuchConfiguration")

    def of_object(self, kind, place, one, headers, body):
        if kind == "GET tagging":
            return 200, {}, to_xml("Tagging", {"TagSet": {"Tags": [{"Key": name, "Value": value} for name, value in one.tags.items()]}}).encode()
        if kind == "PUT tagging":
            if headers.get("content-md5") != base64.b64encode(hashlib.md5(body).digest()).decode():
                return error(400, "InvalidRequest")
            one.tags = {tag.findtext("Key"): tag.findtext("Value") for tag in Xml.fromstring(body).iter("Tag")}
            return 200, {}, b""
        if kind == "DELETE tagging":
            one.tags = {}
            return 204, {}, b""
        if kind == "GET acl":
            public = "<Grant><Grantee><URI>AllUsers</URI></Grantee><Permission>READ</Permission></Grant>" * one.is_public
            return 200, {}, f"<AccessControlPolicy>{OWNER}{public}</AccessControlList></AccessControlPolicy>".encode()
        if kind == "PUT":
            if urllib.parse.unquote(headers["x-amz-copy-source"]) != "/".join(place):
                return error(501, "NotImplemented")
            if {headers.get("if-match"), headers.get("x-amz-copy-source-if-match")} != {one.etag}:
                return error(412, "PreconditionFailed")
            copy = Object(one.size, self.now_s(), headers["x-amz-storage-class"], one.tags)
            self.buckets[place[0]].put(place[1], copy)
            return 200, {}, to_xml("CopyObjectResult", {"ETag": copy.etag}).encode()
        told = {"content-length": one.size, "etag": one.etag, "last-modified": moment(one.modified_s, "%a, %d %b %Y %H:%M:%S GMT")}
        told |= {"x-amz-storage-class": one.storage_class} if one.storage_class != "STANDARD" else {}
        told |= {"x-amz-version-id": one.version} if one.version else {}
        if kind == "GET" and one.body and (rest := re.fullmatch(r"bytes=(\d+)-", headers.get("range", ""))):
            first = int(rest[1])
            return 206, told | {"content-length": one.size - first, "content-range": f"bytes {first}-{one.size - 1}/{one.size}"}, one.body[first:]
        if kind == "GET" and one.body is None:
            self.read(*place, self.now_s())
        return 200, told, b"" if kind == "HEAD" else one.body or bytes(one.size)
