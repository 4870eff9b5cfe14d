"""Each case runs the whole matrix. An object comes back identical, or is named while its bytes exist."""

import re
import shutil
import subprocess

from botocore.exceptions import ClientError

from case import equal, eventually, put
from cluster import COMMAND_MAX_S
from deployment import Deployment
from harness import Failure, check
from matrix import PACKED, SINGLE

# The advice that an operator follows before deciding on deletions.
ADVICE = re.compile(r"--restore|--read-clouds")


def older_metadata(case):
    """The catalog is restored from a backup, after which objects moved and more were written."""
    site, early, late = outlive_backup(case)
    site.restore()
    recover(site, early, late)


def corrupt_indexes(case):
    """The same, and the table of every pack on a disk is destroyed."""
    site, early, late = outlive_backup(case)
    site.here.kill()
    for pattern, size_bytes in (("%*", 4096), ("*.pack", 28)):
        packs = site.files("*-1", pattern)
        check(packs, f"no pack matches {pattern}")
        for path in packs:
            with path.open("r+b") as file:
                file.write(bytes(size_bytes))

    site.restore()
    recover(site, early, late)


def unreachable_services(case):
    """The same, while the key manager and then the store is unreachable. No command deletes or reports success."""
    site, early, late = outlive_backup(case)
    site.vault_line.cut()
    site.restore()

    follow_advice(site)
    customer_blobs = count_unexamined(site, "only its client")
    discard = ("catalog", "reconcile", "--discard", 1000, "--accept-loss", customer_blobs)
    site.here.refuses("catalog", "salvage", f"s3://{SINGLE}/", saying=["could not be examined"])
    site.here.refuses(*discard, saying=["could not be examined"])
    site.vault_line.heal()

    site.store_line.cut()
    site.here.refuses("catalog", "salvage", f"s3://{SINGLE}/", saying=["1 backend(s) could not be listed"])
    site.store_line.heal()

    eventually(lambda: count_unexamined(site, "") == customer_blobs, "the services")
    recover(site, early, late)


def lost_disk(case):
    """One node loses all of its disks."""
    site, cells = settle(case)
    site.here.kill()
    for disk in ("disk-2", "cold-2", "deep-2"):
        shutil.rmtree(site.folder / disk)
    site.here.start()

    for disk in ("hot@2", "cold@2", "deep@2"):
        site.here.cli("backend", "remove", disk, "--lost")
    site.check_identical(cells)


def corrupt_blocks(case):
    """A bit flips in every file of one node. Ranges come from the other copies, and repair replaces the bad ones."""
    site, cells = settle(case)
    for path in site.files("disk-1", "*") | site.files("cold-1", "*"):
        stored = bytearray(path.read_bytes())
        stored[len(stored) * 3 // 4] ^= 1
        with path.open("r+b") as file:
            file.write(stored)

    site.check_identical(cells)
    site.until_sound()
    equal(site.here.cli("verify")["blobs_without_block_checksums"], 0, "the blobs without block checksums")


def settle(case):
    site = Deployment(case)
    cells = site.migrate() + site.write("early")
    site.travel("early")
    return site, cells


def outlive_backup(case):
    """Returns the objects that the backup knows, and those that were written after it."""
    site = Deployment(case)
    early = site.migrate() + site.write("early")
    put(site.here, "late/disk/small", b"the content that the backup knows", SINGLE)
    site.back_up()

    # This content moves last, and must not come back as the current one.
    key, version = put(site.here, "late/disk/plain", b"a noncurrent version", SINGLE)
    # This content is readable while its successor is in an archive.
    put(site.here, "late/archive-pack/plain", b"a noncurrent version", PACKED)
    late = site.write("late")
    site.here.cli("tier", "move", f"s3://{SINGLE}/{key}", "--version-id", version, "--to", "cold", "--wait")
    site.travel("early", "late")
    return site, early, late


def recover(site, early, late):
    """Runs the commands that the product advises."""
    say(site, "catalog", "salvage", f"s3://{PACKED}/")
    follow_advice(site)
    report = "".join(say(site, "catalog", "salvage", f"s3://{bucket}/") for bucket in (SINGLE, PACKED))
    check("--replace-older" in report, f"an overwritten object is not named: {report}")
    check("--assemble-parts" in report, f"a multipart upload is not named: {report}")
    for bucket in (SINGLE, PACKED):
        say(site, "catalog", "salvage", f"s3://{bucket}/", "--replace-older", "--assemble-parts")

    for cell in late:
        cell.accept_salvaged_etag(site.here.s3)

    recovered = early + [cell for cell in late if cell.encoding.is_salvageable]
    site.check_identical(recovered)

    for cell in late:
        if not cell.encoding.is_salvageable:
            check_absent(site, cell)

    # Only a client's own key opens the remaining names, so those blobs need an explicit acceptance.
    found = site.here.cli("catalog", "reconcile")
    equal(found["missing"], 0, "the missing blobs")
    equal(found["unexamined"], count_unexamined(site, "only its client"), "the unexamined blobs")
    discard = ("catalog", "reconcile", "--discard", found["unknown"])
    site.here.refuses(*discard, saying=["could not be examined"])

    # The two noncurrent versions were not salvaged, and have the bucket's default retention.
    site.here.refuses(*discard, "--accept-loss", found["unexamined"], saying=["under Object Lock"])
    lost = {one["object_key"] for one in found["findings"] if "NOT SALVAGED" in one["detail"]}
    equal(lost, {"late/disk/plain", "late/archive-pack/plain"}, "the keys with lost versions")
    site.here.cli(*discard, "--accept-loss", found["unexamined"] + found["unrecovered"])

    eventually(lambda: site.here.cli("catalog", "reconcile")["unknown"] < found["unknown"], "the sweeps")
    site.check_identical(recovered)


def follow_advice(site):
    def has_no_advice():
        said = say(site, "catalog", "reconcile")
        advice = set(ADVICE.findall(said))
        check(not advice or "--discard" not in said, f"deletion is advised too early: {said[-600:]}")
        if advice:
            site.here.cli("catalog", "reconcile", *advice)
        return not advice

    eventually(has_no_advice, "the end of the advice")


def count_unexamined(site, words):
    reasons = [one["unexamined_reason"] for one in site.here.cli("catalog", "reconcile")["findings"]]
    return sum(words in reason for reason in reasons if reason)


def check_absent(site, cell):
    try:
        site.here.s3.head_object(**cell.name, **cell.secret)
    except ClientError as error:
        equal(error.response["Error"]["Code"], "404", cell.url)
    else:
        raise Failure(f"{cell.url} was made from incomplete evidence")


def say(site, *line):
    """The output of a command as an operator reads it."""
    line = [site.here.binary, *line, "--data-dir", site.here.data_dir]
    ended = subprocess.run(line, capture_output=True, text=True, timeout=COMMAND_MAX_S, check=False)
    return ended.stdout + ended.stderr
