"""Presigned URLs: for wrk, and for the few requests that set a server up."""

import hashlib
import hmac
import http.client
import time
import urllib.parse

LASTS_S = 6 * 3600


def target(server, method, path, **parameters):
    """The path with its signed query."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = f"{now[:8]}/us-east-1/s3/aws4_request"
    parameters |= {
        "X-Amz-Algorithm": "AWS4-HMAC-SHA256", "X-Amz-Credential": f"{server.access_key}/{scope}",
        "X-Amz-Date": now, "X-Amz-Expires": LASTS_S, "X-Amz-SignedHeaders": "host",
    }
    query = urllib.parse.urlencode(sorted(parameters.items()))
    canonical = f"{method}\n{path}\n{query}\nhost:{server.address}\n\nhost\nUNSIGNED-PAYLOAD"
    signature = f"AWS4{server.secret_key}".encode()
    for text in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"):
        signature = hmac.digest(signature, text.encode(), "sha256")
    return f"{path}?{query}&X-Amz-Signature={signature.hex()}"


def put(server, path, body=b"", **parameters):
    """Returns the headers of the answer. A bucket may be there already."""
    connection = http.client.HTTPConnection(server.address, timeout=60)
    try:
        connection.request("PUT", target(server, "PUT", path, **parameters), body)
        answer = connection.getresponse()
        if answer.status not in (200, 409):
            raise RuntimeError(f"{server.name}: PUT {path}: {answer.status} {answer.read(300)}")
        return answer.headers
    finally:
        connection.close()
