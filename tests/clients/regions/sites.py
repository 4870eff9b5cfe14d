"""Cases about site replication: joins, identities, buckets, partitions, and sites that leave or lose their data."""

import base64
import json
import os
import re
import shutil
import ssl
import time
from urllib.request import HTTPCookieProcessor, HTTPSHandler, ProxyHandler, Request, build_opener

from botocore.exceptions import ClientError

from case import client, equal, eventually, fill, keys, put, read_all, refused, rules, same_lists, set_rules
from cluster import BUCKET
from harness import Endpoint, check
from region import Dev

ROUND_TRIP_S = 0.08
REVOCATION_MAX_S = 2
# For a machine that runs other tests too. It is still less than the timeout of a pull.
REVOCATION_UNDER_LOAD_MAX_S = 8
READ = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
WRITE = READ | {"Action": "s3:PutObject"}
CORS = {"CORSRules": [{"AllowedOrigins": ["https://example.com"], "AllowedMethods": ["GET"]}]}


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def new_site(case, name, round_trip_s=0, **options):
    """A region that the others reach through its `line`."""
    site = case.region(name, **options)
    site.line = case.line_to(site, round_trip_s=round_trip_s)
    return site


def address(site):
    return "--name", site.name, "--url", site.line.url


def token_of(site, *more):
    return site.file("site.token", site.cli("site", "token", *more)["token"])


def join(site, token, *more):
    plan = site.cli("site", "join", token, *address(site), *more)
    check(plan["has_joined"], plan)
    return plan


def joined(case, *names, **options):
    first, *others = sites = [new_site(case, name, **options) for name in names]
    token = token_of(first, *address(first))
    for site in others:
        join(site, token)
    settled(*sites)
    return sites


def settled(*sites):
    """Waits until no direction has anything to send."""

    def is_idle():
        directions = sites[0].cli("site", "status")["directions"]
        backlog = sum(one["pending_changes"] + one["pending_versions"] + one["copying_buckets"] for one in directions)
        return (
            len(directions) == len(sites) * (len(sites) - 1)
            and not backlog
            and not any(one["note"] for one in directions)
        )

    # A change can cause another at the site that has just reported.
    eventually(lambda: is_idle() and is_idle(), "all directions")


def notes(site):
    [own] = [one for one in site.cli("site", "status")["sites"] if one["name"] == site.name]
    return " ".join(own["notes"])


def signed(site, key, service="s3", token=None):
    endpoint = Endpoint(site.endpoint.url, key["access_key"], key["secret_key"])
    return client(endpoint, service=service, token=token)


def temporary_client(site, answer):
    session = answer["Credentials"]
    key = {"access_key": session["AccessKeyId"], "secret_key": session["SecretAccessKey"]}
    return signed(site, key, token=session["SessionToken"])


def outcome(call, **request):
    try:
        call(**request)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return "ok"


def reads(s3):
    return outcome(s3.get_object, Bucket=BUCKET, Key="a") == "ok"


def buckets(site):
    return [bucket["Name"] for bucket in site.s3.list_buckets()["Buckets"]]


def reader(site, name):
    """A new user who may read the first bucket. Returns the user's key."""
    site.cli("user", "create", name, "--policy", site.file("read.json", policy(READ)))
    return site.cli("access-key", "create", "--name", name)


def seconds_until_refused(clients):
    began = time.monotonic()
    while any(reads(s3) for s3 in clients):
        check(time.monotonic() - began < 30, "the revocation has not arrived")
        time.sleep(0.02)
    return time.monotonic() - began


def three_sites(case):
    """Three commands join three sites. Existing and new buckets, settings and identities then need none."""
    eu, us, ap = new_site(case, "eu", count=3), new_site(case, "us"), new_site(case, "ap")
    contents = fill(eu, "early", 12)
    put(eu, "a", b"a")
    ann = reader(us, "ann")
    token = token_of(eu, *address(eu))

    plan = us.cli("site", "join", token, *address(us), "--dry-run")
    equal([(one["from"], one["to"], one["objects"]) for one in plan["transfers"]], [("eu", "us", 13)], "the transfers")
    check(not plan["has_joined"] and "versioning" in plan["notes"][-1], plan)
    equal(
        (us.cli("site", "status")["name"], eu.remotes(), len(eu.cli("site", "status")["sites"])),
        (None, [], 1),
        "after a dry run",
    )

    join(us, token)
    join(ap, token)
    settled(eu, us, ap)
    for site in (eu, us, ap):
        read_all(site, contents)
        check(reads(signed(site, ann)), f"ann cannot read at {site.name}")

    ap.s3.create_bucket(Bucket="later", ObjectLockEnabledForBucket=True)
    written = [put(ap, "first", b"1", "later")]
    ap.s3.put_bucket_cors(Bucket="later", CORSConfiguration=CORS)
    ap.s3.put_bucket_tagging(Bucket="later", Tagging={"TagSet": [{"Key": "team", "Value": "video"}]})
    ap.cli("bucket", "quota", "later", "--objects", "900")
    ap.cli("role", "set", "etl", "--trust-user", "ann", "--policy", ap.file("role.json", policy(READ)))
    settled(eu, us, ap)
    written.append(put(eu, "second", b"2", "later"))
    settled(eu, us, ap)
    for site in (eu, us):
        same_lists(ap, site, written, "later")
        equal(site.s3.get_bucket_cors(Bucket="later")["CORSRules"], CORS["CORSRules"], "the CORS rules")
        equal(site.s3.get_bucket_tagging(Bucket="later")["TagSet"][0]["Value"], "video", "the tag")
        equal(site.cli("bucket", "quota", "later")["objects_max"], 900, "the quota")
        equal(site.cli("role", "list")["roles"][0]["trusted_users"], ["ann"], "whom the role trusts")
        equal(notes(site), "", "the notes")

    # The worker follows the leader, whichever node that is.
    for node in eu.nodes[1:]:
        node.kill()
        node.start()
    us.cli("access-key", "delete", ann["access_key"])
    eventually(
        lambda: outcome(signed(eu, ann).get_object, Bucket=BUCKET, Key="a") == "InvalidAccessKeyId", "the revocation"
    )
    eu.cli("cluster", "compare")


def site_revocations(case):
    """Every kind of revocation holds at all sites at a round trip of 80 ms: with --full, within two seconds."""
    eu, *others = sites = joined(case, "eu", "us", "ap", round_trip_s=ROUND_TRIP_S)
    put(eu, "a", b"a")
    held = {name: reader(eu, name) for name in ("deleted-key", "inactive-key", "disabled", "deleted", "no-policy")}
    eu.cli("group", "policy", "readers", "--file", eu.file("read.json", policy(READ)))
    held |= {name: eu.cli("access-key", "create", "--name", name) for name in ("by-group", "by-bucket")}
    eu.cli("user", "groups", "by-group", "readers")
    eu.s3.put_bucket_policy(Bucket=BUCKET, Policy=policy(READ | {"Principal": {"AWS": "arn:aws:iam:::user/by-bucket"}}))
    revocations = {
        "deleted-key": lambda: eu.cli("access-key", "delete", held["deleted-key"]["access_key"]),
        "inactive-key": lambda: eu.cli("access-key", "deactivate", held["inactive-key"]["access_key"]),
        "disabled": lambda: eu.cli("user", "disable", "disabled"),
        "deleted": lambda: eu.cli("user", "delete", "deleted"),
        "no-policy": lambda: eu.cli("user", "policy", "no-policy", "--delete"),
        "by-group": lambda: eu.cli("user", "groups", "by-group"),
        "by-bucket": lambda: eu.s3.delete_bucket_policy(Bucket=BUCKET),
    }
    settled(*sites)

    seconds = {}
    for name, revoke in revocations.items():
        clients = [signed(site, held[name]) for site in others]
        check(all(map(reads, clients)), f"{name} cannot read before the revocation")
        revoke()
        seconds[name] = round(seconds_until_refused(clients), 2)

    cut_off = {name: reader(eu, name) for name in ("after-resets", "after-silence")}
    settled(*sites)
    for name, partition in (("after-resets", eu.line.cut), ("after-silence", eu.line.drop_packets)):
        clients = [signed(site, cut_off[name]) for site in others]
        partition()
        eu.cli("access-key", "delete", cut_off[name]["access_key"])
        time.sleep(3)
        check(all(map(reads, clients)), "the revocation has crossed a partition")
        eu.line.heal()
        seconds[name] = round(seconds_until_refused(clients), 2)

    print(f"      seconds until a revocation holds everywhere: {seconds}", flush=True)
    limit_s = REVOCATION_MAX_S if case.args.full else REVOCATION_UNDER_LOAD_MAX_S
    check(max(seconds.values()) <= limit_s, seconds)


def site_partition(case):
    """In a partition, one site revokes and the other grants, by a clock that is ahead. The revocations win."""
    eu, us = sites = joined(case, "eu", "us")
    us.stop()
    us.start_ahead(120)
    put(eu, "a", b"a")
    ann, bob, cay = (reader(eu, name) for name in ("ann", "bob", "cay"))
    settled(*sites)
    temporary = temporary_client(us, signed(us, cay, "sts").get_session_token())
    check(reads(temporary), "the session cannot read")

    eu.line.cut()
    us.line.cut()
    eu.cli("user", "policy", "ann", "--delete")
    eu.cli("user", "delete", "bob")
    eu.cli("user", "disable", "cay")
    eu.cli("user", "enable", "cay")
    us.cli("user", "policy", "ann", "--file", us.file("wider.json", policy(READ, WRITE)))
    late = us.cli("access-key", "create", "--name", "bob")

    status = eu.cli("site", "status")
    check(
        "cannot be reached" in status["sites"][1]["problem"] and status["directions"][0]["pending_changes"] >= 3, status
    )
    eventually(lambda: site_lag_s(eu, "us") > 0, "the lag in the metrics")

    eu.line.heal()
    us.line.heal()
    settled(*sites)
    for site in sites:
        equal(
            [reads(signed(site, key)) for key in (ann, bob, late, cay)],
            [False, False, False, True],
            f"who reads at {site.name}",
        )
        check("user ann was changed at several sites" in notes(site), notes(site))
    check(not reads(temporary), "a session has outlived the disabling of its user")

    eu.cli("user", "policy", "ann", "--file", eu.file("read.json", policy(READ)))
    settled(*sites)
    equal((reads(signed(us, ann)), notes(us)), (True, ""), "after a new grant")


def site_lag_s(site, other):
    opener = build_opener(ProxyHandler({}))
    with opener.open(f"{site.nodes[0].ready['http_url']}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    return sum(
        float(line.split()[-1]) for line in lines if line.startswith(f'vaultaire_site_lag_seconds{{site="{other}"}}')
    )


def refused_joins(case):
    """A collision, an unreachable site, a wrong token or an older release stops a join, and nothing is half joined."""
    eu, us = joined(case, "eu", "us")
    ap = new_site(case, "ap")
    token = token_of(eu)

    def stops(*words, line=None, code=1):
        ap.refuses("site", "join", *(line or [token, *address(ap)]), saying=words, code=code)
        equal((ap.cli("site", "status")["name"], ap.remotes()), (None, []), "the joining site")
        equal([site["name"] for site in eu.cli("site", "status")["sites"]], ["eu", "us"], "the sites")

    stops("site us exists already", line=[token, "--name", "us", "--url", ap.line.url])
    stops("leads to another cluster", line=[token, "--name", "ap", "--url", us.line.url])
    stops("no complete site token", line=[eu.token_for(ap), *address(ap)], code=2)
    for site, words in (
        (us, ("nothing was joined", "site us", "cannot be reached")),
        (ap, ("at site eu", "cannot be reached")),
    ):
        site.line.cut()
        stops(*words)
        site.line.heal()

    revoked = eu.cli("site", "token")
    equal(outcome(signed(eu, decoded(revoked["token"])).list_buckets), "AccessDenied", "a token as an access key")
    eu.cli("access-key", "delete", revoked["access_key"])
    stops("does not accept the token", line=[ap.file("revoked.token", revoked["token"]), *address(ap)])

    for site in (eu, ap):
        reader(site, "ann")
        site.s3.create_bucket(Bucket="logs")
        put(site, site.name, b"x", "logs")
    ap.cli("user", "create", "bob")
    eu.cli("user", "create", "bob")
    eu.cli("user", "delete", "bob")
    settled(eu, us)
    stops("--merge-user ann", "bucket logs has", "user bob was deleted at the other sites")
    equal(ap.s3.get_bucket_versioning(Bucket="logs").get("Status"), None, "versioning after a refused join")

    ap.cli("user", "delete", "bob")
    eu.cli("site", "bucket", "logs", "--exclude")
    join(ap, token, "--merge-user", "ann")
    settled(eu, us, ap)
    equal((keys(eu, "logs"), keys(ap, "logs")), (["eu"], ["ap"]), "the excluded buckets")

    older = new_site(
        case,
        "old",
        **({"binary": case.args.former} if case.args.former else {"variables": ["VAULTAIRE_OLD_RELEASE=1"]}),
    )
    older.binary = case.binary
    older.refuses("site", "join", token, *address(older), saying=["release"])
    equal(len(eu.cli("site", "status")["sites"]), 3, "the number of sites")


def decoded(token):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def sites_with_rules(case):
    """Regions with per-bucket rules join. The rules work before, during and after, and their tokens cannot join."""
    eu, us = case.pair()
    eu.line, us.line = us.line, eu.line
    eu.make_versioned("source")
    us.make_versioned("copy")
    eu.replicate(us, "--as", "copy", bucket="source")
    eu.replicate(us)
    us.replicate(eu)
    contents = fill(eu, "eu", 3) | fill(us, "us", 3)
    token = token_of(eu, *address(eu), "--exclude", "source")

    with open(eu.token_for(us), encoding="ascii") as file:
        forged = decoded(file.read()) | {"url": eu.line.url}
    forged = us.file(
        "forged.token", "vaultaire-site-1." + base64.urlsafe_b64encode(json.dumps(forged).encode()).decode().rstrip("=")
    )
    us.refuses("site", "join", forged, *address(us), saying=["needs the key of a site"])

    join(us, token, "--exclude", "copy")
    contents |= fill(eu, "joined", 3)
    put(eu, "joined", b"x", "source")
    settled(eu, us)
    same_lists(eu, us, contents)
    equal((buckets(eu), buckets(us)), (sorted([BUCKET, "source"]), sorted([BUCKET, "copy"])), "the buckets")

    us.cli("site", "leave")
    contents |= fill(us, "left", 3)
    put(eu, "left", b"x", "source")
    us.wait()
    eu.wait("source")
    same_lists(eu, us, contents)
    equal(keys(us, "copy"), ["joined", "left"], "the copy")


def site_buckets(case):
    """Expiration and retention can stay local, a bucket can opt out, and its deletions then stay local too."""
    eu, us = sites = joined(case, "eu", "us")
    for name in ("locked", "empty", "kept", "private"):
        eu.s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=name == "locked")
        eu.cli("site", "bucket", name, "--expiration", "off", "--retention", "off")
    retention = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    eu.s3.put_object_lock_configuration(
        Bucket="locked", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": retention}
    )
    expiration = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 30}}
    eu.s3.put_bucket_lifecycle_configuration(Bucket="locked", LifecycleConfiguration={"Rules": [expiration]})
    key, version = put(eu, "k", b"kept", "kept")
    settled(*sites)

    def lock_in_us():
        return us.s3.get_object_lock_configuration(Bucket="locked")["ObjectLockConfiguration"]

    equal(lock_in_us(), {"ObjectLockEnabled": "Enabled"}, "Object Lock without the option")
    equal(
        outcome(us.s3.get_bucket_lifecycle_configuration, Bucket="locked"),
        "NoSuchLifecycleConfiguration",
        "lifecycle rules",
    )
    eu.cli("site", "bucket", "locked", "--expiration", "on", "--retention", "on")
    settled(*sites)
    equal(lock_in_us()["Rule"], retention, "the default retention")
    equal(
        us.s3.get_bucket_lifecycle_configuration(Bucket="locked")["Rules"][0]["Expiration"],
        {"Days": 30},
        "the expiration",
    )

    # The owner can add rules, and write back what it has read, but cannot end site replication.
    set_rules(eu, eu.s3.get_bucket_replication(Bucket=BUCKET)["ReplicationConfiguration"])
    set_rules(eu, rules(Filter={"Prefix": "some/"}))
    with refused("InvalidArgument"):
        set_rules(eu, rules(ID="vaultaire-site:x"))
    eu.s3.delete_bucket_replication(Bucket=BUCKET)
    eu.refuses("bucket", "replicate", BUCKET, "--to", "us", "--stop", saying=["--exclude"])
    with refused("InvalidBucketState"):
        eu.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Suspended"})
    put(eu, "a", b"a")

    us.cli("site", "bucket", "private", "--exclude")
    us.cli("site", "bucket", "scratch", "--exclude")
    settled(*sites)
    eu.s3.create_bucket(Bucket="scratch")
    put(eu, "secret", b"x", "private")
    eu.s3.delete_bucket(Bucket="empty")
    eu.s3.delete_object(Bucket="kept", Key=key, VersionId=version)
    settled(*sites)
    eu.s3.delete_bucket(Bucket="kept")
    eventually(lambda: "bucket kept: was deleted at another site" in notes(us), "the note")
    eventually(lambda: site_lag_s(us, "us") > 0, "the unapplied deletion in the metrics")
    settled(*sites)
    equal(buckets(us), sorted([BUCKET, "kept", "locked", "private"]), "the buckets in us")
    equal((keys(us), keys(us, "kept"), keys(us, "private")), (["a"], ["k"], []), "the objects in us")

    for name in ("kept", "private"):
        us.cli("site", "bucket", name, "--include")
    eventually(
        lambda: "kept" in buckets(eu) and keys(eu, "kept") == ["k"] and keys(us, "private") == ["secret"],
        "the included buckets",
    )
    eventually(lambda: site_lag_s(us, "us") == 0, "the end of the lag")

    # A kept bucket has its former policy, so it takes no object of a new bucket with its name.
    eu.cli("site", "bucket", "kept", "--expiration", "off")
    settled(*sites)
    eu.s3.delete_object(Bucket="kept", Key=key, VersionId=version)
    eu.s3.delete_bucket(Bucket="kept")
    eventually(lambda: "bucket kept: was deleted at another site" in notes(us), "the second note")
    eu.s3.create_bucket(Bucket="kept")
    put(eu, "new", b"x", "kept")
    eventually(
        lambda: any("bucket kept" in one["note"] for one in eu.cli("site", "status")["directions"]),
        "the refusal",
    )
    equal(keys(us, "kept"), ["k"], "the objects of the kept bucket")


def recreated_bucket(case):
    """Objects of a new bucket do not reach its namesake at a site that has not heard of the deletion."""
    eu, us = sites = joined(case, "eu", "us")
    eu.s3.create_bucket(Bucket="reused")
    eu.cli("site", "bucket", "reused", "--expiration", "off")
    key, version = put(eu, "old", b"x", "reused")
    settled(*sites)

    # From now on us cannot pull entries, but eu can send objects.
    eu.line.cut()
    eu.s3.delete_object(Bucket="reused", Key=key, VersionId=version)
    eu.s3.delete_bucket(Bucket="reused")
    eu.s3.create_bucket(Bucket="reused")
    put(eu, "private", b"x", "reused")
    eventually(lambda: "do not agree" in eu.cli("site", "status")["directions"][0]["note"], "the refusal")
    equal(keys(us, "reused"), ["old"], "the objects of the former bucket")


def merged_buckets(case):
    """Neither a join nor an inclusion merges buckets in which a newer write would become noncurrent."""
    eu, us = sites = [new_site(case, name) for name in ("eu", "us")]
    eu.make_versioned()
    for key in ("a", "b", "report"):
        put(eu, key, b"old")
    for key in ("0", "c", "report"):
        us.s3.put_object(Bucket=BUCKET, Key=key, Body=b"new")

    token = token_of(eu, *address(eu))
    us.refuses("site", "join", token, *address(us), "--merge-bucket", BUCKET, saying=["report", "older version"])
    join(us, token, "--exclude", BUCKET)
    settled(*sites)
    eu.refuses("site", "bucket", BUCKET, "--include", saying=["report", "older version"])

    put(eu, "report", b"newest")
    eu.cli("site", "bucket", BUCKET, "--include")
    eventually(lambda: us.s3.get_object(Bucket=BUCKET, Key="report")["Body"].read() == b"newest", "the merge")


def unversioned_copies(case):
    """An inclusion does not merge two buckets that each have versions from before replication."""
    eu, us = sites = [new_site(case, name) for name in ("eu", "us")]
    for site in sites:
        site.s3.put_object(Bucket=BUCKET, Key=site.name, Body=b"x")
    join(us, token_of(eu, *address(eu)), "--exclude", BUCKET)
    settled(*sites)
    eu.refuses("site", "bucket", BUCKET, "--include", saying=["their order is unknown"])

    us.s3.delete_object(Bucket=BUCKET, Key="us")
    eu.cli("site", "bucket", BUCKET, "--include")
    eventually(lambda: outcome(us.s3.head_object, Bucket=BUCKET, Key="eu") == "ok", "the merge")


def user_id_variables(case):
    """A policy variable with a user ID grants nothing in a replicated bucket, and its Deny stays effective."""
    eu, us = (new_site(case, name) for name in ("eu", "us"))
    eu.s3.create_bucket(Bucket="local")
    homes = [f"arn:aws:s3:::{bucket}/home/${{aws:userid}}/*" for bucket in (BUCKET, "local")]
    grants = {
        "ann": [WRITE | {"Resource": homes}],
        "bob": [WRITE | {"Resource": "*"}, {"Effect": "Deny", "Action": "s3:PutObject", "NotResource": homes}],
    }
    held = []
    for name, statements in grants.items():
        eu.cli("user", "create", name, "--policy", eu.file("home.json", policy(*statements)))
        held.append(eu.cli("access-key", "create", "--name", name))

    def writes_home(key, bucket):
        home = f"home/{signed(eu, key, 'sts').get_caller_identity()['UserId']}/a"
        return outcome(signed(eu, key).put_object, Bucket=bucket, Key=home, Body=b"x") == "ok"

    def writers():
        return [[writes_home(key, bucket) for key in held] for bucket in (BUCKET, "local")]

    token = token_of(eu, *address(eu), "--exclude", "local")
    equal(writers(), [[True, True], [True, True]], "who writes before the join")
    check("user ann has a policy" in " ".join(join(us, token)["notes"]), "the join does not warn")
    settled(eu, us)
    equal(writers(), [[False, False], [True, True]], "who writes after the join")

    # The replicas stay, and so does the restriction.
    us.cli("site", "leave")
    equal(writers(), [[False, False], [True, True]], "who writes after the other site has left")


def back_up(site):
    """Returns a function that replaces the site with this backup."""
    node = site.nodes[0]
    backup = os.path.join(site.folder, "backup")
    sealed = site.file("passphrase", "correct horse battery staple")
    site.cli("backup", "create", backup, "--passphrase-file", sealed)

    def restore():
        site.kill()
        shutil.rmtree(site.data_dir)
        node.run("cluster", "restore", backup, "--config", node.config, "--passphrase-file", sealed)
        site.start()

    return restore


def restored_site(case):
    """A site that is restored from an old backup revives no key, and gets back its users and buckets."""
    eu, us = sites = joined(case, "eu", "us")
    put(eu, "a", b"a")
    ann = reader(eu, "ann")
    settled(*sites)
    restore = back_up(eu)

    eu.cli("access-key", "delete", ann["access_key"])
    bob = reader(eu, "bob")
    eu.s3.create_bucket(Bucket="later")
    written = [put(eu, "k", b"x", "later")]
    settled(*sites)
    restore()

    eventually(lambda: reads(signed(eu, bob)) and not reads(signed(eu, ann)), "the identities in eu")
    eu.cli("remote", "resume", "us")
    cay = reader(eu, "cay")
    settled(*sites)
    eventually(lambda: keys(eu, "later") == ["k"], "the lost bucket")
    same_lists(eu, us, written, "later")
    equal([reads(signed(us, key)) for key in (ann, bob, cay)], [False, True, True], "who reads in us")


def replaced_site(case):
    """A lost site is removed, founded anew and joined again. A site that leaves keeps its data, and can return."""
    eu, us, ap = sites = joined(case, "eu", "us", "ap")
    contents = fill(ap, "early", 5)
    put(ap, "a", b"a")
    ann = reader(ap, "ann")
    settled(*sites)

    ap.burn_down()
    ap.found()
    check("created again" in eu.cli("site", "status")["sites"][0]["problem"], "the status does not explain the refusal")
    token = token_of(us)
    ap.refuses("site", "join", token, *address(ap), saying=["vaultaire site remove ap --force"])
    eu.refuses("site", "remove", "ap", saying=["nothing was changed", "--force"])
    eu.cli("site", "remove", "ap", "--force")
    eventually(lambda: us.remotes() == ["eu"], "the removal in us")
    # The removed site knew this token.
    ap.refuses("site", "join", token, *address(ap), saying=["does not accept the token"])
    join(ap, token_of(us))
    settled(*sites)
    read_all(ap, contents)
    check(reads(signed(ap, ann)), "ann cannot read at the new site")

    ap.line.cut()
    ap.cli("user", "create", "unsent")
    ap.refuses("site", "leave", saying=["has not sent everything"])
    ap.line.heal()
    settled(*sites)
    ap.cli("site", "leave")
    eu.cli("access-key", "delete", ann["access_key"])
    settled(eu, us)
    equal((ap.remotes(), eu.remotes(), reads(signed(ap, ann))), ([], ["us"], True), "after leaving")

    token = token_of(us)
    again = "--merge-bucket", BUCKET, "--merge-user", "ann", "--merge-user", "unsent"
    ap.refuses(
        "site", "join", token, *address(ap), *again, saying=[f"{ann['access_key']} was deleted at the other sites"]
    )
    ap.cli("access-key", "delete", ann["access_key"])
    join(ap, token, *again)
    settled(*sites)
    equal([notes(site) for site in sites], [""] * 3, "the notes")


def pruned_import(case):
    """Between regions that are not sites, an import deletes only with --prune, and an import back revives nothing."""
    eu, us = case.region("eu"), case.region("us")
    sealed = "--passphrase-file", eu.file("passphrase", "correct horse battery staple")

    def carry(source, target, *more):
        path = os.path.join(source.folder, f"users-{time.monotonic_ns()}.json")
        source.cli("user", "export", path, *sealed)
        return target.attempt("user", "import", path, *sealed, *more)

    for region in (eu, us):
        put(region, "a", b"a")
    held = [reader(eu, name) for name in ("ann", "bob", "cay")]
    carry(eu, us)
    eu.cli("access-key", "delete", held[0]["access_key"])
    eu.cli("user", "policy", "bob", "--delete")
    eu.cli("user", "delete", "cay")

    ended = carry(eu, us)
    kept = [line["subject"] for line in json.loads(ended.stdout)["differences"] if "--prune" in line["note"]]
    check(
        ended.returncode == 1
        and {"user cay", "policy of user bob", f"access key {held[0]['access_key']}"} <= set(kept),
        ended,
    )
    carry(us, eu)
    equal([[reads(signed(region, key)) for key in held] for region in (eu, us)], [[False] * 3, [True] * 3], "who reads")

    eu.cli("user", "create", "cay")
    ended = carry(eu, us)
    check(ended.returncode == 1 and "another user has its name" in ended.stderr, ended)
    equal(carry(eu, us, "--prune").returncode, 0, "the exit code")
    equal([reads(signed(us, key)) for key in held], [False] * 3, "who reads in us")


def site_access(case):
    """User IDs differ between sites, and policies, ACLs and roles still mean the same users."""
    eu, us = sites = joined(case, "eu", "us")
    put(eu, "a", b"a")
    ann, bob = (eu.cli("access-key", "create", "--name", name) for name in ("ann", "bob"))
    account = signed(eu, ann, "sts").get_caller_identity()["Account"]
    eu.s3.put_bucket_policy(Bucket=BUCKET, Policy=policy(READ | {"Principal": {"AWS": account}}))

    bob_id = signed(eu, bob).list_buckets()["Owner"]["ID"]
    eu.s3.create_bucket(Bucket="listed", ObjectOwnership="ObjectWriter", GrantRead=f"id={bob_id}")
    eu.cli("role", "set", "etl", "--trust-user", "bob", "--policy", eu.file("role.json", policy(READ)))
    settled(*sites)

    def lists(key):
        return outcome(signed(us, key).list_objects_v2, Bucket="listed") == "ok"

    equal([reads(signed(us, key)) for key in (ann, bob)], [True, False], "who reads by the policy")
    equal([lists(key) for key in (ann, bob)], [False, True], "who lists by the ACL")
    check(account in eu.s3.get_bucket_policy(Bucket=BUCKET)["Policy"], "the policy was rewritten at its own site")

    role = {"RoleArn": "arn:aws:iam::000000000000:role/etl", "RoleSessionName": "job"}
    equal(outcome(signed(us, ann, "sts").assume_role, **role), "AccessDenied", "an untrusted user")
    session = temporary_client(us, signed(us, bob, "sts").assume_role(**role))
    check(reads(session), "the role cannot read")

    eu.cli("role", "delete", "etl")
    eu.s3.put_bucket_acl(Bucket="listed", ACL="private")
    by_id = READ | {"Principal": {"AWS": "arn:aws:iam:::user/ann"}}
    by_id["Condition"] = {"StringEquals": {"aws:PrincipalAccount": account}}
    eu.s3.put_bucket_policy(Bucket=BUCKET, Policy=policy(by_id, WRITE | {"Principal": by_id["Principal"]}))
    settled(*sites)
    equal([reads(session), lists(bob), reads(signed(us, ann)), reads(signed(eu, ann))], [False] * 3 + [True], "access")
    check("condition on a user ID" in notes(us), notes(us))


def site_tls(case):
    """Sites with their own CAs join by the token alone. The dry run prices the copy, and the console shows the lags."""
    eu, us = case.region("eu", kind=Dev), case.region("us", kind=Dev)
    for site in (eu, us):
        site.line = case.line_to(site)
    eu.s3.create_bucket(Bucket="photos")
    written = [put(eu, "a", bytes(2**20), "photos")]
    book = eu.file("book.toml", 'base = "aws-us-east-1"\nname = "ours"\n[[egress]]\nto = "us"\ngb = "0.1024"\n')
    token = token_of(eu, *address(eu))

    def egress():
        return us.cli("site", "join", token, *address(us), "--merge-user", "dev", "--dry-run")["egress_nano_usd"]

    tiers = [f"{tier['name']}=STANDARD" for tier in eu.cli("tier", "list")["tiers"]]
    eu.cli("tier", "prices", book, *tiers)
    equal(egress(), 100_000, "the cost of a 1,024th of a gigabyte")
    join(us, token, "--merge-user", "dev")
    settled(eu, us)
    same_lists(eu, us, written, "photos")

    page = console_page(eu, "/storage/regions")
    for direction in ("eu to us", "us to eu"):
        row = re.search(f"<tr><th>{direction}<.*?</tr>", page)
        check(row and row[0].count("replication lag") == 2, f"the console lacks {direction}: {page[-3000:]}")


def console_page(site, path):
    link = site.cli("console")
    origin = link["url"].split("/sign-in")[0]
    context = ssl.create_default_context(cafile=site.endpoint.ca_file)
    handlers = ProxyHandler({}), HTTPCookieProcessor(), HTTPSHandler(context=context)
    opener = build_opener(*handlers)
    opener.open(Request(f"{origin}/sign-in", f"code={link['code']}".encode(), {"Origin": origin})).close()
    with opener.open(origin + path) as answer:
        return answer.read().decode()
