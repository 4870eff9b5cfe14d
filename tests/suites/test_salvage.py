"""Without a log mirror, a restore salvages recent objects only if that changes no outcome and no permission."""

import json

import pytest
from botocore.exceptions import ClientError

from cluster import BUCKET, wait_until
from metadata_nodes import ENCRYPTED, client

SALVAGE = ("catalog", "salvage", f"s3://{BUCKET}/")

DENY_BY_TAG = {
    "Effect": "Deny",
    "Action": "s3:GetObject",
    "Resource": f"arn:aws:s3:::{BUCKET}/*",
    "Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}},
}


@pytest.fixture
def node(site):
    started = site.one_node(disks=1)
    started.cli("backup", "secret", site.secret)
    started.back_up()
    return started


def restore(site, node, code):
    node.lose_metadata()
    report = node.restore("--secret-file", site.secret, code=code)
    node.start()
    return " ".join(report["objects"]["notes"])


@pytest.mark.parametrize("owner", ["user", "bucket"])
def test_lost_tags_lift_no_deny(site, node, owner):
    if owner == "user":
        (site.folder / "policy").write_text(json.dumps({"Statement": [DENY_BY_TAG]}))
        node.cli("access-key", "create", "--name", "reader")
        node.cli("user", "policy", "reader", "--file", site.folder / "policy")
    else:
        node.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Statement": [DENY_BY_TAG | {"Principal": "*"}]}))
    node.back_up()
    objects = node.fill("salary", 1, Tagging="class=secret")

    assert "depends on object tags" in restore(site, node, code=1)
    node.cli(*SALVAGE, code=1)
    assert not node.keys()

    node.cli(*SALVAGE, "--accept-access")
    node.assert_serves(objects)


def test_another_owner_gets_no_objects(site, node):
    node.cli("access-key", "create", "--name", "successor")
    node.back_up()
    objects = node.fill("early", 1)
    node.cli("bucket", "transfer", BUCKET, "--to", "successor")
    key = node.cli("access-key", "create", "--name", "successor")
    client(node.url, key["access_key"], key["secret_key"]).put_object(Bucket=BUCKET, Key="private", Body=b"x")

    assert "another owner" in restore(site, node, code=1)
    assert node.keys() == objects.keys()

    node.cli("bucket", "transfer", BUCKET, "--to", "successor")
    assert node.cli(*SALVAGE)["objects"] == 1


def test_a_removed_policy_publishes_no_later_object(site, node):
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    node.s3.delete_public_access_block(Bucket=BUCKET)
    node.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Statement": [public]}))
    node.back_up()
    objects = node.fill("public", 1)
    node.s3.delete_bucket_policy(Bucket=BUCKET)
    private = node.fill("private", 1)

    assert "another policy" in restore(site, node, code=1)
    assert node.keys() == objects.keys()

    node.s3.delete_bucket_policy(Bucket=BUCKET)
    node.cli(*SALVAGE)
    node.assert_serves(private)


def test_a_lost_policy_and_lost_versioning_are_noticed(site, node):
    objects = node.fill("page", 1)
    node.back_up()
    node.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    node.fill("page", 1, "newer")
    node.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Statement": [DENY_BY_TAG | {"Principal": "*"}]}))
    node.fill("salary", 1, Tagging="class=secret")

    assert "another policy" in restore(site, node, code=1)
    assert "enable versioning" in node.attempt(*SALVAGE, "--replace-older").stdout
    node.assert_serves(objects)
    assert node.keys() == objects.keys()


def test_a_noncurrent_version_is_marked_until_it_is_salvaged(site, node):
    node.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    node.back_up()
    for content in ("older", "newer"):
        node.fill("page", 1, content)

    restore(site, node, code=1)
    node.cli(*SALVAGE)
    assert node.cli("catalog", "reconcile")["unrecovered"] == 1


def test_nothing_is_salvaged_over_the_writes_of_another_site(site, node):
    other = site.configure("us", disks=1)
    other.start()
    other.s3.delete_bucket(Bucket=BUCKET)
    (site.folder / "token").write_text(node.cli("site", "token", "--name", "eu", "--url", node.url)["token"])
    other.cli("site", "join", site.folder / "token", "--name", "us", "--url", other.url)
    node.back_up()

    node.s3.create_bucket(Bucket="recent")
    node.s3.put_object(Bucket="recent", Key="page", Body=b"old")
    wait_until(lambda: "recent" in [one["Name"] for one in other.s3.list_buckets()["Buckets"]], "the bucket")
    node.lose_metadata()

    assert node.restore("--secret-file", site.secret, code=1)["objects"]["salvaged"] == 0


def test_a_refused_write_is_not_salvaged(site, node):
    objects = node.fill("taken", 1)
    node.back_up()

    # Otherwise, the blobs of the refused writes would be deleted within seconds.
    node.cli("gc", "pause")
    objects |= node.fill("created", 1, IfNoneMatch="*")
    for key, condition in (("taken-0", {"IfNoneMatch": "*"}), ("absent", {"IfMatch": '"other"'})):
        with pytest.raises(ClientError):
            node.s3.put_object(Bucket=BUCKET, Key=key, Body=b"refused", **condition)

    assert "may have been refused" in restore(site, node, code=1)
    node.cli(*SALVAGE, "--replace-older", code=1)
    node.assert_serves(objects)
    assert node.keys() == objects.keys()


def test_a_repeated_restore_salvages_again(site, node):
    objects = node.fill("late", 2, **ENCRYPTED)
    node.lose_metadata()

    for _ in range(2):
        assert node.restore("--secret-file", site.secret)["objects"]["salvaged"] == 2
    node.start()
    node.assert_serves(objects)
