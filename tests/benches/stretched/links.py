"""Proxies in front of the peer ports, which hold bytes back between nodes of different regions.

They limit no rate and lose nothing, and TCP ends at each side: its own windows do not show.
"""

import asyncio
import collections
import contextlib
import glob
import os
import threading


class Side(asyncio.Protocol):
    """One connection of a proxy. What it receives goes out on the other one, later."""

    def __init__(self, way_s, count):
        self.way_s, self.count = way_s, count
        self.transport = self.other = None
        self.waiting = collections.deque()

    def connection_made(self, transport):
        self.transport = transport
        transport.pause_reading()

    def data_received(self, data):
        self.count(len(data))
        self.send_later(data)

    def connection_lost(self, _):
        self.send_later(None)

    def send_later(self, data):
        # The queue keeps the order, which timers of the same moment do not.
        self.waiting.append(data)
        asyncio.get_running_loop().call_later(self.way_s, self.send_next)

    def send_next(self):
        data = self.waiting.popleft()
        if self.other is None or self.other.transport.is_closing():
            return
        if data is None:
            self.other.transport.close()
        else:
            self.other.transport.write(data)


class Links:
    def __init__(self, round_trip_s):
        self.round_trip_s, self.nodes = round_trip_s, []
        # Bytes by the numbers of sender and receiver.
        self.carried = collections.Counter()
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def add(self, node, port):
        """Makes a node reachable at this port."""
        links = self

        class Accepted(Side):
            def connection_made(self, transport):
                super().connection_made(transport)
                self.task = links.loop.create_task(links.connect(self, node))

        self.nodes.append(node)
        serving = self.loop.create_server(lambda: Accepted(0, None), "127.0.0.1", port)
        asyncio.run_coroutine_threadsafe(serving, self.loop).result()

    async def connect(self, near, node):
        # Only `cluster join` is no running node. It counts as far.
        caller = self.owner(near.transport.get_extra_info("peername")[1])
        way_s = 0 if caller and caller.region == node.region else self.round_trip_s / 2
        source = caller and caller.number
        near.way_s, near.count = way_s, lambda size: self.carried.update({(source, node.number): size})
        far = Side(way_s, lambda size: self.carried.update({(node.number, source): size}))
        # The handshake of TCP.
        await asyncio.sleep(2 * way_s)
        host, port = node.peer.split(":")
        try:
            await self.loop.create_connection(lambda: far, host, int(port))
        except OSError:
            return near.transport.close()
        near.other, far.other = far, near
        near.transport.resume_reading()
        far.transport.resume_reading()

    def owner(self, port):
        """The node whose process has a socket at this local port."""
        with open("/proc/net/tcp") as file:
            sockets = {f"socket:[{row[9]}]" for row in map(str.split, file) if row[1].endswith(f":{port:04X}")}
        for node in self.nodes:
            for path in glob.glob(f"/proc/{node.process.pid}/fd/*") if node.process else ():
                with contextlib.suppress(OSError):
                    if os.readlink(path) in sockets:
                        return node
        return None
