"""Cases about keys that clients ask for by name."""

import contextlib
import glob
import json
import os
import shutil
import subprocess

from case import client, equal, eventually, put, refused
from cluster import BUCKET, free_port
from harness import MIB, Failure, check, payload, same
from objects import put_parts
from sessions import allowing, set_role, using

PLAIN = b"the quick brown fox " * 5000
ROOT_TOKEN = "root-of-a-test"


def under(key_id):
    return {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key_id}


def read(region, key, **request):
    answer = region.s3.get_object(Bucket=BUCKET, Key=key, **request)
    return answer.get("SSEKMSKeyId"), answer["Body"].read()


def opened_without_cluster(region):
    """The one object of a region, from its file on the disk and an export."""
    files = [path for path in glob.glob(os.path.join(region.folder, "disk-1", "**"), recursive=True) if os.path.isfile(path)]
    (blob,) = [path for path in files if os.path.getsize(path) >= len(PLAIN)]
    with open(blob, "rb") as file:
        check(b"quick brown" not in file.read(), "the disk has the plain text")
    export, plain = (os.path.join(region.folder, name) for name in ("keys.json", "plain"))
    region.cli("encryption", "export", export)
    region.cli("encryption", "open", blob, "--keys", export, "--output", plain)
    with open(plain, "rb") as file:
        return file.read()


def named_keys(case):
    """A key of the cluster encrypts what names it, is in an export, and cannot be deleted while in use."""
    here = case.region("here")
    with refused("KMS.NotFoundException", "encryption key create"):
        put(here, "a", PLAIN, **under("pay"))
    here.cli("encryption", "key", "create", "pay")
    here.refuses("encryption", "key", "create", "pay", saying=["exists"])
    arn = "arn:aws:kms:us-east-1:123456789012:key/pay"
    put(here, "a", PLAIN, **under(arn))
    equal(read(here, "a", Range="bytes=4-8"), (arn, b"quick"), "a range")
    same(opened_without_cluster(here), PLAIN, "the object, opened with an export")
    parts = [payload(5 * MIB, 1), payload(1000, 2)]
    default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "alias/pay"}, "BucketKeyEnabled": True}
    here.s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [default]})
    put_parts(here, "parts", parts)
    check(read(here, "parts") == ("alias/pay", b"".join(parts)), "the bucket's key does not encrypt an upload")
    upload = here.s3.create_multipart_upload(Bucket=BUCKET, Key="open")["UploadId"]
    here.s3.copy_object(Bucket=BUCKET, Key="a", CopySource=f"{BUCKET}/a", ServerSideEncryption="AES256")
    for words, end_use in (
        (["an upload to", "open"], lambda: here.s3.abort_multipart_upload(Bucket=BUCKET, Key="open", UploadId=upload)),
        (["a version of", "parts"], lambda: here.s3.delete_object(Bucket=BUCKET, Key="parts")),
        (["PutBucketEncryption"], lambda: here.s3.delete_bucket_encryption(Bucket=BUCKET)),
    ):
        here.refuses("encryption", "key", "delete", "pay", saying=words)
        end_use()
    here.cli("encryption", "key", "delete", "pay")
    equal(here.cli("encryption", "key", "list")["keys"], [], "the keys")
    check(read(here, "a") == (None, PLAIN), "the copy under the cluster's key is wrong")


def restored_keys(case):
    """A backup brings back the keys and roles that it has, and an export those keys that were made after it."""
    here = case.region("here")
    node, sealed = here.nodes[0], ("--passphrase-file", here.file("passphrase", "correct horse battery staple"))
    backup, export = (os.path.join(here.folder, name) for name in ("backup", "keys.json"))
    here.cli("encryption", "key", "create", "early")
    put(here, "a", PLAIN, **under("early"))
    role = set_role(here, "etl", allowing("s3:GetObject", "*"))
    here.cli("backup", "create", backup, *sealed)
    here.cli("encryption", "key", "create", "late")
    here.cli("encryption", "export", export)
    here.kill()
    shutil.rmtree(here.data_dir)
    node.run("cluster", "restore", backup, "--config", node.config, *sealed)
    here.start()
    session = client(here.endpoint, service="sts").assume_role(RoleArn=role, RoleSessionName="job")
    same(using(session, here.endpoint.url).get_object(Bucket=BUCKET, Key="a")["Body"].read(), PLAIN, "the object")
    equal([len(here.cli("encryption", "import", export)["added"]) for _ in range(2)], [1, 0], "how many keys two imports add")
    put(here, "b", PLAIN, **under("late"))


class Vault:
    """A server for development, with a transit engine and its key `pay`."""

    def __init__(self, case, region):
        # Vault also listens on the next port, so both must be reserved.
        port = free_port()
        while (following := free_port()) != port + 1:
            port = following
        address = f"127.0.0.1:{port}"
        self.url, self.fetch = f"http://{address}/v1", region.endpoint.fetch
        line = ["server", "-dev", "-dev-no-store-token", f"-dev-root-token-id={ROOT_TOKEN}", f"-dev-listen-address={address}"]
        with open(os.path.join(case.folder, "vault.log"), "wb") as log:
            process = subprocess.Popen([os.path.join(case.args.programs, "vault"), *line], env={"HOME": case.folder}, stdout=log, stderr=log)
        case.callback(process.wait)
        case.callback(process.kill)
        self.process = process
        eventually(self.is_mounted, "Vault")
        self.post("transit/keys/pay")
        self.post("sys/policies/acl/s3", policy="".join(f'path "transit/{action}/pay" {{ capabilities = ["update"] }}\n' for action in ("encrypt", "decrypt")))

    def is_mounted(self):
        with contextlib.suppress(Failure):
            self.post("sys/mounts/transit", type="transit")
            return True
        return False

    def post(self, path, **values):
        status, body, _ = self.fetch(f"{self.url}/{path}", "POST", json.dumps(values).encode(), {"X-Vault-Token": ROOT_TOKEN})
        check(status < 300, f"Vault answers {status} to {path}: {body}")
        return json.loads(body or "{}")

    def token(self):
        return self.post("auth/token/create", policies=["s3"])["auth"]["client_token"]


def vault(case):
    """A key in Vault opens objects only while Vault lets it, also after a rotation there. Other objects never wait for Vault."""
    here = case.region("here")
    server = Vault(case, here)

    def way(token):
        return "--vault-url", f"{server.url}/transit", "--vault-token-file", here.file("vault-token", token + "\n")

    def restart():
        here.stop()
        here.start()

    here.refuses("encryption", "key", "create", "pay", *way("wrong"), saying=["403", "Nothing was changed"])
    token = server.token()
    here.cli("encryption", "key", "create", "pay", *way(token))
    put(here, "a", PLAIN, **under("pay"))
    put(here, "other", b"x")
    same(opened_without_cluster(here), PLAIN, "the object, opened with an export and Vault")
    server.post("transit/keys/pay/rotate")
    server.post("auth/token/revoke", token=token)
    restart()
    for action in (lambda: read(here, "a"), lambda: put(here, "b", PLAIN, **under("pay"))):
        with refused("KMS.DisabledException"):
            action()
    here.cli("verify")
    here.refuses("encryption", "key", "set-manager", "pay", *way(token), saying=["403"])
    here.cli("encryption", "key", "set-manager", "pay", *way(server.token()))
    restart()
    check(read(here, "a") == ("pay", PLAIN), "the object is wrong with the new token")
    server.process.kill()
    restart()
    with refused("ServiceUnavailable"):
        read(here, "a")
    equal(read(here, "other")[1], b"x", "an object without that key")
