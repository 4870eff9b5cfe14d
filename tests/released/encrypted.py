"""Records objects and incomplete uploads with each encryption and checksum, for the ETags that clients have kept."""

import json
from typing import Any

import shown
from objects import ENCRYPTIONS, NAMED_KEY, TWO_PARTS, begin_upload, put, put_parts
from sites import Site, single

CHECKSUMS = {
    "default": {},
    "sha256": {"ChecksumAlgorithm": "SHA256"},
    "crc32": {"ChecksumAlgorithm": "CRC32", "ChecksumType": "FULL_OBJECT"},
}

# An encrypted part of 5 MiB is small only if it was compressed, which a part with a client's key never is.
ONE_PART = [300]
COMPRESSIBLE = ("sse-s3", "sse-kms")


def store(binary: str, folder: str) -> None:
    with single(binary, folder) as main:
        main.found()
        main.run_cli("encryption", "key", "create", NAMED_KEY)
        main.s3.create_bucket(Bucket="raw")
        main.s3.create_bucket(Bucket="compressed")
        main.run_cli("bucket", "compression", "compressed", "--on")

        uploads = []
        for encryption in ENCRYPTIONS:
            store_objects(main, encryption)
            uploads += store_parts(main, "raw", encryption, ONE_PART)

        # What came before is in tables, and what follows is in the journal.
        main.run_cli("cluster", "snapshot")
        for encryption in COMPRESSIBLE:
            uploads += store_parts(main, "compressed", encryption, TWO_PARTS)
        main.write_json("uploads.json", uploads)

        # The tests replace the first part of these, and keep the second.
        unfinished = [begin_upload(main, "raw", f"{name}/unfinished", [100, 200]) for name in ENCRYPTIONS]
        main.write_json("unfinished.json", unfinished)


def store_objects(site: Site, encryption: str) -> None:
    put(site, "raw", f"{encryption}/single/empty", 0)
    for algorithm in ("CRC32", "SHA1", "SHA256"):
        put(site, "raw", f"{encryption}/single/{algorithm.lower()}", ChecksumAlgorithm=algorithm)


def store_parts(site: Site, bucket: str, encryption: str, sizes: list[int]) -> list[dict[str, Any]]:
    """A complete and an incomplete upload with each checksum. Returns the arguments that complete the latter."""
    uploads = []
    for name, checksum in CHECKSUMS.items():
        put_parts(site, bucket, f"{encryption}/parts/{name}", sizes, **checksum)
        uploads.append(begin_upload(site, bucket, f"{encryption}/open/{name}", sizes, **checksum))

    return uploads


def show(binary: str, folder: str) -> list[dict[str, Any]]:
    """Before and after the uploads are completed with the ETags that UploadPart returned."""
    with single(binary, folder) as main:
        main.start()
        before = shown.everything(main.s3)

        uploads = json.loads((main.folder / "uploads.json").read_text())
        etags = [main.s3.complete_multipart_upload(**upload)["ETag"] for upload in uploads]
        after = shown.everything(main.s3)

        return before + [completed(after, upload, etag) for upload, etag in zip(uploads, etags, strict=True)]


def completed(values: list[dict[str, Any]], upload: dict[str, Any], etag: str) -> dict[str, Any]:
    """The object of an upload with the ETag that its completion returned, and without the time of that."""
    found = next(value for value in values if (value["bucket"], value.get("key")) == (upload["Bucket"], upload["Key"]))
    del found["modified"]
    headers = {name: text for name, text in found["headers"].items() if name not in shown.OF_THE_WRITE}

    return {**found, "headers": headers, "completed": etag}
