"""Collects what a cluster shows, and searches it for known secrets."""

import base64
import re
import subprocess
import urllib.parse
from pathlib import Path

from case import each
from cluster import COMMAND_MAX_S
from controls import NAMES
from harness import HERE, check
from scene import OBJECT
from web import fetch

ROOT = Path(HERE).parents[1]
LIBRARIES = {"openraft", "fjall", "lsm_tree"}
QUERY = """{
    nodes { problems } backends { problem } operations { subject } audit { nodes { user via action subject } }
}"""


def spellings(secret):
    """A secret as text, in a URL, in Base64, in hexadecimal, and as Rust prints bytes."""
    raw = secret.encode()
    forms = {secret, urllib.parse.quote(secret, safe=""), raw.hex(), str(list(raw))[1:-1]}

    # The Base64 of a text depends on its offset, and at both ends on its neighbors.
    forms |= {base64.b64encode(raw[offset:]).decode()[:-4] for offset in range(3)}
    return {form.lower() for form in forms}


class Search:
    def __init__(self):
        self.secrets = {}
        self.outputs = []

    def plant(self, name, secret=None):
        """Returns the secret, which by default is made from its name."""
        secret = secret or f"Planted7{name.title().replace(' ', '')}7"
        check(len(secret) >= 16, f"the {name} is so short that it could match by chance")
        self.secrets[secret] = name
        return secret

    def run(self, region, *words, fails=False, connection=None):
        """Records and returns what a command prints. With `fails=None`, it may also report a problem."""
        connection = ("--data-dir", region.data_dir) if connection is None else connection
        line = [region.binary, *map(str, words), *connection]
        ended = subprocess.run(line, input="", capture_output=True, text=True, timeout=COMMAND_MAX_S)

        output = ended.stdout + ended.stderr
        codes = {False: (0,), True: (1, 2, 3), None: (0, 1)}[fails]
        check(ended.returncode in codes and "Usage:" not in output, f"{words} ended with {ended.returncode}: {output}")
        self.outputs.append((f"`{' '.join(words[:2])}`", output))
        return output

    def read_listings(self, region, bucket):
        """The manual's table of commands is generated, so a new listing is included."""
        manual = (ROOT / "deploy/manual/reference/cli.md").read_text()
        commands = re.findall(r"^\| `([\w -]+ (?:list|status|members))` \|", manual, re.MULTILINE)
        check(len(commands) > 15, f"only {commands} were found")

        commands[commands.index("bucket function list")] += f" --bucket {bucket}"
        commands[commands.index("role session list")] += " --role ci"
        commands += ["info", "audit --limit 1000", f"bucket info {bucket}", f"user show {bucket}"]
        lines = [f"{command} {style}".split() for command in commands for style in ("", "--json")]
        each(lambda line: self.run(region, *line, fails=None if {"info", "status"} & set(line) else False), lines)

    def read_pages(self, console, key, bucket):
        routes = (ROOT / "node/console/src/routes.rs").read_text()
        paths = re.findall(r'GET +"(?!/sign-in|/graphql)(.*)"', routes)
        check(len(paths) > 20, f"only {paths} were found")

        names = NAMES | {"/storage/backend": "cloud", "/people/user": bucket}
        for path in paths:
            page = console.open(path, bucket=bucket, key=OBJECT, name=names.get(path))
            self.outputs.append((path, page.says().html))

        url = console.node.ready["http_url"]
        answer = fetch(f"{url}/graphql", "POST", json={"query": QUERY}, auth=key)
        check(answer.ok and "errors" not in answer.json(), answer.text)
        self.outputs.append(("/graphql", answer.text))

        for path in ("/metrics", "/readyz"):
            response = fetch(url + path)
            check(response.ok, f"{path}: {response.status_code}")
            self.outputs.append((path, response.text))

    def read_logs(self, region):
        """Returns the crates that have logged."""
        crates = set()
        for node in region.nodes:
            log = Path(f"{node.data_dir}.log").read_text()
            check('"level":"DEBUG"' in log, f"{region.name} ignores its log filter")
            crates.update(re.findall(r'"target":"([a-z]\w*)', log))

            # Most strings of a log repeat, and no secret contains a quotation mark.
            self.outputs.append((f"the log of {region.name}", '"'.join(dict.fromkeys(log.split('"')))))
        return crates

    def leaks(self):
        found = {}
        for place, output in self.outputs:
            text = output.lower()
            for secret, name in self.secrets.items():
                offset = max(text.find(form) for form in spellings(secret))
                if offset >= 0:
                    found[f"{place} shows the {name}"] = output[max(0, offset - 80) : offset + 30]
        return [f"{leak}: {context!r}" for leak, context in found.items()]
