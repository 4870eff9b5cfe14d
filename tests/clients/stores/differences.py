"""The table of expected differences from AWS S3, and what Vaultaire must do about each.

Each difference is observed at the store with its SDK. For the pinned stores, the observations must equal the table.
"""

import typing
from collections.abc import Callable

from botocore.exceptions import ClientError

import estate
from as_source import WRONG_ETAG
from case import equal, eventually, refused
from cluster import BUCKET
from harness import check, payload, same
from listings import Listing
from locations import PART_BYTES, TAGS, Bucket
from stores import HERE

LONG_NAME = "k" * 300


def rejection(action, statuses=(400, 412, 501)):
    """The error code with which the store rejects a request, or None. Any other status is no observation."""
    try:
        action()
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] not in statuses:
            raise
        return error.response["Error"]["Code"]
    return None


def rejects_long_names(bucket):
    return rejection(lambda: bucket.write(LONG_NAME, b"x"))


def changes_double_slashes(bucket):
    return rejection(lambda: bucket.write("a//b", b"x")) or "a//b" not in bucket.sizes()


def lists_by_directory(bucket):
    for key in ("docs.html", "docs/a"):
        bucket.write(key, b"x")
    return [key for key in bucket.sizes() if key.startswith("docs")] == ["docs/a", "docs.html"]


def hides_keys_below_objects(bucket):
    for key in ("photo", "photo/thumb"):
        bucket.write(key, b"x")
    return "photo/thumb" not in bucket.sizes()


def mislists(bucket, listing, keys):
    for key in keys:
        bucket.write(key, b"x")
    return sorted(listing.entries(bucket)) != listing.expected(dict.fromkeys(keys, b"x"))


def repeats_entries_after_markers(bucket):
    keys = ["v1/%25", "v1/a.html", "v1/a/b", "v1/a0"]
    return any(mislists(bucket, Listing("list_objects", "v1/", delimiter, 1), keys) for delimiter in ("", "/"))


def ends_prefix_listings_early(bucket):
    return mislists(bucket, Listing("list_objects_v2", "pages", "/", 1), ["pages/a", "pages0"])


def fails_on_empty_tag_sets(bucket):
    bucket.write("tagged", b"x")
    return rejection(lambda: bucket.set_tags("tagged", {}), statuses=(400, 500))


def ignores_part_numbers(bucket):
    bucket.write_parts("parts", payload(PART_BYTES + 1))
    return len(bucket.s3.get_object(**bucket.address("parts"), PartNumber=2)["Body"].read()) != 1


def ignores_conditional_deletes(bucket):
    bucket.write("conditional", b"x")
    return not rejection(lambda: bucket.s3.delete_object(**bucket.address("conditional"), IfMatch=WRONG_ETAG))


def rejects_encryption(bucket):
    return rejection(lambda: bucket.write("encrypted", b"x", ServerSideEncryption="AES256"))


def shared_source(trial):
    source = trial.store.new_bucket("source")
    trial.here.cli(*trial.adopt_line(source), "--mode", "shared")
    return source, Bucket(trial.here.s3, HERE)


def migrating_source(trial, fill):
    source, adopted = shared_source(trial)
    fill(source)
    trial.enable_encryption()
    estate.own(trial.here)
    return source, adopted


def client_gets_the_rejection(trial):
    source, adopted = shared_source(trial)
    with refused(rejects_long_names(source)):
        adopted.write(LONG_NAME, b"x")


def version_fails_to_replicate(trial):
    target, line = trial.prepare_replication()
    trial.here.cli(*line)

    trial.local.write("a/b", b"one slash")
    trial.here.wait()
    trial.local.write("a//b", b"two slashes")
    trial.here.refuses("replication", "wait", BUCKET, "--timeout", "90s", saying=["a//b"])
    equal(trial.local.head("a//b")["ReplicationStatus"], "FAILED", "the replication status")
    same(target.read("a/b"), b"one slash", "the other key at the target")


def status_names_the_error(trial):
    trial.here.cli(*trial.prepare_replication()[1])
    trial.local.write("tagged", b"x")
    trial.local.set_tags("tagged", TAGS)
    trial.here.wait()

    trial.here.s3.delete_object_tagging(**trial.local.address("tagged"))
    code = fails_on_empty_tag_sets(trial.store.new_bucket("probe"))
    eventually(lambda: code in (trial.here.sending()["note"] or ""), f"the error {code} in `replication status`")


def move_is_refused(trial):
    source, _ = migrating_source(trial, ignores_part_numbers)
    trial.here.refuses(*estate.move_line(), saying=["copy it onto itself"])
    check("parts" in source.sizes(), "the source object was deleted")


def status_reports_no_conditions(trial):
    migrating_source(trial, lambda source: source.write("object", b"x"))
    equal(estate.status(trial.here)["custody"]["checks_conditions"], False, "`checks_conditions` in the status")


def status_warns_of_unlisted_keys(trial):
    shared_source(trial)
    notes = estate.status(trial.here)["store"]["notes"]
    check(any("not list" in note for note in notes), f"no warning in {notes}")


def rule_is_refused(trial):
    line = trial.prepare_replication()[1]
    trial.enable_encryption()
    trial.here.refuses(*line, saying=["--no-encryption-headers"])


def shared_mode_is_refused(trial):
    source = trial.store.new_bucket("source")
    trial.here.refuses(*trial.adopt_line(source), "--mode", "shared", saying=["read-only"])


class Difference(typing.NamedTuple):
    stores: tuple[str, ...]
    observe: Callable | None
    # None if the checks of the roles cover the difference.
    reaction: Callable | None


EXPECTED = {
    "long-names": Difference(("minio", "seaweedfs"), rejects_long_names, client_gets_the_rejection),
    "double-slashes": Difference(("minio", "seaweedfs"), changes_double_slashes, version_fails_to_replicate),
    "listing-order": Difference(("seaweedfs",), lists_by_directory, None),
    "hidden-keys": Difference(("minio",), hides_keys_below_objects, status_warns_of_unlisted_keys),
    "v1-markers": Difference(("seaweedfs", "moto"), repeats_entries_after_markers, None),
    "prefix-pagination": Difference(("seaweedfs",), ends_prefix_listings_early, None),
    "empty-tag-sets": Difference(("moto",), fails_on_empty_tag_sets, status_names_the_error),
    "part-numbers": Difference(("moto",), ignores_part_numbers, move_is_refused),
    "conditional-deletes": Difference(("minio",), ignores_conditional_deletes, status_reports_no_conditions),
    "no-encryption": Difference(("minio",), rejects_encryption, rule_is_refused),
    "not-s3": Difference(("azurite",), None, shared_mode_is_refused),
}


def expected_at(store):
    return {name for name, difference in EXPECTED.items() if store.name in difference.stores}


def observed_at(store):
    if store.kind != "s3":
        return {"not-s3"}

    bucket = store.new_bucket("probe")
    return {name for name, difference in EXPECTED.items() if difference.observe and difference.observe(bucket)}
