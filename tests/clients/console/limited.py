"""What users with few permissions are offered, and what they are told when an operation fails."""

import json

from cluster import BUCKET
from harness import check, same
from person import Person, keys, put

HERE = {"bucket": BUCKET}
ON_OBJECTS = ["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"]


def set_bucket_denial(region, action, pattern, **more):
    resource = f"arn:aws:s3:::{BUCKET}/{pattern}"
    denial = {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": resource, **more}
    region.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Statement": [denial]}))


def offered_tabs(case):
    """A bucket has only the tabs that the user can open, and Settings only the sections that the user can read."""
    region = case.region("eu")
    key = region.cli("access-key", "create", "--name", "bob")
    bob = Person(case, region)

    def tabs_with(*actions):
        statement = {"Effect": "Allow", "Action": [*ON_OBJECTS, *actions], "Resource": "*"}
        region.cli("user", "policy", "bob", "--file", region.file("bob.json", json.dumps({"Statement": [statement]})))
        bob.context.clear_cookies()
        bob.with_key(key["access_key"], key["secret_key"]).open("/folder", **HERE)
        return bob.page.locator("nav.tabs a").all_inner_texts()

    def sections():
        return bob.click("Settings").page.locator(".card > h2").all_inner_texts()

    same(tabs_with(), ["Objects", "Share links"], "the tabs with permissions on objects only")
    same(bob.open("/settings", **HERE).status, 403, "the hidden page")

    same(tabs_with("s3:ListBucketVersions"), ["Objects", "Versions", "Share links"], "the tabs with versions")
    bob.click("Versions").sees("Point in time")

    same(tabs_with("s3:GetBucketTagging"), ["Objects", "Share links", "Settings"], "the tabs with one setting")
    same(sections(), ["Tags", "Delete bucket"], "the sections")
    check(bob.find("Save tags").is_disabled(), "a reader can submit tags")

    tabs_with("s3:GetBucketCORS")
    same(sections(), ["Bucket policy and CORS", "Delete bucket"], "the sections")
    same(bob.page.locator("tbody th").all_inner_texts(), ["CORS"], "the documents")


def failed_moves(case):
    """A move that cannot delete its source says that the copy exists. Renaming a missing object is an error."""
    region = case.region("eu")
    for key in ("kept", "gone"):
        put(region, key)
    person = Person(case, region).as_operator()

    person.click(BUCKET).click("gone").click("Rename…").fill({"New name": "other"})
    region.s3.delete_object(Bucket=BUCKET, Key="gone")
    person.click("Rename").sees("Not found", "no longer exist")

    person.open("/object", **HERE, key="kept")
    person.click("Copy or move…").fill({"New name": "moved"}).field("Move:").check()
    set_bucket_denial(region, "s3:DeleteObject", "kept")
    person.click("Start").sees("Failed: 1", f"copied to {BUCKET}/moved, but the source was not deleted")
    same(keys(region), ["kept", "moved"], "the bucket")


def share_lifetimes(case):
    """The share forms offer, and default to, only lifetimes that a policy with `s3:signatureAge` accepts."""
    region = case.region("eu")
    put(region, "a")
    person = Person(case, region).as_operator()

    def lifetimes():
        field = person.field("Expires after")
        return field.locator("option").all_text_contents(), field.input_value()

    person.open("/object", **HERE, key="a")
    same(lifetimes()[1], "168", "the default without a limit")

    two_days_ms = 2 * 24 * 60 * 60 * 1000
    set_bucket_denial(region, "s3:GetObject", "*", Condition={"NumericGreaterThan": {"s3:signatureAge": two_days_ms}})
    person.open("/object", **HERE, key="a")
    same(lifetimes(), (["1 hour", "1 day"], "24"), "the lifetimes for an object")
    person.click("Create share link").sees("New share links")

    person.open("/folder", **HERE)
    person.click("Share…")
    same(lifetimes(), (["1 hour", "1 day"], "24"), "the lifetimes for the bucket")
    person.click("Share").sees("New share links")
