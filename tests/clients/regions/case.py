"""What the cases share: two regions, their clients, and comparisons of what clients see in each."""

import concurrent.futures
import contextlib
import datetime
import os
import sys
import threading
import time
import typing

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from cluster import BUCKET, REGION
from harness import Failure, Lane, check, same
from lane_awscli import Cli
from region import World

WRITERS = 8
PATIENCE_S = 90
POLL_S = 0.3
MARK = "x-vaultaire-replicated-until"
EPOCH = datetime.datetime.fromtimestamp(0, datetime.timezone.utc)
# What may differ between the answers of two regions about one version.
OWN_FIELDS = ("ResponseMetadata", "ReplicationStatus", "Body")
# A session of boto3 makes one client at a time.
MAKING = threading.Lock()


def client(endpoint, region_name=REGION, service="s3", token=None, **config):
    """A boto3 client. It repeats no request unless `config` has `retries`, so that no error goes unnoticed."""
    with MAKING:
        return boto3.client(
            service, endpoint_url=endpoint.url, aws_access_key_id=endpoint.access_key, aws_secret_access_key=endpoint.secret_key,
            aws_session_token=token, region_name=region_name, verify=endpoint.ca_file, config=Config(**{"retries": {"total_max_attempts": 1}, **config}),
        )


class Case(World):
    """The world of one case. Each of its regions has a boto3 client as `s3`."""

    def __init__(self, folder, args):
        super().__init__(folder, args.bin)
        self.args = args

    def region(self, name, **options):
        region = super().region(name, **options)
        region.s3 = client(region.endpoint)
        return region

    def pair(self, versioned=True, **options_of_us):
        """The regions eu and us, each a remote of the other by its `line`. No bucket replicates yet."""
        eu, us = self.region("eu"), self.region("us", **options_of_us)
        eu.line, us.line = self.connect(eu, us), self.connect(us, eu)
        if versioned:
            eu.make_versioned()
            us.make_versioned()
        return eu, us

    def both_ways(self, **options_of_us):
        eu, us = self.pair(**options_of_us)
        eu.replicate(us)
        us.replicate(eu)
        return eu, us

    def one_way(self):
        eu, us = self.pair()
        eu.replicate(us)
        return eu, us

    def lane(self, region):
        """Runs client programs against a region, with no settings but its key."""
        return Lane(region.name, region.endpoint, os.path.join(self.folder, f"client-{region.name}"))

    def aws(self, region):
        return Cli(self.lane(region), os.path.join(os.path.dirname(sys.executable), "aws"))


class Version(typing.NamedTuple):
    """An entry of a list of versions. A delete marker has neither ETag nor size."""

    key: str
    id: str
    is_latest: bool
    modified_ms: int
    etag: str | None
    size_bytes: int | None


def milliseconds(moment):
    return (moment - EPOCH) // datetime.timedelta(milliseconds=1)


def versions(region, bucket=BUCKET):
    """All versions in the order of the list, and then all delete markers."""
    pages = list(region.s3.get_paginator("list_object_versions").paginate(Bucket=bucket))
    entries = [entry for kind in ("Versions", "DeleteMarkers") for page in pages for entry in page.get(kind, [])]
    return [
        Version(entry["Key"], entry["VersionId"], entry["IsLatest"], milliseconds(entry["LastModified"]), entry.get("ETag"), entry.get("Size"))
        for entry in entries
    ]


def keys(region, bucket=BUCKET):
    pages = region.s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    return [entry["Key"] for page in pages for entry in page.get("Contents", [])]


def equal(got, expected, what):
    if got == expected:
        return
    if isinstance(got, list) and isinstance(expected, list):
        first = next(((one, other) for one, other in zip(got, expected) if one != other), (got[len(expected) :][:1], expected[len(got) :][:1]))
        raise Failure(f"{what}: {len(got)} entries, expected {len(expected)}; first {first[0]}, expected {first[1]}")
    raise Failure(f"{what}: {got!r}, expected {expected!r}")


def same_lists(eu, us, written, bucket=BUCKET):
    """Checks that both regions list the same, in the same order: these pairs of key and version id, each once."""
    listed = versions(eu, bucket)
    equal(versions(us, bucket), listed, f"the versions in {us.name}, beside those in {eu.name}")
    equal(sorted((version.key, version.id) for version in listed), sorted(written), "the versions, beside what was written")
    return listed


def same_object(eu, us, key, content, bucket=BUCKET, **request):
    """Checks that both regions give these bytes and the same headers. Returns the answer of the second."""
    answers = [region.s3.get_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED", **request) for region in (eu, us)]
    for region, answer in zip((eu, us), answers):
        same(answer["Body"].read(), content, f"{key} in {region.name}")
    here, there = ({name: value for name, value in answer.items() if name not in OWN_FIELDS} for answer in answers)
    equal(there, here, f"the headers of {key} in {us.name}")
    return answers[1]


def put(region, key, content, bucket=BUCKET, **request):
    """Writes an object. Returns key and version id."""
    return key, region.s3.put_object(Bucket=bucket, Key=key, Body=content, **request).get("VersionId", "null")


def each(action, items):
    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        return list(pool.map(action, items))


def fill(region, prefix, count, bucket=BUCKET):
    """Writes small objects that say where and as what they were written. Returns their contents by key and version id."""
    names = [f"{prefix}/{number:05}" for number in range(count)]
    contents = {key: f"{key} from {region.name}".encode() for key in names}
    return {written: contents[written[0]] for written in each(lambda key: put(region, key, contents[key], bucket), names)}


def read_all(region, contents, bucket=BUCKET):
    """Reads what `fill` wrote, by version id."""

    def read(written):
        key, version_id = written
        same(region.s3.get_object(Bucket=bucket, Key=key, VersionId=version_id)["Body"].read(), contents[written], f"{key} in {region.name}")

    each(read, contents)


def status_of(region, key, bucket=BUCKET, **request):
    return region.s3.head_object(Bucket=bucket, Key=key, **request).get("ReplicationStatus")


def mark_of(region, bucket=BUCKET):
    """Until when a receiver tells its clients that it is complete, and except for how many. None while it does not."""
    header = region.s3.head_bucket(Bucket=bucket)["ResponseMetadata"]["HTTPHeaders"].get(MARK)
    if header is None:
        return None
    moment, _, left_out = header.partition("; except=")
    return milliseconds(datetime.datetime.fromisoformat(moment.replace("Z", "+00:00"))), int(left_out or 0)


def mark_beyond(region, moment_ms, bucket=BUCKET):
    """Waits until the mark has passed a moment. Returns how many versions it excepts."""
    return eventually(lambda: (mark := mark_of(region, bucket)) and mark[0] >= moment_ms and mark, f"the mark in {region.name}")[1]


def eventually(look, what):
    """Waits until a function returns something true, and returns that."""
    deadline = time.monotonic() + PATIENCE_S
    while not (found := look()):
        check(time.monotonic() < deadline, f"{what}: not within {PATIENCE_S} s")
        time.sleep(POLL_S)
    return found


@contextlib.contextmanager
def refused(code, *words):
    """The block must end with this error of S3, whose message has all of these words."""
    try:
        yield
    except ClientError as raised:
        error = raised.response["Error"]
        check(error["Code"] == code and all(word in error["Message"] for word in words), f"{error}, expected {code} with {words}")
    else:
        raise Failure(f"succeeded, expected {code} with {words}")


def rules(remote="us", bucket=BUCKET, markers="Enabled", **rule):
    """A replication configuration as S3 has it."""
    return {
        "Role": f"arn:aws:iam::000000000000:role/{remote}",
        "Rules": [
            {
                "ID": "all", "Status": "Enabled", "Priority": 1, "Filter": {"Prefix": ""}, "DeleteMarkerReplication": {"Status": markers},
                "Destination": {"Bucket": f"arn:aws:s3:::{bucket}"}, **rule,
            }
        ],
    }


def set_rules(region, configuration, bucket=BUCKET):
    region.s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=configuration)
