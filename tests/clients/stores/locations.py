"""Direct access to a store with its own SDK, to prepare data and to check what Vaultaire did there."""

import secrets

from azure.storage.blob import BlobServiceClient, ContentSettings
from botocore.exceptions import ClientError

from case import client
from cluster import REGION
from harness import MIB

PART_BYTES = 5 * MIB
CONTENT_TYPE = "text/x-conformance"
METADATA = {"camera": "one two"}
TAGS = {"team": "blue", "note": "a b"}
NOT_CONFIGURED = ("ObjectLockConfigurationNotFoundError", "ReplicationConfigurationNotFoundError", "NotImplemented")


def unique_name(purpose):
    return f"vaultaire-conformance-{secrets.token_hex(8)}-{purpose}"


def setting(read, bucket_name):
    """A bucket setting, or nothing if the store says that there is none. Any other error is raised."""
    try:
        return read(Bucket=bucket_name)
    except ClientError as error:
        if error.response["Error"]["Code"] not in NOT_CONFIGURED:
            raise
        return {}


class S3Store:
    kind = "s3"

    def __init__(self, name, endpoint, region=REGION, attempts=1):
        self.name = name
        self.endpoint = endpoint
        self.region = region
        self.differences = set()
        # Many S3-compatible services reject the checksums that boto3 adds by default.
        self.s3 = client(
            endpoint,
            region,
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
            retries={"total_max_attempts": attempts, "mode": "standard"},
            s3={"addressing_style": "path"},
        )

    def new_bucket(self, purpose):
        name = unique_name(purpose)
        self.s3.create_bucket(Bucket=name)
        return Bucket(self.s3, name)

    def backend_location(self):
        return Bucket(self.s3, self.new_bucket("backend").name, "some/prefix/")


class Bucket:
    """The keys below a prefix of an S3 bucket. All keys are relative to that prefix."""

    def __init__(self, s3, name, prefix=""):
        self.s3 = s3
        self.name = name
        self.prefix = prefix

    def address(self, key):
        return {"Bucket": self.name, "Key": self.prefix + key}

    def pages(self, operation):
        return self.s3.get_paginator(operation).paginate(Bucket=self.name, Prefix=self.prefix)

    def sizes(self):
        """The size of each key, in the order of the listing."""
        entries = [entry for page in self.pages("list_objects_v2") for entry in page.get("Contents", [])]
        return {entry["Key"].removeprefix(self.prefix): entry["Size"] for entry in entries}

    def uploads(self):
        return [upload for page in self.pages("list_multipart_uploads") for upload in page.get("Uploads", [])]

    def head(self, key):
        return self.s3.head_object(**self.address(key))

    def read(self, key):
        return self.s3.get_object(**self.address(key))["Body"].read()

    def tags(self, key):
        return {tag["Key"]: tag["Value"] for tag in self.s3.get_object_tagging(**self.address(key))["TagSet"]}

    def write(self, key, body, **request):
        return self.s3.put_object(**self.address(key), Body=body, **request)

    def write_described(self, key, body):
        self.write(key, body, ContentType=CONTENT_TYPE, Metadata=METADATA)

    def write_parts(self, key, body):
        upload = self.address(key)
        upload["UploadId"] = self.s3.create_multipart_upload(**upload)["UploadId"]

        parts = []
        for number, start in enumerate(range(0, len(body), PART_BYTES), 1):
            part = self.s3.upload_part(**upload, PartNumber=number, Body=body[start : start + PART_BYTES])
            parts.append({"PartNumber": number, "ETag": part["ETag"]})
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})

    def set_tags(self, key, tags):
        tag_set = [{"Key": name, "Value": value} for name, value in tags.items()]
        self.s3.put_object_tagging(**self.address(key), Tagging={"TagSet": tag_set})

    def delete(self, key):
        self.s3.delete_object(**self.address(key))

    def is_versioned(self):
        """A bucket with suspended versioning also counts."""
        return "Status" in setting(self.s3.get_bucket_versioning, self.name)

    def enable_versioning(self):
        self.s3.put_bucket_versioning(Bucket=self.name, VersioningConfiguration={"Status": "Enabled"})


class AzureStore:
    kind = "azure"

    def __init__(self, name, endpoint):
        self.name = name
        self.endpoint = endpoint
        self.differences = set()
        credential = {"account_name": endpoint.access_key, "account_key": endpoint.secret_key}
        url = f"{endpoint.url}/{endpoint.access_key}"
        self.service = BlobServiceClient(url, credential, retry_total=0, max_single_put_size=PART_BYTES)

    def new_bucket(self, purpose):
        return Container(self.service.create_container(unique_name(purpose)))

    def backend_location(self):
        return Container(self.new_bucket("backend").container, "some/prefix/")


class Container:
    """The counterpart of `Bucket` at Azure."""

    def __init__(self, container, prefix=""):
        self.container = container
        self.name = container.container_name
        self.prefix = prefix

    def sizes(self):
        blobs = self.container.list_blobs(name_starts_with=self.prefix)
        return {blob.name.removeprefix(self.prefix): blob.size for blob in blobs}

    def read(self, key):
        return self.container.download_blob(self.prefix + key).readall()

    def write(self, key, body, **request):
        self.container.upload_blob(self.prefix + key, body, overwrite=True, **request)

    def write_described(self, key, body):
        self.write(key, body, content_settings=ContentSettings(CONTENT_TYPE), metadata=METADATA)

    def write_parts(self, key, body):
        """The SDK splits a body above `max_single_put_size` into blocks."""
        self.write(key, body)

    def set_tags(self, key, tags):
        self.container.get_blob_client(self.prefix + key).set_blob_tags(tags)

    def delete(self, key):
        self.container.delete_blob(self.prefix + key)
