"""Regions as their operators see them: clusters with names, the lines between them, and commands.

It needs no S3 client but curl, so that benchmarks can use it without an installation.
"""

import concurrent.futures
import contextlib
import glob
import json
import os
import shutil
import subprocess
import threading
import time

from cluster import ACCESS_KEY, BUCKET, COMMAND_MAX_S, REGION, SECRET_KEY, Place, form, free_port
from harness import Endpoint, Failure, Server, check
from link import Link

VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
# Several, since a mark needs them all, and no more, since idle ones cost processor time too.
SHARDS = 2
# Less than a command may take, so that `replication wait` ends by itself and says what is left.
WAIT_MAX = "90s"
FAKETIME = "faketime/libfaketimeMT.so.1"


class Region:
    """What all kinds of regions can do. Each has `name`, `folder`, `binary`, `data_dir` and `endpoint`."""

    command_max_s = COMMAND_MAX_S

    def attempt(self, *line):
        """Runs a command against this region, whatever comes of it."""
        line = [self.binary, "--json", *map(str, line), "--data-dir", self.data_dir]
        return subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=self.command_max_s, check=False)

    def cli(self, *line):
        """Runs a command that must succeed, and returns its output."""
        ended = self.attempt(*line)
        check(ended.returncode == 0, f"{self.name}: {line} ended with {ended.returncode}: {ended.stderr}{ended.stdout[-1500:]}")
        return json.loads(ended.stdout) if ended.stdout.strip() else None

    def refuses(self, *line, saying=(), code=1):
        """Runs a command that must fail with all of these words, and returns its output."""
        ended = self.attempt(*line)
        said = ended.stderr + ended.stdout
        check(ended.returncode == code, f"{self.name}: {line} ended with {ended.returncode}, not with {code}: {said}")
        check(all(word in said for word in saying), f"{self.name}: {line} does not say {saying}: {said}")
        return said

    def file(self, name, text):
        """Writes a file of the operator's, and returns its path."""
        path = os.path.join(self.folder, name)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        return path

    def curl(self, method, path, *more, url=None):
        """Sends a signed request with curl, and returns what curl prints."""
        endpoint = self.endpoint
        line = [
            "curl", "--disable", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "--aws-sigv4", f"aws:amz:{REGION}:s3",
            "--user", f"{endpoint.access_key}:{endpoint.secret_key}", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            *(["--cacert", endpoint.ca_file] if endpoint.ca_file else []), "--request", method, *more, f"{url or endpoint.url}/{path}",
        ]
        ended = subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_MAX_S, check=False)
        check(ended.returncode == 0, f"{self.name}: {method} {path}: {ended.stderr}{ended.stdout}")
        return ended.stdout

    def run_load(self, program, mode, *options):
        """Runs `vaultaire-load`, which must meet no error, and returns its figures."""
        signing = ["--address", self.endpoint.host, "--access-key", self.endpoint.access_key, f"--secret-key={self.endpoint.secret_key}"]
        found = json.loads(subprocess.check_output([program, mode, *signing, *map(str, options)]))
        check(not found["errors"], found)
        return found

    def make_versioned(self, bucket=BUCKET):
        """Turns versioning on. Another bucket than the first is created."""
        if bucket != BUCKET:
            self.curl("PUT", bucket)
        self.curl("PUT", f"{bucket}?versioning=", "--data-binary", VERSIONING)

    def token_for(self, sender):
        """Makes the token with which a region sends here. Returns its file there."""
        return sender.file(f"{self.name}.token", self.cli("remote", "token", sender.name)["token"])

    def replicate(self, to, *options, bucket=BUCKET):
        return self.cli("bucket", "replicate", bucket, "--to", to.name, *options)

    def wait(self, bucket=BUCKET):
        """Waits until all that was written here is in the other regions."""
        self.cli("replication", "wait", bucket, "--timeout", WAIT_MAX)

    def sending(self, bucket=BUCKET):
        """The status of a bucket that goes to one other region."""
        links = self.cli("replication", "status", bucket)["links"]
        check(len(links) == 1, f"{self.name}: {bucket} has the links {links}")
        return links[0]

    def remotes(self):
        return [remote["name"] for remote in self.cli("remote", "list")["remotes"]]


class Cluster(Region):
    """A region of `vaultaire server` processes. It keeps its addresses when it is restarted or founded anew."""

    def __init__(self, name, folder, binary, count=1, variables=(), tls=False, shards=SHARDS):
        """`variables` are for the environment of its servers, as NAME=VALUE."""
        self.name, self.folder, self.binary, self.tls, self.shards = name, folder, binary, tls, shards
        self.places = [Place(*(f"127.0.0.1:{free_port()}" for _ in range(3)), ("env", *variables)) for _ in range(count)]
        self.nodes = []
        # A thread of a store may still be killing nodes when the case starts them again.
        self.switching = threading.Lock()

    def found(self):
        os.makedirs(self.folder)
        ca_file = make_certificate(self.folder) if self.tls else None
        section = '[s3.tls]\ncert_file = "cert.pem"\nkey_file = "key.pem"\n' if self.tls else ""
        self.nodes = form(self.binary, self.folder, len(self.places), peer_lines=section, shards=self.shards, places=self.places)
        self.data_dir = self.nodes[0].data_dir
        self.endpoint = Endpoint(self.nodes[0].ready["s3_url"], ACCESS_KEY, SECRET_KEY, ca_file)

    def start(self):
        """Starts all nodes at once, since none is ready without a majority."""
        with self.switching, concurrent.futures.ThreadPoolExecutor(len(self.nodes)) as pool:
            list(pool.map(lambda node: node.start(), self.nodes))

    def start_ahead(self, ahead_s):
        """Starts a cluster of one node with a clock that is ahead, and confirms that time."""
        libraries = [path for folder in ("/usr/lib", "/usr/lib/*", "/usr/lib64", "/usr/local/lib") for path in glob.glob(f"{folder}/{FAKETIME}")]
        check(libraries, "this case needs libfaketime")
        self.nodes[0].program = ["env", f"LD_PRELOAD={libraries[0]}", f"FAKETIME=+{ahead_s}", "FAKETIME_DONT_FAKE_MONOTONIC=1", self.binary, "--json"]
        self.start()
        self.attempt("cluster", "confirm-time", time.strftime("%Y-%m-%d", time.gmtime(time.time() + ahead_s)))

    def stop(self):
        for node in self.nodes:
            node.stop()

    def kill(self):
        with self.switching:
            for node in self.nodes:
                node.process.kill()
            for node in self.nodes:
                node.kill()

    def burn_down(self):
        self.kill()
        shutil.rmtree(self.folder)

    def configure(self, s3_lines, more=""):
        """Restarts all nodes with more lines in their [s3] section, and more sections."""
        self.stop()
        for node in self.nodes:
            with open(node.config, encoding="utf-8") as file:
                text = file.read()
            self.file(node.config, text.replace("[s3]\n", f"[s3]\n{s3_lines}\n") + more)
        self.start()

    def run_worker(self, name):
        """Runs one step of a worker on every running node, instead of waiting for the worker's timer."""
        for node in self.nodes:
            if node.process.poll() is None:
                node.run_cli("workers", "run", name, "--wait")

    def upgrade(self, binary):
        self.stop()
        self.binary = binary
        for node in self.nodes:
            node.program = [binary, "--json"]
        self.start()


class Dev(Region):
    """A region of `vaultaire dev --tls`, which makes its own CA and its own key."""

    def __init__(self, name, folder, binary):
        self.name, self.folder, self.binary = name, folder, binary
        self.data_dir = os.path.join(folder, "data")
        self.server = None

    def found(self):
        os.makedirs(self.folder)
        self.server = Server(self.binary, True, self.folder)
        self.endpoint = self.server.endpoint

    def kill(self):
        if self.server:
            self.server.stop()


class World(contextlib.ExitStack):
    """The regions and lines of one trial. All of their processes end with it."""

    def __init__(self, folder, binary):
        super().__init__()
        self.folder, self.binary = folder, binary
        self.regions = []

    def region(self, name, kind=Cluster, binary=None, **options):
        region = kind(name, os.path.join(self.folder, name), binary or self.binary, **options)
        self.callback(region.kill)
        region.found()
        self.regions.append(region)
        return region

    def line_to(self, receiver, **options):
        """A new line to a region, with the `url` of its near end."""
        scheme, _, port = receiver.endpoint.url.split(":")
        link = Link(int(port), **options)
        self.callback(link.close)
        link.url = f"{scheme}://127.0.0.1:{link.port}"
        return link

    def connect(self, sender, receiver, *more, **options):
        """Makes one region a remote of another. Returns the line between them."""
        link = self.line_to(receiver, **options)
        sender.cli("remote", "set", receiver.name, "--url", link.url, "--token-file", receiver.token_for(sender), *more)
        return link


def make_certificate(folder):
    """Makes a CA, and `cert.pem` with `key.pem` for this machine. Returns the file of the CA."""
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    authority = ["-subj", "/CN=authority", "-addext", "keyUsage=keyCertSign", "-keyout", "ca-key.pem", "-out", "ca.pem"]
    # HAProxy looks for the address among the names.
    names = ["-subj", "/CN=127.0.0.1", "-addext", "subjectAltName=IP:127.0.0.1,DNS:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    for line in (authority, [*names, "-CA", "ca.pem", "-CAkey", "ca-key.pem", "-keyout", "key.pem", "-out", "cert.pem"]):
        ended = subprocess.run([*new, *line], cwd=folder, capture_output=True, text=True, timeout=COMMAND_MAX_S, check=False)
        if ended.returncode:
            raise Failure(f"openssl: {ended.stderr}")
    return os.path.join(folder, "ca.pem")
