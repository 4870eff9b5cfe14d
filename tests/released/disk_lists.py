"""Records a node whose one disk became a list of three, with two copies of each object."""

import cluster
from objects import KIB, TWO_PARTS, put, put_parts
from sites import Site, single

BUCKET = "spread"

# The first disk is not the first of the list, so that its name cannot follow from its position.
DISKS = 'paths = ["second", "hot", "third"]'

# Without an access log, all blobs are those of the bucket.
NO_ACCESS_LOG = "[access_log]\nenabled = false\n"

OBJECTS_OF_EACH_SIZE = 6


def store(binary: str, folder: str) -> None:
    with single(binary, folder) as main:
        main.found(NO_ACCESS_LOG)
        main.s3.create_bucket(Bucket=BUCKET)
        main.run_cli("bucket", "copies", BUCKET, "2")
        write(main, "before")
        main.kill()

        main.configure(NO_ACCESS_LOG, DISKS)
        main.start()
        main.run_cli("cluster", "snapshot")
        write(main, "after")
        put_parts(main, BUCKET, "after/parts", TWO_PARTS)

        blobs = 4 * OBJECTS_OF_EACH_SIZE + len(TWO_PARTS)
        cluster.wait_until(lambda: count_copies(main) == 2 * blobs, "two copies of each blob")

        backends = main.run_cli("backend", "list")["backends"]
        main.write_json("disks.json", {backend["name"]: backend["path"].rpartition("/")[2] for backend in backends})


def write(site: Site, prefix: str) -> None:
    """Small blobs share a pack, and those above 64 KiB have files of their own."""
    for number in range(OBJECTS_OF_EACH_SIZE):
        put(site, BUCKET, f"{prefix}/small/{number}")
        put(site, BUCKET, f"{prefix}/large/{number}", 65 * KIB)


def count_copies(site: Site) -> int:
    return sum(backend["live_blobs"] for backend in site.run_cli("backend", "list")["backends"])
