"""Objects for recordings: bytes that take little space in an archive, and the ways to upload them."""

from typing import Any

import shown
from sites import Site

KIB = 1 << 10
MIB = 1 << 20
LINE_BYTES = 8 * KIB

# The first part has the least size that S3 allows.
TWO_PARTS = [5 * MIB, 77]

NAMED_KEY = "payroll"
ENCRYPTIONS = {
    "sse-s3": {"ServerSideEncryption": "AES256"},
    "sse-kms": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": NAMED_KEY},
    "sse-c": shown.CUSTOMER_KEY,
}


def text(name: str, size: int) -> bytes:
    """Each line states its offset, so that bytes from a wrong frame or object differ."""
    lines = (f"{name} at {offset}".ljust(LINE_BYTES) for offset in range(0, size, LINE_BYTES))
    return "".join(lines).encode()[:size]


def encryption(key: str) -> dict[str, str]:
    """A folder in the key selects the encryption."""
    return next((ENCRYPTIONS[folder] for folder in key.split("/") if folder in ENCRYPTIONS), {})


def put(site: Site, bucket: str, key: str, size: int = 300, **settings: object) -> dict[str, Any]:
    return site.s3.put_object(Bucket=bucket, Key=key, Body=text(key, size), **encryption(key), **settings)


def begin_upload(site: Site, bucket: str, key: str, sizes: list[int], **checksum: str) -> dict[str, Any]:
    """Uploads parts of these sizes, and returns the arguments that complete the upload."""
    created = site.s3.create_multipart_upload(Bucket=bucket, Key=key, **encryption(key), **checksum)
    upload = {"Bucket": bucket, "Key": key, "UploadId": created["UploadId"], **shown.customer_key(key)}

    algorithm = checksum.get("ChecksumAlgorithm")
    part_settings = {"ChecksumAlgorithm": algorithm} if algorithm else {}
    fields = ["ETag", f"Checksum{algorithm}"] if algorithm else ["ETag"]

    parts = []
    for number, size in enumerate(sizes, start=1):
        body = text(f"part {number} of {key}", size)
        answer = site.s3.upload_part(**upload, PartNumber=number, Body=body, **part_settings)
        parts.append({"PartNumber": number, **{field: answer[field] for field in fields}})

    return {**upload, "MultipartUpload": {"Parts": parts}}


def put_parts(site: Site, bucket: str, key: str, sizes: list[int], **checksum: str) -> None:
    site.s3.complete_multipart_upload(**begin_upload(site, bucket, key, sizes, **checksum))
