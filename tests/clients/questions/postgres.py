"""A PostgreSQL server of the case's own, on this machine."""

import json
import os
import signal
import subprocess
import tempfile

from case import eventually
from cluster import COMMAND_MAX_S, free_port
from harness import check
from tools import is_root

PASSWORD = "a pass:wörd@ "


class Postgres:
    """The user `sink` owns the database `storage`, and logs in by SCRAM."""

    def __init__(self, case):
        self.programs, self.port, self.process = case.args.postgres, free_port(), None
        # Another user must reach it, and the path of a socket must be short.
        self.folder = case.enter_context(tempfile.TemporaryDirectory(prefix="vaultaire-postgres-", dir="/tmp"))
        # It refuses to run as root.
        self.as_owner = {"cwd": self.folder, **({"user": 65534} if is_root() else {})}
        self.give(self.folder)
        line = [f"{self.programs}/initdb", "--no-sync", "--username=boss", "--auth-host=scram-sha-256", "--auth-local=trust", "--encoding=UTF8", "--locale=C", "data"]
        subprocess.run(line, capture_output=True, check=True, timeout=COMMAND_MAX_S, **self.as_owner)
        self.log = case.enter_context(open(os.path.join(case.folder, "postgres.log"), "ab"))
        case.callback(self.kill)
        self.start()
        # Most databases sort texts in another way than S3 does.
        self.run(f"CREATE USER sink PASSWORD '{PASSWORD}'; CREATE DATABASE storage OWNER sink TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en'", "postgres")

    def give(self, path):
        os.chown(path, self.as_owner.get("user", -1), -1)

    def file(self, name, content):
        with open(os.path.join(self.folder, "data", name), "wb") as file:
            file.write(content)
        os.chmod(file.name, 0o600)
        self.give(file.name)

    def start(self, *settings):
        line = [f"{self.programs}/postgres", "-D", "data", "-h", "127.0.0.1", "-p", str(self.port), "-k", self.folder, *settings]
        self.process = subprocess.Popen(line, stdout=self.log, stderr=self.log, **self.as_owner)
        eventually(lambda: self.attempt("SELECT", "postgres").returncode == 0, "the start of PostgreSQL")

    def kill(self):
        """Ends all its processes at once, so that the next start recovers from a crash."""
        if self.process:
            self.process.send_signal(signal.SIGQUIT)
            self.process.wait(COMMAND_MAX_S)

    def attempt(self, statements, database):
        line = [f"{self.programs}/psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", self.folder, "-p", str(self.port), database, "boss"]
        return subprocess.run(line, input=statements, capture_output=True, encoding="utf-8", timeout=COMMAND_MAX_S, check=False)

    def run(self, statements, database="storage"):
        ended = self.attempt(statements, database)
        check(ended.returncode == 0, f"{statements}: {ended.stderr}")
        return ended.stdout

    def rows(self, query):
        return [tuple(row.values()) for row in json.loads(self.run(f"SELECT coalesce(json_agg(found), '[]') FROM ({query}) AS found"))]

    def set_line(self, region, database="storage", password=PASSWORD, name="bi"):
        """The command that makes it known. The file is as an editor on Windows saves it."""
        file = region.file("password", f"\ufeff{password}\r\n")
        return "postgres", "set", name, "--url", f"postgres://sink@127.0.0.1:{self.port}/{database}", "--password-file", file


def status(region):
    return region.cli("postgres", "list")["databases"][0]


def caught_up(region):
    eventually(lambda: status(region)["waiting"] == 0, "the changes")


def connected(case, region):
    """A new database, after its first load."""
    database = Postgres(case)
    region.cli(*database.set_line(region))
    load = eventually(lambda: (load := status(region)["load"]) and (load["completed_ms"] or load["problem"]) and load, "the first load")
    check(not load["problem"], load["problem"])
    return database
