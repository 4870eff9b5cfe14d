"""Confines the checks to a new prefix and to new buckets of a store that holds other data, and removes them again."""

import contextlib

from botocore.exceptions import BotoCoreError, ClientError

from cluster import REGION
from locations import Bucket, S3Store, setting, unique_name

# This client only prepares, inspects and cleans up. The client of Vaultaire never retries.
ATTEMPTS = 5
# A deletion can uncover other entries: MinIO hides `a/b` while `a` exists.
CLEANUP_PASSES_MAX = 5


class Refusal(Exception):
    """The checks could change foreign data, or leave data behind."""


class GuardedStore(S3Store):
    """Hands out only locations that did not exist before, and remembers them for the cleanup."""

    def __init__(self, endpoint, region, bucket_name):
        super().__init__("own store", endpoint, region, ATTEMPTS)
        self.location = Bucket(self.s3, bucket_name, unique_name("backend") + "/")
        self.is_location_used = False
        self.created = []

    def check_bucket(self):
        """Refuses, with read requests only, unless all that is written below the prefix can be removed again."""
        name = self.location.name
        if self.location.sizes():
            raise Refusal(f"the new prefix {self.location.prefix} of {name} is not empty")
        # The cleanup needs the permission for this listing.
        own_uploads(self.location)

        if not self.location.is_versioned():
            return
        if own_versions(self.location):
            raise Refusal(f"the new prefix {self.location.prefix} of {name} is not empty")

        lock = setting(self.s3.get_object_lock_configuration, name).get("ObjectLockConfiguration", {})
        if lock.get("Rule"):
            raise Refusal(f"{name} has a default retention, so test data could not be deleted; use another bucket")
        if setting(self.s3.get_bucket_replication, name).get("ReplicationConfiguration", {}).get("Rules"):
            raise Refusal(f"{name} is replicated, so test data would reach other buckets; use another bucket")

    def backend_location(self):
        print(f"using s3://{self.location.name}/{self.location.prefix}", flush=True)
        self.is_location_used = True

        # Only an attempt shows whether the credentials may delete. At worst, this one empty object remains.
        self.location.write("deletion-test", b"")
        empty(self.location)
        return self.location

    def new_bucket(self, purpose):
        bucket = Bucket(self.s3, unique_name(purpose))
        # In us-east-1, CreateBucket also succeeds for an existing bucket of the same account.
        status = head_status(bucket)
        if status != 404:
            raise Refusal(f"cannot confirm that the bucket {bucket.name} does not exist: HeadBucket returned {status}")

        print(f"creating s3://{bucket.name}", flush=True)
        # The bucket is recorded first, because it can come into being although the response is lost.
        self.created.append(bucket)
        placement = {"CreateBucketConfiguration": {"LocationConstraint": self.region}}
        try:
            self.s3.create_bucket(Bucket=bucket.name, **({} if self.region in (REGION, "auto") else placement))
        except ClientError as error:
            if error.response["Error"]["Code"] != "BucketAlreadyOwnedByYou":
                if status_of(error) < 500:
                    self.created.remove(bucket)
                raise Refusal(f"cannot create a temporary bucket: {error}") from error
        return bucket

    def clean_up(self):
        """Returns a message for each location that remains."""
        problems = []
        for bucket in [*([self.location] if self.is_location_used else []), *self.created]:
            try:
                self.remove(bucket)
            except (Refusal, BotoCoreError, ClientError) as error:
                problems.append(f"delete s3://{bucket.name}/{bucket.prefix} yourself: {error}")
        return problems

    def remove(self, bucket):
        if bucket is self.location:
            empty(bucket)
        elif head_status(bucket) != 404:
            empty(bucket)
            self.s3.delete_bucket(Bucket=bucket.name)


def status_of(error):
    return error.response["ResponseMetadata"]["HTTPStatusCode"]


def head_status(bucket):
    try:
        bucket.s3.head_bucket(Bucket=bucket.name)
    except ClientError as error:
        return status_of(error)
    return 200


def below_prefix(bucket, pages, *fields):
    """The entries of a listing. The store is not trusted to have applied the prefix."""
    entries = [entry for page in pages for field in fields for entry in page.get(field, [])]
    return [entry for entry in entries if entry["Key"].startswith(bucket.prefix)]


def own_uploads(bucket):
    # MinIO takes the prefix of this listing for a whole key, so the listing has none.
    pages = bucket.s3.get_paginator("list_multipart_uploads").paginate(Bucket=bucket.name)
    uploads = [{"Key": entry["Key"], "UploadId": entry["UploadId"]} for entry in below_prefix(bucket, pages, "Uploads")]
    return [upload for upload in uploads if is_in_bucket(upload, bucket)]


def is_in_bucket(upload, bucket):
    """Without a prefix, MinIO also lists the uploads of all other buckets."""
    try:
        bucket.s3.list_parts(Bucket=bucket.name, MaxParts=1, **upload)
    except bucket.s3.exceptions.NoSuchUpload:
        return False
    return True


def own_versions(bucket):
    if not bucket.is_versioned():
        return [{"Key": entry["Key"]} for entry in below_prefix(bucket, bucket.pages("list_objects_v2"), "Contents")]

    entries = below_prefix(bucket, bucket.pages("list_object_versions"), "Versions", "DeleteMarkers")
    return [{"Key": entry["Key"], "VersionId": entry["VersionId"]} for entry in entries]


def empty(bucket):
    """Removes the incomplete uploads, versions and delete markers below the prefix."""
    for _ in range(CLEANUP_PASSES_MAX):
        uploads = own_uploads(bucket)
        versions = own_versions(bucket)
        if not uploads and not versions:
            return

        for upload in uploads:
            with contextlib.suppress(bucket.s3.exceptions.NoSuchUpload):
                bucket.s3.abort_multipart_upload(Bucket=bucket.name, **upload)
        for version in versions:
            bucket.s3.delete_object(Bucket=bucket.name, **version)
    raise Refusal("the store still lists entries that were deleted")
