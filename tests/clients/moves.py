"""Objects that move between tiers while clients use them.

The learner moves idle objects. An operator sends one large object through all tiers, again and
again, while boto3 and the AWS CLI download it in ranges, and a slow reader takes it piece by piece.
"""

import hashlib
import os
import random
import subprocess
import sys
import threading
import time

from boto3.s3.transfer import TransferConfig

from cluster import ACCESS_KEY, BUCKET, REGION, SECRET_KEY

# Reads from a disk cost little, so that idle objects move whatever a forecast from a few weeks says.
BOOK, TIERS = "self-hosted-flash", {"hot": "flash", "warm": "disk", "cold": "disk"}
# The simulated time begins when the cluster has formed.
FORMS_WITHIN_S = 15
LASTS_S = 120
# Objects that nobody reads. Each saves the requests of its move within ten days.
IDLE, IDLE_BYTES = 8, 32 << 20
# In another bucket, because an object that an operator moves all the time saves nothing.
OTHER_BUCKET, LARGE, LARGE_BYTES = "restless", "large", 48 << 20
PARTS = TransferConfig(multipart_threshold=5 << 20, multipart_chunksize=5 << 20, max_concurrency=4)
SLOW_PIECE, SLOW_PAUSE_S = 256 << 10, 0.1


class Moves:
    """The moves, the readers, and their results."""

    def __init__(self, nodes, steady, url, connect, folder):
        self.nodes, self.steady, self.url, self.connect, self.folder = nodes, steady, url, connect, folder
        self.stop = threading.Event()
        self.failures, self.moved, self.attempts = [], 0, 0
        self.downloads = {"boto3": 0, "the AWS CLI": 0, "a slow reader": 0}
        self.large = random.Random(LARGE).randbytes(LARGE_BYTES)

    def prepare(self):
        """Sets prices, enables moves and writes objects. Returns the digests of the idle ones."""
        run_cli = self.nodes[0].run_cli
        run_cli("tier", "prices", BOOK)
        for tier, price in TIERS.items():
            run_cli("tier", "price", tier, price)
        s3, digests = self.connect(self.url), {}
        for number in range(IDLE):
            key = f"idle/{number}"
            content = random.Random(key).randbytes(IDLE_BYTES)
            s3.put_object(Bucket=BUCKET, Key=key, Body=content)
            digests[key] = hashlib.md5(content).hexdigest()
        path = os.path.join(self.folder, LARGE)
        with open(path, "wb") as file:
            file.write(self.large)
        s3.create_bucket(Bucket=OTHER_BUCKET)
        s3.upload_file(path, OTHER_BUCKET, LARGE, Config=PARTS)
        run_cli("bucket", "tiering", BUCKET, "--live", "--risk", "1usd")
        return digests

    def readers(self):
        """The functions that run until `stop` is set, each in its own thread."""
        return [
            self.keep_moving,
            lambda: self.read("boto3", self.download_with_boto3),
            lambda: self.read("the AWS CLI", self.download_with_cli),
            lambda: self.read("a slow reader", self.download_slowly),
        ]

    def keep_moving(self):
        """The operator. If a node is down, the next one is tried."""
        while not self.stop.is_set():
            for tier in reversed(TIERS):
                node = self.nodes[self.attempts % len(self.nodes)]
                self.attempts += 1
                try:
                    node.run_cli("transition", f"s3://{OTHER_BUCKET}/{LARGE}", "--to", tier, "--wait")
                    self.moved += 1
                except (RuntimeError, subprocess.TimeoutExpired):
                    time.sleep(1)

    def savings_nanousd(self):
        """The savings since the cluster began, net of all fees, in billionths of a dollar."""
        days = self.nodes[0].run_cli("savings")["days"]
        return sum(day["all_hot"] - day["paid"] for day in days)

    def blobs_by_tier(self):
        """The number of live blobs in each tier."""
        return {tier["name"]: tier["live_blobs"] for tier in self.nodes[0].run_cli("tier", "list")["tiers"]}

    def read(self, reader, download):
        while not self.stop.is_set():
            try:
                if download() != self.large:
                    raise AssertionError("other bytes than were put")
                self.downloads[reader] += 1
            except Exception as error:  # noqa: BLE001: whatever a client is told is what is counted
                self.failures.append(f"{LARGE} by {reader}: {error}")

    def download_with_boto3(self):
        path = os.path.join(self.folder, "by-boto3")
        self.connect(self.url).download_file(OTHER_BUCKET, LARGE, path, Config=PARTS)
        return read_and_delete(path)

    def download_with_cli(self):
        path = os.path.join(self.folder, "by-cli")
        env = {**os.environ, "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_REGION": REGION}
        aws = os.path.join(os.path.dirname(sys.executable), "aws")
        line = [aws, "--endpoint-url", self.url, "s3", "cp", "--no-progress", f"s3://{OTHER_BUCKET}/{LARGE}", path]
        ended = subprocess.run(line, env=env | {"AWS_MAX_ATTEMPTS": "10"}, capture_output=True, text=True)
        if ended.returncode:
            raise RuntimeError(ended.stderr.strip())
        return read_and_delete(path)

    def download_slowly(self):
        """Reads through a node that is not restarted, since no connection survives a kill."""
        body, pieces = self.connect(f"http://{self.steady.host}").get_object(Bucket=OTHER_BUCKET, Key=LARGE)["Body"], []
        while piece := body.read(SLOW_PIECE):
            pieces.append(piece)
            time.sleep(SLOW_PAUSE_S)
        return b"".join(pieces)


def read_and_delete(path):
    """Reads a downloaded file and deletes it."""
    with open(path, "rb") as file:
        content = file.read()
    os.remove(path)
    return content
