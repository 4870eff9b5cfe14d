"""The rows and columns of the matrix. A new encoding or journey is one more line here."""

import dataclasses
import random

from harness import MIB, check, same
from stores import HERE as MIGRATED

SINGLE = "single"
PACKED = "packed"
PART_BYTES = 5 * MIB
CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
SETTINGS = (
    "ServerSideEncryption",
    "SSEKMSKeyId",
    "ObjectLockMode",
    "ObjectLockRetainUntilDate",
    "ObjectLockLegalHoldStatus",
    "ETag",
)


@dataclasses.dataclass
class Encoding:
    name: str
    size_bytes: int = 200_000
    request: dict = dataclasses.field(default_factory=dict)
    is_text: bool = False
    # Whether an object can be made again from its blobs alone.
    is_salvageable: bool = True


@dataclasses.dataclass
class Journey:
    name: str
    bucket: str = SINGLE
    tiers: tuple = ()


# The buckets SINGLE and PACKED compress, keep versions, and lock every object by default.
ENCODINGS = [
    Encoding("plain"),
    Encoding("small", 3000),
    Encoding("multipart", PART_BYTES + 100_000),
    Encoding("legal-hold", 3000, {"ObjectLockLegalHoldStatus": "ON"}),
    Encoding("compressed", 600_000, is_text=True),
    Encoding("cluster-key", 3000, {"ServerSideEncryption": "AES256"}),
    Encoding("named-key", request={"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "local"}),
    Encoding("vault-key", request={"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "pay"}, is_text=True),
    Encoding("customer-key", request=CUSTOMER_KEY, is_salvageable=False),
]

JOURNEYS = [
    Journey("disk"),
    Journey("copied"),
    Journey("repaired"),
    Journey("pack", PACKED, ("cold",)),
    Journey("cloud", SINGLE, ("cloud",)),
    Journey("cloud-and-back", SINGLE, ("cloud", "cold")),
    Journey("cloud-pack", PACKED, ("cloud",)),
    Journey("archive", SINGLE, ("deep",)),
    Journey("archive-pack", PACKED, ("deep",)),
    Journey("migrated", MIGRATED),
]


class Cell:
    """One object of the matrix."""

    def __init__(self, prefix, journey, encoding):
        self.journey = journey
        self.encoding = encoding
        self.key = f"{prefix}/{journey.name}/{encoding.name}"
        self.url = f"s3://{journey.bucket}/{self.key}"
        self.name = {"Bucket": journey.bucket, "Key": self.key}
        self.secret = CUSTOMER_KEY if encoding.request == CUSTOMER_KEY else {}
        self.settings = None

        noise = random.Random(self.key).randbytes(encoding.size_bytes)
        self.content = noise.hex().encode()[: len(noise)] if encoding.is_text else noise

    def write(self, s3):
        if len(self.content) > PART_BYTES:
            self.write_parts(s3)
        elif self.journey.name == "copied":
            source = {**self.name, "Key": f"{self.key}.source"}
            secret = {f"CopySource{name}": value for name, value in self.secret.items()}
            s3.put_object(**source, Body=self.content, **self.encoding.request)
            s3.copy_object(**self.name, CopySource=source, **secret, **self.encoding.request)
        else:
            s3.put_object(**self.name, Body=self.content, **self.encoding.request)

        self.settings = settings(s3.head_object(**self.name, **self.secret))

    def write_parts(self, s3):
        upload = {**self.name, "UploadId": s3.create_multipart_upload(**self.name)["UploadId"]}
        parts = []
        for number, part in enumerate((self.content[:PART_BYTES], self.content[PART_BYTES:]), 1):
            parts.append({"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"]})
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    def check_identical(self, s3):
        """The range comes first, so that no full read has reported a corrupt copy before it."""
        answer = s3.get_object(**self.name, **self.secret, Range=f"bytes=1-{len(self.content) - 2}")
        same(answer["Body"].read(), self.content[1:-1], f"a range of {self.url}")

        answer = s3.get_object(**self.name, **self.secret)
        same(answer["Body"].read(), self.content, self.url)
        check(settings(answer) == self.settings, f"{self.url} has {settings(answer)}, and had {self.settings}")

    def accept_salvaged_etag(self, s3):
        """Salvage writes the object again, and each write under a named key has its own ETag."""
        if "SSEKMSKeyId" in self.encoding.request:
            self.settings["ETag"] = s3.head_object(**self.name)["ETag"]


def settings(answer):
    return {name: answer.get(name) for name in SETTINGS}


def cells(prefix, journey):
    """The source of a migration has none of the keys."""
    return [Cell(prefix, journey, one) for one in ENCODINGS if not (one.request and journey.bucket == MIGRATED)]
