"""Records access keys with policies and expiry, and users and keys in each state. `keys.json` has their secrets."""

from typing import Any

from objects import put
from sites import Site, single

BUCKET = "documents"


def store(binary: str, folder: str) -> None:
    with single(binary, folder) as main:
        main.found()
        main.s3.create_bucket(Bucket=BUCKET)
        for prefix in ("public", "team", "private"):
            put(main, BUCKET, f"{prefix}/note")

        keys = store_service_keys(main)

        # What came before is in tables, and what follows is in the journal.
        main.run_cli("cluster", "snapshot")
        keys |= store_users(main)

        main.write_json("keys.json", keys)


def store_service_keys(site: Site) -> dict[str, Any]:
    """The user may use `public/` and `team/`. A key's own policy allows it to read `public/` and `private/`."""
    of_user = site.write_json("user-policy.json", allowing(["s3:GetObject", "s3:PutObject"], "public", "team"))
    of_key = site.write_json("key-policy.json", allowing(["s3:GetObject"], "public", "private"))
    site.run_cli("user", "create", "alice", "--policy", of_user)

    keys = {
        "plain": create_key(site, "alice"),
        "service": create_key(site, "alice", "--policy", of_key, "--description", "reports"),
        "service-of-owner": create_key(site, "admin", "--policy", of_key),
        "expiring": create_key(site, "alice", "--policy", of_key, "--valid", "36500d"),
        "expired": create_key(site, "alice", "--valid", "1s"),
        "inactive": create_key(site, "alice", "--policy", of_key),
        "deleted": create_key(site, "alice"),
    }
    site.run_cli("access-key", "deactivate", keys["inactive"]["access_key"])
    site.run_cli("access-key", "delete", keys["deleted"]["access_key"])

    return keys


def store_users(site: Site) -> dict[str, Any]:
    of_group = site.write_json("group-policy.json", allowing(["s3:GetObject"], "team"))
    site.run_cli("group", "policy", "team", "--file", of_group)

    keys = {}
    for name in ("member", "former-member", "disabled-user", "deleted-user"):
        site.run_cli("user", "create", name, "--group", "team")
        keys[name] = create_key(site, name)

    site.run_cli("user", "groups", "former-member")
    site.run_cli("user", "disable", "disabled-user")
    site.run_cli("user", "delete", "deleted-user")

    return keys


def create_key(site: Site, user: str, *options: str) -> dict[str, Any]:
    return site.run_cli("access-key", "create", "--name", user, *options)


def allowing(actions: list[str], *prefixes: str, bucket: str = BUCKET) -> dict[str, Any]:
    resources = [f"arn:aws:s3:::{bucket}/{prefix}/*" for prefix in prefixes]
    return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": actions, "Resource": resources}]}
