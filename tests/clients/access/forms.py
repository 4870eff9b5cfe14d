"""The console's forms for users, keys and policies."""

import functools
import time

from accounts import READ, allow, arns, deny, new_user, policy, policy_file, sdk
from case import each, equal, eventually, put, refused, rules
from cluster import ACCESS_KEY, BUCKET, SECRET_KEY
from web import Console

RACES = 3


def offboarding(case):
    """A user is created, restricted, disabled, enabled and deleted. Leaving the last group adds nothing."""
    region = case.region("eu")
    region.cli("group", "policy", "readers", "--file", policy_file(region, allow(READ)))
    operator = Console(region)
    key = operator.open("/people").press("Create user", name="alice", rights="own").key()
    s3 = sdk(region, key)
    s3.create_bucket(Bucket="project")

    page = operator.open("/people/user", name="alice").press("Save groups", group="readers")
    page = page.press("Save groups", group=[]).says("Saved.", "only the permissions that policies grant. Removing")
    with refused("AccessDenied"):
        s3.create_bucket(Bucket="another")

    region.run_worker("key-usage")
    operator.open("/people/user", name="alice").says("Last activity  2")

    page = page.press("Disable user…").press("Disable")
    operator.open("/people").says("Disabled")
    operator.post("/sign-in", access_key=key[0], secret=key[1]).says("no longer active", status=403)

    page = page.press("Enable user")
    Console(region, key).open("/account").says("vaultaire:ManageOwnKeys")
    page.press("Delete user…").press("Delete").says("bucket transfer", status=409)

    region.cli("bucket", "transfer", "project", "--to", "admin")
    page.press("Delete user…").press("Delete").says("The user is deleted")
    page.press("Create access key").says(status=404)


def own_keys(case):
    """Users manage their own keys only. A narrowed key cannot widen itself, and stays narrow when rotated."""
    region = case.region("eu")
    put(region, "a", b"x")
    key = new_user(region, "alice", allow(["s3:*", "vaultaire:ManageOwnKeys", "vaultaire:View", "vaultaire:Share"]))
    alice = Console(region, key)

    narrow_policy = policy(allow([*READ, "vaultaire:ManageOwnKeys"]))
    narrow = alice.open("/account").press("Create access key", days=1, policy=narrow_policy).key()
    rotated = alice.open("/account").says("Expires 2").press("Rotate", narrow[0]).key()
    alice.open("/account").press("Create access key", days=0).says("Enter 1 to", status=400)

    limited = Console(region, rotated)
    limited.open("/people").says(status=403)
    limited.post("/account/keys").says(status=403)
    limited.post("/account/keys/delete", id=key[0], confirmed="yes").says(status=403)
    limited.post("/links", bucket=BUCKET, key="a", hours=1).says(status=403)
    offered = limited.open("/folder", bucket=BUCKET).offers()
    equal(offered, {"Download as ZIP", "Copy or move…", "Copy URL"}, "the controls")

    for action in ("", "/activate", "/deactivate", "/delete"):
        alice.post(f"/account/keys{action}", name="admin", id=ACCESS_KEY, old=ACCESS_KEY, confirmed="yes").says(
            status=404
        )

    s3 = sdk(region, narrow)
    alice.open("/account").press("Deactivate…", narrow[0]).press("Deactivate").says("Inactive")
    with refused("InvalidAccessKeyId"):
        s3.get_object(Bucket=BUCKET, Key="a")
    alice.post("/account/keys/activate", id=narrow[0]).says("Only operators", status=403)
    Console(region).open("/people/user", name="alice").press("Activate")
    s3.head_object(Bucket=BUCKET, Key="a")

    expiring = alice.open("/account").press("Create access key", days=1).key()
    page = Console(region, expiring).open("/account")
    page.press("Rotate", expiring[0]).says("expires no later")
    page.press("Rotate", expiring[0]).says(status=409)
    Console(region, new_user(region, "plain")).post("/account/keys").says("vaultaire:ManageOwnKeys", status=403)


def stale_forms(case):
    """Across nodes, a stale form changes nothing, one of two simultaneous saves wins, and a reload creates nothing."""
    region = case.region("eu", count=2)
    put(region, "a", b"x")
    new_user(region, "alice")
    for group in ("admins", "writers"):
        region.cli("group", "policy", group, "--file", policy_file(region, allow(READ)))
    first = Console(region)
    second = Console(region)
    second.node = region.nodes[1]

    stale = first.open("/people/user", name="alice").press("Save groups", group="admins")
    second.open("/people/user", name="alice").press("Save groups", group=[]).says("Saved.")
    stale.press("Save groups", group=["admins", "writers"]).says("Somebody else", status=409)
    equal(region.cli("user", "show", "alice")["groups"], [], "her groups")

    first.open("/people/groups").press("Create role", name="ci", users="alice", text=policy(allow(READ))).says("Saved.")
    for path, label, about, more in (
        ("/people/user?name=alice", "Save policy", "", {}),
        ("/people/groups", "Save", "name=admins", {}),
        ("/people/groups", "Save", "name=ci", {}),
        (f"/settings/document?bucket={BUCKET}&name=policy", "Save", "", {"Principal": "*"}),
    ):
        for race in range(RACES):
            saves = []
            for console in (first, second):
                text = policy(deny("s3:RestoreObject", arns(BUCKET), Sid=f"R{race}N{console.node.number}", **more))
                saves.append(functools.partial(console.open(path).press, label, about, text=text, users="alice"))
            equal(sorted(each(lambda save: save().status, saves)), [200, 409], f"two saves on {path} {about}")

    for path, label in (
        ("/people/user?name=alice", "Create access key"),
        (f"/object?bucket={BUCKET}&key=a", "Create share link"),
    ):
        page = first.open(path)
        page.press(label).says("not shown again")
        page.console = second
        page.press(label).says(status=409)

    equal(first.open("/people/user", name="alice").text.count("Rotate"), 2, "her keys")
    equal(first.open("/links").text.count("Revoke"), 1, "the links")

    put(region, "in/old", b"x")
    confirmation = first.post(f"/folder/delete?bucket={BUCKET}", chosen="in/").says("Delete 1 object")

    # Listings may round modification times down to seconds.
    time.sleep(1.1)
    put(region, "in/new", b"x")

    confirmation.press("Delete").says("Deleted 1 object")
    confirmation.press("Delete").says("Deleted 0 objects")
    first.open("/object", bucket=BUCKET, key="in/new").says()

    check_forms_after_writes(region, first)


def check_forms_after_writes(region, console):
    """A form for a version or a bucket does not reach data that was written after its page opened."""
    s3 = sdk(region, (ACCESS_KEY, SECRET_KEY))
    s3.create_bucket(Bucket="plain")
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket="plain", Key="k", Body=b"old")
    shown = s3.put_object(Bucket="locked", Key="k", Body=b"old")["VersionId"]

    version_page = console.post("/object/remove?bucket=plain&key=k&version=null").says("Permanently")
    bucket_page = console.post("/buckets/delete?bucket=plain").says("1 object")
    object_page = console.open("/object", bucket="locked", key="k")

    time.sleep(1.1)
    for bucket in ("plain", "locked"):
        s3.put_object(Bucket=bucket, Key="k", Body=b"new")

    version_page.press("Delete version").says(status=409)
    bucket_page.press("Delete permanently", typed="plain").says("not deleted", status=409)
    equal(s3.get_object(Bucket="plain", Key="k")["Body"].read(), b"new", "the object")

    object_page.press("Save tags").says(status=409)
    current_page = console.open("/object", bucket="plain", key="k")
    s3.put_object_tagging(Bucket="plain", Key="k", Tagging={"TagSet": [{"Key": "scan", "Value": "infected"}]})
    current_page.press("Save tags").says(status=409)

    object_page.press("Place legal hold").says("Saved.")
    equal(s3.head_object(Bucket="locked", Key="k", VersionId=shown)["ObjectLockLegalHoldStatus"], "ON", "the hold")
    equal(s3.head_object(Bucket="locked", Key="k").get("ObjectLockLegalHoldStatus"), None, "the new version's hold")

    console.post("/buckets/delete?bucket=locked").press("Delete permanently", typed="locked").says("Failed: 1")
    equal(s3.get_object(Bucket="locked", Key="k")["Body"].read(), b"new", "the version above a locked one")


def folder_restore(case):
    """A restore includes overwritten metadata, and undoes no request that followed its confirmation page."""
    region = case.region("eu")
    s3 = region.s3
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    for key in ("edited", "written", "deleted"):
        s3.put_object(Bucket=BUCKET, Key=key, Body=b"old", ContentType="text/html")

    # The form has whole seconds.
    time.sleep(1.1)
    target = f"/folder/past?bucket={BUCKET}&at={time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime())}"
    time.sleep(1.1)
    s3.copy_object(Bucket=BUCKET, Key="edited", CopySource=f"{BUCKET}/edited", MetadataDirective="REPLACE")

    console = Console(region)
    confirmation = console.post(target).says("overwritten objects: 1 object")
    put(region, "written", b"new")
    s3.delete_object(Bucket=BUCKET, Key="deleted")

    confirmation.press("Restore", replaced="yes").says("Restored 1 object", "Skipped 2 objects")
    equal(s3.head_object(Bucket=BUCKET, Key="edited")["ContentType"], "text/html", "the restored type")
    equal(s3.get_object(Bucket=BUCKET, Key="written")["Body"].read(), b"new", "the later write")
    console.post(target).press("Restore", replaced="yes").says("Restored 2 objects")


def late_replica(case):
    """A deletion skips a replica that arrives after its confirmation page, with an earlier date."""
    eu, us = case.pair()
    eu.s3.put_bucket_replication(Bucket=BUCKET, ReplicationConfiguration=rules())
    eu.cli("remote", "pause", "us")
    put(eu, "in/replica", b"x")
    put(us, "in/own", b"x")
    confirmation = Console(us).post(f"/folder/delete?bucket={BUCKET}", chosen="in/").says("Delete 1 object")

    eu.cli("remote", "resume", "us")
    eventually(lambda: us.s3.list_objects_v2(Bucket=BUCKET)["KeyCount"] == 2, "the replica")
    confirmation.press("Delete").says("Deleted 1 object")
    us.s3.head_object(Bucket=BUCKET, Key="in/replica")


def moves_and_encryption(case):
    """A move takes only confirmed objects and keeps their MD5. A deleted SSE-C object can be restored."""
    region = case.region("eu")
    s3 = region.s3
    default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}}
    s3.put_bucket_encryption(Bucket=BUCKET, ServerSideEncryptionConfiguration={"Rules": [default]})
    etag = s3.put_object(Bucket=BUCKET, Key="in/early", Body=b"x")["ETag"]

    console = Console(region)
    confirmation = console.post(f"/folder/rename?bucket={BUCKET}", chosen="in/")
    put(region, "in/late", b"x")
    confirmation.press("Rename", to_name="a/b").press("Rename", to_name="out").says("Renamed 1", "Skipped 1")
    equal(s3.head_object(Bucket=BUCKET, Key="out/early")["ETag"], etag, "the ETag")

    s3.put_object(Bucket=BUCKET, Key="opaque", Body=b"x", ServerSideEncryption="aws:kms")
    console.post(f"/folder/rename?bucket={BUCKET}", chosen="opaque").press("Rename", to_name="kept").says("Renamed 1")
    equal(s3.head_object(Bucket=BUCKET, Key="kept")["ETag"] == etag, False, "whether the rename reveals the MD5")

    secret = {"Bucket": BUCKET, "Key": "secret", "SSECustomerAlgorithm": "AES256", "SSECustomerKey": b"k" * 32}
    s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(**secret, Body=b"content")
    s3.delete_object(Bucket=BUCKET, Key="secret")
    console.post(f"/folder/past?bucket={BUCKET}").press("Restore").says("Restored 1 object")
    equal(s3.get_object(**secret)["Body"].read(), b"content", "the restored object")
