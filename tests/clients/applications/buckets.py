"""Cases about the tools that set buckets up."""

import base64
import hashlib
import json
import os
import shutil

from case import equal, keys, put, refused
from cluster import BUCKET
from harness import check, payload
from setting_up import GO_SETTINGS, start_provider

HERE = os.path.dirname(os.path.abspath(__file__))
# Lifecycle files from AWS name its classes.
CLASSES = 'storage_classes = { STANDARD_IA = "warm", GLACIER = "cold" }'
TIERS = "".join(f'[backends.{tier}]\nkind = "disk"\npath = "{tier}"\n' for tier in ("warm", "cold"))


def module(case):
    """The most used Terraform module for buckets is applied and changed, plans nothing after either, and is destroyed."""
    eu, us = case.region("eu", tls=True), case.region("us")
    for region in (eu, us):
        region.configure(CLASSES, TIERS)
        region.cli("encryption", "key", "create", "pay")
    us.make_versioned()
    case.connect(eu, us)
    lane = case.lane(eu)
    folder = os.path.dirname(shutil.copy(os.path.join(HERE, "buckets.tf"), lane.path("main.tf")))
    shutil.copytree(case.args.module, os.path.join(folder, "s3-bucket"), ignore=shutil.ignore_patterns(".git", "examples", "wrappers"))
    lane.env.update(GO_SETTINGS, AWS_ENDPOINT_URL=eu.endpoint.url, TF_VAR_endpoint=eu.endpoint.url)
    # The provider puts the account in front of the host for S3 Control. A node as its proxy takes the place of a wildcard in DNS.
    lane.env.update(HTTP_PROXY=us.endpoint.url)
    # OpenTofu takes the module's provider for one of its own registry.
    env = {"TF_REATTACH_PROVIDERS": start_provider(case, lane).replace("registry.terraform.io", "registry.opentofu.org")}

    def tofu(*line):
        return lane.output(os.path.join(case.args.opentofu, "bin", "tofu"), f"-chdir={folder}", *line, "-no-color", env=env)

    tofu("get")
    for changed in ("-var=changed=false", "-var=changed=true"):
        tofu("apply", "-auto-approve", changed)
        plan = tofu("plan", "-compact-warnings", "-concise", changed).decode()
        check("No changes." in plan, f"the plan is not empty: {plan}")
    with refused("AccessDenied"):
        put(eu, "photos/a", b"x", "records", ServerSideEncryption="AES256")
    put(eu, "photos/a", b"x", "records", ServerSideEncryption="aws:kms", SSEKMSKeyId="arn:aws:kms:us-east-1:123456789012:key/pay")
    eu.wait("records")
    equal(keys(us), ["photos/a"], "what the rule has sent")
    tofu("destroy", "-auto-approve", "-var=changed=true")
    equal([bucket["Name"] for bucket in eu.s3.list_buckets()["Buckets"]], [BUCKET], "the buckets that are left")


def mc(case):
    """MinIO's client adds to lifecycle rules and reads them, with the classes of AWS that the configuration names."""
    here = case.region("here")
    lane = case.lane(here)
    lane.env["MC_HOST_here"] = here.endpoint.url.replace("://", f"://{here.endpoint.access_key}:{here.endpoint.secret_key}@")

    def ilm(*line, **options):
        return json.loads(lane.output(os.path.join(case.args.programs, "mc"), "--json", "ilm", "rule", *line, f"here/{BUCKET}", **options))

    move = ("add", "--prefix", "logs/", "--transition-days", "30", "--transition-tier", "STANDARD_IA")
    ilm("add", "--prefix", "tmp/", "--expire-days", "7")
    refusal = json.dumps(ilm(*move, ok=(1,)))
    check("storage_classes" in refusal, f"the refusal does not say what to do: {refusal}")
    here.configure(CLASSES, TIERS)
    ilm(*move)
    rules = ilm("ls")["config"]["Rules"]
    equal([rule.get("Expiration") or rule["Transition"] for rule in rules], [{"Days": 7}, {"Days": 30, "StorageClass": "STANDARD_IA"}], "the rules")


def checksums(case):
    """The newer checksums of AWS are checked and given back."""
    here, content = case.region("here"), payload(100_000)
    for name in ("SHA512", "MD5"):
        right, wrong = (base64.b64encode(hashlib.new(name, data).digest()).decode() for data in (content, b"other"))
        with refused("BadDigest"):
            put(here, name, content, **{f"Checksum{name}": wrong})
        put(here, name, content, **{f"Checksum{name}": right})
        equal(here.s3.head_object(Bucket=BUCKET, Key=name, ChecksumMode="ENABLED")[f"Checksum{name}"], right, name)
