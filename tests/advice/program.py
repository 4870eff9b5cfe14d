"""Runs `vaultaire simulate`."""

import json
import os
import subprocess

TIMEOUT_S = 1800
NANO = 1e-9


class Refused(Exception):
    """The program ended with an error."""


def command(*parts):
    # One thread, since candle's search for cores would slow down programs that train networks.
    env = {**os.environ, "RAYON_NUM_THREADS": "1"}
    done = subprocess.run([str(part) for part in parts], capture_output=True, text=True, env=env, timeout=TIMEOUT_S, check=False)
    if done.returncode != 0:
        raise Refused(" ".join(done.stderr.split())[:300])
    return done.stdout


def simulate(binary, *options):
    return json.loads(command(binary, "simulate", "--json", *options))


def advise(binary, path, *options):
    """Returns the result and the file of rules, which is `None` where none is written."""
    if os.path.exists(path):
        os.remove(path)
    result = simulate(binary, "--rules", path, *options)
    if not os.path.exists(path):
        return result, None
    with open(path, encoding="utf-8") as file:
        return result, json.load(file)


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    return path
