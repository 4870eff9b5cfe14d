"""An application that was written for MinIO. It prints the outcome of each of its requests as JSON.

Usage: minio_application.py ADDRESS SECRET PREFIX
"""

import datetime
import hashlib
import io
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import urllib3
from minio import Minio, S3Error
from minio.datatypes import PostPolicy

ORIGIN = "http://localhost:3000"
MIB = 1 << 20
HTTP = urllib3.PoolManager(timeout=60)

address, secret, prefix = sys.argv[1:]
app, reader = (Minio(address, access_key=key, secret_key=secret, secure=False) for key in ("app", "reader"))


def content(size):
    return (bytes(range(251)) * (size // 251 + 1))[:size]


def digest(client, key, bucket="uploads"):
    return hashlib.md5(client.get_object(bucket, f"{prefix}/{key}").data).hexdigest()


def put(client, key, **options):
    return client.put_object("uploads", f"{prefix}/{key}", io.BytesIO(b"hello"), 5, **options).etag


def form(key, size, trailing=None):
    policy = PostPolicy("uploads", datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1))
    policy.add_equals_condition("key", f"{prefix}/{key}")
    policy.add_content_length_range_condition(1, 4 * MIB)
    fields = {**app.presigned_post_policy(policy), "key": f"{prefix}/{key}", "file": ("name", content(size))}

    answer = HTTP.request("POST", f"http://{address}/uploads", fields={**fields, **(trailing or {})})
    return [answer.status, answer.headers.get("ETag"), outcome(lambda: digest(app, key))]


def preflight():
    asked = {"Origin": ORIGIN, "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "content-type"}
    answer = HTTP.request("OPTIONS", f"http://{address}/uploads/a", headers=asked)
    return answer.status < 300 and answer.headers.get("Access-Control-Allow-Origin") in (ORIGIN, "*")


def rclone():
    remote = {
        "TYPE": "s3",
        "PROVIDER": "Minio",
        "ENDPOINT": f"http://{address}",
        "ACCESS_KEY_ID": "app",
        "SECRET_ACCESS_KEY": secret,
    }
    variables = {f"RCLONE_CONFIG_M_{name}": value for name, value in remote.items()}

    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "copied"
        file.write_bytes(content(1000))
        command = [Path(sys.executable).parent / "rclone", "--config", os.devnull, "copy", file, f"m:uploads/{prefix}"]
        subprocess.run(command, env={"HOME": folder, **variables}, check=True, timeout=60)
    return digest(app, "copied")


def anonymous(bucket, method="GET"):
    return HTTP.request(method, f"http://{address}/{bucket}/file").status


def outcome(request):
    try:
        return request()
    except S3Error as error:
        return error.code


REQUESTS = {
    "upload": lambda: put(app, "a b", content_type="text/plain", metadata={"colour-name": "blue"}),
    "download": lambda: digest(reader, "a b"),
    "metadata": lambda: app.stat_object("uploads", f"{prefix}/a b").metadata["x-amz-meta-colour-name"],
    "upload by a reader": lambda: put(reader, "refused"),
    "missing key": lambda: digest(app, "absent"),
    "missing key for a reader": lambda: digest(reader, "absent"),
    "small form": lambda: form("small", 1000, {"submit": "Upload"}),
    "large form": lambda: form("large", 3 * MIB),
    "large form with a last field": lambda: form("followed", 3 * MIB, {"submit": "Upload"}),
    "form above its limit": lambda: form("excess", 4 * MIB + 1),
    "preflight": preflight,
    "rclone": rclone,
    "public read": lambda: anonymous("reports"),
    "public deletion": lambda: anonymous("reports", "DELETE"),
    "private read": lambda: anonymous("uploads"),
}

print(json.dumps({name: outcome(request) for name, request in REQUESTS.items()}))
