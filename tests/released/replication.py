"""Records two regions that replicate a bucket to each other, each with versions that wait to be sent."""

from typing import Any

import cluster
import shown
from objects import KIB, NAMED_KEY, TWO_PARTS, put, put_parts
from sites import Site, pair

BUCKET = "photos"
# Its only version cannot be sent, because the other region blocks SSE-C.
PARKED = "parked"


def store(binary: str, folder: str) -> None:
    with pair(binary, folder, "regions") as (main, other):
        for site in (main, other):
            site.found()
            site.create_versioned(BUCKET)
            site.create_versioned(PARKED)
            site.run_cli("bucket", "compression", BUCKET, "--on")
            site.run_cli("encryption", "key", "create", NAMED_KEY)

        link(main, other)
        link(other, main)
        park(main, other)
        write(main, "sent")
        put(other, BUCKET, "sent/from-other")
        wait(main, other)

        # Each region writes while the other one is down.
        other.kill()
        write(main, "waiting")
        main.run_cli("cluster", "snapshot")
        put_parts(main, BUCKET, "waiting/parts", TWO_PARTS)
        put(main, BUCKET, "waiting/conflict", 100)
        tags = {"TagSet": [{"Key": "changed", "Value": "later"}]}
        main.s3.put_object_tagging(Bucket=BUCKET, Key="sent/small", Tagging=tags)
        main.kill()

        other.start()
        put(other, BUCKET, "waiting/conflict", 200)


def link(sender: Site, receiver: Site) -> None:
    token = sender.folder / "token"
    token.write_text(receiver.run_cli("remote", "token", sender.folder.name)["token"])
    sender.run_cli("remote", "set", receiver.folder.name, "--url", receiver.url, "--token-file", token.name)
    token.unlink()

    sender.run_cli("bucket", "replicate", BUCKET, "--to", receiver.folder.name)


def park(site: Site, receiver: Site) -> None:
    rules = {"Rules": [{"BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}]}
    receiver.s3.put_bucket_encryption(Bucket=PARKED, ServerSideEncryptionConfiguration=rules)

    site.run_cli("bucket", "replicate", PARKED, "--to", "other")
    put(site, PARKED, "sse-c/object")
    cluster.wait_until(lambda: site.run_cli("replication", "status", PARKED)["links"][0]["parked"], "a parked version")


def write(site: Site, prefix: str) -> None:
    put(site, BUCKET, f"{prefix}/small", Tagging="a=b", Metadata={"note": "two words"}, ChecksumAlgorithm="SHA256")
    for encryption in ("clear", "sse-s3", "sse-kms"):
        put(site, BUCKET, f"{prefix}/{encryption}/object", 300 * KIB)

    put(site, BUCKET, f"{prefix}/deleted")
    site.s3.delete_object(Bucket=BUCKET, Key=f"{prefix}/deleted")


def wait(*sites: Site) -> None:
    for site in sites:
        site.run_cli("replication", "wait", BUCKET, "--timeout", "1m")


def show(binary: str, folder: str) -> list[dict[str, Any]]:
    """Both regions, after everything has arrived."""
    with pair(binary, folder, "regions") as (main, other):
        main.start()
        other.start()
        wait(main, other)

        return shown.everything(main.s3) + shown.everything(other.s3)
