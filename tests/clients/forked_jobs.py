"""The jobs of `forked_workers.py`. The workers of a job send equal requests for one key, in every round."""

import abc
import contextlib
from typing import Any

import pyarrow
import pyarrow.fs
import pyarrow.parquet

from cluster import BUCKET


class Job(abc.ABC):
    """`prepare` and `problem` run in the parent, with boto3. `run` runs in each worker, with pyarrow."""

    # Whether pyarrow writes a small object with one PUT, instead of a multipart upload.
    delays_open = False

    def __init__(self, s3: Any, round_number: int, workers: int) -> None:
        self.s3 = s3
        self.round_number = round_number
        self.workers = workers

    @abc.abstractmethod
    def prepare(self) -> None: ...

    @abc.abstractmethod
    def run(self, files: pyarrow.fs.S3FileSystem, worker: int) -> None: ...

    @abc.abstractmethod
    def problem(self) -> str | None:
        """What is wrong with the bucket after all workers have succeeded."""

    def put(self, key: str, body: bytes) -> None:
        self.s3.put_object(Bucket=BUCKET, Key=key, Body=body)

    def read(self, key: str) -> bytes | None:
        with contextlib.suppress(self.s3.exceptions.NoSuchKey):
            return bytes(self.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read())
        return None


class DeleteRecreatedFile(Job):
    KEY = "inbox.csv"

    def prepare(self) -> None:
        self.put(self.KEY, f"round {self.round_number}".encode())

    def run(self, files: pyarrow.fs.S3FileSystem, worker: int) -> None:
        try:
            files.delete_file(f"{BUCKET}/{self.KEY}")
        except FileNotFoundError:
            # pyarrow looks for the object first, and another worker may have deleted it.
            if self.workers == 1:
                raise

    def problem(self) -> str | None:
        return None if self.read(self.KEY) is None else "the deleted object exists"


class RewriteStatus(Job):
    KEY = "status"
    delays_open = True

    def prepare(self) -> None:
        self.put(self.KEY, b"running")

    def run(self, files: pyarrow.fs.S3FileSystem, worker: int) -> None:
        with files.open_output_stream(f"{BUCKET}/{self.KEY}") as stream:
            stream.write(b"done")

    def problem(self) -> str | None:
        status = self.read(self.KEY)
        return None if status == b"done" else f"the status is {status!r}"


class ReplaceTable(Job):
    KEY = "latest.parquet"

    def prepare(self) -> None:
        """The table of the previous round stays."""

    def run(self, files: pyarrow.fs.S3FileSystem, worker: int) -> None:
        pyarrow.parquet.write_table(self.table(worker), f"{BUCKET}/{self.KEY}", filesystem=files)

    def problem(self) -> str | None:
        stored = self.read(self.KEY)
        written = [self.encoded(worker) for worker in range(self.workers)]
        return None if stored in written else "no worker of this round wrote the stored table"

    def table(self, worker: int) -> pyarrow.Table:
        return pyarrow.table({"round": [self.round_number], "worker": [worker]})

    def encoded(self, worker: int) -> bytes:
        stream = pyarrow.BufferOutputStream()
        pyarrow.parquet.write_table(self.table(worker), stream)
        return bytes(stream.getvalue())


class MoveUnchangedReport(Job):
    KEY = "report.csv"
    REPORT = b"an unchanged report"

    def prepare(self) -> None:
        self.s3.delete_object(Bucket=BUCKET, Key=self.KEY)
        for worker in range(self.workers):
            self.put(self.source(worker), self.REPORT)

    def run(self, files: pyarrow.fs.S3FileSystem, worker: int) -> None:
        files.move(f"{BUCKET}/{self.source(worker)}", f"{BUCKET}/{self.KEY}")

    def problem(self) -> str | None:
        sources = [self.source(worker) for worker in range(self.workers)]
        remaining = [key for key in sources if self.read(key) is not None]
        report = self.read(self.KEY)

        if report == self.REPORT and not remaining:
            return None
        return f"the destination holds {report!r}, and these sources remain: {remaining}"

    def source(self, worker: int) -> str:
        return f"staged-{self.round_number}-{worker}.csv"


JOBS = (DeleteRecreatedFile, RewriteStatus, ReplaceTable, MoveUnchangedReport)
