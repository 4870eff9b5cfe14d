"""Sites of a recording: clusters of one node each, which reach each other at fixed S3 addresses."""

import contextlib
import json
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

import cluster

# The same values as in `end_to_end/released/sites.rs`. Port LOCK_PORT of a recording's host is its lock.
HOSTS = {"formats": "127.87.4.1", "regions": "127.87.4.2", "adoption": "127.87.4.3"}
LOCK_PORT = 19_310
S3_PORTS = {"main": 19_311, "other": 19_312}

CONFIG = """\
data_dir = "data"
write_to = ["hot"]
[s3]
addr = "{address}"
[admin]
addr = "127.0.0.1:0"
[http]
addr = "127.0.0.1:0"
[gc]
drain = "1s"
[first]
access_key = "{access_key}"
secret_key_file = "secret"
shards = 2
[backends.hot]
kind = "disk"
path = "hot"
"""


class Site:
    """One process and its folder. All paths are relative, so that no row or file names the folder."""

    def __init__(self, binary: str, folder: Path, address: str) -> None:
        self.program = [binary, "--json"]
        self.folder = folder
        self.address = address
        self.url = f"http://{address}"
        self.process: subprocess.Popen[bytes] | None = None
        self.s3 = boto3.client(
            "s3",
            endpoint_url=self.url,
            region_name=cluster.REGION,
            aws_access_key_id=cluster.ACCESS_KEY,
            aws_secret_access_key=cluster.SECRET_KEY,
            config=Config(signature_version="s3v4", s3={"addressing_style": "path"}),
        )

    def found(self, sections: str = "") -> None:
        """Starts the site for the first time, with these further sections in its configuration."""
        config = CONFIG.format(address=self.address, access_key=cluster.ACCESS_KEY)

        self.folder.mkdir()
        (self.folder / "secret").write_text(cluster.SECRET_KEY)
        (self.folder / "node.toml").write_text(config + sections)

        self.start()

    def start(self) -> None:
        line = [*self.program, "server", "--config", "node.toml"]
        log = self.folder / "node.log"
        with log.open("a") as file:
            self.process = subprocess.Popen(line, cwd=self.folder, stdout=subprocess.PIPE, stderr=file)

        if not self.process.stdout.readline():
            raise RuntimeError(f"{self.folder.name} ended before it was ready:\n{log.read_text()}")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def run_cli(self, *words: str) -> dict[str, Any]:
        line = [*self.program, *words, "--data-dir", "data"]
        ended = subprocess.run(
            line, cwd=self.folder, capture_output=True, text=True, timeout=cluster.COMMAND_MAX_S, check=False
        )
        if ended.returncode:
            raise RuntimeError(f"{words}: {ended.stderr}{ended.stdout}")

        return json.loads(ended.stdout)

    def move(self, bucket: str, prefix: str, tier: str) -> None:
        self.run_cli("tier", "move", f"s3://{bucket}/{prefix}", "--prefix", "--to", tier, "--wait")

    def create_versioned(self, bucket: str) -> None:
        self.s3.create_bucket(Bucket=bucket)
        self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


@contextlib.contextmanager
def pair(binary: str, folder: str, kind: str) -> Iterator[list[Site]]:
    """The sites `main` and `other`, not started yet. Both are killed in the end."""
    host = HOSTS[kind]
    sites = [Site(binary, Path(folder, name), f"{host}:{port}") for name, port in S3_PORTS.items()]

    with socket.create_server((host, LOCK_PORT)):
        try:
            yield sites
        finally:
            for site in sites:
                site.kill()
