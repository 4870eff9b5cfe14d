"""A cluster that continues from outdated metadata uses the evidence of later changes, and expires nothing unasked."""

import shutil

import pytest

from cluster import BUCKET, wait_until

DRAFTS = {
    "ID": "drafts",
    "Status": "Enabled",
    "Filter": {"Prefix": "draft"},
    "Expiration": {"Date": "2020-01-01T00:00:00Z"},
}
UPLOADS = {
    "ID": "uploads",
    "Status": "Enabled",
    "Filter": {},
    "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1},
}


def set_rule(node, rule, bucket=BUCKET):
    node.s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    wait_until(lambda: rule_state(node, bucket) == "active", "the check of the rule")


def rule_state(node, bucket=BUCKET):
    return node.cli("bucket", "lifecycle", "preview", bucket)["state"]


def run_rules(node):
    for _ in range(3):
        node.cli("workers", "run", "lifecycle", "--wait")


def recovery(node):
    return "cluster", "recover", "--config", node.config, "--abandon", "2,3"


def reports_lost_changes(node):
    node.cli("workers", "run", "lost-changes", "--wait")
    return "changes_lost" in node.attempt("info").stdout


def rejoin(survivor, others):
    for node in others:
        node.lose_metadata()
        node.join(survivor)


def discard(node):
    def lists_all_disks():
        return node.cli("cluster", "reconcile")["unlisted_backends"] == 0

    wait_until(lists_all_disks, "the disks")
    return node.cli("cluster", "reconcile", "--discard", "1000")


def test_a_removed_rule_that_returns_with_a_recovery_waits_for_confirmation(site):
    survivor, *others = nodes = site.three_nodes()
    survivor.s3.create_bucket(Bucket="harmless")
    set_rule(survivor, UPLOADS, "harmless")
    set_rule(survivor, DRAFTS)

    survivor.stop()
    wait_until(lambda: others[0].attempt("user", "create", "later").returncode == 0, "a new leader")
    others[0].s3.delete_bucket_lifecycle(Bucket=BUCKET)
    others[0].back_up()
    for node in nodes:
        node.kill()

    survivor.cli(*recovery(survivor))
    survivor.start()
    rejoin(survivor, others)
    drafts = survivor.fill("draft", count=1)
    kept = survivor.fill("kept")
    wait_until(lambda: reports_lost_changes(survivor), "the report of the newer backup")

    survivor.stop()
    survivor.start()
    wait_until(lambda: reports_lost_changes(survivor), "the report after a restart")

    assert discard(survivor)["held_buckets"] == 1
    assert not reports_lost_changes(survivor)
    for node in nodes:
        run_rules(node)
    survivor.assert_serves(drafts)
    assert f"lifecycle confirm {BUCKET}" in survivor.attempt("info").stdout
    assert rule_state(survivor, "harmless") == "active"

    survivor.cli("bucket", "lifecycle", "confirm", BUCKET)
    wait_until(lambda: survivor.keys() == set(kept), "the expiration")


def test_a_survivor_with_all_changes_is_not_refused_and_reports_no_loss(site):
    survivor, *others = nodes = site.three_nodes()
    survivor.fill("kept")
    for node in reversed(nodes):
        node.back_up()
    for node in nodes:
        node.kill()

    assert survivor.cli(*recovery(survivor))["newer_backup_ms"] is None
    survivor.start()
    rejoin(survivor, others)
    wait_until(lambda: survivor.cli("cluster", "reconcile")["unlisted_backends"] == 0, "the disks")
    assert not reports_lost_changes(survivor)


def test_a_recovery_is_refused_while_a_restore_would_keep_a_revocation(site):
    survivor, *_ = nodes = site.three_nodes()
    survivor.cli("user", "create", "revoked")
    survivor.stop()
    outdated = shutil.copytree(survivor.data_dir, site.folder / "outdated")

    survivor.start()
    survivor.cli("user", "delete", "revoked")
    survivor.back_up()
    for node in nodes:
        node.kill()
    shutil.rmtree(survivor.data_dir)
    shutil.copytree(outdated, survivor.data_dir)

    refused = survivor.attempt(*recovery(survivor))
    assert refused.returncode == 1 and "cluster restore` here" in refused.stderr, refused
    assert not (survivor.data_dir / "succession.json").exists()

    planned = survivor.cli(*recovery(survivor), "--accept-incomplete")
    assert planned["newer_backup_ms"]
    survivor.cli("cluster", "recover", "--config", survivor.config, "--cancel")

    # The disks of the other nodes are missing.
    survivor.restore("--accept-incomplete", code=1)
    survivor.start()
    assert "revoked" not in str(survivor.cli("user", "list"))


@pytest.mark.parametrize("has_mirror", [True, False], ids=["mirror", "no-mirror"])
def test_a_restore_holds_rules_unless_it_has_all_changes(site, has_mirror):
    node = site.one_node(disks=2)
    node.cli("backup", "secret", site.secret)
    set_rule(node, DRAFTS)
    node.back_up()
    node.lose_metadata()
    if not has_mirror:
        for disk in node.disks:
            shutil.rmtree(disk / "log-mirror", ignore_errors=True)

    restored = node.restore("--secret-file", site.secret)
    assert (restored["from_log_mirror"], restored["objects"]["deletions_paused"]) == (has_mirror, False)

    node.start()
    assert rule_state(node) == ("active" if has_mirror else "held")


def test_a_rollback_holds_rules_but_a_needless_discard_does_not(site):
    node = site.one_node(disks=1)
    set_rule(node, DRAFTS)
    discard(node)
    assert rule_state(node) == "active"

    node.cli("cluster", "declare-rollback")
    discard(node)
    assert rule_state(node) == "held"
