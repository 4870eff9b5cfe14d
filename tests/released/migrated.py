"""Records two versioned buckets: one migrated from MinIO, and one that is still being migrated from `other`.

MinIO's version IDs are UUIDs, which a cluster indexes by a hash. The tests do not need MinIO.
"""

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

import cluster
import shown
import tools
from adopted import is_owned
from sites import Site, connect, pair

FINISHED = "finished"
MOVING = "moving"


def store(binary: str, folder: str) -> None:
    with pair(binary, folder, "migration") as (main, other):
        other.found()
        main.found()

        with minio() as url:
            versions = write_versions(connect(url), FINISHED)
            cut_over(main, FINISHED, url)
            main.move(FINISHED, "", "hot")
            main.run_cli("adopt", "finish", FINISHED)
            cluster.wait_until(lambda: not main.run_cli("adopt", "status")["buckets"], "the end of the migration")

        # What came before is in tables, and what follows is in the journal.
        main.run_cli("cluster", "snapshot")
        versions += write_versions(other.s3, MOVING)
        cut_over(main, MOVING, other.url)
        main.move(MOVING, "moved", "hot")

        for version in versions:
            if version["key"] == "removed":
                main.s3.delete_object(Bucket=version["bucket"], Key="removed", VersionId=version["id"])
        for bucket in (FINISHED, MOVING):
            main.s3.put_object(Bucket=bucket, Key="often", Body=b"after the cutover")

        main.write_json("versions.json", versions)


def write_versions(source: Any, bucket: str) -> list[dict[str, Any]]:
    """Returns each version with the ID and ETag that it has at the source."""
    source.create_bucket(Bucket=bucket)
    versions = [write(source, bucket, "often", "before there were versions")]

    source.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for key in ("often", "moved"):
        versions += [write(source, bucket, key, f"round {number}", Tagging=f"round={number}") for number in range(2)]

    versions.append(write(source, bucket, "removed", "removed"))
    versions.append(write(source, bucket, "hidden", "hidden"))
    marker = source.delete_object(Bucket=bucket, Key="hidden")

    return [*versions, {"bucket": bucket, "key": "hidden", "id": marker["VersionId"]}]


def write(source: Any, bucket: str, key: str, body: str, **settings: object) -> dict[str, Any]:
    answer = source.put_object(Bucket=bucket, Key=key, Body=body.encode(), **settings)
    return {"bucket": bucket, "key": key, "id": answer.get("VersionId", "null"), "etag": answer["ETag"], "body": body}


def cut_over(site: Site, bucket: str, url: str) -> None:
    access = ["--endpoint", url, "--access-key", cluster.ACCESS_KEY, "--secret-key-file", "secret"]
    site.run_cli("adopt", f"s3://{bucket}", "--mode", "own", "--owner", "admin", *access)
    cluster.wait_until(lambda: is_owned(site, bucket), "the cutover")


@contextlib.contextmanager
def minio() -> Iterator[str]:
    """The URL of an empty MinIO server."""
    program = os.path.join(tools.minio(tempfile.gettempdir()), "bin", "minio")
    port = cluster.free_port()

    with tempfile.TemporaryDirectory() as folder:
        line = [program, "server", "--quiet", "--address", f"127.0.0.1:{port}", os.path.join(folder, "data")]
        variables = {
            "HOME": folder,
            "MINIO_ROOT_USER": cluster.ACCESS_KEY,
            "MINIO_ROOT_PASSWORD": cluster.SECRET_KEY,
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            "MINIO_CALLHOME_ENABLE": "off",
        }
        with subprocess.Popen(line, env=variables) as process:
            try:
                url = f"http://127.0.0.1:{port}"
                cluster.wait_until(lambda: is_serving(url), "the start of MinIO")
                yield url
            finally:
                process.kill()


def is_serving(url: str) -> bool:
    try:
        connect(url).list_buckets()
    except (BotoCoreError, ClientError):
        return False

    return True


def show(binary: str, folder: str) -> list[dict[str, Any]]:
    with pair(binary, folder, "migration") as (main, other):
        other.start()
        main.start()

        return shown.everything(main.s3)
