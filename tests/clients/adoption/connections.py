"""Cases about how a node connects to outside services: certificates, proxies, plain HTTP, credentials and retries."""

import contextlib
import itertools
import os
import re
import socket
import socketserver
import threading
import urllib.request

import stores
from case import equal
from harness import Endpoint, check
from stores import HERE, THERE, Answer, adopt_line, key_options

NOTIFICATION = {
    "QueueConfigurations": [{"QueueArn": "arn:vaultaire:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*"]}]
}


class Proxy:
    """An HTTP proxy that leads to one store on this machine, whatever host a request names."""

    def __init__(self, case, store):
        # The first line of each connection.
        self.seen = seen = []
        host, port = store.endpoint.host.split(":")

        class Handler(socketserver.StreamRequestHandler):
            rbufsize = 0

            def handle(self):
                first = self.rfile.readline()
                seen.append(first.decode())
                with socket.create_connection((host, int(port))) as upstream:
                    if first.startswith(b"CONNECT"):
                        while self.rfile.readline().strip():
                            pass
                        self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
                    else:
                        upstream.sendall(first)
                    threading.Thread(target=pipe, args=(self.connection, upstream), daemon=True).start()
                    pipe(upstream, self.connection)

        server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        case.callback(server.server_close)
        case.callback(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_address[1]}"


def pipe(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)


def at(url, store):
    """The store's key with another address, and without its CA."""
    return Endpoint(url, store.endpoint.access_key, store.endpoint.secret_key)


def read(here):
    return here.s3.get_object(Bucket=HERE, Key="a")["Body"].read()


def counted(here, metric, **labels):
    """The sum of the outbound counters that have these labels."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{here.nodes[0].ready['http_url']}/metrics") as response:
        text = response.read().decode()
    found = re.findall(rf"^vaultaire_outbound_{metric}_total{{(.*)}} (\d+)$", text, re.MULTILINE)
    return sum(int(count) for has, count in found if all(f'{name}="{value}"' in has for name, value in labels.items()))


def tls_options(case):
    """Source, remote, webhook and backend take a CA file or a pinned certificate, and go through a CONNECT proxy."""
    store = stores.node(case, tls=True)
    store.s3.put_object(Bucket=THERE, Key="a", Body=b"data")
    here = case.region("here")
    proxy = Proxy(case, store)
    certificate = os.path.join(store.folder, "cert.pem")
    ca_file = store.endpoint.ca_file
    by_proxy = ["--pinned-certificate", certificate, "--proxy", proxy.url]
    shown = {"has_ca_file": False, "has_pinned_certificate": True, "proxy": proxy.url, "allow_http": False}

    direct = adopt_line(here, at(store.endpoint.url, store))
    here.refuses(*direct, saying=["not trusted", "--ca-file"])
    here.refuses(*direct, "--pinned-certificate", ca_file, saying=["not the pinned one"])
    with open(ca_file, encoding="ascii") as file:
        huge = here.file("huge.pem", file.read() * 1000)
    here.refuses(*direct, "--ca-file", huge, saying=["256 KiB"])

    renamed = adopt_line(here, at("https://store.invalid", store))
    here.refuses(*renamed, "--ca-file", ca_file, "--proxy", proxy.url, saying=["does not name this host"])
    here.cli(*renamed, *by_proxy)
    equal(read(here), b"data", "the object behind the proxy")
    equal(here.cli("adopt", HERE, "--mode", "shared")["connection"], shown, "the options after another change")

    remote = ["remote", "set", "copy", "--url", "https://remote.invalid", "--s3-region", "us-east-1"]
    here.cli(*remote, *key_options(here, store.endpoint), *by_proxy)
    equal(here.cli("remote", "list")["remotes"][0]["connection"], shown, "the options of the remote")

    # The store answers the test event with 412, which shows that the handshake has succeeded.
    here.cli("webhook", "set", "hook", "--url", "https://hook.invalid/events", *by_proxy)
    equal(here.cli("webhook", "list")["webhooks"][0]["connection"], shown, "the options of the webhook")
    here.s3.create_bucket(Bucket="watched")
    here.s3.put_bucket_notification_configuration(Bucket="watched", NotificationConfiguration=NOTIFICATION)
    check(counted(here, "requests", role="webhook", outcome="client_error"), "the webhook was not reached")
    hosts = {line.split()[1] for line in proxy.seen}
    equal(hosts, {"store.invalid:443", "remote.invalid:443", "hook.invalid:443"}, "the tunnels")

    store.s3.create_bucket(Bucket="blobs")
    proxy.seen.clear()
    section = f"""
        [backends.cold]
        kind = "s3"
        endpoint = "{store.endpoint.url}"
        region = "us-east-1"
        bucket = "blobs"
        access_key = "{store.endpoint.access_key}"
        secret_key = {{ file = "{here.file("backend.secret", store.endpoint.secret_key)}" }}
        ca_file = "{ca_file}"
        proxy = "{proxy.url}"
    """
    here.configure("", section)
    here.cli("backend", "check", "cold")
    check(any(store.endpoint.host in line for line in proxy.seen), "the backend did not use its proxy")
    check(counted(here, "sent_bytes", role="backend", store="cold", operation="PutObject"), "no bytes were counted")


def plain_http(case):
    """Plain HTTP to another machine needs --allow-http. Nodes use their own HTTP_PROXY and AWS credentials."""
    store = stores.node(case)
    store.s3.put_object(Bucket=THERE, Key="a", Body=b"data")
    proxy = Proxy(case, store)
    variables = [
        f"HTTP_PROXY={proxy.url}",
        "NO_PROXY=",
        "AWS_EC2_METADATA_DISABLED=true",
        f"AWS_ACCESS_KEY_ID={store.endpoint.access_key}",
        f"AWS_SECRET_ACCESS_KEY={store.endpoint.secret_key}",
    ]
    here = case.region("here", variables=variables)

    here.cli("remote", "set", "copy", "--url", store.endpoint.url, "--s3-region", "us-east-1")
    equal(counted(here, "requests", role="remote", outcome="client_error"), 0, "the refusals of the nodes' credentials")
    check(counted(here, "requests", role="remote", outcome="success"), "the remote was not asked")
    equal(proxy.seen, [], "the requests to loopback that used the proxy")

    line = adopt_line(here, at("http://store.invalid", store))
    here.refuses(*line, saying=["--allow-http"])
    ended = here.attempt(*line, "--allow-http", "--proxy", "http://me:hunter2@proxy.invalid")
    check("HTTPS_PROXY" in ended.stderr + ended.stdout and "hunter2" not in ended.stderr + ended.stdout, ended)

    here.cli(*line, "--allow-http")
    equal(read(here), b"data", "the object behind the proxy")
    check(proxy.seen[0].startswith(f"GET http://store.invalid/{THERE}"), proxy.seen)
    here.refuses("adopt", HERE, "--allow-http=false", saying=["--allow-http"])


def retries(case):
    """The cluster retries its own requests to a source bucket, but not those that it forwards."""
    store = stores.node(case)
    store.s3.put_object(Bucket=THERE, Key="a", Body=b"data")
    witness = stores.Witness(case, store)
    here = case.region("here")
    slow_down = Answer(503, {}, b"<Error><Code>SlowDown</Code></Error>")

    faults = itertools.chain([Answer(500, {}, b""), slow_down], itertools.repeat(None))
    witness.before = lambda *_: setattr(witness, "outage", next(faults))
    here.cli(*adopt_line(here, witness.endpoint))
    equal(counted(here, "retries", role="source", operation="ListObjects"), 2, "the retries")

    witness.before = lambda *_: None
    witness.outage = slow_down
    equal(stores.send(here.endpoint, "GET", HERE, "a").status, 503, "a forwarded request")
    equal(counted(here, "requests", operation="GetObject", outcome="throttled"), 1, "its attempts")
