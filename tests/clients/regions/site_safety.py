"""Cases in which sites must not drift apart unnoticed: by expiration, quotas, lost credentials or a restore."""

import json
import shutil
import time
from pathlib import Path

from case import equal, eventually, keys, put, refused
from cluster import ACCESS_KEY, BUCKET
from failback import GAP_S, OUTAGE_S, becomes_ready, checked, home, stays_unready
from harness import check
from site_conflicts import erase_all
from sites import (
    READ,
    address,
    back_up,
    buckets,
    join,
    joined,
    new_site,
    notes,
    outcome,
    policy,
    reader,
    settled,
    token_of,
)


def reports(site, code):
    return f'"{code}"' in site.attempt("info").stdout


def becomes_unready(site, reason):
    eventually(lambda: (answer := home(site))[0] == 503 and reason in answer[1], f"a 503 with {reason!r}")


def stale_expiration(case):
    """A held rule is reported. Once confirmed, it expires nothing until the other site's changes have arrived."""
    eu, us = sites = joined(case, "eu", "us")
    for key in ("expired", "kept"):
        put(eu, key, b"x", Tagging="draft=yes")
    settled(*sites)

    drafts = {"Tag": {"Key": "draft", "Value": "yes"}}
    rule = {"ID": "drafts", "Status": "Enabled", "Filter": drafts, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
    eu.s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})
    eu.run_worker("lifecycle")
    notes_while_held = notes(eu)

    eu.line.cut()
    us.line.cut()
    us.s3.delete_object_tagging(Bucket=BUCKET, Key="kept")
    eu.cli("lifecycle", "confirm", BUCKET)
    eu.run_worker("lifecycle")
    equal(keys(eu), ["expired", "kept"], "the objects while us is unreachable")
    eventually(lambda: reports(eu, "expiration_waits"), "the problem")
    check(f"lifecycle confirm {BUCKET}" in notes_while_held, notes_while_held)

    # From now on eu can ask us, but us cannot send objects.
    us.line.heal()
    eu.run_worker("lifecycle")
    equal(keys(eu), ["expired", "kept"], "the objects while us has a backlog")

    eu.line.heal()
    eventually(lambda: eu.run_worker("lifecycle") or not reports(eu, "expiration_waits"), "the end of the wait")
    equal(keys(eu), ["kept"], "the objects after the wait")


def site_quota(case):
    """Writes that fit the quota at their own site replicate, although together they exceed it."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    eu.cli("bucket", "quota", BUCKET, "--size", "1KiB")
    settled(*sites)

    eu.cli("remote", "pause", "us")
    upload = {"Bucket": BUCKET, "Key": "multipart"}
    upload["UploadId"] = eu.s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": eu.s3.upload_part(**upload, PartNumber=1, Body=bytes(800))["ETag"]}
    eu.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    put(us, "whole", bytes(800))
    eu.cli("remote", "resume", "us")

    eventually(lambda: keys(eu) == keys(us) == ["multipart", "whole"], "the replicas")
    with refused("QuotaExceeded"):
        put(us, "more", b"x")


def site_credentials(case):
    """The credentials of a site end only with its removal. A revocation names the sites that lack it."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    [key] = [one["access_key"] for one in eu.cli("access-key", "list")["keys"] if "VTSITE" in one["access_key"]]
    narrower = eu.file("read.json", policy(READ))
    eu.cli("group", "policy", "readers", "--file", narrower)
    for line in (
        ("access-key", "delete", key),
        ("access-key", "deactivate", key),
        ("user", "disable", "remote@us"),
        ("user", "delete", "remote@us"),
        ("user", "policy", "remote@us", "--file", narrower),
        ("user", "policy", "remote@us", "--delete"),
        ("user", "groups", "remote@us", "readers"),
    ):
        eu.refuses(*line, saying=["vaultaire site remove us"])
    eu.cli("access-key", "activate", key)

    ann = reader(eu, "ann")["access_key"]
    reader(eu, "bob")
    eventually(lambda: eu.cli("user", "disable", "bob") == {"name": "bob"}, "a confirmed revocation")
    settled(*sites)

    us.kill()
    for line in (
        ("session", "revoke", "--user", "ann"),
        ("user", "groups", "ann", "readers"),
        ("user", "policy", "ann", "--delete"),
        ("group", "policy", "readers", "--file", narrower),
        ("role", "set", "etl", "--trust-user", "ann", "--policy", narrower),
        ("role", "delete", "etl"),
        ("access-key", "deactivate", ann),
        ("access-key", "delete", ann),
        ("user", "disable", "ann"),
        ("user", "delete", "ann"),
    ):
        ended = eu.attempt(*line)
        check(ended.returncode == 0 and "have not confirmed" in ended.stderr, ended)
        equal(json.loads(ended.stdout)["unconfirmed_sites"], ["us"], f"the sites that lack {line}")

    eu.cli("site", "remove", "us", "--force")
    eu.cli("user", "delete", "remote@us")


def blocked_site(case):
    """Write blocks are reported, and a site whose buckets are all blocked takes no clients."""
    eu, _ = joined(case, "eu", "us", shards=1)
    eu.cli("replication", "switchover", BUCKET, "--to", "us", "--hold-until-cancel")
    check(f"switchover {BUCKET} --cancel" in notes(eu), "the status lacks the block")
    eventually(lambda: reports(eu, "writes_blocked"), "the problem")
    becomes_unready(eu, "switchover")

    eu.s3.create_bucket(Bucket="writable")
    becomes_ready(eu)
    eu.cli("replication", "switchover", BUCKET, "--cancel")
    equal(notes(eu), "", "the notes")


def third_site_after_restore(case):
    """A restored site is not ready until it sends again. The writes that it has forgotten reach all sites."""
    eu, us, ap = sites = joined(case, "eu", "us", "ap", shards=1)
    put(eu, "deleted", b"x")
    settled(*sites)
    restore = back_up(eu)

    ap.line.cut()
    put(eu, "written", b"x")
    eu.s3.delete_object(Bucket=BUCKET, Key="deleted")
    eventually(lambda: keys(us) == ["written"], "the changes in us")
    restore()
    ap.line.heal()
    eventually(lambda: keys(ap) == ["written"], "the changes in ap")

    for other in ("ap", "us"):
        becomes_unready(eu, f"remote resume {other}")
        eu.cli("remote", "resume", other)
    becomes_ready(eu)


def half_restored_site(case):
    """A restored site is not ready while the disks of its other nodes are missing."""
    eu, us = sites = new_site(case, "eu", count=2, shards=1), new_site(case, "us", shards=1)
    put(eu, "a", b"a")
    join(us, token_of(eu, *address(eu)))
    settled(*sites)
    restore = back_up(eu)

    eu.kill()
    del eu.nodes[1:]
    restore()
    eu.cli("remote", "resume", "us")
    becomes_unready(eu, "backend remove hot@2 --lost")

    eu.cli("backend", "remove", "hot@2", "--lost")
    becomes_ready(eu)


def restored_among_new_sites(case):
    """A restored site is not ready while it reaches no other site, since an unknown one may have later writes."""
    eu, us = joined(case, "eu", "us", shards=1)
    restore = back_up(eu)
    us.kill()
    restore()

    eu.cli("remote", "resume", "us")
    becomes_unready(eu, "may lack objects from us")
    eventually(lambda: reports(eu, "site_lags"), "the warning")

    eu.kill()
    eu.start()
    becomes_unready(eu, "may lack objects from us")

    us.start()
    becomes_ready(eu)


def restored_before_rebuild(case):
    """A restored site cannot be made a remote of a site that it does not know, as it would get no revocations."""
    eu, us = joined(case, "eu", "us", shards=1)
    restore = back_up(us)
    eu.burn_down()
    us.cli("site", "remove", "eu", "--force")
    eu.found()
    join(eu, token_of(us, *address(us)))
    settled(eu, us)
    restore()

    remote = ["remote", "set", "us", "--url", us.line.url, "--token-file", us.token_for(eu)]
    eu.refuses(*remote, saying=["knows another cluster as site eu", "nothing was stored"])


def restored_acls(case):
    """A restore undoes the revocation of an object's ACL, so the site stays unready until an operator accepts that."""
    eu, _ = sites = joined(case, "eu", "us", shards=1)
    eu.s3.create_bucket(Bucket="files", ObjectOwnership="ObjectWriter")
    settled(*sites)
    back_up(eu)()

    eu.refuses("remote", "resume", "us", saying=["files", "--accept-acls"])
    stays_unready(eu, "remote resume us")
    eu.cli("remote", "resume", "us", "--accept-acls")
    becomes_ready(eu)


def returning_site(case):
    """A removed site that joins again with some objects is not ready until it has the others."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    put(eu, "early", b"x")
    settled(*sites)
    eu.cli("site", "leave")
    us.configure("", '\n[replication]\nbytes_per_second = "1 MB"\n')
    for index in range(8):
        put(us, f"late-{index}", b"x" * 1_000_000)

    with checked(eu, has_clients=True):
        becomes_ready(eu)
        join(eu, token_of(us), "--merge-bucket", BUCKET)
        becomes_unready(eu, "may lack objects from us")
        becomes_ready(eu)
        equal(len(keys(eu)), 9, "the number of objects")


def missed_removals(case):
    """A site that joins again brings back no deleted bucket unasked, and no link of a user that was disabled."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    versions = {}
    for bucket in ("deleted", "recreated"):
        eu.s3.create_bucket(Bucket=bucket)
        versions[bucket] = eu.s3.put_object(Bucket=bucket, Key="erased", Body=b"x")["VersionId"]
    put(eu, "shared", b"x")
    settled(*sites)
    us.cli("bucket", "share", "create", f"s3://{BUCKET}/shared")
    (link,) = us.cli("bucket", "share", "list")["shares"]

    us.cli("site", "leave")
    for bucket, version in versions.items():
        eu.s3.delete_object(Bucket=bucket, Key="erased", VersionId=version)
        eu.s3.delete_bucket(Bucket=bucket)
    eu.s3.create_bucket(Bucket="recreated")
    eu.cli("user", "disable", link["user"])
    eu.cli("user", "enable", link["user"])

    token = token_of(eu)
    conflicts = [f"bucket {bucket} was deleted" for bucket in versions]
    refusal = us.attempt("site", "join", token, *address(us), "--merge-bucket", BUCKET)
    check(refusal.returncode == 1 and all(text in refusal.stdout for text in conflicts), refusal.stdout)

    join(us, token, *(word for bucket in (BUCKET, *versions) for word in ("--merge-bucket", bucket)))
    eventually(lambda: not us.cli("bucket", "share", "list")["shares"], "the end of the link")


def site_without_disk(case):
    """A site whose only disk has failed leaves its clients to the other one."""
    eu, _ = joined(case, "eu", "us", shards=1)
    becomes_ready(eu)
    disk = Path(eu.folder, "disk-1")

    eu.kill()
    disk.rename(disk.with_name("unmounted"))
    eu.start()
    becomes_unready(eu, "no backend for new objects works")

    eu.kill()
    disk.with_name("unmounted").replace(disk)
    eu.start()
    becomes_ready(eu)


def site_without_its_objects(case):
    """A site that has another disk for new objects still leaves its clients to the site that can read the old ones."""
    eu, _ = sites = joined(case, "eu", "us", shards=1)
    put(eu, "kept", b"x" * 200_000)
    settled(*sites)

    config = Path(eu.nodes[0].config)
    config.write_text(config.read_text().replace('write_to = ["hot"]', 'write_to = ["hot", "spare"]'))
    eu.configure("", '[backends.spare]\nkind = "disk"\npath = "spare"\n')
    eu.kill()
    shutil.rmtree(Path(eu.folder, "disk-1"))
    eu.start()
    becomes_unready(eu, "no reachable copy")

    # The access log does not replicate, and its loss must not keep the clients away.
    eu.cli("backend", "remove", "hot", "--lost", "--accept-loss", 10)
    becomes_ready(eu)
    eventually(lambda: outcome(eu.s3.get_object, Bucket=BUCKET, Key="kept") == "ok", "the repair")


def expire_all_objects(site, bucket=BUCKET):
    rule = {"ID": "all", "Status": "Enabled", "Filter": {}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
    site.s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    site.run_worker("lifecycle")


def held_rule_at_new_site(case):
    """A site that joins does not allow a held rule because its own copy of the bucket is still empty."""
    eu, us = sites = [new_site(case, name, shards=1) for name in ("eu", "us")]
    eu.make_versioned("photos")
    put(eu, "kept", b"x" * 4_000_000, "photos")
    eu.configure("", '\n[replication]\nbytes_per_second = "1 MB"\n')
    expire_all_objects(eu, "photos")

    join(us, token_of(eu, *address(eu)))
    us.run_worker("lifecycle")
    settled(*sites)

    eventually(lambda: us.run_worker("lifecycle") or reports(us, "lifecycle_held"), "the held rule at us")
    equal(keys(eu, "photos"), ["kept"], "the objects")


def paused_deletions(case):
    """A pause at one site stops the shared expiration rules at all of them."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    put(eu, "previewed", b"x")
    eu.cli("cluster", "gc", "pause")
    expire_all_objects(eu)
    settled(*sites)

    us.cli("lifecycle", "confirm", BUCKET)
    us.run_worker("lifecycle")
    settled(*sites)
    equal(keys(eu), ["previewed"], "the objects during the pause")

    eu.cli("cluster", "gc", "resume")
    eventually(lambda: us.run_worker("lifecycle") or not keys(eu), "the expiration")


def migrated_name(case):
    """A migration does not combine its bucket with one that another site has created with that name."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    source = new_site(case, "source", shards=1)
    source.s3.create_bucket(Bucket="app")
    source.s3.put_bucket_versioning(Bucket="app", VersioningConfiguration={"Status": "Enabled"})
    source.s3.put_object(Bucket="app", Key="state", Body=b"migrated")

    key = ["--access-key", ACCESS_KEY, "--secret-key-file", f"{source.folder}/secret"]
    migrate = ["migrate", source.line.url, *key, "--bucket", "app", "--accept-unlisted"]
    eu.cli(*migrate)
    us.s3.create_bucket(Bucket="app")
    put(us, "state", b"stray", "app")
    eventually(lambda: "adopted bucket" in notes(eu), "the conflict")

    eu.cli(*migrate, "--cut-over")
    eventually(lambda: all("was migrated at one site" in notes(site) for site in sites), "the exclusion")
    equal(eu.s3.get_object(Bucket="app", Key="state")["Body"].read(), b"migrated", "the object at eu")


def unversioned_migration(case):
    """A migration into a site does not enable versioning, even if it has begun before the join."""
    eu, us, source = (new_site(case, name, shards=1) for name in ("eu", "us", "source"))
    for name in ("early", "logs"):
        source.s3.create_bucket(Bucket=name)

    key = ["--access-key", ACCESS_KEY, "--secret-key-file", f"{source.folder}/secret"]
    migrate = ["migrate", source.line.url, *key, "--accept-unlisted", "--bucket"]
    eu.cli(*migrate, "early")
    eu.cli("adopt", "early", "--mode", "own")
    join(us, token_of(eu, *address(eu)))
    settled(eu, us)

    for options in (["--dry-run"], [], ["--cut-over"]):
        eu.refuses(*migrate, "logs", *options, saying=["site bucket logs --exclude"])
    check("logs" not in buckets(eu), "a refused migration has adopted its bucket")

    adopt = ["adopt", "s3://logs", "--endpoint", source.line.url, *key, "--mode", "own"]
    eu.refuses(*adopt, saying=["site bucket logs --exclude"])
    eventually(
        lambda: "site bucket early --exclude" in eu.attempt("adopt", "finish", "early").stderr, "the refusal to finish"
    )

    eu.cli("site", "bucket", "early", "--exclude")
    eu.cli(*migrate, "early", "--cut-over")
    equal(eu.s3.get_bucket_versioning(Bucket="early").get("Status"), None, "the versioning")


def writes_of_a_lost_third_site(case):
    """A returning site takes no clients while another has writes of an unreachable site that it lacks itself."""
    eu, us, ap = sites = joined(case, "eu", "us", "ap", shards=1)
    # Only the other bucket is compared, which must not end the wait.
    eu.s3.create_bucket(Bucket="compared")
    eu.cli("site", "bucket", BUCKET, "--expiration", "off")
    put(eu, "early", b"x")
    settled(*sites)

    # Otherwise us could remain in its first synchronization, and be unready for that reason.
    for site in sites:
        becomes_ready(site)
    eu.kill()

    def recovery_point_ms():
        rows = us.cli("replication", "status")["received"]
        return next(row["complete_until_ms"] for row in rows if row["from"] == "ap") or 0

    put(ap, "late", b"x")
    missed_ms = time.time() * 1000 + 11_000
    eventually(lambda: recovery_point_ms() > missed_ms, "the recovery point of ap in us")
    ap.kill()
    eu.start()
    stays_unready(eu, "has received from ap")
    becomes_ready(us)

    def agreed_ms():
        directions = eu.cli("site", "status")["directions"]
        return max(one["agreed_at_ms"] or 0 for one in directions if (one["from"], one["to"]) == ("eu", "us"))

    returned_ms = time.time() * 1000
    eventually(lambda: agreed_ms() > returned_ms, "a comparison")
    stays_unready(eu, "has received from ap")

    eu.cli("site", "remove", "ap", "--force")
    becomes_ready(eu)
    equal(keys(eu), ["early", "late"], "the objects when eu is ready")


def lose_after_late_write(lost, survivor):
    """Kills a site once the survivor has a write of it, and has heard from it for longer than failback tolerates."""
    put(lost, "late", b"x")
    eventually(lambda: "late" in keys(survivor), "the late write")
    time.sleep(OUTAGE_S + GAP_S)
    lost.kill()


def third_site_at_a_filling_site(case):
    """A returning site waits for the writes of a lost one, even if the site that has them is still being filled."""
    eu, ap = joined(case, "eu", "ap", shards=1)
    eu.cli("site", "bucket", BUCKET, "--expiration", "off")
    put(eu, "early", b"x" * 8_000_000)
    settled(eu, ap)
    becomes_ready(eu)
    eu.configure("", '\n[replication]\nbytes_per_second = "1 MB"\n')

    # Without the objects of eu, us cannot finish its first synchronization.
    us = new_site(case, "us", shards=1)
    join(us, token_of(eu))
    eventually(lambda: "us" in eu.remotes(), "the remote us in eu")
    eu.kill()
    lose_after_late_write(ap, us)
    becomes_unready(us, "is new or was restored")

    eu.start()
    stays_unready(eu, "has received from ap")

    eu.cli("site", "remove", "ap", "--force")
    becomes_ready(eu)
    equal(keys(eu), ["early", "late"], "the objects when eu is ready")
    becomes_ready(us)


def third_site_at_a_damaged_site(case):
    """A site that lacks some objects serves while the only other one waits for the writes of a lost third site."""
    eu, us, ap = sites = joined(case, "eu", "us", "ap", shards=1)
    eu.cli("site", "bucket", BUCKET, "--expiration", "off")
    put(eu, "early", b"x" * 200_000)
    settled(*sites)
    for site in sites:
        becomes_ready(site)

    eu.kill()
    lose_first_disk(us)
    becomes_unready(us, "no reachable copy")
    lose_after_late_write(ap, us)

    with checked(us):
        eu.start()
        stays_unready(eu, "has received from ap")
        becomes_ready(us)
        stays_unready(eu, "has received from ap")

        ap.start()
        becomes_ready(eu)
    equal(keys(eu), ["early", "late"], "the objects when eu is ready")


def lose_first_disk(site):
    """Restarts a site without the disk that has its objects, and with an empty one for new objects."""
    config = Path(site.nodes[0].config)
    config.write_text(config.read_text().replace('write_to = ["hot"]', 'write_to = ["hot", "spare"]'))
    site.configure("", '[backends.spare]\nkind = "disk"\npath = "spare"\n')
    site.kill()
    shutil.rmtree(Path(site.folder, "disk-1"))
    site.start()


def no_better_site(case):
    """A site that lacks some objects keeps its clients while the other site refuses writes."""
    eu, us = sites = joined(case, "eu", "us", shards=1)
    put(eu, "kept", b"x" * 200_000)
    settled(*sites)
    us.cli("site", "switchover", "--to", "eu")

    becomes_unready(us, "switchover")
    lose_first_disk(eu)

    eventually(lambda: reports(eu, "objects_unavailable"), "the problem")
    becomes_ready(eu)
    us.cli("site", "switchover", "--cancel")
    becomes_ready(us)
    becomes_unready(eu, "no reachable copy")


def rollback_past_deletion(case):
    """A site that is rolled back sends no object of a deleted bucket into the new bucket of that name."""
    eu, us = sites = joined(case, "eu", "us")
    names = [f"reused-{number}" for number in range(6)]
    for name in names:
        eu.s3.create_bucket(Bucket=name)
        for number in range(10):
            put(eu, f"private/{number}", b"x", name)
    settled(*sites)

    snapshot = Path(eu.folder) / "snapshot"
    eu.stop()
    shutil.copytree(eu.data_dir, snapshot)
    eu.start()

    for name in names:
        erase_all(eu, name)
        eu.s3.delete_bucket(Bucket=name)
        eu.s3.create_bucket(Bucket=name)
        put(eu, "new", b"x", name)
    settled(*sites)

    eu.stop()
    shutil.rmtree(eu.data_dir)
    snapshot.rename(eu.data_dir)
    eu.start()
    eu.cli("cluster", "declare-rollback")

    eventually(lambda: all("new" in keys(eu, name) for name in names), "the objects of the new buckets")
    settled(*sites)
    equal([keys(us, name) for name in names], [["new"]] * len(names), "the objects at the other site")
