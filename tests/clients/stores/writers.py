"""Clients that write during a migration, and their own record of what each bucket must contain."""

import concurrent.futures
import contextlib
import itertools
import threading
import time

from botocore.exceptions import BotoCoreError, ClientError

from case import PATIENCE_S, each, equal
from harness import check, same

PAUSE_S = 0.1
KEYS_PER_WRITER = 6
TRANSIENT = ("ServiceUnavailable", "SlowDown", "503")


class Record:
    """The acknowledged writes to one bucket."""

    def __init__(self, name):
        self.name = name
        self.current = {}
        # By key and version ID, oldest first. A delete marker has no data.
        self.versions = {}
        # A write whose response was lost may have left a version of its own.
        self.unacknowledged = set()

    def put(self, s3, key, body, **request):
        answer = self.acknowledged(key, body, lambda: s3.put_object(Bucket=self.name, Key=key, Body=body, **request))
        self.current[key] = body
        return answer

    def delete(self, s3, key):
        self.acknowledged(key, None, lambda: s3.delete_object(Bucket=self.name, Key=key))
        self.current.pop(key, None)

    def acknowledged(self, key, body, send):
        """Repeats a write while a server is down. Any refusal fails the case."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                answer = send()
                break
            except (BotoCoreError, ClientError) as error:
                is_refusal = isinstance(error, ClientError) and error.response["Error"]["Code"] not in TRANSIENT
                check(not is_refusal and time.monotonic() < deadline, f"{self.name}/{key}: {error}")
                self.unacknowledged.add((key, body))
                time.sleep(PAUSE_S)

        if answer.get("VersionId", "null") != "null":
            self.versions[key, answer["VersionId"]] = body
        return answer

    def check(self, s3):
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket=self.name)
        listed = [entry["Key"] for page in pages for entry in page.get("Contents", [])]
        equal(listed, sorted(self.current), f"the keys of {self.name}")
        each(lambda key: same(self.read(s3, key), self.current[key], f"{self.name}/{key}"), self.current)

        entries = [entry for entry in history(s3, self.name) if entry["VersionId"] != "null"]
        bodies = each(lambda entry: self.body_of(s3, entry), entries)
        found = {(entry["Key"], entry["VersionId"]): body for entry, body in zip(entries, bodies, strict=True)}
        for version, body in self.versions.items():
            check(version in found and found[version] == body, f"{self.name}: {version} is missing or differs")
        for version in found.keys() - self.versions.keys():
            check((version[0], found[version]) in self.unacknowledged, f"{self.name}: nobody wrote {version}")

        # Listings have the keys in order, and the newest version of each first.
        written = [version for version, body in reversed(self.versions.items()) if body is not None]
        in_order = sorted(written, key=lambda version: version[0])
        equal([version for version in found if version in in_order], in_order, f"the order in {self.name}")

    def read(self, s3, key, **request):
        return s3.get_object(Bucket=self.name, Key=key, **request)["Body"].read()

    def body_of(self, s3, entry):
        return self.read(s3, entry["Key"], VersionId=entry["VersionId"]) if "ETag" in entry else None


def history(s3, bucket):
    """All versions, and then all delete markers, with what a migration must preserve."""
    pages = list(s3.get_paginator("list_object_versions").paginate(Bucket=bucket))
    entries = [entry for kind in ("Versions", "DeleteMarkers") for page in pages for entry in page.get(kind, [])]
    fields = ("Key", "VersionId", "IsLatest", "LastModified", "ETag", "Size")
    return [{name: entry[name] for name in fields if name in entry} for entry in entries]


@contextlib.contextmanager
def writing(s3, records):
    """One client for each bucket writes, overwrites, deletes and reads keys below `live/`."""
    stop = threading.Event()

    def write(record):
        for number in itertools.count():
            key = f"live/{number % KEYS_PER_WRITER}"
            if number % 5 == 4:
                record.delete(s3, key)
            else:
                record.put(s3, key, f"write {number} of {record.name}".encode())
                read_back(s3, record, key)
            if stop.wait(PAUSE_S):
                return

    with concurrent.futures.ThreadPoolExecutor(len(records)) as pool:
        writers = [pool.submit(write, record) for record in records]
        try:
            yield
            # These writes come after every cutover.
            time.sleep(3 * PAUSE_S)
        finally:
            stop.set()
        for writer in writers:
            writer.result()


def read_back(s3, record, key):
    try:
        same(record.read(s3, key), record.current[key], f"{record.name}/{key} after its write")
    except ClientError as error:
        check(error.response["Error"]["Code"] in TRANSIENT, f"{record.name}/{key}: {error}")
    except BotoCoreError:
        # The node is down.
        pass
