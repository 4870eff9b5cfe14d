"""Runs `vaultaire-load` against a deployment, and compares measurements in interleaved rounds."""

import contextlib
import dataclasses
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Mapping

import minio_files
from deployments import Deployment, Minio, Vaultaire

CONNECTIONS = 64
FILL_CONNECTIONS = 128
FILL_STEP = 50_000
FILL_ATTEMPTS = 6
READ_BYTES = 1 << 20

Figures = dict[str, float]


@dataclasses.dataclass
class Load:
    program: str
    cores: str
    objects: int
    size_bytes: int
    seconds: float
    rounds: int

    def _record(self, server: Deployment) -> pathlib.Path:
        """The file with the number of objects that the server has."""
        return server.folder / f"objects-of-{self.size_bytes}"

    def preload(self, node: Vaultaire, program: str) -> None:
        """Fills an empty node without S3, except for the last objects. `fill` adds those with PUTs."""
        if self._record(node).exists():
            return

        numbers = range(max(self.objects - FILL_STEP, 0))
        node.start()
        try:
            node.fill_directly(program, numbers, self.size_bytes)
        finally:
            node.stop()
        self._record(node).write_text(str(numbers.stop))

    def fill(self, server: Deployment) -> None:
        """Continues where an earlier run has stopped."""
        record = self._record(server)
        filled = int(record.read_text()) if record.exists() else 0
        objects = min(self.objects, server.objects_max)

        while filled < objects:
            began = time.monotonic()
            numbers = range(filled, min(filled + FILL_STEP, objects))

            if isinstance(server, Minio):
                if not filled:
                    self._put(server, range(minio_files.ORIGINALS))
                for drive in server.folder.glob("drive-*"):
                    minio_files.copy_objects(drive / server.bucket, numbers)
            else:
                self._put(server, numbers)

            filled = numbers.stop
            record.write_text(str(filled))
            print(
                f"{server.name}: {filled} objects, {len(numbers) / (time.monotonic() - began):.0f}/s", file=sys.stderr
            )

        os.sync()

    def _put(self, server: Deployment, numbers: range) -> None:
        options = ["--operation=put", "--once", f"--first={numbers.start}", f"--connections={FILL_CONNECTIONS}"]

        # SeaweedFS fails requests while it creates volumes.
        for _ in range(FILL_ATTEMPTS):
            if not self._run(server, "closed", len(numbers), options)["errors"]:
                return
        raise RuntimeError(f"{server.name} keeps failing: see {server.folder}/log")

    def measure(
        self, server: Deployment, operation: str, order: str = "uniform", keys: int = 0, rate: float = 0
    ) -> Figures:
        """Sends requests as fast as they are answered, or at `rate`. PUTs overwrite existing objects."""
        options = [f"--operation={operation}", f"--order={order}", f"--connections={CONNECTIONS}"]
        options += [f"--seconds={self.seconds}", f"--seed={time.time_ns()}"]
        if rate:
            options.append(f"--rate={rate}")

        keys = keys or min(self.objects, server.objects_max)
        return self._run(server, "open" if rate else "closed", keys, options)

    def interleave(self, measurements: Mapping[str, Callable[[], Figures]]) -> dict[str, list[Figures]]:
        """The order alternates, because one server's background work may slow the next one."""
        found: dict[str, list[Figures]] = {name: [] for name in measurements}
        for number in range(self.rounds):
            for name in reversed(list(measurements)) if number % 2 else measurements:
                found[name].append(measurements[name]())
        return found

    def medians(self, measurements: Mapping[str, Callable[[], Figures]]) -> dict[str, Figures]:
        return {
            name: {figure: round(statistics.median(one[figure] for one in rounds), 1) for figure in rounds[0]}
            for name, rounds in self.interleave(measurements).items()
        }

    def _run(self, server: Deployment, loop: str, keys: int, options: list[str]) -> Figures:
        command = ["taskset", "-c", self.cores, self.program, loop, "--scattered", *options]
        command += [f"--address={','.join(server.addresses)}", f"--bucket={server.bucket}"]
        command += [f"--access-key={server.access_key}", f"--secret-key={server.secret_key}"]
        command += [f"--keys={keys}", f"--size={self.size_bytes}"]

        cpu_seconds = server.cpu_seconds()
        read_bytes = server.disk_read_bytes()
        found = json.loads(subprocess.check_output(command))
        if found["errors"] and not server.may_fail:
            raise RuntimeError(f"{server.name}: {found['errors']} requests failed: {found['first_error']}")

        return {
            "per_second": found["per_second"],
            "answered": found["answered"],
            "errors": found["errors"],
            "p50_ms": found["p50_us"] / 1000,
            "p99_ms": found["p99_us"] / 1000,
            "cpu_us": (server.cpu_seconds() - cpu_seconds) * 1e6 / found["answered"],
            "disk_read_bytes": (server.disk_read_bytes() - read_bytes) / found["answered"],
        }


def read_into_page_cache(folder: pathlib.Path) -> None:
    for path in folder.rglob("*"):
        # Compactions delete files meanwhile.
        with contextlib.suppress(FileNotFoundError):
            if path.is_file():
                with open(path, "rb", buffering=0) as file:
                    while file.read(READ_BYTES):
                        pass
