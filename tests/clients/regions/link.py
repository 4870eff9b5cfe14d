"""The line between two regions: a proxy on loopback that delays and counts bytes, and can be cut.

It is a process of its own, so that the caller's work delays no byte. It takes orders as lines of
JSON on stdin, answers each with its counts, and ends when stdin does.
"""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import threading
import time

CHUNK_BYTES = 256 * 1024
# How many chunks of one connection may be on their way. It is more than a line of 1 Gbit/s and 80 ms holds.
CHUNKS_MAX = 128
STOP_MAX_S = 10


class Direction:
    """One direction of the line. All connections share its rate."""

    def __init__(self, delay_s, bytes_per_second):
        self.delay_s, self.bytes_per_second = delay_s, bytes_per_second
        self.free_at = 0

    def arrival(self, size_bytes):
        """When bytes that are handed over now reach the other end."""
        takes_s = size_bytes / self.bytes_per_second if self.bytes_per_second else 0
        self.free_at = max(self.free_at, time.monotonic()) + takes_s
        return self.free_at + self.delay_s


class Proxy:
    def __init__(self, port, round_trip_s, bytes_per_second):
        self.port, self.round_trip_s = port, round_trip_s
        self.there, self.back = (Direction(round_trip_s / 2, bytes_per_second) for _ in range(2))
        self.writers = set()
        # The line is cut once it has carried this many bytes to the target.
        self.cut_at_bytes = None
        self.carried_bytes = 0
        self.returned_bytes = 0
        # While the line drops packets, no connection carries anything, and none of them ever will again.
        self.drops_packets = False
        self.stalled = set()

    def is_cut(self):
        return self.cut_at_bytes is not None and self.carried_bytes >= self.cut_at_bytes

    def reset_if_cut(self):
        if self.is_cut():
            for writer in self.writers:
                writer.transport.abort()

    async def connection(self, near_reader, near):
        ends = [near]
        self.writers.add(near)
        if self.drops_packets:
            self.stalled.add(near)
        try:
            if self.is_cut():
                return
            # TCP's handshake.
            await asyncio.sleep(self.round_trip_s)
            far_reader, far = await asyncio.open_connection("127.0.0.1", self.port, limit=CHUNK_BYTES)
            ends.append(far)
            self.writers.add(far)
            if near in self.stalled:
                self.stalled.add(far)
            await asyncio.gather(self.carry(near_reader, far, self.there), self.carry(far_reader, near, self.back))
        except OSError:
            pass
        finally:
            for end in ends:
                self.writers.discard(end)
                self.stalled.discard(end)
                end.close()

    async def carry(self, reader, writer, direction):
        chunks = asyncio.Queue(CHUNKS_MAX)

        async def read():
            with contextlib.suppress(OSError):
                while chunk := await reader.read(CHUNK_BYTES):
                    await chunks.put((direction.arrival(len(chunk)), chunk))
            await chunks.put(None)

        reading = asyncio.create_task(read())
        try:
            while (entry := await chunks.get()) is not None:
                await asyncio.sleep(entry[0] - time.monotonic())
                if self.is_cut() or writer.is_closing():
                    break
                if writer in self.stalled:
                    continue
                writer.write(entry[1])
                if direction is self.there:
                    self.carried_bytes += len(entry[1])
                    self.reset_if_cut()
                else:
                    self.returned_bytes += len(entry[1])
                await writer.drain()
        except OSError:
            pass
        finally:
            reading.cancel()
            writer.close()

    async def run(self):
        server = await asyncio.start_server(self.connection, "127.0.0.1", 0, limit=CHUNK_BYTES, backlog=1024)
        print(json.dumps({"port": server.sockets[0].getsockname()[1]}), flush=True)
        while line := await asyncio.get_running_loop().run_in_executor(None, sys.stdin.readline):
            order = json.loads(line)
            if "cut_after_bytes" in order:
                after = order["cut_after_bytes"]
                self.cut_at_bytes = None if after is None else self.carried_bytes + after
                self.reset_if_cut()
            if "drops_packets" in order:
                self.drops_packets = order["drops_packets"]
                if self.drops_packets:
                    self.stalled |= self.writers
            print(json.dumps({"carried_bytes": self.carried_bytes, "returned_bytes": self.returned_bytes, "is_cut": self.is_cut()}), flush=True)
        # Connections that are still open have nobody left to serve.
        os._exit(0)


class Link:
    """The caller's side of a line to a port of this machine."""

    def __init__(self, port, round_trip_s=0, bytes_per_second=None):
        line = [sys.executable, "-B", os.path.abspath(__file__), json.dumps([port, round_trip_s, bytes_per_second])]
        self.process = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.lock = threading.Lock()
        self.port = json.loads(self.process.stdout.readline())["port"]

    def order(self, **order):
        with self.lock:
            print(json.dumps(order), file=self.process.stdin, flush=True)
            return json.loads(self.process.stdout.readline())

    def cut(self, after_bytes=0):
        """Resets all connections and refuses new ones: at once, or after so many more bytes."""
        self.order(cut_after_bytes=after_bytes)

    def drop_packets(self):
        """Silences all connections without closing them, and new ones too until `heal`."""
        self.order(drops_packets=True)

    def heal(self):
        self.order(cut_after_bytes=None, drops_packets=False)

    def is_cut(self):
        return self.order()["is_cut"]

    def carried_bytes(self):
        """How many bytes have reached the target."""
        return self.order()["carried_bytes"]

    def total_bytes(self):
        """How many bytes the line has carried in both directions."""
        counts = self.order()
        return counts["carried_bytes"] + counts["returned_bytes"]

    def close(self):
        self.process.communicate(timeout=STOP_MAX_S)


if __name__ == "__main__":
    asyncio.run(Proxy(*json.loads(sys.argv[1])).run())
