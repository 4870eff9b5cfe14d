"""Cases about rules and remotes: how they are set, and what is refused."""

import glob
import hashlib
import json
import os
import re
import subprocess
import threading
import time
import types

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from case import client, each, equal, eventually, keys, mark_beyond, mark_of, put, refused, rules, same_lists, same_object, set_rules, status_of, versions
from cluster import BUCKET, REGION
from harness import Endpoint, check, payload, same
from region import Dev, make_certificate

# The provider asks nobody but the endpoint.
TERRAFORM = """
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "endpoint" {}
variable "bucket" {}

provider "aws" {
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  endpoints {
    s3 = var.endpoint
  }
}

resource "aws_s3_bucket_versioning" "source" {
  bucket = var.bucket
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_replication_configuration" "source" {
  bucket = aws_s3_bucket_versioning.source.bucket
  role   = "arn:aws:iam::000000000000:role/us"

  rule {
    id       = "photos"
    status   = "Enabled"
    priority = 2
    filter {
      prefix = "photos/"
    }
    delete_marker_replication {
      status = "Enabled"
    }
    destination {
      bucket = "arn:aws:s3:::${var.bucket}"
    }
  }

  rule {
    id       = "reports"
    status   = "Enabled"
    priority = 1
    filter {
      and {
        prefix = "reports/"
        tags   = { state = "final" }
      }
    }
    delete_marker_replication {
      status = "Disabled"
    }
    destination {
      bucket        = "arn:aws:s3:::${var.bucket}"
      storage_class = "STANDARD"
      replication_time {
        status = "Enabled"
        time {
          minutes = 15
        }
      }
      metrics {
        status = "Enabled"
        event_threshold {
          minutes = 15
        }
      }
    }
  }
}
"""
# The provider spends half of its time collecting garbage otherwise.
GO_SETTINGS = {"GOGC": "off", "GOMEMLIMIT": "1GiB"}
NO_RULES = "ReplicationConfigurationNotFoundError"


def start_provider(case, lane):
    """Starts the provider once for all commands, which would each spend many seconds on that, and need no registry then.
    Returns how they find it."""
    (program,) = glob.glob(os.path.join(case.args.opentofu, "plugins", "*", "hashicorp", "aws", "*", "*", "terraform-provider-aws*"))
    said = lane.path("provider.txt")
    with open(said, "wb") as file:
        env = {**lane.env, "TMPDIR": case.folder, "TF_LOG": "off"}
        provider = subprocess.Popen([program, "-debug"], env=env, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.DEVNULL)
    case.callback(provider.wait)
    case.callback(provider.kill)
    return eventually(lambda: re.search(r"TF_REATTACH_PROVIDERS='(.*)'", lane.read("provider.txt").decode()), "the provider").group(1)


def opentofu(case, region, text):
    """A function that runs OpenTofu on this configuration."""
    lane = case.lane(region)
    folder = os.path.dirname(lane.write("main.tf", text.encode()))
    lane.env.update(GO_SETTINGS, AWS_ENDPOINT_URL=region.endpoint.url, TF_VAR_endpoint=region.endpoint.url, TF_VAR_bucket=BUCKET)
    env = {"TF_REATTACH_PROVIDERS": start_provider(case, lane)}

    def tofu(*line):
        lane.command(os.path.join(case.args.opentofu, "bin", "tofu"), f"-chdir={folder}", *line, "-input=false", "-no-color", env=env)

    return tofu


def terraform(case):
    """Terraform's provider sets rules that work, plans no change after that, and removes them."""
    eu, us = case.pair(versioned=False)
    us.make_versioned()
    tofu = opentofu(case, eu, TERRAFORM)
    tofu("apply", "-auto-approve")
    tofu("plan", "-detailed-exitcode")
    for key, tags in (("photos/a", ""), ("reports/final", "state=final"), ("reports/draft", "state=draft"), ("other", "state=final")):
        put(eu, key, b"x", Tagging=tags)
    eu.wait()
    equal(keys(us), ["photos/a", "reports/final"], "what the rules have sent")
    equal(status_of(eu, "other"), None, "the status of what no rule wants")
    tofu("destroy", "-auto-approve")
    with refused(NO_RULES):
        eu.s3.get_bucket_replication(Bucket=BUCKET)


def aws_cli(case):
    """The AWS CLI gets back the rules that it has put, in their new and their old form, and deletes them."""
    eu, _ = case.pair()
    aws = case.aws(eu)
    new = rules(ExistingObjectReplication={"Status": "Enabled"}, SourceSelectionCriteria={"ReplicaModifications": {"Status": "Enabled"}})
    old = {**new, "Rules": [{"ID": "old", "Status": "Enabled", "Prefix": "logs/", "Destination": {"Bucket": f"arn:aws:s3:::{BUCKET}"}}]}
    aws.api("put-bucket-replication", "--bucket", BUCKET, "--replication-configuration", json.dumps(new))
    equal(aws.api("get-bucket-replication", "--bucket", BUCKET)["ReplicationConfiguration"], new, "the rules")
    set_rules(eu, old)
    equal(eu.s3.get_bucket_replication(Bucket=BUCKET)["ReplicationConfiguration"], old, "the rules in their old form")
    aws.api("delete-bucket-replication", "--bucket", BUCKET)
    aws.refused(NO_RULES, "get-bucket-replication", "--bucket", BUCKET)
    put(eu, "logs/later", b"x")
    equal(status_of(eu, "logs/later"), None, "the status without rules")


def versioning(case):
    """Both buckets must be versioned, and the source must stay so. Terraform waits for these very phrases."""
    eu, us = case.pair(versioned=False)
    with refused("InvalidRequest", "Versioning must be 'Enabled' on the bucket"):
        set_rules(eu, rules())
    eu.make_versioned()
    with refused("InvalidRequest", "Destination bucket must have versioning enabled."):
        set_rules(eu, rules())
    eu.refuses("bucket", "replicate", BUCKET, "--to", "us", saying=["versioning"])
    us.make_versioned()
    set_rules(eu, rules())
    suspend = {"Bucket": BUCKET, "VersioningConfiguration": {"Status": "Suspended"}}
    with refused("InvalidBucketState"):
        eu.s3.put_bucket_versioning(**suspend)
    eu.s3.delete_bucket_replication(Bucket=BUCKET)
    eu.s3.put_bucket_versioning(**suspend)


def bad_rules(case):
    """A rule that cannot work is refused with its reason, and nothing of it is stored."""
    eu, us = case.pair(versioned=False)
    for region in (eu, us):
        region.s3.put_object(Bucket=BUCKET, Key="before", Body=region.name.encode())
        region.make_versioned()
    with refused("InvalidArgument", "uss", "there are: us"):
        set_rules(eu, rules(remote="uss"))
    eu.make_versioned("only-here")
    with refused("InvalidRequest", "only-here", "exist"):
        set_rules(eu, rules(bucket="only-here"), "only-here")
    with refused("InvalidRequest", "SseKmsEncryptedObjects"):
        set_rules(eu, rules(Destination={"Bucket": f"arn:aws:s3:::{BUCKET}", "EncryptionConfiguration": {"ReplicaKmsKeyID": "key"}}))
    eu.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    us.make_versioned("locked")
    with refused("InvalidRequest", "Object Lock"):
        set_rules(eu, rules(bucket="locked"), "locked")
    with refused("InvalidRequest", "aws s3 sync"):
        set_rules(eu, rules(ExistingObjectReplication={"Status": "Enabled"}))
    for bucket in (BUCKET, "only-here", "locked"):
        with refused(NO_RULES):
            eu.s3.get_bucket_replication(Bucket=bucket)
    # One way and for new versions alone, those from before cannot meet.
    eu.replicate(us)
    us.refuses("bucket", "replicate", BUCKET, "--to", "eu", saying=["aws s3 sync"])
    eu.refuses("remote", "delete", "us")
    eu.replicate(us, "--stop")
    eu.cli("remote", "delete", "us")


def bad_remotes(case):
    """A remote that cannot be trusted or reached is refused before anything is stored, and so is a false replica."""
    eu, us = case.region("eu"), case.region("us")
    line, token = case.line_to(us), us.token_for(eu)
    # No loopback address by its form, yet it would lead to the line above and nowhere else.
    eu.refuses("remote", "set", "us", "--url", f"http://0.0.0.0:{line.port}", "--token-file", token, saying=["https"])
    equal(line.carried_bytes(), 0, "bytes that were sent in the clear")
    eu.refuses("remote", "set", "us", "--url", line.url, "--token-file", eu.file("damaged", "no token"), saying=["token"], code=2)
    key = us.cli("key", "create", "--name", "remote@eu")
    eu.refuses("remote", "set", "us", "--url", line.url, "--access-key", key["access_key"], "--secret-key-file", eu.file("wrong", "x" * 40))
    first = ["--access-key", us.endpoint.access_key, "--secret-key-file", eu.file("first", us.endpoint.secret_key)]
    eu.refuses("remote", "set", "us", "--url", line.url, *first)
    own = eu.file("own", eu.cli("remote", "token", "us")["token"])
    eu.refuses("remote", "set", "us", "--url", eu.endpoint.url, "--token-file", own, saying=["this cluster"])
    line.cut()
    eu.refuses("remote", "set", "us", "--url", line.url, "--token-file", token)
    equal(eu.remotes(), [], "the remotes after all that was refused")
    line.heal()
    eu.cli("remote", "set", "us", "--url", line.url, "--token-file", token)
    equal(eu.remotes(), ["us"], "the remotes")
    equal(send_replica(us.endpoint, b"no message"), 403, "the answer to a user who is no remote")
    equal(send_replica(Endpoint(us.endpoint.url, key["access_key"], key["secret_key"]), b"no message"), 400, "the answer to what is no replica")


def send_replica(endpoint, body):
    """Sends the request that regions send each other, and returns its status."""
    request = AWSRequest("POST", f"{endpoint.url}/?replica={hashlib.sha256(body).hexdigest()}", {"Content-Type": "application/octet-stream"}, body)
    S3SigV4Auth(Credentials(endpoint.access_key, endpoint.secret_key), "s3", REGION).add_auth(request)
    return endpoint.fetch(request.url, "POST", body, dict(request.headers))[0]


def same_key(case):
    """A client needs no other setting for the other region than its endpoint."""
    eu, us = case.both_ways()
    clients = {region: client(region.endpoint, region_name="eu-central-1") for region in (eu, us)}
    for here, there in ((eu, us), (us, eu)):
        content = payload(4096, here.name)
        written = clients[here].put_object(Bucket=BUCKET, Key="shared", Body=content)
        here.wait()
        read = clients[there].get_object(Bucket=BUCKET, Key="shared", IfMatch=written["ETag"])
        same(read["Body"].read(), content, f"what {here.name} wrote")
        equal(read["VersionId"], written["VersionId"], "the version")


def user_of(region, name):
    key = region.cli("key", "create", "--name", name)
    return types.SimpleNamespace(name=f"{name} in {region.name}", s3=client(Endpoint(region.endpoint.url, key["access_key"], key["secret_key"])))


def versioned_bucket(user, bucket):
    user.s3.create_bucket(Bucket=bucket)
    user.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


def other_owner(case):
    """A user's rule reaches the buckets of that user in the other region, and nobody else's."""
    eu, us = case.pair()
    alice, alice_there, bob_there = user_of(eu, "alice"), user_of(us, "alice"), user_of(us, "bob")
    for user, bucket in ((alice, "diary"), (bob_there, "diary"), (alice_there, "diary-copy")):
        versioned_bucket(user, bucket)
    for bucket in ("diary", BUCKET):
        with refused("InvalidRequest", "another user"):
            set_rules(alice, rules(bucket=bucket), "diary")
    set_rules(alice, rules(bucket="diary-copy"), "diary")
    key, version_id = put(alice, "monday", b"rain", "diary")
    eu.wait("diary")
    equal(versions(alice_there, "diary-copy"), versions(alice, "diary"), "the versions in her own bucket")
    # The name passes to somebody else while the rule stays.
    alice_there.s3.delete_object(Bucket="diary-copy", Key=key, VersionId=version_id)
    eu.line.cut()
    alice_there.s3.delete_bucket(Bucket="diary-copy")
    versioned_bucket(bob_there, "diary-copy")
    put(alice, "tuesday", b"a secret", "diary")
    eu.line.heal()
    eventually(lambda: "another user" in eu.sending("diary")["note"], "the reason")
    equal(versions(bob_there, "diary-copy") + versions(bob_there, "diary"), [], "what the other user got")


def transferred_bucket(case):
    """After a transfer, versions wait until both buckets have the new owner. The former owner gets none."""
    eu, us = case.pair()
    alice, alice_there = user_of(eu, "alice"), user_of(us, "alice")
    bob, bob_there = user_of(eu, "bob"), user_of(us, "bob")
    for user in (alice, alice_there):
        versioned_bucket(user, "diary")
    set_rules(alice, rules(bucket="diary"), "diary")
    before = put(alice, "monday", b"rain", "diary")
    eu.wait("diary")

    eu.cli("bucket", "transfer", "diary", "--to", "bob")
    after = put(bob, "tuesday", b"a secret", "diary")
    eventually(lambda: "another user than bob" in eu.sending("diary")["note"], "the reason")
    equal(keys(alice_there, "diary"), ["monday"], "what the former owner has")
    written_ms = versions(bob, "diary")[-1].modified_ms
    mark = mark_of(alice_there, "diary")
    check(mark is None or mark[0] < written_ms, f"the watermark {mark} covers a version that waits since {written_ms}")

    us.cli("bucket", "transfer", "diary", "--to", "bob")
    eu.wait("diary")
    same_lists(bob, bob_there, [before, after], "diary")
    equal(mark_beyond(bob_there, written_ms, "diary"), 0, "the versions that the watermark excepts")


def tls(case):
    """Regions with their own CAs trust each other by their tokens alone, and by no other CA."""
    eu, us = case.region("eu", kind=Dev), case.region("us", kind=Dev)
    key = us.cli("key", "create", "--name", "remote@eu")
    by_key = ["--url", us.endpoint.url, "--access-key", key["access_key"], "--secret-key-file", eu.file("secret", key["secret_key"])]
    eu.refuses("remote", "set", "us", *by_key, saying=["certificate"])
    eu.refuses("remote", "set", "us", *by_key, "--ca-file", make_certificate(eu.folder), saying=["certificate"])
    equal(eu.remotes(), [], "the remotes with an unknown CA")
    for region in (eu, us):
        region.make_versioned("photos")
    for here, there in ((eu, us), (us, eu)):
        case.connect(here, there)
        here.replicate(there, bucket="photos")
    written = []
    for here, there in ((eu, us), (us, eu)):
        content = payload(3_000_000, here.name)
        written.append(put(here, here.name, content, "photos"))
        here.wait("photos")
        same_object(here, there, here.name, content, "photos")
    same_lists(eu, us, written, "photos")


def rule_with_owner_rights(case):
    """A client's rule into another bucket stops where its owner's access is withdrawn. A limited owner needs PassRole for a new one."""
    eu, us = case.pair(versioned=False)
    ann = {}
    for region, bucket in ((eu, "source"), (us, "copy")):
        region.cli("user", "create", "ann", "--unrestricted")
        key = region.cli("access-key", "create", "--name", "ann")
        ann[region] = client(Endpoint(region.endpoint.url, key["access_key"], key["secret_key"]))
        ann[region].create_bucket(Bucket=bucket)
        ann[region].put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    ann[eu].put_bucket_replication(Bucket="source", ReplicationConfiguration=rules(bucket="copy"))

    statements = [
        {"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
        {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::source/secret"},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::copy/payroll"},
        {"Effect": "Deny", "Action": "s3:GetObjectVersion", "Resource": "arn:aws:s3:::source/history"},
        {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "*", "Condition": {"StringEquals": {"s3:ExistingObjectTag/scan": "infected"}}},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::copy/*", "Condition": {"Null": {"s3:if-none-match": "true"}}},
        {"Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}},
    ]

    def set_policy(*more):
        policy = json.dumps({"Version": "2012-10-17", "Statement": [*statements, *more]})
        eu.cli("user", "policy", "ann", "--file", eu.file("policy.json", policy))

    def copied():
        return [one["Key"] for one in ann[us].list_objects_v2(Bucket="copy").get("Contents", [])]

    set_policy()
    reads = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject*"}
    exempt = {"ArnNotEquals": {"aws:PrincipalArn": "arn:aws:iam::123456789012:role/us"}}
    denials = [reads | {"Resource": "arn:aws:s3:::source/local"}, reads | {"Resource": "arn:aws:s3:::source/public", "Condition": exempt}]
    ann[eu].put_bucket_policy(Bucket="source", Policy=json.dumps({"Version": "2012-10-17", "Statement": denials}))
    for key in ("secret", "payroll", "history", "local", "public"):
        ann[eu].put_object(Bucket="source", Key=key, Body=b"x")
    eventually(lambda: eu.sending("source")["parked"] == 4 and copied(), "the refusals")
    equal(copied(), ["public"], "the copies")

    # A tag that withdraws access must reach the replica.
    tags = [{"Key": "scan", "Value": "infected"}]
    ann[eu].put_object_tagging(Bucket="source", Key="public", Tagging={"TagSet": tags})
    eventually(lambda: ann[us].get_object_tagging(Bucket="copy", Key="public")["TagSet"] == tags, "the tag")

    with refused("AccessDenied", "iam:PassRole"):
        ann[eu].put_bucket_replication(Bucket="source", ReplicationConfiguration=rules(bucket="source"))
    set_policy({"Effect": "Allow", "Action": "iam:PassRole", "Resource": "arn:aws:iam::*:role/us", "Condition": {"StringEquals": {"iam:PassedToService": "s3.amazonaws.com"}}})

    # Transfers that have begun must not outlast the limits of their rule.
    for _ in range(5):
        ann[eu].put_bucket_replication(Bucket="source", ReplicationConfiguration=rules(bucket="copy"))
        writers = threading.Thread(target=each, args=(lambda _: ann[eu].put_object(Bucket="source", Key="secret"), range(60)))
        writers.start()
        time.sleep(0.2)
        ann[eu].delete_bucket_replication(Bucket="source")
        writers.join()
    equal(copied(), ["public"], "the copies after the rule")


def owner_at_destination(case):
    """A client's rule writes nothing that the destination denies its owner. An operator's rule is not limited."""
    eu, us = case.pair(versioned=False)
    ann = {region: user_of(region, "ann") for region in (eu, us)}
    for user in ann.values():
        versioned_bucket(user, "diary")

    def set_policy(region, allowed, *denied):
        statements = [{"Effect": "Allow", "Action": allowed, "Resource": "*"}]
        statements += [{"Effect": "Deny", "Action": action, "Resource": f"arn:aws:s3:::diary/{key}"} for action, key in denied]
        policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
        region.cli("user", "policy", "ann", "--file", region.file("policy.json", policy))

    def wait_for(failed, copies):
        eventually(lambda: eu.sending("diary")["parked"] == failed and keys(ann[us], "diary") == copies, f"{failed} refusals")

    set_policy(us, ["s3:Get*", "s3:List*"])
    with refused("AccessDenied", "not allowed to write"):
        set_rules(ann[eu], rules(bucket="diary"), "diary")
    set_policy(us, "s3:*")
    set_rules(ann[eu], rules(bucket="diary"), "diary")

    set_policy(us, "s3:*", ("s3:PutObject", "there"), ("s3:Replicate*", "named-there"))
    set_policy(eu, "s3:*", ("s3:ReplicateObject", "named-here"), ("s3:Get*", "public"))
    in_office = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject*", "Resource": "arn:aws:s3:::diary/office"}
    in_office["Condition"] = {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
    plain = in_office | {"Resource": "arn:aws:s3:::diary/*", "Condition": {"Bool": {"aws:SecureTransport": "false"}}}
    ann[eu].s3.put_bucket_policy(Bucket="diary", Policy=json.dumps({"Version": "2012-10-17", "Statement": [in_office, plain]}))
    for key in ("there", "named-there", "named-here", "office", "public"):
        put(ann[eu], key, b"x", "diary")
    wait_for(4, ["public"])

    us.cli("user", "disable", "ann")
    put(ann[eu], "disabled", b"x", "diary")
    eventually(lambda: eu.sending("diary")["parked"] == 5, "the refusal of a disabled owner")
    us.cli("user", "enable", "ann")
    wait_for(5, ["public"])

    [limit] = eu.cli("bucket", "replicate", "diary", "--to", "us", "--dry-run")["limits"]
    check("was set over S3" in limit, f"the operator is told: {limit}")

    # As AWS's role, a rule that PassRole has authorized does not depend on the owner's access to the destination.
    set_policy(eu, ["s3:*", "iam:PassRole"])
    set_rules(ann[eu], rules(bucket="diary", Filter={"Prefix": "named-"}), "diary")
    put(ann[eu], "named-there", b"x", "diary")
    eventually(lambda: "named-there" in keys(ann[us], "diary"), "the copy by the delegated rule")

    ann[eu].s3.delete_bucket_replication(Bucket="diary")
    eu.replicate(us, bucket="diary")
    both = ann[eu].s3.get_bucket_replication(Bucket="diary")["ReplicationConfiguration"]
    both["Rules"] += rules(bucket="diary", Priority=9, ExistingObjectReplication={"Status": "Enabled"})["Rules"]
    with refused("AccessDenied", "omits existing objects"):
        set_rules(ann[eu], both, "diary")
    put(ann[eu], "there", b"x", "diary")
    eventually(lambda: "there" in keys(ann[us], "diary"), "the copy by the operator's rule")


def owner_denied_removals(case):
    """A client's rule lifts no hold that the owner may not lift there. A refused delete marker can be removed."""
    eu, us = case.pair(versioned=False)
    ann = {region: user_of(region, "ann") for region in (eu, us)}
    for user in ann.values():
        user.s3.create_bucket(Bucket="diary", ObjectLockEnabledForBucket=True)
    set_rules(ann[eu], rules(bucket="diary"), "diary")
    at = {"Bucket": "diary", "Key": "k"}
    put(ann[eu], "k", b"x", "diary")
    ann[eu].s3.put_object_legal_hold(**at, LegalHold={"Status": "ON"})
    eu.wait("diary")

    def deny(*actions):
        statements = [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}, {"Effect": "Deny", "Action": actions, "Resource": "*"}]
        us.cli("user", "policy", "ann", "--file", us.file("policy.json", json.dumps({"Version": "2012-10-17", "Statement": statements})))

    def hold():
        return ann[us].s3.get_object_legal_hold(**at)["LegalHold"]["Status"]

    deny("s3:PutObjectLegalHold")
    ann[eu].s3.put_object_legal_hold(**at, LegalHold={"Status": "OFF"})
    eventually(lambda: eu.sending("diary")["parked"] == 1, "the refusal of the release")
    equal(hold(), "ON", "the hold of the replica")

    deny("s3:BypassGovernanceRetention", "s3:DeleteObject")
    eu.cli("replication", "retry", "diary")
    eventually(lambda: hold() == "OFF", "the release")

    marker = ann[eu].s3.delete_object(**at)["VersionId"]
    eventually(lambda: eu.sending("diary")["parked"] == 1, "the refusal of the marker")
    ann[eu].s3.delete_object(**at, VersionId=marker)
    eu.wait("diary")
    equal(keys(ann[us], "diary"), ["k"], "the objects")
