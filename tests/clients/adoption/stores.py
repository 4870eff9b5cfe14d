"""The stores that buckets are adopted from, a witness in front of one, and requests that no SDK would send."""

import contextlib
import http.client
import http.server
import os
import posixpath
import subprocess
import sys
import threading
import types
import typing
import urllib.parse

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from case import client, eventually
from cluster import ACCESS_KEY, REGION, SECRET_KEY, free_port
from harness import Endpoint, check

# The name of the bucket at its store, and here.
THERE, HERE = "originals", "photos"
ANSWER_MAX_S = 120
MOTO = """
import logging
from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server
logging.disable()
application = DomainDispatcherApplication(create_backend_app)
server = make_server('127.0.0.1', 0, application, threaded=True)
print(server.server_port, flush=True)
server.serve_forever()
"""


def node(case, **options):
    store = case.region("store", **options)
    store.s3.create_bucket(Bucket=THERE)
    return store


def moto(case):
    process = case.enter_context(subprocess.Popen([sys.executable, "-c", MOTO], stdout=subprocess.PIPE, text=True))
    case.callback(process.kill)
    endpoint = Endpoint(f"http://127.0.0.1:{int(process.stdout.readline())}", "testing", "testing")
    store = types.SimpleNamespace(endpoint=endpoint, s3=client(endpoint))
    store.s3.create_bucket(Bucket=THERE)
    return store


def minio(case, certificates=None, **variables):
    """MinIO without buckets. It serves HTTPS if `certificates` names a folder with `public.crt` and `private.key`.

    Once its `process` has ended, its `start` returns a new one with the same address and data.
    """
    address = f"127.0.0.1:{free_port()}"
    variables |= {
        "HOME": case.folder,
        "MINIO_ROOT_USER": ACCESS_KEY,
        "MINIO_ROOT_PASSWORD": SECRET_KEY,
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
        "MINIO_CALLHOME_ENABLE": "off",
    }
    line = [case.args.minio, "server", "--quiet", "--address", address, os.path.join(case.folder, "minio")]
    endpoint = Endpoint(f"http://{address}", ACCESS_KEY, SECRET_KEY)
    if certificates:
        line += ["--certs-dir", certificates]
        endpoint = Endpoint(f"https://{address}", ACCESS_KEY, SECRET_KEY, os.path.join(certificates, "public.crt"))

    def start():
        with open(os.path.join(case.folder, "minio.log"), "a") as log:
            process = subprocess.Popen(line, env=variables, stdout=log, stderr=log)
        case.callback(process.wait)
        case.callback(process.kill)

        store = when_ready(endpoint, "MinIO")
        store.process, store.start = process, start
        return store

    return start()


def when_ready(endpoint, name):
    s3 = client(endpoint)

    def is_ready():
        with contextlib.suppress(Exception):
            return s3.list_buckets()

    eventually(is_ready, name)
    return types.SimpleNamespace(endpoint=endpoint, s3=s3)


def first_user(region):
    return client(region.endpoint, service="sts").get_caller_identity()["Arn"].rsplit("/", 1)[1]


def key_options(here, endpoint):
    return ["--access-key", endpoint.access_key, "--secret-key-file", here.file(f"{endpoint.access_key}.secret", f"{endpoint.secret_key}\r\n")]


def adopt_line(here, endpoint, *more, bucket=THERE, name=HERE):
    trust = ["--ca-file", endpoint.ca_file] if endpoint.ca_file else []
    return ["adopt", f"s3://{bucket}", "--as", name, "--owner", first_user(here), "--endpoint", endpoint.url, *key_options(here, endpoint), *trust, *more]


def front(case, endpoint, mode="shared", **options):
    """A cluster that has adopted the bucket of a store."""
    here = case.region("here", **options)
    here.cli(*adopt_line(here, endpoint, "--mode", mode))
    return here


def user(here, name, policy):
    """Makes a user with a policy, and returns its endpoint."""
    key = here.cli("access-key", "create", "--name", name)
    here.cli("user", "policy", name, "--file", here.file(f"{name}.json", policy))
    return Endpoint(here.endpoint.url, key["access_key"], key["secret_key"])


class Answer(typing.NamedTuple):
    status: int
    headers: dict
    body: bytes


def exchange(host, method, target, headers, body):
    connection = http.client.HTTPConnection(host, timeout=ANSWER_MAX_S)
    try:
        connection.request(method, target, body, headers)
        answer = connection.getresponse()
        return Answer(answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read())
    finally:
        connection.close()


def send(endpoint, method, bucket, key="", query=(), headers=(), body=b""):
    """A signed request, with its path as it is."""
    target = f"/{bucket}" + (f"/{urllib.parse.quote(key)}" if key else "")
    target += f"?{urllib.parse.urlencode(sorted(dict(query).items()), quote_via=urllib.parse.quote)}" if query else ""
    request = AWSRequest(method, endpoint.url + target, {"host": endpoint.host, **dict(headers)}, body)
    S3SigV4Auth(Credentials(endpoint.access_key, endpoint.secret_key), "s3", REGION).add_auth(request)
    return exchange(endpoint.host, method, target, dict(request.headers), body)


class Witness:
    """Stands before a store, and notes each request. With `resolves` it treats paths as nginx does by default."""

    def __init__(self, case, store, resolves=False):
        # `documents` are answers by their query, for settings that the store does not keep.
        self.seen, self.outage, self.documents = [], None, {}
        # These are called with method, key and query, around the store's part.
        self.before = self.after = lambda *_: None
        witness = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                path, mark, query = self.path.partition("?")
                path = posixpath.normpath(path) if resolves else path
                body = self.rfile.read(length := int(self.headers.get("Content-Length", 0)))
                if len(body) < length:
                    return
                key = urllib.parse.unquote(path[1:].partition("/")[2])

                def forward():
                    witness.before(self.command, key, query)
                    witness.seen.append((self.command, urllib.parse.unquote(path), urllib.parse.parse_qs(query, True), self.headers, body))
                    answer = witness.outage or witness.documents.get(query) or exchange(store.endpoint.host, self.command, path + mark + query, dict(self.headers), body)
                    witness.after(self.command, key, query)
                    return answer

                witness.serve(self, forward)

            do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

        self.endpoint = Endpoint(serve_in_background(case, Handler), store.endpoint.access_key, store.endpoint.secret_key)

    def serve(self, request, forward):
        """Responds to a request. `forward` sends the request to the store, and returns the store's answer."""
        answer = forward()
        request.wfile.write(head_of(answer) + answer.body)


def serve_in_background(case, handler):
    """Serves HTTP on loopback until the case ends. Returns the URL."""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler, bind_and_activate=False)
    server.request_queue_size = 128
    # Nodes are killed in the middle of requests.
    server.handle_error = lambda *_: None
    server.server_bind()
    server.server_activate()
    threading.Thread(target=server.serve_forever, daemon=True).start()
    case.callback(server.server_close)
    case.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


def head_of(answer):
    """The status line and the headers of a response after which the connection closes."""
    headers = {name: value for name, value in answer.headers.items() if name != "transfer-encoding"} | {"connection": "close"}
    lines = [f"HTTP/1.0 {answer.status} {http.client.responses.get(answer.status, '')}", *(f"{name}: {value}" for name, value in headers.items())]
    return "\r\n".join([*lines, "", ""]).encode("latin-1")


def contents(s3, bucket):
    """Keys, ETags, dates, classes and tags of a bucket."""
    entries = [entry for page in s3.get_paginator("list_objects_v2").paginate(Bucket=bucket) for entry in page.get("Contents", [])]
    check(entries, f"{bucket} is empty")
    return [{**entry, "Tags": s3.get_object_tagging(Bucket=bucket, Key=entry["Key"])["TagSet"]} for entry in entries]
