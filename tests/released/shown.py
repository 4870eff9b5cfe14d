"""Everything that S3 shows of a server, a value for each bucket, version, marker and upload. `src/shown.rs` says the same in the
same words, so that what one release showed can be compared with what another one shows."""

import hashlib
import http.client
import urllib.parse

# Headers that are about the answer, not about the object.
OF_THE_ANSWER = ("connection", "date", "server", "x-amz-id-2", "x-amz-request-id")
# Those that say when an object was written.
OF_THE_WRITE = ("last-modified", "x-amz-version-id", "x-vaultaire-version")

# The key of the objects in folders named `sse-c`, as arguments and as headers.
CUSTOMER_KEY = {
    "SSECustomerAlgorithm": "AES256",
    "SSECustomerKey": "YSBjdXN0b21lciBrZXkgZm9yIHJlbGVhc2VkIGRhdGE=",
    "SSECustomerKeyMD5": "wSISDNT/of3zYCOn7uxtmA==",
}
CUSTOMER_HEADERS = {
    "x-amz-server-side-encryption-customer-algorithm": CUSTOMER_KEY["SSECustomerAlgorithm"],
    "x-amz-server-side-encryption-customer-key": CUSTOMER_KEY["SSECustomerKey"],
    "x-amz-server-side-encryption-customer-key-md5": CUSTOMER_KEY["SSECustomerKeyMD5"],
}


def customer_key(key):
    return CUSTOMER_KEY if "sse-c/" in key else {}


def everything(s3):
    values = []
    for bucket in s3.list_buckets()["Buckets"]:
        name = bucket["Name"]
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket=name)
        keys = [listed["Key"] for page in pages for listed in page.get("Contents", [])]
        versioning = s3.get_bucket_versioning(Bucket=name).get("Status")
        values.append({"bucket": name, "made": millis(bucket["CreationDate"]), "versioning": versioning, "keys": keys})
        values += versions(s3, name)
        for upload in s3.list_multipart_uploads(Bucket=name).get("Uploads", []):
            parts = [
                {"number": part["PartNumber"], "size": part["Size"], "etag": part["ETag"], "modified": millis(part["LastModified"])}
                for part in parts_of(s3, name, upload)
            ]
            key, upload_id, begun = upload["Key"], upload["UploadId"], millis(upload["Initiated"])
            values.append({"bucket": name, "key": key, "upload": upload_id, "begun": begun, "parts": parts})
    return values


def completed(s3):
    """Completes every open upload; what became of them, whenever that was."""
    values = []
    for name in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]:
        for upload in s3.list_multipart_uploads(Bucket=name).get("Uploads", []):
            key = upload["Key"]
            wanted = ("PartNumber", "ETag", "ChecksumCRC32")
            parts = [{field: part[field] for field in wanted if field in part} for part in parts_of(s3, name, upload)]
            s3.complete_multipart_upload(Bucket=name, Key=key, UploadId=upload["UploadId"], MultipartUpload={"Parts": parts})
            headers, sha256 = read(s3, Bucket=name, Key=key)
            headers = {field: text for field, text in headers.items() if field not in OF_THE_WRITE}
            values.append({"bucket": name, "completed": key, "headers": headers, "sha256": sha256})
    return values


def versions(s3, bucket):
    """Versions in the order of the list, then the markers."""
    objects, markers = [], []
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        for listed in page.get("Versions", []):
            version = {"Bucket": bucket, "Key": listed["Key"], "VersionId": listed["VersionId"]}
            headers, sha256 = read(s3, **version)
            tags = s3.get_object_tagging(**version)["TagSet"]
            attributes = s3.get_object_attributes(**version, **customer_key(listed["Key"]), ObjectAttributes=["Checksum", "ObjectParts"])
            checksum = attributes.get("Checksum", {})
            parts = attributes.get("ObjectParts", {}).get("Parts", [])
            objects.append({
                "bucket": bucket, "key": listed["Key"], "version": listed["VersionId"], "latest": listed["IsLatest"],
                "size": listed["Size"], "etag": listed["ETag"], "modified": millis(listed["LastModified"]),
                "class": listed["StorageClass"], "owner": listed["Owner"]["ID"], "headers": headers, "sha256": sha256,
                "tags": [[tag["Key"], tag["Value"]] for tag in tags], "parts": [[part["PartNumber"], part["Size"]] for part in parts],
                "checksum": [checksum.get(f"Checksum{name}") for name in ("Type", "CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256")],
            })
        for listed in page.get("DeleteMarkers", []):
            markers.append({
                "bucket": bucket, "key": listed["Key"], "marker": listed["VersionId"], "latest": listed["IsLatest"],
                "modified": millis(listed["LastModified"]),
            })
    return objects + markers


def read(s3, **version):
    """The headers of a GET, as they travel, and the SHA-256 of its body."""
    secret = customer_key(version["Key"])
    url = urllib.parse.urlsplit(s3.generate_presigned_url("get_object", Params=version | secret))
    connection = http.client.HTTPConnection(url.netloc)
    connection.request("GET", f"{url.path}?{url.query}", headers=CUSTOMER_HEADERS if secret else {})
    answer = connection.getresponse()
    if answer.status != 200:
        raise RuntimeError(f"{version}: {answer.status} {answer.read()}")
    digest = hashlib.file_digest(answer, "sha256").hexdigest()
    headers = {name.lower(): text for name, text in answer.getheaders() if name.lower() not in OF_THE_ANSWER}
    connection.close()
    return headers, digest


def parts_of(s3, bucket, upload):
    return s3.list_parts(Bucket=bucket, Key=upload["Key"], UploadId=upload["UploadId"]).get("Parts", [])


def millis(at):
    return round(at.timestamp() * 1000)
