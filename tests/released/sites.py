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
import shown

# The same values as in `end_to_end/released/sites.rs`. Port LOCK_PORT of a recording's host is its lock.
HOSTS = {"regions": "127.87.4.2", "adoption": "127.87.4.3", "sites": "127.87.4.4", "migration": "127.87.4.5"}
# All other recordings have their addresses only in configuration files, where the tests replace them.
CONFIGURED_HOST = "127.87.4.1"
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
{disks}
"""
ONE_DISK = 'path = "hot"'


def connect(url: str, access_key: str = cluster.ACCESS_KEY, secret_key: str = cluster.SECRET_KEY) -> Any:
    return boto3.client(
        "s3",
        endpoint_url=url,
        region_name=cluster.REGION,
        aws_access_key_id=access_key,
        aws_secret_access_key=secret_key,
        config=Config(signature_version="s3v4", s3={"addressing_style": "path"}),
    )


class Site:
    """One process and its folder. All paths are relative, so that no row or file names the folder."""

    def __init__(self, binary: str, folder: Path, address: str) -> None:
        self.program = [binary, "--json"]
        self.folder = folder
        self.address = address
        self.url = f"http://{address}"
        self.process: subprocess.Popen[bytes] | None = None
        self.s3 = connect(self.url)

    def found(self, sections: str = "") -> None:
        """Starts the site for the first time, with these further sections in its configuration."""
        self.folder.mkdir()
        (self.folder / "secret").write_text(cluster.SECRET_KEY)
        self.configure(sections)

        self.start()

    def configure(self, sections: str = "", disks: str = ONE_DISK) -> None:
        config = CONFIG.format(address=self.address, access_key=cluster.ACCESS_KEY, disks=disks)
        (self.folder / "node.toml").write_text(config + sections)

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

    def write_json(self, name: str, value: object) -> str:
        """Writes a file for a command or for the tests, and returns its name."""
        (self.folder / name).write_text(json.dumps(value))
        return name

    def move(self, bucket: str, prefix: str, tier: str) -> None:
        self.run_cli("tier", "move", f"s3://{bucket}/{prefix}", "--prefix", "--to", tier, "--wait")

    def create_versioned(self, bucket: str) -> None:
        self.s3.create_bucket(Bucket=bucket)
        self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


@contextlib.contextmanager
def pair(binary: str, folder: str, kind: str) -> Iterator[list[Site]]:
    """The sites `main` and `other`, not started yet. Both are killed in the end."""
    host = HOSTS.get(kind, CONFIGURED_HOST)
    sites = [Site(binary, Path(folder, name), f"{host}:{port}") for name, port in S3_PORTS.items()]

    with socket.create_server((host, LOCK_PORT)):
        try:
            yield sites
        finally:
            for site in sites:
                site.kill()


@contextlib.contextmanager
def single(binary: str, folder: str) -> Iterator[Site]:
    """Only the site `main`, not started yet."""
    with pair(binary, folder, "single") as (main, _):
        yield main


def show_single(binary: str, folder: str) -> list[dict[str, Any]]:
    with single(binary, folder) as main:
        main.start()

        return shown.everything(main.s3)
