"""Shared code of the client lanes: a server, an isolated environment, recorded steps, odd keys.

A lane is a module `lane_<name>.py` with a function `run(lane)`. It records the result of each step,
and the runner evaluates them.
"""

import contextlib
import glob
import hashlib
import json
import os
import pathlib
import random
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.error
import urllib.request

import server_logs

HERE = os.path.dirname(os.path.abspath(__file__))
READY_TIMEOUT_S = 30
STOP_TIMEOUT_S = 20
COMMAND_TIMEOUT_S = 180
REGION = "us-east-1"
MIB = 1024 * 1024
# For boto3. A retry would hide a failed request.
NO_RETRIES = {"retries": {"total_max_attempts": 1}}

# The columns of the works-with table, in its order.
COLUMNS = ["put", "get", "range", "list", "odd keys", "multipart", "copy", "delete many", "presign", "conditional", "own job"]


def long_key():
    """A key of exactly 1,024 bytes whose parts each fit a file name."""
    key = "long/" + "/".join(["n" * 100] * 10)
    return key + "m" * (1024 - len(key))


# Unusual keys, with characters that are special in URLs, XML or shells.
ODD_KEYS = {
    "spaces": "odd/a b  c.txt",
    "plus": "odd/a+b.txt",
    "unicode": "odd/ünïcødé-日本語-🗝.txt",
    "double slash": "odd//double.txt",
    "leading slash": "/odd-leading.txt",
    "1,024 bytes": long_key(),
    "percent": "odd/100%25 %2F.txt",
    "query marks": "odd/a?b=c&d#e;f.txt",
    "quotes": "odd/it's \"<&>\".txt",
    "punctuation": "odd/~!@$*()_-=,:[]{}|^.txt",
}


class Failure(Exception):
    """A failed step."""


def check(condition, message):
    if not condition:
        raise Failure(message)


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def same(got, expected, what):
    """Compares bytes, and describes a difference without printing them."""
    if got != expected:
        at = next((i for i, (a, b) in enumerate(zip(got, expected)) if a != b), min(len(got), len(expected)))
        raise Failure(
            f"{what}: {len(got)} bytes sha256 {sha256(got)[:16]}, expected {len(expected)} bytes "
            f"sha256 {sha256(expected)[:16]}, first difference at byte {at}"
        )


def payload(size_bytes, seed=0):
    """Incompressible bytes that follow from the seed."""
    return random.Random(f"vaultaire-{seed}-{size_bytes}").randbytes(size_bytes)


def find(folder, pattern):
    """Like `Path.glob`, which fails if a node deletes a directory during the search."""
    return sorted({pathlib.Path(folder, name) for name in glob.glob(pattern, root_dir=folder, recursive=True)})


def file_sha256(path):
    digest = hashlib.sha256()
    with open(path, "rb") as file:
        while block := file.read(MIB):
            digest.update(block)
    return digest.hexdigest()


class Endpoint:
    """The address and credentials of a server."""

    def __init__(self, url, access_key, secret_key, ca_file=None):
        self.url = url.rstrip("/")
        self.access_key = access_key
        self.secret_key = secret_key
        self.ca_file = ca_file
        self.is_tls = self.url.startswith("https:")
        self.host = self.url.split("://", 1)[1]

    def fetch(self, url, method="GET", data=None, headers=None):
        """Sends a plain request, like a browser does. Returns status, body and headers."""
        context = ssl.create_default_context(cafile=self.ca_file) if self.is_tls else None
        # Without a content type, urllib would declare every body to be a form.
        headers = {"Content-Type": "application/octet-stream", **(headers or {})} if data is not None else headers or {}
        request = urllib.request.Request(url, data=data, method=method, headers=headers)
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        try:
            with opener.open(request, timeout=COMMAND_TIMEOUT_S) as answer:
                return answer.status, answer.read(), dict(answer.headers)
        except urllib.error.HTTPError as error:
            return error.code, error.read(), dict(error.headers)
        except OSError as error:
            raise Failure(f"{method} {url.split('?')[0]}: {error}") from error


class Server:
    """A `vaultaire dev` process on free ports, stopped by its process id."""

    def __init__(self, binary, tls, work_dir):
        self.log_path = os.path.join(work_dir, "server.log")
        data_dir = os.path.join(work_dir, "data")
        command = [binary, "dev", "--json", "--data-dir", data_dir]
        for surface in ("s3", "admin", "http"):
            command += [f"--{surface}-addr", "127.0.0.1:0"]
        if tls:
            command.append("--tls")
        self.log = open(self.log_path, "wb")
        server_logs.watch(self.log_path)
        self.process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self.log, text=True
        )
        try:
            self.ready = self._wait_until_ready()
        except BaseException:
            self.stop()
            raise
        self.endpoint = Endpoint(
            self.ready["s3_url"], self.ready["access_key"], self.ready["secret_key"], self.ready.get("ca_file")
        )

    def _wait_until_ready(self):
        lines = []
        reader = threading.Thread(target=lambda: lines.append(self.process.stdout.readline()), daemon=True)
        reader.start()
        reader.join(READY_TIMEOUT_S)
        if not lines or not lines[0].strip():
            raise Failure(f"the server printed no ready line within {READY_TIMEOUT_S} s:\n{self.log_tail()}")
        # Later output is read and dropped, because a full pipe would block the server.
        threading.Thread(target=lambda: [None for _ in self.process.stdout], daemon=True).start()
        return json.loads(lines[0])

    def log_tail(self, lines=30):
        with open(self.log_path, encoding="utf-8", errors="replace") as file:
            return "".join(file.readlines()[-lines:])

    def stop(self):
        """Sends SIGTERM, and SIGKILL if that takes too long. Returns the exit code."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
            try:
                self.process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
        self.log.close()
        return self.process.returncode


class Lane:
    """One client against one endpoint. It runs commands in isolation and records each step."""

    def __init__(self, name, endpoint, work_dir):
        self.name = name
        self.endpoint = endpoint
        self.work_dir = work_dir
        self.steps = []
        self.version = "?"
        # A new name for each run, so that a server can be used for several runs.
        self.bucket = f"lane-{name}-{'tls' if endpoint.is_tls else 'http'}-{os.urandom(3).hex()}"
        self.home = os.path.join(work_dir, "home")
        os.makedirs(self.home, exist_ok=True)
        self.env = self._environment()

    def _environment(self):
        """The lane's own home and keys, so that no settings of the user leak in."""
        keep = ("PATH", "LANG", "TMPDIR", "LD_LIBRARY_PATH", "OPENBLAS_CORETYPE", "OPENBLAS_L2_SIZE")
        env = {key: os.environ[key] for key in keep if key in os.environ}
        env.update(
            HOME=self.home,
            LC_ALL="C.UTF-8",
            AWS_ACCESS_KEY_ID=self.endpoint.access_key,
            AWS_SECRET_ACCESS_KEY=self.endpoint.secret_key,
            AWS_DEFAULT_REGION=REGION,
            AWS_REGION=REGION,
            AWS_EC2_METADATA_DISABLED="true",
            AWS_MAX_ATTEMPTS="1",
            RCLONE_RETRIES="1",
            RCLONE_LOW_LEVEL_RETRIES="1",
            AWS_PAGER="",
            PYTHONWARNINGS="ignore",
        )
        if self.endpoint.ca_file:
            env.update(
                AWS_CA_BUNDLE=self.endpoint.ca_file,
                SSL_CERT_FILE=self.endpoint.ca_file,
                NODE_EXTRA_CA_CERTS=self.endpoint.ca_file,
                RCLONE_CA_CERT=self.endpoint.ca_file,
            )
        return env

    def sdk(self, **config):
        """An independent client for lanes that cannot create buckets or read raw bytes."""
        import boto3  # Only some lanes need them, and the import takes a second.
        import botocore.client

        return boto3.client(
            "s3", endpoint_url=self.endpoint.url, region_name=REGION, verify=self.endpoint.ca_file or None,
            aws_access_key_id=self.endpoint.access_key, aws_secret_access_key=self.endpoint.secret_key,
            config=botocore.client.Config(**NO_RETRIES | config),
        )

    def path(self, name):
        """A path in the lane's folder. Its parent folders are created."""
        path = os.path.join(self.work_dir, "files", name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        return path

    def write(self, name, data):
        path = self.path(name)
        with open(path, "wb") as file:
            file.write(data)
        return path

    def read(self, name):
        with open(self.path(name), "rb") as file:
            return file.read()

    def command(self, *args, stdin=b"", ok=(0,), env=None):
        """Runs a client program. After an unexpected exit code, the step fails with its output."""
        completed = subprocess.run(
            [str(arg) for arg in args],
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**self.env, **(env or {})},
            cwd=self.work_dir,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        if completed.returncode not in ok:
            shown = " ".join(str(arg)[:120] for arg in args)
            details = (completed.stderr + completed.stdout[-800:]).decode("utf-8", "replace").strip()[-1500:]
            raise Failure(f"exit {completed.returncode} of `{shown}`: {details}")
        return completed

    def output(self, *args, **options):
        return self.command(*args, **options).stdout

    @contextlib.contextmanager
    def step(self, column, name):
        started = time.monotonic()
        error = None
        try:
            yield
        except Failure as failure:
            error = str(failure)
        except subprocess.TimeoutExpired as timeout:
            error = f"no end within {timeout.timeout} s: {timeout.cmd}"
        except Exception as raised:  # A client library raises whatever it likes; each is a failed step, not the end.
            ours = [f for f in traceback.extract_tb(raised.__traceback__) if os.path.dirname(f.filename) == HERE]
            place = f"{os.path.basename(ours[-1].filename)}:{ours[-1].lineno}" if ours else "?"
            error = f"{type(raised).__name__} at {place}: {raised}"[:1500]
        self.record(column, name, "fail" if error else "pass", error, time.monotonic() - started)

    def not_applicable(self, column, name, reason):
        """Records that the client itself cannot do this, which does not count as a pass."""
        self.record(column, name, "n/a", reason, 0.0)

    def record(self, column, name, outcome, detail, seconds):
        assert column in COLUMNS, column
        self.steps.append(
            {"column": column, "step": name, "outcome": outcome, "detail": detail, "seconds": round(seconds, 3)}
        )
        mark = {"pass": "ok  ", "fail": "FAIL", "n/a": "n/a "}[outcome]
        print(f"    {mark} {column}: {name} ({seconds:.2f} s)" + (f": {detail}" if detail else ""), flush=True)

    def run_foreign_lane(self, *args, env=None):
        """Runs a lane written in another language, which prints a line of JSON for each step."""
        completed = self.command(*args, ok=(0, 1), env={**self.lane_variables(), **(env or {})})
        steps = failed = 0
        for line in completed.stdout.decode("utf-8", "replace").splitlines():
            if line.startswith('{"version"'):
                self.version = json.loads(line)["version"]
            elif line.startswith('{"column"'):
                step = json.loads(line)
                self.record(step["column"], step["step"], step["outcome"], step.get("detail"), step.get("seconds", 0.0))
                steps += 1
                failed += step["outcome"] == "fail"
        # Exit code 1 is expected after a failed step. Any other end cut the lane short.
        if steps == 0 or completed.returncode != min(failed, 1):
            details = completed.stderr.decode("utf-8", "replace")[-1500:]
            self.record("own job", "lane ran to its end", "fail", f"exit {completed.returncode}: {details}", 0.0)

    def lane_variables(self):
        return {
            "VAULTAIRE_LANE_ENDPOINT": self.endpoint.url,
            "VAULTAIRE_LANE_BUCKET": self.bucket,
            "VAULTAIRE_LANE_CA_FILE": self.endpoint.ca_file or "",
            "VAULTAIRE_LANE_ODD_KEYS": json.dumps(ODD_KEYS),
            "VAULTAIRE_LANE_PYTHON": sys.executable,
            "VAULTAIRE_LANE_FOLDER": HERE,
        }


@contextlib.contextmanager
def folder():
    """A temporary folder for this run."""
    path = tempfile.mkdtemp(prefix="vaultaire-lane-")
    try:
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)
