"""What the cases about owned buckets share: objects of all kinds, all that a client can tell of them, and the commands."""

import hashlib
import json
import random

import stores
from case import client, each, eventually, keys
from harness import Failure
from stores import HERE, THERE

DEED = ".vaultaire/origin.json"
PART_BYTES = 5 << 20
ODD_KEYS = ["a//b", "a/", "a b+c&d=%41?", "ü/日本", "k" * 1024]
HEADERS = {"ContentType": "text/x-odd", "CacheControl": "max-age=7", "ContentDisposition": "attachment", "Metadata": {"camera": "one two"}}
SHORT_DRAIN = "VAULTAIRE_GC_DRAIN=1s"


def upload(s3, bucket, key, sizes, **request):
    place, sums = {"Bucket": bucket, "Key": key}, {name: request[name] for name in request.keys() & {"ChecksumAlgorithm"}}
    place["UploadId"] = s3.create_multipart_upload(**place, **request)["UploadId"]
    parts = [{"PartNumber": number, **s3.upload_part(**place, **sums, PartNumber=number, Body=random.randbytes(size))} for number, size in enumerate(sizes, 1)]
    named = ["PartNumber", "ETag", *(f"Checksum{name}" for name in sums.values())]
    s3.complete_multipart_upload(**place, MultipartUpload={"Parts": [{name: part[name] for name in named if name in part} for part in parts]})


def fill_kinds(s3, bucket, prefix=""):
    """An object of each kind that is carried in a way of its own."""
    for key in ODD_KEYS:
        s3.put_object(Bucket=bucket, Key=(prefix + key)[:1024], Body=key.encode())
    s3.put_object(Bucket=bucket, Key=f"{prefix}empty")
    s3.put_object(Bucket=bucket, Key=f"{prefix}cold", Body=b"cold", StorageClass="STANDARD_IA")
    s3.put_object(Bucket=bucket, Key=f"{prefix}described", Body=random.randbytes(300_000), Tagging="a=b&c=d%20e", ChecksumAlgorithm="SHA256", **HEADERS)
    upload(s3, bucket, f"{prefix}one-part", [9])
    upload(s3, bucket, f"{prefix}parts", [PART_BYTES + 1, 77], Tagging="in=parts", ChecksumAlgorithm="CRC32", **HEADERS)


def fill_small(s3, bucket, names):
    each(lambda key: s3.put_object(Bucket=bucket, Key=key, Body=key.encode()), names)
    return {key: key.encode() for key in names}


def bodies(region, bucket):
    return dict(each(lambda key: (key, region.s3.get_object(Bucket=bucket, Key=key)["Body"].read()), set(keys(region, bucket)) - {DEED}))


def portraits(s3, bucket, without=()):
    """All that lists and GETs tell of each object."""

    def portrait(entry):
        answer = s3.get_object(Bucket=bucket, Key=entry["Key"], ChecksumMode="ENABLED")
        told = {name: answer.get(name) for name in ("ETag", "LastModified", "StorageClass", "ChecksumCRC32", "ChecksumSHA256", *HEADERS)}
        told |= {"Listed": [entry[name] for name in ("Key", "ETag", "Size")], "ListedClass": entry["StorageClass"], "Tags": entry["Tags"]}
        return {name: value for name, value in told.items() if name not in without} | {"Body": hashlib.sha256(answer["Body"].read()).hexdigest()}

    return each(portrait, [entry for entry in stores.contents(s3, bucket) if entry["Key"] != DEED])


def status(here):
    """Empty while the cluster cannot tell, and once the bucket is an ordinary one."""
    return next(iter(json.loads(here.attempt("adopt", "status").stdout or "{}").get("buckets", [])), {})


def until(here, holds, what):
    try:
        return eventually(lambda: holds(status(here)), what)
    except Failure as failure:
        raise Failure(f"{failure}: {status(here)}") from None


def until_custody(here, **expected):
    until(here, lambda told: expected.items() <= (told.get("custody") or {}).items(), str(expected))


def until_problem(here, *words):
    until(here, lambda told: any(all(word in problem for word in words) for problem in told.get("problems", [])), f"a problem with {words}")


def front(case, endpoint, **options):
    """A cluster that shares the bucket. Its client repeats a request after a 503, as all do by default."""
    here = stores.front(case, endpoint, variables=[SHORT_DRAIN], **options)
    here.s3 = client(here.endpoint, retries={"total_max_attempts": 8, "mode": "standard"})
    return here


def own(here, *more):
    here.cli("adopt", HERE, "--mode", "own", *more)
    until_custody(here, stage="owned", audit=None)
    return here


def move_line(prefix=""):
    return ["tier", "move", f"s3://{HERE}/{prefix}", "--prefix", "--to", "hot", "--wait"]


def go_home(here):
    here.cli("adopt", HERE, "--mode", "shared")
    until(here, lambda told: told.get("mode") == "shared", "the way home")


def until_emptied(store):
    eventually(lambda: keys(store, THERE) == [DEED], "an empty store")
