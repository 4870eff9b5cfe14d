"""Records a bucket that `main` has adopted in each mode. `other` is their store."""

from typing import Any

import cluster
import shown
from objects import TWO_PARTS, put, put_parts
from sites import Site, pair

MODES = ("read-only", "shared", "own")


def store(binary: str, folder: str) -> None:
    with pair(binary, folder, "adoption") as (main, other):
        other.found()
        main.found()

        for mode in MODES:
            other.s3.create_bucket(Bucket=mode)
            put(other, mode, "original", Tagging="a=b", Metadata={"note": "two words"}, ContentType="text/x-test")
        for key in ("moved", "replaced", "deleted"):
            put(other, "own", key)
        put_parts(other, "own", "parts", TWO_PARTS)

        access = ["--endpoint", other.url, "--access-key", cluster.ACCESS_KEY, "--secret-key-file", "secret"]
        for mode in MODES:
            main.run_cli("adopt", f"s3://{mode}", "--mode", mode, "--owner", "admin", *access)
        cluster.wait_until(lambda: is_owned(main, "own"), "the bucket is owned")
        main.run_cli("cluster", "snapshot")

        # The deletions at the store are left for the release that opens this.
        main.run_cli("gc", "pause")
        main.move("own", "moved", "hot")
        main.s3.delete_object(Bucket="own", Key="deleted")
        put(main, "own", "replaced", 400)
        put(main, "own", "added")
        put(main, "shared", "added")


def is_owned(site: Site, bucket: str) -> bool:
    custody = site.run_cli("adopt", "status", bucket)["buckets"][0]["custody"]
    return bool(custody) and custody["stage"] == "owned" and custody["audit"] is None


def show(binary: str, folder: str) -> list[dict[str, Any]]:
    with pair(binary, folder, "adoption") as (main, other):
        other.start()
        main.start()

        return shown.everything(main.s3)
