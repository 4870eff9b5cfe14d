"""The operation of functions: diagnostics, the shares of buckets, and the replacement of a runner."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess

import requests

from case import equal, eventually, put
from cluster import BUCKET
from functions import compiled, presigned, runner_of
from harness import MIB, check
from transforms import install

TIMEOUT_S = 120

COPY = """#include <unistd.h>
char bytes[65536];
int main(void) { for (long size; (size = read(0, bytes, sizeof bytes)) > 0;) write(1, bytes, size); }"""

ENDINGS = """#include <stdio.h>
#include <stdlib.h>
#include <string.h>
void *volatile kept;
int main(int count, char **arguments) {
    char *ending = arguments[1];
    fprintf(stderr, "first line\\nbefore %s\\n", ending);
    if (!strcmp(ending, "crash")) abort();
    while (!strcmp(ending, "time_limit")) kept = 0;
    while (!strcmp(ending, "memory_limit")) kept = malloc(1 << 20);
    return strcmp(ending, "exit") ? 0 : -1;
}"""


def get(region, path, bucket=BUCKET, **options):
    with requests.Session() as session:
        session.trust_env = False
        url = presigned(region.endpoint, f"{region.endpoint.url}/{bucket}/{path}")
        return session.get(url, timeout=TIMEOUT_S, **options)


def metrics(region):
    return region.endpoint.fetch(f"{region.nodes[0].ready['http_url']}/metrics")[1].decode()


def calls(bucket, function, outcome):
    return f'vaultaire_function_calls_total{{bucket="{bucket}",function="{function}",outcome="{outcome}"}}'


def diagnostics(case):
    """Every outcome is counted, and its standard error reaches the operator but never the client."""
    here = case.region("here")
    module = compiled(case.folder, here.file("endings.c", ENDINGS))
    install(here, "f", module, "--time", "300ms")
    put(here, "a", b"")
    log = pathlib.Path(here.nodes[0].data_dir + ".log")

    for ending in ("ok", "exit", "crash", "time_limit", "memory_limit"):
        response = get(here, f"a?x-function=f%2C{ending}")
        equal((response.status_code, "first line" in response.text), (200 if ending == "ok" else 502, False), ending)
        check(f"{calls(BUCKET, 'f', ending)} 1\n" in metrics(here), f"{ending} is not counted")
        if ending != "ok":
            eventually(lambda ending=ending: f"before {ending}" in log.read_text(), f"the log of {ending}")

        line = [here.binary, "function", "test", module, ending, "--time", "300ms"]
        tested = subprocess.run(line, input="", capture_output=True, text=True, timeout=TIMEOUT_S)
        check(tested.stderr.startswith(f"first line\nbefore {ending}\n"), tested.stderr)
        equal(tested.returncode, int(ending != "ok"), tested.stderr)

    durations = f'vaultaire_function_duration_seconds_count{{bucket="{BUCKET}",function="f"}} 5\n'
    check(durations in metrics(here), "the durations are not counted")


def bucket_shares(case):
    """Slow readers exhaust the memory of their own bucket only, and return it when they leave."""
    here = case.region("here")
    module = compiled(case.folder, here.file("copy.c", COPY))
    here.s3.create_bucket(Bucket="other")
    for bucket in (BUCKET, "other"):
        here.cli("function", "put", "copy", module, "--bucket", bucket, "--time", "60s")
        put(here, "large", bytes(60 * MIB), bucket)

    with contextlib.ExitStack() as downloads:
        # A node has at most 2 GiB for functions, so a bucket's half holds fewer than 18 results.
        started = (downloads.enter_context(get(here, "large?x-function=copy", stream=True)) for _ in range(18))
        refusal = next(response for response in started if not response.ok)
        check("<Code>SlowDown<" in refusal.text, refusal.text)
        check(f"{calls(BUCKET, 'copy', 'busy')} 1\n" in metrics(here), "the refusal is not counted")

        equal(len(get(here, "large?x-function=copy", "other").content), 60 * MIB, "a result in the other bucket")

    eventually(lambda: get(here, "large?x-function=copy").ok, "a call after the readers have left")


def runner_replacement(case):
    """The first call after each mishap succeeds. Without the program, the error says how to get it."""
    here = case.region("here")
    module = compiled(case.folder, "redact.c")
    install(here, "redact", module)
    put(here, "a", b"1" * MIB)

    def delete_socket(pid):
        socket = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")[-2]
        shutil.rmtree(os.path.dirname(socket))

    for mishap in (delete_socket, lambda pid: os.kill(pid, signal.SIGSTOP), lambda pid: os.kill(pid, signal.SIGKILL)):
        former = runner_of(here.nodes[0])
        mishap(former)

        check(get(here, "a?x-function=redact").content == b"*" * MIB, "the call failed")
        check(not os.path.exists(f"/proc/{former}"), "the former runner still exists")

    check("vaultaire_function_runner_restarts_total 3\n" in metrics(here), "the replacements are not counted")

    socket = pathlib.Path(case.folder, "socket")
    program = pathlib.Path(here.binary).with_name("vaultaire-functions")
    service = subprocess.Popen([program, "--socket", socket], stderr=subprocess.DEVNULL)
    case.callback(service.kill)
    eventually(socket.exists, "the socket of a separate runner")
    socket.unlink()
    equal(service.wait(TIMEOUT_S), 1, "the exit code of a separate runner without its socket")

    alone = shutil.copy(here.binary, case.folder)
    ended = subprocess.run([alone, "function", "test", module], input="", capture_output=True, text=True)
    check("cargo build --release -p vaultaire-functions" in ended.stderr, ended.stderr)
