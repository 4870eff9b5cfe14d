"""The servers to measure. Each keeps its data and its ports in one folder, so that a later run can continue."""

import concurrent.futures
import ctypes
import json
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from typing import Any

import presign

import cluster
import tools

NODES = 3
READY_MAX_S = 120
STOP_MAX_S = 120
COMMAND_MAX_S = 3600
MINIO_RECONNECT_S = 25
LOCALHOST = "127.0.0.1"
# In a container, MinIO refuses loopback addresses for a cluster. This one exists only in our namespace.
OWN_HOST = "192.0.2.1"
CLONE_NEWNET = 0x40000000


def enter_own_network(folder: pathlib.Path) -> None:
    """Moves this process into a new network namespace. MinIO must be installed before that."""
    tools.minio(str(folder))

    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "the cluster benchmark needs root for a network namespace")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "address", "add", f"{OWN_HOST}/32", "dev", "lo"], check=True)


class Deployment:
    """One or more processes that serve a bucket."""

    name: str
    # Whether its failed requests are counted, instead of ending the benchmark.
    may_fail = True
    # It gets no more objects than this.
    objects_max = sys.maxsize
    access_key: str = cluster.ACCESS_KEY
    secret_key: str = cluster.SECRET_KEY
    bucket: str = cluster.BUCKET

    def __init__(self, folder: pathlib.Path, cores: str) -> None:
        self.folder = folder
        self.pin = ("taskset", "-c", cores)
        self.addresses: list[str] = []
        self.processes: list[subprocess.Popen[Any]] = []
        folder.mkdir(parents=True, exist_ok=True)

    @property
    def address(self) -> str:
        return self.addresses[0]

    def start(self) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait(STOP_MAX_S)
        self.processes = []

    def kill_last_node(self) -> None:
        self.addresses.pop()
        process = self.processes.pop()
        process.kill()
        process.wait()

    def spawn(self, command: Sequence[str], variables: Mapping[str, str], stdout: int = subprocess.DEVNULL) -> None:
        with open(self.folder / "log", "ab") as log:
            environment = {**os.environ, **variables}
            process = subprocess.Popen(
                [*self.pin, *command], stdout=stdout, stderr=log, env=environment, cwd=self.folder
            )
        self.processes.append(process)

    def ports(self, count: int) -> list[int]:
        """The same ports in every run, because clusters record their addresses."""
        file = self.folder / "ports.json"
        if not file.exists():
            file.write_text(json.dumps([cluster.free_port() for _ in range(count)]))
        return list(json.loads(file.read_text()))

    def wait_until_writable(self) -> None:
        deadline = time.monotonic() + READY_MAX_S
        while True:
            try:
                presign.put(self, f"/{self.bucket}")
                presign.put(self, f"/{self.bucket}/first", b"first")
                return
            except (OSError, RuntimeError):
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    def cpu_seconds(self) -> float:
        return sum(self.cpu_seconds_of_each())

    def cpu_seconds_of_each(self) -> list[float]:
        seconds = []
        for process in self.processes:
            fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
            seconds.append((int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"))
        return seconds

    def disk_read_bytes(self) -> int:
        return self._sum_of("io", "read_bytes:")

    def peak_memory_bytes(self) -> int:
        return self._sum_of("status", "VmHWM:") * 1024

    def _sum_of(self, file: str, field: str) -> int:
        texts = [pathlib.Path(f"/proc/{process.pid}/{file}").read_text() for process in self.processes]
        return sum(int(line.split()[1]) for text in texts for line in text.splitlines() if line.startswith(field))


class Vaultaire(Deployment):
    name = "vaultaire"
    may_fail = False
    # The setting `memory`. None: the default.
    memory: str | None = None

    def __init__(self, folder: pathlib.Path, cores: str, binary: str) -> None:
        super().__init__(folder, cores)
        self.binary = binary
        self.data_dir = folder / "data"

    def start(self) -> None:
        ports = [word for surface in ("s3", "admin", "http") for word in (f"--{surface}-addr", f"{LOCALHOST}:0")]
        command = [self.binary, "dev", "--json", "--data-dir", str(self.data_dir), *ports]
        variables = {"VAULTAIRE_LOG": "warn"} | ({"VAULTAIRE_MEMORY": self.memory} if self.memory else {})
        self.spawn(command, variables, stdout=subprocess.PIPE)

        output = self.processes[0].stdout
        line = output.readline() if output else b""
        if not line:
            raise RuntimeError(f"the node did not start: see {self.folder}/log")

        ready = json.loads(line)
        self.addresses = [ready["s3_url"].removeprefix("http://")]
        self.access_key = ready["access_key"]
        self.secret_key = ready["secret_key"]
        self.bucket = ready["bucket"]

    def fill_directly(self, program: str, numbers: range, size_bytes: int) -> None:
        """Adds objects with `vaultaire-fill`, which needs a stopped node."""
        options = [f"--data-dir={self.data_dir}", f"--bucket={self.bucket}", f"--size={size_bytes}"]
        options += [f"--first={numbers.start}", f"--keys={len(numbers)}"]

        self.stop()
        subprocess.run([program, *options], check=True, stdout=subprocess.DEVNULL)
        self.start()

    def wait_for_census(self) -> None:
        """Waits until the scan after a start has counted the copies of every shard."""
        deadline = time.monotonic() + COMMAND_MAX_S
        while True:
            redundancy = self.command("info")["redundancy"]
            if redundancy and redundancy["scanned_shards"] == redundancy["shards"]:
                return
            if time.monotonic() > deadline:
                raise RuntimeError("the node has not counted its copies")
            time.sleep(2)

    def command(self, *line: str) -> Any:
        full = [self.binary, "--json", *line, "--data-dir", str(self.data_dir)]
        return json.loads(subprocess.check_output(full, timeout=COMMAND_MAX_S))


class VaultaireWithDisks(Vaultaire):
    """One node with four data disks. It stores two copies of each object, and has a log mirror."""

    def start(self) -> None:
        self.addresses = [f"{LOCALHOST}:{self.ports(1)[0]}"]
        disks = [f"disk-{number}" for number in range(4)]

        (self.folder / "secret").write_text(self.secret_key)
        (self.folder / "node.toml").write_text(f"""
            data_dir = "{self.data_dir.name}"
            s3.addr = "{self.address}"
            admin.addr = "{LOCALHOST}:0"
            http.addr = "{LOCALHOST}:0"
            first = {{ access_key = "{self.access_key}", secret_key_file = "secret" }}
            backends.hot = {{ kind = "disk", paths = {json.dumps(disks)} }}
        """)

        self.spawn([self.binary, "server", "--config", "node.toml"], {"VAULTAIRE_LOG": "warn"})
        self.wait_until_writable()


class VaultaireCluster(Vaultaire):
    """Three voters with a disk each. With two copies, it has the durability of MinIO's one parity drive."""

    def __init__(self, folder: pathlib.Path, cores: str, binary: str, nodes: int = NODES) -> None:
        """Further nodes are non-voting members."""
        super().__init__(folder, cores, binary)
        self.nodes = nodes

    def start(self) -> None:
        addresses = [f"{LOCALHOST}:{port}" for port in self.ports(3 * self.nodes)]
        places = [
            cluster.Place(addresses[first], addresses[first + 1], addresses[first + 2], self.pin)
            for first in range(0, 3 * self.nodes, 3)
        ]
        self.data_dir = self.folder / "node-1"

        if self.data_dir.exists():
            nodes = self._restart(places)
        else:
            nodes = cluster.form(self.binary, str(self.folder), NODES, learners=self.nodes - NODES, places=places)

        self.processes = [node.process for node in nodes]
        self.addresses = [node.host for node in nodes]
        self.command("bucket", "copies", self.bucket, "2")

    def _restart(self, places: list[cluster.Place]) -> list[Any]:
        """No node is ready without a majority, so all start at once."""
        nodes = [
            cluster.Node(self.binary, str(self.folder), number, False, place=place)
            for number, place in enumerate(places, 1)
        ]
        with concurrent.futures.ThreadPoolExecutor(self.nodes) as pool:
            list(pool.map(lambda node: node.start(), nodes))
        return nodes


class Minio(Deployment):
    """One drive for each node, with the default parity."""

    name = "minio"

    def __init__(self, folder: pathlib.Path, cores: str, nodes: int) -> None:
        super().__init__(folder, cores)
        self.nodes = nodes

    def start(self) -> None:
        program = os.path.join(tools.minio(str(self.folder.parent)), "bin", "minio")
        host = OWN_HOST if self.nodes > 1 else LOCALHOST
        self.addresses = [f"{host}:{port}" for port in self.ports(self.nodes)]
        scheme = "http://{}" if self.nodes > 1 else ""
        drives = [f"{scheme.format(address)}{self.folder}/drive-{n}" for n, address in enumerate(self.addresses)]

        variables = {
            "MINIO_ROOT_USER": self.access_key,
            "MINIO_ROOT_PASSWORD": self.secret_key,
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            # Allows drives on the root file system.
            "MINIO_CI_CD": "on",
            "HOME": str(self.folder),
        }
        for address in self.addresses:
            self.spawn([program, "server", "--quiet", "--address", address, *drives], variables)
        self.wait_until_writable()

        # MinIO accepts writes with a quorum of its drives, and connects to the others periodically.
        if self.nodes > 1:
            time.sleep(MINIO_RECONNECT_S)


class SeaweedFs(Deployment):
    """Master, volume server, filer and S3 gateway in one process."""

    name = "seaweedfs"

    def start(self) -> None:
        program = os.path.join(tools.seaweedfs(str(self.folder)), "bin", "weed")
        names = [f"{part}.{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("port", "port.grpc")]
        ports = dict(zip(names, self.ports(len(names)), strict=True))
        self.addresses = [f"{LOCALHOST}:{ports['s3.port']}"]

        options = {
            **ports,
            "dir": self.folder,
            "ip": LOCALHOST,
            "ip.bind": LOCALHOST,
            "master.telemetry": "false",
            "master.peers": "none",
            "s3.port.iceberg": 0,
            "volume.max": 100,
        }
        command = [program, "-logtostderr", "server", "-s3", *(f"-{name}={value}" for name, value in options.items())]
        self.spawn(command, {"AWS_ACCESS_KEY_ID": self.access_key, "AWS_SECRET_ACCESS_KEY": self.secret_key})
        self.wait_until_writable()
