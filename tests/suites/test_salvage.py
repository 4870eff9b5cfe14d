"""Without a log mirror, a restore salvages recent objects only if that changes no outcome and no permission."""

import json

import pytest
from botocore.exceptions import ClientError

from cluster import BUCKET
from metadata_nodes import ENCRYPTED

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


def test_a_former_bucket_gets_no_objects_of_its_successor(site, node):
    def create_again():
        node.s3.delete_bucket(Bucket=BUCKET)
        node.s3.create_bucket(Bucket=BUCKET)

    create_again()
    objects = node.fill("private", 1)

    assert "another bucket with this name" in restore(site, node, code=1)
    assert not node.keys()

    create_again()
    node.cli(*SALVAGE)
    node.assert_serves(objects)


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
