"""Cases about writes to a shared bucket."""

import base64
import datetime
import hashlib
import os
import socket
import zlib

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import stores
from case import equal, refused
from cluster import BUCKET, REGION
from harness import check, same
from stores import HERE, THERE

MIB = 1 << 20
DESCRIPTION = {"ContentType": "text/x-test", "ContentEncoding": "gzip", "Metadata": {"of": "a test"}}


def read(s3, bucket, key, **request):
    return s3.get_object(Bucket=bucket, Key=key, **request)["Body"].read()


def described(s3, bucket, key):
    head = s3.head_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED")
    tags = s3.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]
    return {name: value for name, value in head.items() if name not in ("ResponseMetadata", "LastModified", "VersionId")}, tags


def damaged(endpoint, headers, body, length=None):
    """Sends a PUT whose body is not what its headers say. Returns the status, or None if the line was just closed."""
    length = length or len(body)
    request = AWSRequest("PUT", f"{endpoint.url}/{HERE}/kept", {"host": endpoint.host, "content-length": str(length), **headers})
    SigV4Auth(Credentials(endpoint.access_key, endpoint.secret_key), "s3", REGION).add_auth(request)
    head = "\r\n".join([f"PUT /{HERE}/kept HTTP/1.1", *(f"{name}: {value}" for name, value in request.headers.items()), "", ""])
    host, port = endpoint.host.split(":")
    with socket.create_connection((host, int(port)), stores.ANSWER_MAX_S) as line:
        line.sendall(head.encode() + body)
        if len(body) < length:
            line.shutdown(socket.SHUT_WR)
        answer = line.recv(4096)
    return int(answer.split()[1]) if answer else None


def uploads(case):
    """What is written through a cluster is what a direct write makes, and a damaged body replaces nothing."""
    store = stores.node(case, tls=True)
    here = stores.front(case, store.endpoint, tls=True)
    # Over TLS, boto3 sends its checksum in a trailer.
    for size, algorithm in ((0, "CRC32"), (1, "SHA256"), (MIB, "SHA1"), (3 * MIB + 5, "CRC32")):
        body = os.urandom(size)
        for s3, bucket, key in ((here.s3, HERE, "through"), (store.s3, THERE, "direct")):
            s3.put_object(Bucket=bucket, Key=key, Body=body, ChecksumAlgorithm=algorithm, Tagging="a=b", **DESCRIPTION)
        same(read(store.s3, THERE, "through"), body, f"{size} bytes")
        equal(described(store.s3, THERE, "through"), described(store.s3, THERE, "direct"), f"the object of {size} bytes")
    with refused("PreconditionFailed"):
        here.s3.put_object(Bucket=HERE, Key="direct", Body=bytes(2 * MIB), IfNoneMatch="*")
    large = here.file("large", "0123456789" * 2 * MIB)
    for region, bucket, key in ((here, HERE, "parts"), (store, THERE, "direct-parts")):
        case.aws(region).s3("cp", large, f"s3://{bucket}/{key}")
    equal(described(here.s3, HERE, "parts"), described(store.s3, THERE, "direct-parts"), "an object in parts")
    upload = {"Bucket": HERE, "Key": "a b", "UploadId": here.s3.create_multipart_upload(Bucket=HERE, Key="a b")["UploadId"]}
    part = {"PartNumber": 1, "ETag": here.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
    done = here.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    equal((done["Bucket"], done["Location"]), (HERE, f"{here.endpoint.url}/{HERE}/a%20b"), "where the object is")
    secret = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    here.s3.put_object(Bucket=HERE, Key="sealed", Body=b"x", **secret)
    equal(read(store.s3, THERE, "sealed", **secret), b"x", "what a client's key encrypts")
    locks(here, store)
    damage(case.region("plain"), store)


def locks(here, store):
    store.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    here.cli(*stores.adopt_line(here, store.endpoint, "--mode", "shared", bucket="locked", name="locked"))
    version = {"Bucket": "locked", "Key": "k", "VersionId": here.s3.put_object(Bucket="locked", Key="k", Body=b"x")["VersionId"]}
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": datetime.datetime(2099, 1, 1, tzinfo=datetime.timezone.utc)}
    here.s3.put_object_retention(**version, Retention=retention)
    here.s3.put_object_tagging(**version, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    equal((store.s3.get_object_retention(**version)["Retention"], store.s3.get_object(**version)["TagCount"]), (retention, 1), "the version there")
    with refused("AccessDenied", "object lock"):
        here.s3.delete_object(**version)
    here.s3.delete_object(**version, BypassGovernanceRetention=True)
    check("Versions" not in store.s3.list_object_versions(Bucket="locked"), "the version is still there")


def damage(here, store):
    here.cli(*stores.adopt_line(here, store.endpoint, "--mode", "shared"))
    here.s3.put_object(Bucket=HERE, Key="kept", Body=b"good")
    other_crc = base64.b64encode(zlib.crc32(b"other").to_bytes(4)).decode()
    unsigned = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
    for body in (b"", b"bad", bytes(2 * MIB)):
        chunks = (b"%x\r\n%s\r\n" % (len(body), body) if body else b"") + b"0\r\n"
        trailed = {
            "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "content-encoding": "aws-chunked", "x-amz-trailer": "x-amz-checksum-crc32",
            "x-amz-decoded-content-length": str(len(body)),
        }
        for what, *request in (
            ("another SHA-256", {"x-amz-content-sha256": hashlib.sha256(b"other").hexdigest()}, body),
            ("another checksum", {**unsigned, "x-amz-checksum-crc32": other_crc}, body),
            ("another trailer", trailed, chunks + f"x-amz-checksum-crc32:{other_crc}\r\n\r\n".encode()),
            ("no trailer", trailed, chunks + b"\r\n"),
            ("a cut", unsigned, body, len(body) + 1),
        ):
            status = damaged(here.endpoint, *request)
            check(status == 400 or status is None and what == "a cut", f"{len(body)} bytes with {what}: {status}")
            equal(read(store.s3, THERE, "kept"), b"good", f"the object after {len(body)} bytes with {what}")


def copies(case):
    """Objects are copied inside a store, between stores, and to and from the cluster's own buckets."""
    store, far = stores.node(case), stores.moto(case)
    witness = stores.Witness(case, store)
    here = stores.front(case, witness.endpoint)
    store.s3.create_bucket(Bucket="second")
    here.cli(*stores.adopt_line(here, witness.endpoint, "--mode", "shared", bucket="second", name="beside"))
    here.cli(*stores.adopt_line(here, far.endpoint, "--mode", "shared", name="far"))
    s3, body, key = here.s3, os.urandom(100_000), "a b+ü?"
    etag = s3.put_object(Bucket=HERE, Key=key, Body=body, Tagging="a=b%20c", **DESCRIPTION)["ETag"]
    witness.seen.clear()
    for source, target in ((HERE, "beside"), ("beside", "far"), ("far", BUCKET), (BUCKET, HERE)):
        named = {"CopySource": {"Bucket": source, "Key": key}}
        equal(s3.copy_object(Bucket=target, Key=key, **named)["CopyObjectResult"]["ETag"], etag, f"the copy to {target}")
        if target == "beside":
            equal([(request[0], request[4]) for request in witness.seen], [("PUT", b"")], "what a copy inside the store sends")
        same(read(s3, target, key), body, f"the copy in {target}")
        head, tags = described(s3, target, key)
        equal(({name: head[name] for name in DESCRIPTION}, tags), (DESCRIPTION, [{"Key": "a", "Value": "b c"}]), f"the copy in {target}")
        s3.copy_object(Bucket=target, Key="new", MetadataDirective="REPLACE", Metadata={"other": "1"}, TaggingDirective="REPLACE", **named)
        head, tags = described(s3, target, "new")
        equal((head["Metadata"], tags), ({"other": "1"}, []), f"the replaced description in {target}")
        upload = {"Bucket": target, "Key": "part", "UploadId": s3.create_multipart_upload(Bucket=target, Key="part")["UploadId"]}
        part = s3.upload_part_copy(**upload, PartNumber=1, CopySourceRange="bytes=10-19", **named)["CopyPartResult"]
        with refused("InvalidArgument"):
            s3.upload_part_copy(**upload, PartNumber=2, CopySourceRange="bytes=10-100000", **named)
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
        equal(read(s3, target, "part"), body[10:20], f"a part in {target}")
        for condition in ({"CopySourceIfMatch": '"0"'}, {"CopySourceIfNoneMatch": etag}):
            with refused("PreconditionFailed"):
                s3.copy_object(Bucket=target, Key="never", **named, **condition)
        with refused("NoSuchKey"):
            s3.copy_object(Bucket=target, Key="never", CopySource=f"{source}/missing")
