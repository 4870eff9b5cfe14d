"""Builds the runtime stage of deploy/Dockerfile with Buildah, and runs it in namespaces instead of a container engine.

The server under test replaces the build stage, and Debian's essential packages replace the base image.
"""

import contextlib
import json
import os
import platform
import re
import shutil
import signal
import ssl
import subprocess
import sys
from pathlib import Path

import pytest

import cluster
import server_logs
import tools
from runner.processes import ROOT
from runner.session import BUILD_DIR

DOCKERFILE = ROOT / "deploy/Dockerfile"
PACKAGES = ["buildah", "mmdebstrap"]
TIMEOUT_S = 120

# Debian's images set this variable.
BASE_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

# Mounts the root read-only and the volume at its path, then runs the remaining arguments.
PREPARE = """
root=$1 volume=$2 path=$3
shift 3
ip link set lo up
mount --bind -o ro "$root" "$root"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount --bind "$volume" "$root$path"
exec "$@"
"""

ROUND_TRIP = """
import sys, boto3, botocore.config
s3 = boto3.client(
    "s3", "us-east-1", endpoint_url="http://127.0.0.1:9000", aws_access_key_id=sys.argv[1],
    aws_secret_access_key=sys.argv[2], config=botocore.config.Config(proxies={}, retries={"total_max_attempts": 1}),
)
s3.create_bucket(Bucket="photos")
s3.put_object(Bucket="photos", Key="hello", Body=b"from the image" * 100_000)
assert s3.get_object(Bucket="photos", Key="hello")["Body"].read() == b"from the image" * 100_000
"""


def output(*command, env=None):
    ended = subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout.strip()


def base_archive(suite):
    """Installs the build tools, and returns a cached archive of the base system."""
    folder = Path(tools.cache_dir() or BUILD_DIR, "tools", f"debian-{suite}-essential")
    folder.mkdir(parents=True, exist_ok=True)
    archive = folder / "root.tar"
    bootstrap = ["mmdebstrap", "--quiet", "--variant=essential", "--dpkgopt=force-unsafe-io", suite, str(archive)]

    with tools.locked(folder):
        if not all(map(shutil.which, PACKAGES)):
            tools.apt_install(*PACKAGES)
        tools.install_once(folder, "root", archive, lambda: tools.run_or_raise(bootstrap))
    return archive


def build_stage(job, folder):
    """A folder with the files that the build stage would contain."""
    sources = {
        "build/target/dist/vaultaire": job.server,
        "build/target/dist/vaultaire-functions": job.server.with_name("vaultaire-functions"),
        "etc/ssl/certs/ca-certificates.crt": ssl.get_default_verify_paths().cafile,
    }
    for name, source in sources.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, folder / name)
    return folder


class Container:
    """The root file system and the configuration of a built image."""

    def __init__(self, root, config, folder):
        self.root = root
        self.config = config
        self.folder = folder
        self.process = None
        (self.volume_path,) = config["Volumes"]

    @contextlib.contextmanager
    def running(self):
        """Runs the image's command until the block ends, and expects a clean exit on the image's stop signal."""
        # A new volume gets the owner and the mode of its folder in the image.
        volume = self.folder / "volume"
        output("cp", "--archive", self.root + self.volume_path, volume)

        prepare = [*tools.OWN_NAMESPACES, "sh", "-ec", PREPARE, "sh", self.root, volume, self.volume_path]
        command = [*prepare, *self.as_user(), *self.config["Entrypoint"], *self.config["Cmd"]]
        log = self.folder / "server.log"

        with server_logs.checked(str(self.folder)), log.open("w") as file:
            server_logs.watch(str(log))
            self.process = subprocess.Popen(command, stdout=file, stderr=file)
            try:
                cluster.wait_until(lambda: self.process.poll() is not None or "ready: " in log.read_text(), "start")
                assert self.process.poll() is None, log.read_text()
                yield

                self.process.send_signal(signal.Signals[self.config["StopSignal"]])
                assert self.process.wait(TIMEOUT_S) == 0, log.read_text()
            finally:
                self.process.kill()
                self.process.wait()

    def as_user(self):
        user = self.config.get("User") or "0:0"
        return ["env", "-i", *self.config["Env"], shutil.which("chroot"), f"--userspec={user}", self.root]

    def execute(self, *command):
        """Runs a program of the image beside the server, as `docker exec` does."""
        return output("nsenter", f"--target={self.process.pid}", "--mount", "--net", *self.as_user(), *command)

    def vaultaire(self, *arguments):
        return json.loads(
            self.execute(*self.config["Entrypoint"], "--json", *arguments, "--data-dir", self.volume_path)
        )


@pytest.fixture
def container(job, tmp_path):
    job.tool("namespaces")
    ((base_image, suite),) = re.findall(r"^FROM (debian:(\w+)-slim)$", DOCKERFILE.read_text(), re.MULTILINE)
    if platform.freedesktop_os_release().get("VERSION_CODENAME") != suite:
        job.cannot_run(f"the server must be built on Debian {suite}, whose C library the image has")

    try:
        archive = base_archive(suite)
    except (OSError, subprocess.SubprocessError, RuntimeError) as error:
        job.cannot_run(f"the base image is not available: {error}")

    storage = tmp_path / "storage"
    options = ["--storage-driver=vfs", f"--root={storage}/images", f"--runroot={storage}/run"]

    def buildah(*arguments):
        return output("buildah", *options, *arguments, env={**os.environ, "TMPDIR": str(tmp_path)})

    try:
        base = buildah("from", "scratch")
        buildah("add", base, archive)
        buildah("config", f"--env={BASE_PATH}", base)
        buildah("commit", "--rm", base, base_image)

        files = [f"--file={DOCKERFILE}", f"--ignorefile={DOCKERFILE}.dockerignore"]
        stage = f"--build-context=build={build_stage(job, storage / 'build')}"
        buildah("build", "--isolation=chroot", "--pull-never", "--format=docker", "--tag=image", *files, stage, ROOT)

        config = json.loads(buildah("inspect", "--type=image", "image"))["Docker"]["config"]
        yield Container(buildah("mount", buildah("from", "--pull-never", "image")), config, tmp_path)
    finally:
        # The layers take over a gigabyte, and explain no failure.
        shutil.rmtree(storage, ignore_errors=True)


def test_image_serves_as_its_user_with_a_read_only_root(container):
    with container.running():
        assert Path(f"/proc/{container.process.pid}").stat().st_uid == 65532
        assert "Read-only file system" in container.execute("sh", "-c", "! env -u TMPDIR mktemp 2>&1")
        assert container.execute("mktemp", "--dry-run").startswith(f"{container.volume_path}/")

        key = container.vaultaire("access-key", "create", "--name", "admin")
        client = ["nsenter", f"--target={container.process.pid}", "--net", sys.executable, "-c", ROUND_TRIP]
        output(*client, key["access_key"], key["secret_key"])

        info = container.vaultaire("info")
        assert [node["state"] for node in info["nodes"]] == ["member"]
        assert {problem["severity"] for problem in info["problems"]} <= {"warning"}

        for program in ("vaultaire", "/vaultaire-functions"):
            container.execute(program, "--help")
