"""The checks of a store as a replication target."""

from as_source import ORDER_KEYS, PORTABLE_KEYS
from case import each, equal
from cluster import BUCKET
from harness import payload, same
from locations import CONTENT_TYPE, METADATA, PART_BYTES, TAGS
from trial import same_contents

SMALL_BYTES = 1000


class Replica:
    name = "replica"

    def __init__(self, trial):
        self.trial = trial
        self.here = trial.here
        self.local = trial.local
        self.target = trial.store.new_bucket("replica")
        self.contents = {}

    def checks(self):
        return [
            self.existing_objects,
            self.new_objects,
            self.multipart_uploads,
            self.tags,
            self.overwrites_and_deletions,
            self.encryption,
            self.replication_verify,
        ]

    def existing_objects(self):
        self.local.enable_versioning()
        self.write(f"small/{number}" for number in range(self.trial.objects))
        self.here.cli(*self.trial.remote_line())

        line = ["bucket", "replicate", BUCKET, "--to", "store", "--as", self.target.name, "--existing"]
        self.here.refuses(*line, saying=["ersioning"])
        self.target.enable_versioning()
        self.here.cli(*line)
        self.until_replicated()

    def new_objects(self):
        self.write([*PORTABLE_KEYS, *ORDER_KEYS])
        self.contents["empty"] = b""
        version = self.local.write("empty", b"")["VersionId"]
        self.until_replicated()

        head = self.target.head("docs/a")
        equal((head["ContentType"], metadata_of(head)["camera"]), (CONTENT_TYPE, METADATA["camera"]), "the headers")
        equal(metadata_of(self.target.head("empty"))["vaultaire-version"], version, "the original version ID")
        equal(self.local.head("empty")["ReplicationStatus"], "COMPLETED", "the replication status")

    def multipart_uploads(self):
        self.contents["parts"] = payload(PART_BYTES + SMALL_BYTES)
        self.local.write_parts("parts", self.contents["parts"])
        self.until_replicated()

    def tags(self):
        self.contents["tagged"] = b"tagged"
        self.local.write("tagged", b"tagged", Tagging="set=with%20the%20write")
        self.local.set_tags("docs/a", TAGS)
        self.here.wait()
        equal(self.target.tags("tagged"), {"set": "with the write"}, "the tags of a new object")
        equal(self.target.tags("docs/a"), TAGS, "tags that were set later")

        if "empty-tag-sets" not in self.trial.store.differences:
            self.here.s3.delete_object_tagging(**self.local.address("docs/a"))
            self.here.wait()
            equal(self.target.tags("docs/a"), {}, "tags that were removed")

    def overwrites_and_deletions(self):
        small = [f"small/{number}" for number in range(self.trial.objects)]
        deleted = {key: (self.target.head(key)["VersionId"], self.contents.pop(key)) for key in small[::3]}
        each(self.local.delete, deleted)
        self.write(small[1::3], generation=2)
        self.until_replicated()

        for key, (version, body) in deleted.items():
            kept = self.target.s3.get_object(**self.target.address(key), VersionId=version)
            same(kept["Body"].read(), body, f"the noncurrent version of {key}")

    def encryption(self):
        """An encrypted object arrives readable, and is encrypted again if the target can do so."""
        can_encrypt = "no-encryption" not in self.trial.store.differences
        if not can_encrypt:
            self.here.cli(*self.trial.remote_line(), "--no-encryption-headers")
        self.trial.enable_encryption()
        self.write(["encrypted"])
        equal(self.local.head("encrypted").get("ServerSideEncryption"), "AES256", "the encryption in the cluster")
        self.until_replicated()

        expected = "AES256" if can_encrypt else None
        equal(self.target.head("encrypted").get("ServerSideEncryption"), expected, "the encryption at the target")

    def replication_verify(self):
        self.here.cli("replication", "verify", BUCKET)

        self.target.delete("docs.html")
        self.here.refuses("replication", "verify", BUCKET, saying=["docs.html"])

    def write(self, keys, generation=1):
        written = {key: payload(SMALL_BYTES, (key, generation)) for key in keys}
        each(lambda key: self.local.write_described(key, written[key]), written)
        self.contents |= written

    def until_replicated(self):
        self.here.wait()
        same_contents(self.target, self.contents)


def metadata_of(head):
    return {name.lower(): value for name, value in head["Metadata"].items()}
