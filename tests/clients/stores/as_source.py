"""The checks of a store as the source of an adopted bucket."""

import datetime
import functools

import estate
from case import each, equal, refused
from harness import ODD_KEYS, check, payload, same
from listings import LISTINGS
from locations import CONTENT_TYPE, METADATA, PART_BYTES, TAGS, Bucket
from stores import HERE
from trial import same_contents, same_range

# `differences.py` has the keys that some stores reject or rename.
PORTABLE_KEYS = [key for key in ODD_KEYS.values() if "//" not in key and not key.startswith("/") and len(key) < 200]
# A store that lists directory by directory does not return these keys in byte order.
ORDER_KEYS = ["docs-old/a", "docs.html", "docs/a", "docs/b/c", "docs0"]
WRONG_ETAG = '"0123456789abcdef0123456789abcdef"'
SMALL_BYTES = 2000
# Properties in Vaultaire's description of a provider, and the differences that contradict them.
PROPERTIES = {"sorted_listing": "listing-order", "complete_listing": "hidden-keys", "exact_keys": "double-slashes"}


class Source:
    name = "source"

    def __init__(self, trial):
        self.trial = trial
        self.here = trial.here
        self.forwarded = trial.forwarded
        self.source = trial.store.new_bucket("source")
        self.adopted = Bucket(self.here.s3, HERE)
        self.contents = {}

    def checks(self):
        reading = [self.adopt, self.listings, self.reads, self.ranges, self.conditional_reads, self.freshness]
        if self.trial.store.kind == "azure":
            return reading
        writing = [self.writes, self.conditional_writes, self.deletions]
        return [*reading, self.provider_description, *writing, self.cutover, self.migration, self.rollback, self.finish]

    def adopt(self):
        keys = [*PORTABLE_KEYS, *ORDER_KEYS, *(f"small/{number}" for number in range(self.trial.objects))]
        self.contents = {key: payload(SMALL_BYTES, key) for key in keys} | {"empty": b""}
        each(lambda key: self.source.write_described(key, self.contents[key]), self.contents)
        self.source.set_tags("small/0", TAGS)

        self.contents["parts"] = payload(PART_BYTES + SMALL_BYTES)
        self.source.write_parts("parts", self.contents["parts"])

        self.here.cli(*self.trial.adopt_line(self.source))
        with refused("AccessDenied"):
            self.adopted.write("read-only", b"x")
        equal(sorted(self.source.sizes()), sorted(self.contents), "the source after a read-only adoption")

    def listings(self):
        for listing in LISTINGS:
            listed = listing.entries(self.adopted, self.forwarded)

            # Vaultaire forwards listings, so a store's own errors in pagination reach the client.
            if listing.flaws() & self.trial.store.differences:
                equal(listed, listing.entries(self.source), f"{listing}, beside the store's own")
            else:
                equal(sorted(listed), listing.expected(self.contents), str(listing))

    def reads(self):
        for key, body in self.contents.items():
            same(self.forwarded(functools.partial(self.adopted.read, key)), body, key)
            head = self.forwarded(functools.partial(self.adopted.head, key))
            equal(head["ContentLength"], len(body), f"the size of {key}")

        self.forwarded(self.check_description)
        with refused("NoSuchKey"):
            self.forwarded(lambda: self.adopted.read("missing"))

    def check_description(self):
        head = self.adopted.head("small/0")
        metadata = {name.lower(): value for name, value in head["Metadata"].items()}
        equal((head["ContentType"], metadata), (CONTENT_TYPE, METADATA), "the headers")
        equal(self.adopted.tags("small/0"), TAGS, "the tags")

    def ranges(self):
        wanted = [("parts", PART_BYTES - 7, PART_BYTES + 7), ("docs/a", 0, 0), ("docs/a", 1999, 5000)]
        wanted += [(f"small/{number}", number, 1000) for number in range(self.trial.objects)]
        for key, first, last in wanted:
            self.forwarded(functools.partial(same_range, self.adopted, key, self.contents[key], first, last))

        with refused("InvalidRange"):
            self.get("docs/a", Range="bytes=9000-")

    def conditional_reads(self):
        head = self.forwarded(lambda: self.adopted.head("docs/a"))
        earlier = head["LastModified"] - datetime.timedelta(days=1)

        for condition in ({"IfMatch": head["ETag"]}, {"IfNoneMatch": WRONG_ETAG}, {"IfModifiedSince": earlier}):
            same(self.get("docs/a", **condition), self.contents["docs/a"], f"a read with {condition}")
        for condition in ({"IfMatch": WRONG_ETAG}, {"IfUnmodifiedSince": earlier}):
            with refused("PreconditionFailed"):
                self.get("docs/a", **condition)
        with refused("304"):
            self.get("docs/a", IfNoneMatch=head["ETag"])

    def freshness(self):
        self.contents["docs/a"] = b"written at the source"
        self.source.write("docs/a", self.contents["docs/a"])
        same(self.get("docs/a"), self.contents["docs/a"], "an overwritten object")

        del self.contents["docs0"]
        self.source.delete("docs0")
        with refused("NoSuchKey"):
            self.get("docs0")

    def provider_description(self):
        """Vaultaire may not know a property, but must not state the opposite of what the store does."""
        description = self.here.cli("adopt", "status")["buckets"][0]["store"]
        for name, difference in PROPERTIES.items():
            observed = "no" if difference in self.trial.store.differences else "yes"
            check(description["properties"][name] in (observed, "unknown"), f"{name} is {observed}: {description}")
        return description["provider"]

    def writes(self):
        self.here.cli("adopt", HERE, "--mode", "shared")
        for key in (f"new/{key}" for key in PORTABLE_KEYS):
            self.contents[key] = payload(SMALL_BYTES, key)
            self.forwarded(functools.partial(self.adopted.write, key, self.contents[key]))

        self.contents["new/parts"] = payload(PART_BYTES + 1)
        self.forwarded(lambda: self.adopted.write_parts("new/parts", self.contents["new/parts"]))

        self.contents["new/copy"] = self.contents["small/1"]
        copy = {"Bucket": HERE, "Key": "new/copy", "CopySource": f"{HERE}/small/1"}
        self.forwarded(lambda: self.here.s3.copy_object(**copy))
        self.forwarded(lambda: self.adopted.set_tags("new/copy", TAGS))

        same_contents(self.source, self.contents)
        equal(self.source.tags("new/copy"), TAGS, "the tags at the source")

    def conditional_writes(self):
        for condition in ({"IfNoneMatch": "*"}, {"IfMatch": WRONG_ETAG}):
            with refused("PreconditionFailed"):
                self.forwarded(functools.partial(self.adopted.write, "docs/a", b"rejected", **condition))

        # Some stores ignore the conditions of copies and deletions.
        target = self.adopted.address("docs/a")
        with refused("PreconditionFailed"):
            self.forwarded(
                lambda: self.here.s3.copy_object(**target, CopySource=self.adopted.address("new/copy"), IfNoneMatch="*")
            )
        with refused("PreconditionFailed"):
            self.forwarded(lambda: self.here.s3.delete_object(**target, IfMatch=WRONG_ETAG))
        same(self.source.read("docs/a"), self.contents["docs/a"], "the object after rejected writes")

        def create_and_replace():
            self.source.delete("conditional")
            etag = self.adopted.write("conditional", b"first", IfNoneMatch="*")["ETag"]
            self.adopted.write("conditional", b"second", IfMatch=etag)

        self.forwarded(create_and_replace)
        self.contents["conditional"] = b"second"
        same(self.source.read("conditional"), b"second", "the object after conditional writes")

    def deletions(self):
        single, *batch = (f"new/{key}" for key in PORTABLE_KEYS)
        self.forwarded(lambda: self.adopted.delete(single))
        request = {"Bucket": HERE, "Delete": {"Objects": [{"Key": key} for key in batch]}}
        equal(self.forwarded(lambda: self.here.s3.delete_objects(**request)).get("Errors", []), [], "the errors")

        for key in (single, *batch):
            del self.contents[key]
        equal(sorted(self.source.sizes()), sorted(self.contents), "the source after deletions")

    def cutover(self):
        # A source with default encryption, such as every bucket at AWS, can be migrated only with encryption.
        self.trial.enable_encryption()
        self.originals = self.descriptions(self.source)
        estate.own(self.here)
        equal(list(self.adopted.sizes()), sorted(self.contents, key=str.encode), "the listing, in byte order")

    def migration(self):
        self.move_all()
        estate.until_custody(self.here, originals=0, remnants=0)
        equal(self.keys_at_source(), [], "the source after the migration")

        same_contents(self.adopted, self.contents)
        self.check_description()
        equal(self.descriptions(self.adopted), self.originals, "the ETags and dates")
        self.here.cli("verify")

    def rollback(self):
        self.contents["written-here"] = payload(SMALL_BYTES)
        self.adopted.write("written-here", self.contents["written-here"])
        del self.contents["docs/b/c"]
        self.adopted.delete("docs/b/c")

        estate.go_home(self.here)
        same_contents(self.source, self.contents)
        equal(self.source.tags("small/0"), TAGS, "the tags at the source")
        equal(self.source.head("small/0")["ContentType"], CONTENT_TYPE, "the content type at the source")

    def finish(self):
        estate.own(self.here)
        self.move_all()
        self.here.cli("adopt", "finish", HERE)
        estate.until(self.here, lambda status: not status, "the end of the migration")
        check(not self.here.cli("adopt", "status")["buckets"], "the bucket is still adopted")

        equal(list(self.source.sizes()), [], "the source")
        same_contents(self.adopted, self.contents)

    def move_all(self):
        if "part-numbers" in self.trial.store.differences:
            # `differences.py` checks the refusal. This is the documented workaround.
            for key in ("parts", "new/parts"):
                copy = {"Bucket": HERE, "Key": key, "CopySource": f"{HERE}/{key}", "MetadataDirective": "REPLACE"}
                self.forwarded(functools.partial(self.here.s3.copy_object, **copy))
                self.originals[key] = self.descriptions(self.adopted)[key]
        self.here.cli(*estate.move_line())

    def get(self, key, **request):
        return self.forwarded(lambda: self.here.s3.get_object(Bucket=HERE, Key=key, **request)["Body"].read())

    def keys_at_source(self):
        return [key for key in self.source.sizes() if key != estate.DEED]

    @staticmethod
    def descriptions(bucket):
        entries = [entry for page in bucket.pages("list_objects_v2") for entry in page.get("Contents", [])]
        return {entry["Key"]: (entry["ETag"], entry["LastModified"].replace(microsecond=0)) for entry in entries}
