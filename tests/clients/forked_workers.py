#!/usr/bin/env python3
"""Forked pyarrow workers behind HAProxy, while nodes are killed and restarted.

    tests/clients/forked_workers.py --bin target/release/vaultaire

The AWS SDK for C++ draws `amz-sdk-invocation-id` from a generator that a fork inherits, so all workers
send the same IDs. Each round repeats the same four jobs on the same keys, with one worker for each job
or with several at once. Every job must succeed and take effect.
"""

import argparse
import contextlib
import multiprocessing
import os
import random
import sys
import tempfile
import time
from collections.abc import Callable
from multiprocessing.process import BaseProcess

import pyarrow.fs

import server_logs
from cluster import ACCESS_KEY, BUCKET, REGION, SECRET_KEY, Node, form
from forked_jobs import JOBS, Job
from load import balanced, connect

CONCURRENT_WORKERS = 3
# More than the SDKs' default, since a request can meet both a dead node and an election.
ATTEMPTS = 10
KILL_DELAY_MAX_S = 0.03
WORKER_TIMEOUT_S = 60


def file_system(url: str, delays_open: bool = False) -> pyarrow.fs.S3FileSystem:
    return pyarrow.fs.S3FileSystem(
        access_key=ACCESS_KEY,
        secret_key=SECRET_KEY,
        region=REGION,
        endpoint_override=url,
        allow_delayed_open=delays_open,
        retry_strategy=pyarrow.fs.AwsStandardS3RetryStrategy(max_attempts=ATTEMPTS),
    )


class Parent:
    """Forks the workers, and checks their results with boto3."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.s3 = connect(url, retries={"mode": "standard", "total_max_attempts": ATTEMPTS})
        self.rounds = 0
        self.failures: list[str] = []

        # This seeds the generator. The parent never uses it again, so every worker inherits the same state.
        file_system(url).get_file_info(BUCKET)

    def run_round(self, phase: str, workers: int, fault: Callable[[], None] = lambda: None) -> None:
        """Runs all jobs at the same time. The fault happens once their workers have started."""
        self.rounds += 1
        jobs = [job_class(self.s3, self.rounds, workers) for job_class in JOBS]
        for job in jobs:
            job.prepare()

        started = [(job, [self.fork(job, worker) for worker in range(workers)]) for job in jobs]
        fault()

        for job, processes in started:
            codes = [exit_code(process) for process in processes]
            problem = f"its workers exited with {codes}" if any(codes) else job.problem()
            if problem:
                self.failures.append(f"round {self.rounds}, {phase}: {type(job).__name__}: {problem}")

    def fork(self, job: Job, worker: int) -> BaseProcess:
        def work() -> None:
            job.run(file_system(self.url, job.delays_open), worker)

        process = multiprocessing.get_context("fork").Process(target=work, daemon=True)
        process.start()
        return process


def exit_code(process: BaseProcess) -> int | None:
    """Waits for a worker, and kills it if it hangs."""
    process.join(WORKER_TIMEOUT_S)
    process.kill()
    process.join()
    return process.exitcode


def run_with_restart(parent: Parent, node: Node, workers: int, rng: random.Random) -> None:
    def kill() -> None:
        time.sleep(rng.uniform(0, KILL_DELAY_MAX_S))
        node.kill()

    parent.run_round(f"node {node.number} is killed", workers, kill)
    parent.run_round(f"node {node.number} is down", workers)
    parent.run_round(f"node {node.number} starts", workers, node.start)


def main() -> int:
    arguments = argparse.ArgumentParser(description="Forked pyarrow workers behind HAProxy, while nodes fail.")
    arguments.add_argument("--bin", required=True)
    arguments.add_argument("--haproxy", default="haproxy")
    arguments.add_argument("--seed", type=int, default=1)
    args = arguments.parse_args()

    # Otherwise the SDK may ask the instance metadata service for its defaults.
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    rng = random.Random(args.seed)

    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        stack.enter_context(server_logs.checked(folder))
        nodes = form(os.path.abspath(args.bin), folder, 3, fixed_ports=True)
        for node in nodes:
            stack.callback(node.kill)
        parent = Parent(stack.enter_context(balanced(args.haproxy, folder, nodes)))

        for workers in (1, CONCURRENT_WORKERS):
            parent.run_round("all nodes run", workers)
            for node in nodes:
                run_with_restart(parent, node, workers, rng)

        nodes[0].run_cli("verify")

    print(f"{parent.rounds} rounds of {len(JOBS)} jobs, {len(parent.failures)} jobs failed")
    for failure in parent.failures:
        print(f"  {failure}")
    return 1 if parent.failures else 0


if __name__ == "__main__":
    sys.exit(main())
