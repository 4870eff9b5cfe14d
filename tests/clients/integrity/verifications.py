"""Verifications that take long enough to be stored."""

import pathlib
import re
import signal
import subprocess

from case import each, equal, eventually, put
from clouds import CONTENT, add_cloud, blobs, corrupt
from cluster import BUCKET
from link import Link

OBJECTS = 200
ROUND_TRIP_S = 1


def start_stored(case, here):
    """Starts the command, and returns it once the cluster has stored its verification."""
    line = [here.binary, "--json", "verify", "--data-dir", here.data_dir]
    command = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    case.callback(command.wait)
    case.callback(command.kill)

    [operation] = eventually(lambda: running(here), "the operation")
    return command, operation["operation"]


def handles_sigterm(command):
    status = pathlib.Path(f"/proc/{command.pid}/status").read_text()
    caught = int(re.search(r"SigCgt:\s*(\w+)", status).group(1), 16)
    return caught >> (signal.SIGTERM - 1) & 1


def running(here):
    return here.cli("operations")["operations"]


def stored_verification(case):
    """A verification outlasts its command and a crash of its node. A signal or a command cancels it."""
    here = case.region("here")
    store = add_cloud(case, here)
    each(lambda number: put(here, f"object-{number}", CONTENT), range(OBJECTS))
    here.cli("tier", "move", f"s3://{BUCKET}/", "--prefix", "--to", "cloud", "--wait")
    here.refuses("verify", "--attach", saying=["no verification is stored"])

    # A distant store makes the verification slow.
    here.stop()
    config = pathlib.Path(here.nodes[0].config)
    endpoint = re.search(r'endpoint = "http://127.0.0.1:(\d+)"', config.read_text())
    line = Link(int(endpoint.group(1)), round_trip_s=ROUND_TRIP_S)
    case.callback(line.close)
    config.write_text(config.read_text().replace(endpoint.group(0), f'endpoint = "http://127.0.0.1:{line.port}"'))
    here.start()

    command, _ = start_stored(case, here)
    eventually(lambda: handles_sigterm(command), "the command's knowledge of its operation")
    command.terminate()
    equal(command.wait(), -signal.SIGTERM, "the exit status")
    here.refuses("verify", "--attach", saying=["cancelled"])

    command, name = start_stored(case, here)
    here.cli("operations", "cancel", name)
    equal(command.wait(), 1, "the exit code of a cancelled command")
    here.refuses("operations", "cancel", name, saying=["has ended"])

    command, _ = start_stored(case, here)
    command.kill()
    here.kill()
    here.start()
    result = here.cli("verify", "--attach")
    equal((result["ok"], result["objects"]), (True, OBJECTS), "the result after the crash")
    equal(running(here), [], "the operations")

    # The findings outlast the command too.
    corrupt(store, next(iter(blobs(store))))
    command, _ = start_stored(case, here)
    command.kill()
    here.refuses("verify", "--attach", saying=['"checksum_mismatch"', "1 finding"])
