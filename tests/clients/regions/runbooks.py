"""Cases that run the commands of the manual's region failover runbooks, as the page has them, and check each RPO."""

import datetime
import itertools
import os
import pathlib
import re
import subprocess
import threading
import time

from case import PATIENCE_S, client, equal, eventually, fill, mark_beyond, put, read_all, refused, same_lists, versions
from cluster import COMMAND_MAX_S
from harness import Endpoint, check
from load import at_work

PAGE = pathlib.Path(__file__).resolve().parents[3] / "deploy/manual/operations/region-failover.md"
PLANNED, LOSS, REBUILD, FAILBACK = "Planned failover", "Loss of a region", "Rebuild a lost region", "Failback"
# The names on the page.
BUCKET, OWNER = "photos", "media"
# Long enough that a region always has writes that it has not sent.
ROUND_TRIP_S = 0.3
WRITE_PAUSE_S = 0.05


def read_page():
    """The code blocks under each heading, each a list of regions with their commands."""
    sections = {}
    for section in re.split(r"^#+ ", PAGE.read_text(encoding="utf-8"), flags=re.MULTILINE):
        for block in re.findall(r"```sh\n(.*?)\n *```", section, flags=re.DOTALL):
            commands = [line.strip().split("$ ", 1) for line in block.splitlines()]
            sections.setdefault(section.splitlines()[0], []).append(commands)

    equal(list(sections), [PLANNED, LOSS, REBUILD, FAILBACK], "the sections with commands")
    return sections


class Operator:
    """Has two regions that meet the page's prerequisites, and a shell in each. Both shells share their files."""

    def __init__(self, case):
        self.case = case
        self.sections = read_page()
        self.eu = case.region("eu")
        self.us = case.region("us")
        self.regions = {"eu": self.eu, "us": self.us}

        self.folder = pathlib.Path(case.folder, "operator")
        (self.folder / "bin").mkdir(parents=True)
        (self.folder / "bin/vaultaire").symlink_to(case.binary)
        (self.folder / "passphrase").write_text("correct horse battery staple", encoding="utf-8")

        self.create_owner()
        self.eu.line = case.connect(self.eu, self.us, round_trip_s=ROUND_TRIP_S)
        self.us.line = case.connect(self.us, self.eu, round_trip_s=ROUND_TRIP_S)
        for region in (self.eu, self.us):
            region.cli("bucket", "create", BUCKET, "--versioned", "--owner", OWNER)
        self.eu.replicate(self.us, "--existing", bucket=BUCKET)
        self.us.replicate(self.eu, "--existing", bucket=BUCKET)

    def create_owner(self):
        """All clients use one key of the bucket's owner, so a rebuilt region must get it back."""
        key = self.eu.cli("access-key", "create", "--name", OWNER)
        export = [self.folder / "first-users.json", "--passphrase-file", self.folder / "passphrase"]
        self.eu.cli("user", "export", *export)
        self.us.cli("user", "import", *export)

        for region in (self.eu, self.us):
            region.s3 = client(Endpoint(region.endpoint.url, key["access_key"], key["secret_key"]))

    def run(self, section):
        """Runs all commands of a section, and returns what the last one has printed."""
        return [self.run_block(block) for block in self.sections[section]][-1]

    def run_block(self, block):
        return [self.run_command(self.regions[name], command) for name, command in block][-1]

    def run_command(self, region, command):
        command = command.replace("https://s3.us.example.com", self.eu.line.url)
        command = command.replace("https://s3.eu.example.com", self.us.line.url)
        variables = {"PATH": f"{self.folder}/bin:{os.environ['PATH']}", "VAULTAIRE_DATA_DIR": region.data_dir}

        ended = subprocess.run(
            ["sh", "-c", f"exec {command}"],
            cwd=self.folder,
            env=variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_MAX_S,
            check=False,
        )
        said = ended.stdout + ended.stderr
        check(ended.returncode == 0, f"{region.name}$ {command} ended with {ended.returncode}: {said}")
        return ended.stdout

    def switch_under_load(self, block, source, destination):
        """Runs a switchover while a client writes. The destination must have every acknowledged write at once."""
        written = []
        prefix = f"load/{time.monotonic_ns()}"

        def write_until_refused():
            deadline = time.monotonic() + PATIENCE_S
            with refused("SlowDown", "switchover"):
                for number in itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count()):
                    written.append(put(source, f"{prefix}/{number}", b"x", BUCKET))
                    time.sleep(WRITE_PAUSE_S)

        with at_work([write_until_refused], threading.Event()):
            eventually(lambda: len(written) > 5, "writes")
            self.run_block(block)
            there = listed(destination)

        equal(set(written) - there, set(), f"the acknowledged writes that {destination.name} lacks")
        return written

    def fail_back(self):
        """Returns the writes that were made meanwhile."""
        catch_up, switchover, unblock = self.sections[FAILBACK]

        self.run_block(catch_up)
        written = self.switch_under_load(switchover, self.us, self.eu)
        written.append(put(self.eu, "after the failback", b"x", BUCKET))

        self.run_block(unblock)
        written.append(put(self.us, "ready for the next failover", b"x", BUCKET))

        self.eu.wait(BUCKET)
        self.us.wait(BUCKET)
        return written

    def lose_eu(self):
        """Kills eu with writes that it has not sent. Returns the contents that it has sent, and the others."""
        sent = fill(self.eu, "sent", 10, BUCKET)
        mark_beyond(self.us, time.time() * 1000 + 1000, BUCKET)
        self.eu.line.cut()
        unsent = fill(self.eu, "unsent", 5, BUCKET)
        written = versions(self.eu, BUCKET)
        self.eu.kill()
        self.eu.line.heal()

        printed = self.run(LOSS)
        row = re.search(r"FROM +COMPLETE UNTIL\n *photos +eu +(\S+)\n", printed)
        check(row, f"the status has no recovery point without exceptions: {printed}")

        until_s = datetime.datetime.fromisoformat(row[1]).timestamp()
        promised = {(version.key, version.id) for version in written if version.modified_ms <= until_s * 1000}
        equal(promised, set(sent), "the writes before the recovery point")
        read_all(self.us, sent, BUCKET)
        return sent, unsent


def listed(region):
    return {(version.key, version.id) for version in versions(region, BUCKET)}


def runbook_planned(case):
    """The runbooks for a planned failover and a failback lose no write."""
    operator = Operator(case)
    eu, us = operator.eu, operator.us
    preparation, switchover = operator.sections[PLANNED]

    contents = fill(eu, "before", 10, BUCKET)
    eu.wait(BUCKET)
    operator.run_block(preparation)
    written = operator.switch_under_load(switchover, eu, us)

    # The block outlasts the maintenance.
    eu.stop()
    contents |= fill(us, "during", 10, BUCKET)
    eu.start()
    with refused("SlowDown", "switchover"):
        put(eu, "outdated address", b"x", BUCKET)

    written += operator.fail_back()
    same_lists(eu, us, [*contents, *written], BUCKET)
    read_all(eu, contents, BUCKET)


def runbook_outage(case):
    """After the runbooks for a lost region that returns with its data, no write is missing and the later one wins."""
    operator = Operator(case)
    eu, us = operator.eu, operator.us

    sent, unsent = operator.lose_eu()
    repeated = fill(us, "unsent", 2, BUCKET)
    eu.start()
    written = operator.fail_back()

    same_lists(eu, us, [*sent, *unsent, *repeated, *written], BUCKET)
    read_all(us, unsent, BUCKET)
    for key, version_id in repeated:
        equal(eu.s3.head_object(Bucket=BUCKET, Key=key)["VersionId"], version_id, f"the current version of {key}")


def runbook_rebuild(case):
    """After the runbooks for a destroyed region, only the writes after the recovery point are missing."""
    operator = Operator(case)
    eu, us = operator.eu, operator.us

    sent, _ = operator.lose_eu()
    contents = sent | fill(us, "during", 10, BUCKET)
    eu.burn_down()
    eu.found()
    operator.run(REBUILD)
    written = operator.fail_back()

    same_lists(eu, us, [*contents, *written], BUCKET)
    read_all(eu, contents, BUCKET)
