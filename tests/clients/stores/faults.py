"""A proxy between Vaultaire and a store that injects faults, and the schedules that select the requests."""

import random
import socket
import struct
import threading
import typing
import urllib.parse

from stores import Answer, Witness, head_of

KINDS = ("500", "slow-down", "reset-before", "reset-after", "truncated")
# One request in 50 is 2%.
BLOCK = 50
CONDITIONS = ("if-match", "if-none-match", "range", "x-amz-copy-source")


class Fault(typing.NamedTuple):
    kind: str
    method: str
    target: str


class Sampled:
    """Fails one request at a random position in each block. Five consecutive blocks have all five kinds of fault."""

    def __init__(self, seed):
        self.dice = random.Random(seed)
        self.kinds = self.dice.sample(KINDS, len(KINDS))
        self.count = 0
        self.position = None

    def fault_for(self, request):
        block, position = divmod(self.count, BLOCK)
        self.count += 1
        if position == 0:
            self.position = self.dice.randrange(BLOCK)
        return self.kinds[block % len(KINDS)] if position == self.position else None


class FirstOfEachOperation:
    """Fails the first request of each operation, so that rare operations are also hit."""

    def __init__(self, kind):
        self.kinds = [kind]
        self.operations = set()

    def fault_for(self, request):
        url = urllib.parse.urlsplit(request.path)
        parameters = frozenset(urllib.parse.parse_qs(url.query, keep_blank_values=True))
        conditions = tuple(name for name in CONDITIONS if name in request.headers)
        operation = (request.command, "/" in url.path.strip("/"), parameters, conditions)

        if operation in self.operations:
            return None
        self.operations.add(operation)
        return self.kinds[0]


class FaultProxy(Witness):
    """Forwards requests to a store, and fails those that a schedule selects."""

    def __init__(self, case, store, schedule):
        self.schedule = schedule
        self.is_azure = store.kind == "azure"
        self.lock = threading.Lock()
        self.requests = 0
        self.request_bytes = 0
        self.faults = []
        super().__init__(case, store)

    def serve(self, request, forward):
        with self.lock:
            self.requests += 1
            self.request_bytes += int(request.headers.get("Content-Length", 0))
            kind = self.schedule.fault_for(request)
            if kind:
                self.faults.append(Fault(kind, request.command, request.path))

        match kind:
            case None:
                request.wfile.write(encoded(request, forward()))
            case "500":
                request.wfile.write(encoded(request, self.error(500, "InternalError")))
            case "slow-down":
                request.wfile.write(encoded(request, self.error(503, "ServerBusy" if self.is_azure else "SlowDown")))
            case "reset-before":
                reset(request)
            case "reset-after":
                forward()
                reset(request)
            case "truncated":
                answer = forward()
                whole = encoded(request, answer)
                # The cut is in the middle of the body, or of the headers if there is no body.
                missing = (len(answer.body) + 1) // 2 or len(whole) // 2
                request.wfile.write(whole[:-missing])

    def error(self, status, code):
        document = f"<Error><Code>{code}</Code><Message>An injected fault.</Message></Error>"
        headers = {"content-type": "application/xml"} | ({"x-ms-error-code": code} if self.is_azure else {})
        return Answer(status, headers, document.encode())


def encoded(request, answer):
    """A response that states its length, so that its recipient can detect a truncation."""
    if request.command == "HEAD" or answer.status in (204, 304):
        return head_of(answer)

    headers = answer.headers | {"content-length": len(answer.body)}
    return head_of(answer._replace(headers=headers)) + answer.body


def reset(request):
    """Closes the connection with RST instead of FIN."""
    request.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    request.rfile.close()
    request.connection.close()
