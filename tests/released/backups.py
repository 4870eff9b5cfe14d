"""Records a node with a scheduled backup, an on-demand backup of the same state, and incremental backups after both.

`full.jsonl` is what S3 showed at the time of the full backups. `keys.json` has the secrets of the users.
"""

import json
import time

import cluster
import shown
from identities import allowing, create_key
from objects import ENCRYPTIONS, KIB, NAMED_KEY, TWO_PARTS, begin_upload, put, put_parts
from sites import Site, single

BUCKET = "documents"

# No later full backup replaces the recorded one, however old that is.
BACKUP = """\
[backup]
to = ["hot"]
passphrase_file = "passphrase"
every = "36500d"
changes_every = "1s"
keep = "36500d"
"""


def store(binary: str, folder: str) -> None:
    with single(binary, folder) as main:
        main.found()
        main.run_cli("encryption", "key", "create", NAMED_KEY)
        main.s3.create_bucket(Bucket=BUCKET)
        main.create_versioned("versioned")
        main.run_cli("bucket", "compression", BUCKET, "--on")

        policy = main.write_json("policy.json", allowing(["s3:GetObject"], "full"))
        main.run_cli("user", "create", "alice", "--policy", policy)
        keys = {"revoked": create_key(main, "alice")}
        write(main, "full")
        store_full_backups(main)

        write(main, "first")
        keys["added"] = create_key(main, "alice")
        store_incremental_backup(main)

        main.s3.create_bucket(Bucket="added")
        put(main, "added", "note")
        put(main, BUCKET, "full/replaced", 400)
        main.s3.delete_object(Bucket=BUCKET, Key="full/deleted")
        main.s3.delete_object(Bucket="versioned", Key="often")
        main.run_cli("access-key", "delete", keys["revoked"]["access_key"])
        store_incremental_backup(main)

        main.write_json("keys.json", keys)


def write(site: Site, prefix: str) -> None:
    for name in ("replaced", "deleted", *(f"{encryption}/object" for encryption in ENCRYPTIONS)):
        put(site, BUCKET, f"{prefix}/{name}", Tagging="a=b", ChecksumAlgorithm="SHA256")

    put(site, "versioned", "often", 65 * KIB)
    put_parts(site, BUCKET, f"{prefix}/sse-kms/parts", TWO_PARTS)
    begin_upload(site, BUCKET, f"{prefix}/open", TWO_PARTS)


def store_full_backups(site: Site) -> None:
    """A node stores its first backup as soon as it has the section."""
    site.kill()
    (site.folder / "passphrase").write_text("a passphrase for released data")
    site.configure(BACKUP)

    site.start()
    cluster.wait_until(lambda: list(site.folder.glob("hot/blobs/b/*/*")), "the scheduled backup")
    site.run_cli("backup", "create", "on-demand.backup", "--passphrase-file", "passphrase")

    lines = [json.dumps(line, sort_keys=True) + "\n" for line in shown.everything(site.s3)]
    (site.folder / "full.jsonl").write_text("".join(lines))


def store_incremental_backup(site: Site) -> None:
    """Ends with a backup that began after all changes so far. Its name is `@` and that time."""
    changed_ms = time.time() * 1000

    def is_stored() -> bool:
        site.run_cli("workers", "run", "backups", "--wait")
        return any(int(path.name.lstrip("@")) > changed_ms for path in site.folder.glob("hot/blobs/l/*/*/*"))

    cluster.wait_until(is_stored, "an incremental backup")
