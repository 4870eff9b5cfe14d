"""The browser lane: a page of another website uses a bucket, with presigned URLs and signed forms."""

import contextlib
import http.server
import json
import os
import queue
import shutil
import signal
import subprocess
import threading
import time

from harness import HERE, ODD_KEYS, STOP_TIMEOUT_S, check

PAGE_TIMEOUT_S = 120
FLAGS = [
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync",
]


def run(lane):
    browser = os.environ.get("VAULTAIRE_CHROMIUM") or shutil.which("chromium")
    check(browser, "chromium is not installed: run the lane through tests/run")
    lane.version = lane.output(browser, "--version").decode().split()[1]
    results = queue.Queue()
    with website(results) as site:
        site.page = page(prepared(lane, site.address))
        with opened(lane, browser, site.address):
            try:
                steps = results.get(timeout=PAGE_TIMEOUT_S)
            except queue.Empty:
                steps = []
    check(steps, "the page did not end")
    for step in steps:
        lane.record(step["column"], step["step"], step["outcome"], step["detail"], step["seconds"])


def prepared(lane, origin):
    """Creates the buckets, and returns what the website's own server would give to its script."""
    # A browser adds a type to what it sends, which only newer signatures leave out.
    s3 = lane.sdk(signature_version="s3v4")
    bucket, closed = lane.bucket, f"{lane.bucket}-closed"
    for name in (bucket, closed):
        s3.create_bucket(Bucket=name)
        s3.put_object(Bucket=name, Key="closed", Body=b"x")
    s3.delete_object(Bucket=bucket, Key="closed")
    rule = {
        "AllowedOrigins": [origin], "AllowedMethods": ["GET", "PUT", "POST"], "AllowedHeaders": ["*"],
        "ExposeHeaders": ["ETag", "Content-Range"],
    }
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})

    def url(operation, key=None, seconds=600, **options):
        options = {"Bucket": bucket, **({"Key": key} if key else {}), **options}
        return s3.generate_presigned_url(operation, options, ExpiresIn=seconds)

    def form(key, **fields):
        conditions = [{name: value} for name, value in fields.items()]
        return s3.generate_presigned_post(bucket, key, Fields=fields, Conditions=conditions)

    upload = s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]
    expired = url("get_object", "photo.png", seconds=1)
    time.sleep(2)
    return {
        "key": "photo.png",
        "put": url("put_object", "photo.png", ContentType="image/png", Metadata={"from": "browser"}),
        "get": url("get_object", "photo.png"),
        "list": url("list_objects_v2"),
        "odd": {name: {"put": url("put_object", key), "get": url("get_object", key)} for name, key in ODD_KEYS.items()},
        "parts": [url("upload_part", "parts", UploadId=upload, PartNumber=number) for number in (1, 2)],
        "complete": url("complete_multipart_upload", "parts", UploadId=upload),
        "uploaded": url("get_object", "parts"),
        "expired": expired,
        "lock": url("put_object", "lock"),
        "post": form("posted.png"),
        "posted": url("get_object", "posted.png"),
        "form": form("form.png", success_action_redirect=f"{origin}/done"),
        "formKey": "form.png",
        "closed": url("get_object", "closed", Bucket=closed),
    }


def page(urls):
    with open(os.path.join(HERE, "browser.js"), encoding="utf-8") as file:
        script = file.read()
    # Inside a script, `</` could end it.
    data = json.dumps(urls).replace("</", "<\\/")
    return f"<!doctype html><meta charset=utf-8><body><script>window.lane = {data};\n{script}</script>"


@contextlib.contextmanager
def website(results):
    """A website of its own: it serves one page, and takes the results."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self, text):
            body = text.encode()
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self):
            self.answer(server.page if self.path == "/" else "")

        def do_POST(self):
            results.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.answer("")

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.page = ""
    server.address = f"http://localhost:{server.server_port}"
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        yield server
    finally:
        server.shutdown()
        server.server_close()


def flags(lane):
    profile = [f"--user-data-dir={lane.path('profile/-')[:-2]}"]
    # Chromium refuses to run as root unless its sandbox is off.
    sandbox = ["--no-sandbox"] if hasattr(os, "geteuid") and os.geteuid() == 0 else []
    # The server's certificate is its own.
    return [*FLAGS, *profile, *sandbox, *(["--ignore-certificate-errors"] if lane.endpoint.is_tls else [])]


def rendered(lane, address):
    """Returns the page after its scripts have run. Chromium sometimes crashes on a busy machine, and is then started once more."""
    command = shutil.which("chromium"), *flags(lane), "--dump-dom", address
    first = lane.command(*command, ok=(0, -signal.SIGSEGV))
    return (first.stdout if first.returncode == 0 else lane.output(*command)).decode()


@contextlib.contextmanager
def opened(lane, browser, address):
    """Opens the page in a new browser, which is closed at the end."""
    with open(lane.path("browser.log"), "wb") as log:
        process = subprocess.Popen([browser, *flags(lane), address], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=lane.env)
    try:
        yield
    finally:
        process.terminate()
        try:
            process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
