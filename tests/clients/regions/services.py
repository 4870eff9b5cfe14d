"""Cases about replication to S3 services that differ from each other in what they accept and report."""

import datetime
import os
import re
import time

from case import equal, eventually, fill, keys, put, refused, status_of
from cluster import BUCKET, REGION
from gateway import Gateway, error
from harness import check
from sites import joined

ENCRYPTION = "x-amz-server-side-encryption"
# An object must be this much older than a bucket's date to show that the date is not the bucket's creation.
DATE_MARGIN_S = 4


def sites(case):
    """A cluster, and a node behind a gateway that the cluster knows as the S3 service `far`."""
    here, there = case.region("here"), case.region("there")
    here.make_versioned()
    there.make_versioned()
    gateway = Gateway(case, there)
    set_remote(here, gateway)
    return here, there, gateway


def set_remote(here, gateway, *more):
    endpoint = gateway.endpoint
    key = ["--access-key", endpoint.access_key, "--secret-key-file", here.file("secret", endpoint.secret_key)]
    here.cli("remote", "set", "far", "--url", endpoint.url, "--s3-region", REGION, *key, *more)


def replicate(here):
    return here.cli("bucket", "replicate", BUCKET, "--to", "far")


def encrypt(region):
    region.cli("encryption", "export", os.path.join(region.folder, "keys.json"))


def refused_headers(case):
    """A service without encryption or tags is recognised, and gets replicas without them on request."""
    here, there, gateway = sites(case)

    def answer(request):
        is_unsupported = ENCRYPTION in request.headers or "x-amz-tagging" in request.headers
        return error(501, "NotImplemented") if is_unsupported else gateway.forward(request)

    gateway.answer = answer
    properties = replicate(here)["store"]["properties"]
    equal((properties["encryption_header"], properties["tags"]), ("no", "no"), "what the probes found")
    equal(there.s3.list_multipart_uploads(Bucket=BUCKET).get("Uploads", []), [], "the uploads of probes")
    equal(there.s3.list_object_versions(Bucket=BUCKET).get("Versions", []), [], "the versions of probes")

    encrypt(here)
    here.refuses(
        "bucket", "replicate", BUCKET, "--to", "far", saying=["--no-encryption-headers", "nothing was changed"]
    )
    put(here, "secret", b"secret", ServerSideEncryption="AES256", Tagging="a=b")
    eventually(lambda: status_of(here, "secret") == "FAILED", "a failed version")
    check("--no-encryption-headers" in here.sending()["note"], f"the status does not say what to do: {here.sending()}")

    set_remote(here, gateway, "--no-encryption-headers", "--no-tags")
    here.cli("replication", "retry", BUCKET)
    eventually(lambda: status_of(here, "secret") == "COMPLETED", "the replica")
    equal(there.s3.get_object(Bucket=BUCKET, Key="secret")["Body"].read(), b"secret", "the replica")
    equal(len(here.cli("remote", "list")["remotes"][0]["store"]["notes"]), 2, "the notes about the remote")


def default_key(case):
    """The default KMS key of a destination bucket encrypts replicas, also if that setting cannot be read."""
    here, there, gateway = sites(case)
    encrypt(here)
    encrypt(there)
    there.cli("encryption", "key", "create", "theirs")
    default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "theirs"}}
    there.s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [default]})
    replicate(here)

    def check_replica(key):
        put(here, key, b"secret", ServerSideEncryption="AES256")
        here.wait()
        head = there.s3.head_object(Bucket=BUCKET, Key=key)
        check(head.get("SSEKMSKeyId", "").endswith("theirs"), f"the encryption of {key}: {head}")

    check_replica("readable")

    gateway.answer = lambda request: (
        error(403, "AccessDenied") if "encryption" in request.query else gateway.forward(request)
    )
    # A node caches the setting.
    here.stop()
    here.start()
    check_replica("unreadable")


def changed_date(case):
    """A new CreationDate refills a bucket only if it has no replica from before that date."""
    here, there, gateway = sites(case)
    replicate(here)
    written = fill(here, "old", 40)
    here.wait()
    there.s3.delete_object(Bucket=BUCKET, Key="old/00000")

    def change_date(date):
        """Returns once the cluster has seen the date, and has sent all that follows from it."""

        def answer(request):
            status, headers, body = gateway.forward(request)
            element = f"<CreationDate>{date:%Y-%m-%dT%H:%M:%S}.000Z".encode()
            return status, headers, re.sub(rb"<CreationDate>[^<]*", element, body)

        gateway.answer = answer
        gateway.requests.clear()
        # After a pause, a write makes the cluster read the date again.
        time.sleep(DATE_MARGIN_S)
        fill(here, f"new-{date.year}", 10)
        eventually(lambda: any("list-type" in request.query for request in gateway.requests), "a search for replicas")
        here.wait()

    time.sleep(DATE_MARGIN_S)
    change_date(datetime.datetime.now(datetime.UTC))
    asked = {request.path for request in gateway.requests if "/old/" in request.path}
    check(len(asked) < len(written) / 4, f"{len(asked)} of {len(written)} objects were asked for again")
    check("old/00000" not in keys(there), "an object that had expired there was sent again")

    change_date(datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC))
    eventually(lambda: "old/00000" in keys(there), "a refill")


def rule_before_contact(case):
    """Another site's objects are queued for a service from the moment of the rule, before any request reaches it."""
    eu, us = joined(case, "eu", "us")
    there = case.region("there")
    there.make_versioned()
    set_remote(eu, Gateway(case, there))
    eu.cli("remote", "pause", "far")
    replicate(eu)

    put(us, "ledger", b"x")
    eventually(lambda: keys(eu) == ["ledger"], "the replica at the other site")
    eu.cli("remote", "resume", "far")

    eventually(lambda: keys(there) == ["ledger"], "the replica at the service")


def rule_at_one_site(case):
    """A site's rule for a service also sends the changes of another site's objects, and no client can delete it."""
    eu, us = joined(case, "eu", "us")
    there = case.region("there")
    there.make_versioned()
    set_remote(eu, Gateway(case, there))
    replicate(eu)

    put(us, "ledger", b"x")
    eventually(lambda: keys(there) == ["ledger"], "the replica at the service")

    tags = [{"Key": "audited", "Value": "yes"}]
    us.s3.put_object_tagging(Bucket=BUCKET, Key="ledger", Tagging={"TagSet": tags})
    eventually(lambda: there.s3.get_object_tagging(Bucket=BUCKET, Key="ledger")["TagSet"] == tags, "its new tags")

    with refused("AccessDenied", "only an operator"):
        eu.s3.delete_bucket_replication(Bucket=BUCKET)
