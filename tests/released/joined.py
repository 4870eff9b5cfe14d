"""Records two joined sites, each with changes that the other has not received. `keys.json` has the users' secrets."""

from typing import Any

import cluster
import shown
from identities import allowing, create_key
from objects import NAMED_KEY, put
from replication import BUCKET, wait, write
from sites import Site, pair

EXCLUDED = "scratch"


def store(binary: str, folder: str) -> None:
    with pair(binary, folder, "sites") as (main, other):
        for site in (main, other):
            site.found()
            site.run_cli("encryption", "key", "create", NAMED_KEY)

        main.s3.create_bucket(Bucket=BUCKET)
        main.s3.create_bucket(Bucket=EXCLUDED)
        main.run_cli("bucket", "compression", BUCKET, "--on")
        put(main, BUCKET, "before-the-join")
        put(main, EXCLUDED, "local")
        join(main, other)

        policy = main.write_json("policy.json", allowing(["s3:GetObject"], "sent", bucket=BUCKET))
        main.run_cli("user", "create", "alice", "--policy", policy)
        keys = {name: create_key(main, "alice") for name in ("sent", "revoked")}
        main.run_cli("site", "bucket", BUCKET, "--expiration", "on")
        write(main, "sent")
        put(main, BUCKET, "sent/sse-c/object")
        put(other, BUCKET, "sent/from-other")
        wait_for_sites(main, other)

        # Each site changes while the other one is down.
        other.kill()
        main.run_cli("cluster", "snapshot")
        keys["waiting"] = create_key(main, "alice")
        put(main, BUCKET, "waiting/from-main")
        main.write_json("keys.json", keys)
        main.kill()

        other.start()
        other.run_cli("access-key", "delete", keys["revoked"]["access_key"])
        put(other, BUCKET, "waiting/from-other")


def join(first: Site, second: Site) -> None:
    created = first.run_cli("site", "token", "--name", "main", "--url", first.url, "--exclude", EXCLUDED)
    token = second.folder / "token"
    token.write_text(created["token"])

    second.run_cli("site", "join", token.name, "--name", "other", "--url", second.url)
    token.unlink()


def wait_for_sites(*sites: Site) -> None:
    cluster.wait_until(lambda: all(map(has_sent_changes, sites)), "the changes of both sites")
    wait(*sites)


def has_sent_changes(site: Site) -> bool:
    directions = site.run_cli("site", "status")["directions"]
    return len(directions) == 2 and not any(direction["pending_changes"] for direction in directions)


def show(binary: str, folder: str) -> list[dict[str, Any]]:
    """Both sites, after everything has arrived."""
    with pair(binary, folder, "sites") as (main, other):
        main.start()
        other.start()
        wait_for_sites(main, other)

        return shown.everything(main.s3) + shown.everything(other.s3)
