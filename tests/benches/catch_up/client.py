"""An open loop of PUTs that records acknowledged keys, and a check that reads keys back.

It is a process of its own, so that the benchmark's other work delays no request. It reads the task
as JSON from the first line of stdin, and prints one line when connected and one with the result.

Requests start at a fixed rate, and waiting for a free connection counts towards the latency. A
timer that fires late does not count, as in `vaultaire-load`.
"""

import asyncio
import datetime
import hashlib
import hmac
import json
import os
import re
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(HERE)), "clients"))

from cluster import ACCESS_KEY, BUCKET, REGION, SECRET_KEY

LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
GIVE_UP_S = 60
TRIES = 3


class Signer:
    """Signature Version 4 over three headers, with one body for all requests."""

    def __init__(self, body):
        self.body = body
        self.digest = hashlib.sha256(body).hexdigest()
        self.day = self.key = None

    def request(self, method, host, name, bucket=BUCKET, query=""):
        stamp = datetime.datetime.now(datetime.timezone.utc).strftime("%Y%m%dT%H%M%SZ")
        if stamp[:8] != self.day:
            self.day = stamp[:8]
            self.key = f"AWS4{SECRET_KEY}".encode()
            for part in (self.day, REGION, "s3", "aws4_request"):
                self.key = hmac.new(self.key, part.encode(), hashlib.sha256).digest()
        path, names = f"/{bucket}/{name}", "host;x-amz-content-sha256;x-amz-date"
        lines = f"host:{host}\nx-amz-content-sha256:{self.digest}\nx-amz-date:{stamp}\n"
        canonical = hashlib.sha256("\n".join([method, path, query, lines, names, self.digest]).encode()).hexdigest()
        scope = f"{self.day}/{REGION}/s3/aws4_request"
        signature = hmac.new(self.key, f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{canonical}".encode(), hashlib.sha256).hexdigest()
        head = (
            f"{method} {path}{'?' if query else ''}{query} HTTP/1.1\r\nhost: {host}\r\nx-amz-content-sha256: {self.digest}\r\nx-amz-date: {stamp}\r\ncontent-length: {len(self.body)}\r\n"
            f"authorization: AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={signature}\r\n\r\n"
        )
        return head.encode() + self.body


class Connection:
    def __init__(self, host):
        self.host = host
        self.reader = self.writer = self.head = None

    async def open(self):
        address, port = self.host.split(":")
        self.reader, self.writer = await asyncio.open_connection(address, int(port))

    async def send(self, request):
        """Sends a request and returns status and body. The head of the answer is kept."""
        if self.writer is None:
            await self.open()
        try:
            self.writer.write(request)
            head = self.head = await asyncio.wait_for(self.reader.readuntil(b"\r\n\r\n"), GIVE_UP_S)
            length = None if request.startswith(b"HEAD ") else LENGTH.search(head)
            body = await asyncio.wait_for(self.reader.readexactly(int(length.group(1)) if length else 0), GIVE_UP_S)
            return int(head[9:12]), body
        except BaseException:
            # A late answer on this connection would be taken for that of another request.
            self.writer.close()
            self.writer = None
            raise


class OpenLoop:
    def __init__(self, task):
        self.gap = 1 / task["rate"]
        self.prefix = task["prefix"]
        self.signer = Signer(bytes(task["size"]))
        self.hosts = task["hosts"]
        self.connections = task["connections"]
        self.next = 0
        self.began = None
        self.stopped = False
        # Acknowledged: name, planned start, latency in seconds. Failed: planned start, reason.
        self.answered, self.failed = [], []

    async def client(self, connection):
        while not self.stopped:
            number, idle_since = self.next, time.monotonic()
            self.next += 1
            planned = self.began + number * self.gap
            if planned > idle_since:
                await asyncio.sleep(planned - idle_since)
                if self.stopped:
                    return
            # No retries, because they would hide failed requests.
            name = f"{self.prefix}{number:08}"
            sent = time.monotonic()
            try:
                status, _ = await connection.send(self.signer.request("PUT", connection.host, name))
            except (OSError, EOFError, ValueError, asyncio.TimeoutError, asyncio.LimitOverrunError) as error:
                self.failed.append((planned, repr(error)))
                continue
            if status == 200:
                self.answered.append((name, planned, time.monotonic() - (planned if planned < idle_since else sent)))
            else:
                self.failed.append((planned, f"status {status}"))

    async def run(self):
        connections = [Connection(self.hosts[place % len(self.hosts)]) for place in range(self.connections)]
        for connection in connections:
            await connection.open()
        print(json.dumps({"connected": len(connections)}), flush=True)
        self.began = time.monotonic()
        clients = [asyncio.ensure_future(self.client(connection)) for connection in connections]
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
        self.stopped = True
        await asyncio.gather(*clients)
        return {"began": self.began, "ended": time.monotonic(), "answered": self.answered, "failed": self.failed}


class Check:
    """Reads keys through one node and records those that are missing or wrong."""

    def __init__(self, task):
        self.host, self.size = task["hosts"][0], task["size"]
        self.connections = task["connections"]
        self.names = iter(task["names"])
        self.signer = Signer(b"")
        self.read, self.lost = 0, []

    async def client(self, connection):
        for name in self.names:
            why = None
            for _ in range(TRIES):
                try:
                    status, body = await connection.send(self.signer.request("GET", connection.host, name))
                except (OSError, EOFError, asyncio.TimeoutError) as error:
                    why = repr(error)
                    continue
                why = None if status == 200 and body == bytes(self.size) else f"status {status}, {len(body)} bytes"
                if status < 500:
                    break
            if why:
                self.lost.append((name, why))
            else:
                self.read += 1

    async def run(self):
        print(json.dumps({"connected": self.connections}), flush=True)
        await asyncio.gather(*(self.client(Connection(self.host)) for _ in range(self.connections)))
        return {"read": self.read, "lost": self.lost}


class Client:
    """The caller's side: starts this file as a process and exchanges lines of JSON with it."""

    def __init__(self, **task):
        self.process = subprocess.Popen([sys.executable, "-B", os.path.abspath(__file__)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.process.stdin.write(json.dumps(task) + "\n")
        self.process.stdin.flush()
        if not self.process.stdout.readline():
            raise RuntimeError(f"a client did not connect to {task['hosts']}")

    def end(self):
        """Ends the process and returns its result."""
        out, _ = self.process.communicate()
        if self.process.returncode:
            raise RuntimeError(f"a client ended with {self.process.returncode}")
        return json.loads(out)


def main():
    task = json.loads(sys.stdin.readline())
    job = Check(task) if "names" in task else OpenLoop(task)
    print(json.dumps(asyncio.run(job.run())), flush=True)


if __name__ == "__main__":
    main()
