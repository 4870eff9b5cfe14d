"""Records every blob format, with encryption keys, locks and share links. `other` is the store of the tier `cloud`."""

import datetime
import random
import time
import urllib.parse
from typing import Any

import cluster
import shown
from objects import KIB, MIB, NAMED_KEY, TWO_PARTS, begin_upload, put, put_parts, text
from sites import Site, pair

COLD_TIER = """\
[backends.cold]
kind = "disk"
path = "cold"
"""
CLOUD_TIER = """\
[backends.cloud]
kind = "s3"
endpoint = "{url}"
region = "{region}"
bucket = "tier"
access_key = "{access_key}"
secret_key = {{ file = "secret" }}
allow_http = true
"""

# Encrypted bytes do not shrink in an archive, so only compressed objects are large. They have three frames.
SIZES = {"raw": 300, "compressed": 600 * KIB}
RETAINED_UNTIL = datetime.datetime(2999, 1, 1, tzinfo=datetime.UTC)
NEW_KEY_S = 11


def store(binary: str, folder: str) -> None:
    with pair(binary, folder, "formats") as (main, other):
        main.found(COLD_TIER + found_cloud(other))

        for bucket in SIZES:
            main.s3.create_bucket(Bucket=bucket)
        main.run_cli("bucket", "compression", "compressed", "--on")
        main.run_cli("encryption", "key", "create", NAMED_KEY)

        store_locks(main)
        store_links(main)
        store_in_tier(main, "cloud", "single")
        for bucket in SIZES:
            main.run_cli("bucket", "packing", bucket, "--on")
        store_in_tier(main, "cold", "packed")

        # What came before is in tables, and what follows is in the journal.
        main.run_cli("cluster", "snapshot")
        store_in_tier(main, "cloud", "packed")
        store_in_tier(main, "hot", "packed")
        store_large(main)
        store_keys(main)


def found_cloud(store: Site) -> str:
    """Starts the store of the tier `cloud`, and returns that tier's section."""
    store.found()
    store.s3.create_bucket(Bucket="tier")

    return CLOUD_TIER.format(url=store.url, region=cluster.REGION, access_key=cluster.ACCESS_KEY)


def store_in_tier(site: Site, tier: str, layout: str) -> None:
    """Each encryption, with and without compression. The deleted object leaves a gap in its pack."""
    prefix = f"{tier}/{layout}/"
    for bucket, size in SIZES.items():
        put(site, bucket, f"{prefix}deleted")
        for encryption in ("clear", "sse-s3", "sse-kms"):
            put(site, bucket, f"{prefix}{encryption}/object", size)

    # Objects with a client's key are never compressed.
    put(site, "raw", f"{prefix}sse-c/object")

    put(site, "raw", f"{prefix}clear/empty", 0)
    put(site, "raw", f"{prefix}sse-s3/empty", 0)
    put(site, "raw", f"{prefix}sse-s3/two-frames", 17 * KIB)

    for bucket in SIZES:
        site.move(bucket, prefix, tier)
        site.s3.delete_object(Bucket=bucket, Key=f"{prefix}deleted")


def store_large(site: Site) -> None:
    # A blob above 64 KiB has a file of its own. zstd stores the noise once in each frame, and gzip only once.
    noise = random.Random(0).randbytes(14 * KIB)
    frames = (noise + text(f"frame {number}", 256 * KIB - len(noise)) for number in range(5))
    site.s3.put_object(Bucket="compressed", Key="hot/single/clear/object", Body=b"".join(frames))
    put(site, "raw", "hot/single/clear/object", 65 * KIB)
    put(site, "raw", "hot/single/sse-kms/object", 65 * KIB)

    # A row has the sizes of up to 64 frames. Above that, a range needs the table in the blob.
    put(site, "compressed", "hot/long/sse-s3/object", 17 * MIB)

    for encryption in ("clear", "sse-s3"):
        put_parts(site, "compressed", f"hot/parts/{encryption}/object", TWO_PARTS)
    put_parts(site, "raw", "hot/parts/sse-c/object", [300])
    begin_upload(site, "compressed", "hot/open/sse-kms/object", TWO_PARTS)


def store_keys(site: Site) -> None:
    """Comes last, because every object is encrypted after an export."""
    default = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": NAMED_KEY}
    rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": default}]}
    site.s3.create_bucket(Bucket="encrypted")
    site.s3.put_bucket_encryption(Bucket="encrypted", ServerSideEncryptionConfiguration=rules)
    put(site, "encrypted", "by-default")

    site.run_cli("encryption", "key", "create", "deleted")
    site.run_cli("encryption", "key", "delete", "deleted")
    site.run_cli("encryption", "rotate")
    site.run_cli("encryption", "export", "keys.json")

    # A node takes up to ten seconds to use the new key.
    time.sleep(NEW_KEY_S)
    put(site, "raw", "hot/rotated")


def store_locks(site: Site) -> None:
    site.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    put(site, "locked", "held", ObjectLockLegalHoldStatus="ON")
    for mode in ("COMPLIANCE", "GOVERNANCE"):
        put(site, "locked", mode.lower(), ObjectLockMode=mode, ObjectLockRetainUntilDate=RETAINED_UNTIL)


def store_links(site: Site) -> None:
    """The cluster keeps only hashes of links, so `links.json` has them for the tests."""
    site.create_versioned("shared")
    former = site.s3.put_object(Bucket="shared", Key="folder/note", Body=b"former")
    site.s3.put_object(Bucket="shared", Key="folder/note", Body=b"current")

    targets = {
        "object": ["s3://shared/folder/note"],
        "version": ["s3://shared/folder/note", "--version-id", former["VersionId"]],
        "folder": ["s3://shared/folder/"],
        "withdrawn": ["s3://shared/folder/note"],
    }
    links = {}
    for name, target in targets.items():
        created = site.run_cli("share", "create", *target, "--valid", "3653d")
        links[name] = {"path": urllib.parse.urlsplit(created["url"]).path, **created["share"]}

    site.run_cli("share", "delete", "admin", links["withdrawn"]["id"])
    site.write_json("links.json", links)


def show(binary: str, folder: str) -> list[dict[str, Any]]:
    with pair(binary, folder, "formats") as (main, other):
        other.start()
        main.start()

        return shown.everything(main.s3) + shown.completed(main.s3)
