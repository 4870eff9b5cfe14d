"""A TCP proxy on loopback that can change the data in a store's responses."""

import contextlib
import select
import socket
import socketserver
import threading

# Only these bytes are changed, so headers and the store's other objects stay intact.
CORRUPTIBLE = b"\xab" * 100


class Connection(socketserver.BaseRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server.store_port)) as store:
            while True:
                sender = select.select([self.request, store], [], [])[0][0]
                data = sender.recv(65536)
                if not data:
                    return

                if sender is store and self.server.corrupts:
                    data = data.replace(CORRUPTIBLE, bytes(len(CORRUPTIBLE)))
                (self.request if sender is store else store).sendall(data)


class CorruptingProxy(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, store_port):
        super().__init__(("127.0.0.1", 0), Connection)
        self.port = self.server_address[1]
        self.store_port = store_port
        self.corrupts = False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self):
        self.shutdown()
        super().server_close()
