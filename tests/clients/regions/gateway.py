"""A proxy that makes a node answer like another provider's S3 service."""

import http.client
import http.server
import threading
import types
import urllib.parse

from harness import Endpoint

ANSWER_MAX_S = 120


def error(status, code):
    return status, {}, f"<Error><Code>{code}</Code><Message>{code}</Message></Error>".encode()


def serve(case, answer):
    """Starts a server and returns its URL. `answer` takes a request, and returns status, headers and body."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_GET(self):
            path, _, query = self.path.partition("?")
            request = types.SimpleNamespace(
                method=self.command,
                target=self.path,
                path=urllib.parse.unquote(path),
                query=dict(urllib.parse.parse_qsl(query, keep_blank_values=True)),
                headers=self.headers,
                body=self.rfile.read(int(self.headers.get("content-length", 0))),
            )
            status, headers, body = answer(request)

            self.send_response_only(status)
            for name, value in {"content-length": len(body), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)

        do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 128

        def handle_error(self, request, client_address):
            """Nodes are killed in the middle of requests."""

    server = Server(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    case.callback(server.server_close)
    case.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


class Gateway:
    """Passes requests on to a node, and notes them. `answer` can be replaced by a function that calls `forward`."""

    def __init__(self, case, node):
        self.node = node
        self.requests = []
        self.answer = self.forward
        self.endpoint = Endpoint(serve(case, self.handle), node.endpoint.access_key, node.endpoint.secret_key)

    def handle(self, request):
        self.requests.append(request)
        return self.answer(request)

    def forward(self, request):
        connection = http.client.HTTPConnection(self.node.endpoint.host, timeout=ANSWER_MAX_S)
        try:
            connection.request(request.method, request.target, request.body, dict(request.headers))
            answer = connection.getresponse()
            headers = {name.lower(): value for name, value in answer.getheaders()}
            headers.pop("transfer-encoding", None)
            if request.method != "HEAD":
                headers.pop("content-length", None)
            return answer.status, headers, answer.read()
        finally:
            connection.close()
