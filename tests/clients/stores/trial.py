"""One role of one store: a node, its route to the store, and the results of the checks."""

import dataclasses
import json
import os
import pathlib
import re
import time
import traceback
import typing

from botocore.exceptions import ClientError, HTTPClientError, IncompleteReadError

import stores
from case import each, equal
from cluster import BUCKET
from faults import BLOCK, KINDS
from harness import Failure, check, same
from locations import Bucket

NODE_VARIABLES = [
    "VAULTAIRE_GC_DRAIN=1s",
    # The access log would add blobs of its own to the backend.
    "VAULTAIRE_NO_ACCESS_LOG=true",
    "AWS_EC2_METADATA_DISABLED=true",
]
FORWARDING_ATTEMPTS_MAX = 8
FAULTS_SHOWN = 12


@dataclasses.dataclass
class Route:
    """How Vaultaire reaches a store."""

    url: str
    ca_file: str | None = None
    pinned_certificate: str | None = None
    proxy: str | None = None

    def flags(self):
        options = {"--ca-file": self.ca_file, "--pinned-certificate": self.pinned_certificate, "--proxy": self.proxy}
        return [word for flag, value in options.items() if value for word in (flag, value)]

    def settings(self):
        settings = {
            "ca_file": self.ca_file,
            "pinned_certificate_file": self.pinned_certificate,
            "proxy": self.proxy,
            "allow_http": self.url.startswith("http:"),
        }
        return {name: value for name, value in settings.items() if value}


class Result(typing.NamedTuple):
    role: str
    check: str
    outcome: str
    detail: str = ""


class Trial:
    """`objects` is the number of small objects in each bulk check."""

    def __init__(self, case, name, store, route, objects, fault_proxy=None):
        self.case = case
        self.store = store
        self.route = route
        self.objects = objects
        self.fault_proxy = fault_proxy
        self.here = case.region(name, variables=NODE_VARIABLES)
        self.secret_file = self.here.file("store-secret", store.endpoint.secret_key)
        self.local = Bucket(self.here.s3, BUCKET)

    def configure_backend(self, location, write_to="cloud", has_cache=False):
        """Stops the node, and adds the backend `cloud`. Without the read cache, every read tests the store."""
        key = self.store.endpoint.access_key
        if self.store.kind == "azure":
            secret = "account_key"
            settings = {"endpoint": f"{self.route.url}/{key}", "account": key, "container": location.name}
        else:
            secret = "secret_key"
            settings = {"endpoint": self.route.url, "access_key": key, "bucket": location.name}
            settings |= {"region": self.store.region, "delete_versions": location.is_versioned()}
        settings |= {"kind": self.store.kind, "prefix": location.prefix.rstrip("/"), **self.route.settings()}

        lines = [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
        lines.append(f"{secret} = {{ file = {json.dumps(self.secret_file)} }}")
        if not has_cache:
            lines += ["[cache]", 'memory = "0B"']

        self.here.stop()
        config = pathlib.Path(self.here.nodes[0].config)
        text = config.read_text().partition("[backends.cloud]")[0]
        text = re.sub(r"write_to = .*", f'write_to = ["{write_to}"]', text)
        config.write_text(text + "\n".join(["[backends.cloud]", *lines, ""]))

    def credential_flags(self):
        return ["--access-key", self.store.endpoint.access_key, "--secret-key-file", self.secret_file]

    def adopt_line(self, source, name=stores.HERE):
        url = f"az://{source.name}" if self.store.kind == "azure" else f"s3://{source.name}"
        region = [] if self.store.kind == "azure" else ["--region", self.store.region]
        names = ["--as", name, "--owner", stores.first_user(self.here)]
        connection = ["--endpoint", self.route.url, *region, *self.credential_flags(), *self.route.flags()]
        return ["adopt", url, *names, *connection]

    def enable_encryption(self):
        self.here.cli("encryption", "export", os.path.join(self.here.folder, "keys.json"))
        # A running node would take up to ten seconds to encrypt new objects.
        self.here.stop()
        self.here.start()

    def remote_line(self):
        connection = ["--url", self.route.url, "--s3-region", self.store.region, *self.route.flags()]
        return ["remote", "set", "store", *connection, *self.credential_flags()]

    def prepare_replication(self):
        """Returns a new versioned target, and the command that starts replicating to it."""
        target = self.store.new_bucket("replica")
        target.enable_versioning()
        self.local.enable_versioning()
        self.here.cli(*self.remote_line())
        return target, ["bucket", "replicate", BUCKET, "--to", "store", "--as", target.name]

    def forwarded(self, action):
        """Runs an action whose requests Vaultaire forwards to a source bucket without retries.

        The action is repeated only if the proxy injected a fault meanwhile, and if the client saw a 503 or a
        broken response. Any other failure ends the test. Actions must not run concurrently.
        """
        if not self.fault_proxy:
            return action()

        for _ in range(FORWARDING_ATTEMPTS_MAX):
            faults_before = len(self.fault_proxy.faults)
            try:
                return action()
            except (ClientError, HTTPClientError, IncompleteReadError) as error:
                faults = self.fault_proxy.faults[faults_before:]
                if not is_explained(error, faults):
                    raise
        raise Failure(f"a forwarded request failed {FORWARDING_ATTEMPTS_MAX} times")


def is_explained(error, faults):
    # boto3 reports a 200 response with incomplete XML as a 500 without an S3 error code.
    if isinstance(error, ClientError) and error.response["Error"]["Code"] != "500":
        return bool(faults) and error.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    return any(fault.kind == "truncated" for fault in faults)


def same_contents(bucket, contents):
    """Checks that a bucket lists exactly these keys, and returns these bytes."""
    equal(sorted(bucket.sizes().items()), sorted((key, len(body)) for key, body in contents.items()), "the listing")
    each(lambda key: same(bucket.read(key), contents[key], key), contents)


def same_range(bucket, key, body, first, last):
    answer = bucket.s3.get_object(**bucket.address(key), Range=f"bytes={first}-{last}")
    same(answer["Body"].read(), body[first : last + 1], f"bytes {first}-{last} of {key}")
    equal(answer["ContentRange"], f"bytes {first}-{min(last, len(body) - 1)}/{len(body)}", f"the range of {key}")


def faults_were_injected(trial):
    proxy = trial.fault_proxy
    kinds = sorted({fault.kind for fault in proxy.faults})
    equal(kinds, sorted(proxy.schedule.kinds), f"the kinds of fault in {proxy.requests} requests")
    if len(kinds) == len(KINDS):
        check(len(proxy.faults) - proxy.requests // BLOCK in (0, 1), "the share of faults is not 2%")
    return f"{len(proxy.faults)} of {proxy.requests} requests"


def run_checks(role, trial, checks):
    """Runs checks in order. Each builds on the previous ones, so none runs after a failure."""
    results = []
    has_failed = False

    for action in checks:
        name = action.__name__.replace("_", " ")
        if has_failed:
            results.append(Result(role, name, "not run"))
            continue

        began = time.monotonic()
        try:
            detail = action()
            results.append(Result(role, name, "ok", detail or f"{time.monotonic() - began:.1f} s"))
        except Exception as error:
            has_failed = True
            results.append(Result(role, name, "FAILED", describe(error, trial)))
    return results


def describe(error, trial):
    frames = traceback.extract_tb(error.__traceback__)
    ours = [frame for frame in frames if os.path.dirname(frame.filename) == os.path.dirname(__file__)]
    lines = [f"{type(error).__name__}: {error}"]
    lines += [f"at {os.path.basename(frame.filename)}:{frame.lineno}: {frame.line}" for frame in ours[1:]]
    if trial.fault_proxy:
        lines += [f"recent fault: {' '.join(fault)}" for fault in trial.fault_proxy.faults[-FAULTS_SHOWN:]]
    return "\n    ".join(lines)


def table(results):
    rows = [Result("Role", "Check", "Result", "Detail"), *results]
    widths = [max(len(row[column]) for row in rows) for column in range(3)]
    return "\n".join("  ".join([*map(str.ljust, row, widths), row.detail]).rstrip() for row in rows)
