"""The cases that run every role against one store, directly or with injected faults."""

import base64
import os

import differences
import servers
from as_backend import Backend
from as_replica import Replica
from as_source import Source
from case import equal
from cluster import BUCKET
from faults import FaultProxy, FirstOfEachOperation, Sampled
from harness import check
from trial import Result, Route, Trial, describe, faults_were_injected, run_checks, table

ROLES = {role.name: role for role in (Backend, Source, Replica)}
FEW_OBJECTS = 6
# By kind of store: enough for 250 requests in each role, which the five kinds of fault need.
MANY_OBJECTS = {"s3": {"backend": 40, "source": 20, "replica": 50}, "azure": {"backend": 40, "source": 75}}


def roles_of(case, store):
    names = case.args.role or ROLES
    return [ROLES[name] for name in names if store.kind == "s3" or name != Replica.name]


def run_role(case, store, role, route, objects=FEW_OBJECTS, fault_proxy=None):
    trial = Trial(case, role.name, store, route, objects, fault_proxy)
    try:
        checks = role(trial).checks()
        if fault_proxy:

            def injected_faults():
                return faults_were_injected(trial)

            checks.append(injected_faults)
        return run_checks(role.name, trial, checks)
    finally:
        trial.here.kill()


def run_reactions(case, store, route):
    """Checks how Vaultaire handles each difference of the store."""
    results = []
    for name in sorted(store.differences):
        reaction = differences.EXPECTED[name].reaction
        if not reaction:
            results.append(Result("difference", name, "ok", "covered by the roles"))
            continue

        trial = Trial(case, name, store, route, FEW_OBJECTS)
        try:
            reaction(trial)
            results.append(Result("difference", name, "ok", reaction.__name__.replace("_", " ")))
        except Exception as error:
            results.append(Result("difference", name, "FAILED", describe(error, trial)))
        finally:
            trial.here.kill()
    return results


def report(results):
    print(table(results), flush=True)
    failed = [f"{result.role}: {result.check}" for result in results if result.outcome == "FAILED"]
    check(not failed, f"failed checks: {', '.join(failed)}")


def directly(case, store):
    store.differences = differences.observed_at(store)
    equal(store.differences, differences.expected_at(store), f"the differences of {store.name}")

    route = Route(store.endpoint.url)
    results = [result for role in roles_of(case, store) for result in run_role(case, store, role, route)]
    report(results + run_reactions(case, store, route))


def with_faults(case, store, fail_first=None):
    store.differences = differences.expected_at(store)
    fail_first = fail_first or case.args.fail_first
    results = []

    for role in roles_of(case, store):
        if fail_first:
            schedule = FirstOfEachOperation(fail_first)
            objects = FEW_OBJECTS
        else:
            schedule = Sampled(f"{case.args.seed}-{store.name}-{role.name}")
            objects = MANY_OBJECTS[store.kind][role.name]
        proxy = FaultProxy(case, store, schedule)
        results += run_role(case, store, role, Route(proxy.endpoint.url), objects, proxy)
    report(results)


def minio(case):
    """MinIO serves as a backend, a source and a replication target."""
    directly(case, servers.minio(case))


def seaweedfs(case):
    """SeaweedFS serves as a backend, a source and a replication target."""
    directly(case, servers.seaweedfs(case))


def moto(case):
    """moto serves as a backend, a source and a replication target."""
    directly(case, servers.moto(case))


def azurite(case):
    """Azurite serves as a backend and as a read-only source."""
    directly(case, servers.azurite(case))


def minio_kms(case):
    """A replica gets the default KMS key of its target, and no tags if the remote has `--no-tags`."""
    store = servers.minio(case, MINIO_KMS_SECRET_KEY=f"own-key:{base64.b64encode(os.urandom(32)).decode()}")
    trial = Trial(case, "replica", store, Route(store.endpoint.url), FEW_OBJECTS)
    trial.enable_encryption()
    target, line = trial.prepare_replication()

    default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "own-key"}}
    store.s3.put_bucket_encryption(Bucket=target.name, ServerSideEncryptionConfiguration={"Rules": [default]})
    trial.here.cli(*trial.remote_line(), "--no-tags")
    trial.here.cli(*line)

    trial.local.write("object", b"secret", Tagging="team=blue")
    trial.here.wait()
    head = target.head("object")
    equal((head["ServerSideEncryption"], head.get("SSEKMSKeyId")), ("aws:kms", "arn:aws:kms:own-key"), "the encryption")
    equal((target.read("object"), target.tags("object")), (b"secret", {}), "the data and tags of the replica")
    trial.here.cli("replication", "verify", BUCKET)


def minio_faults(case):
    """Every role works at MinIO while 2% of requests fail."""
    with_faults(case, servers.minio(case))


def lost_responses(case):
    """Every role works at MinIO if the first response to each kind of request is lost."""
    with_faults(case, servers.minio(case), "reset-after")


def seaweedfs_faults(case):
    """Every role works at SeaweedFS while 2% of requests fail."""
    with_faults(case, servers.seaweedfs(case))


def azurite_faults(case):
    """Both roles work at Azurite while 2% of requests fail."""
    with_faults(case, servers.azurite(case))
