"""Runs the load tool and the probes in interleaved rounds, and records all results."""

import collections
import contextlib
import json
import os
import re
import subprocess
import sys

import presign

SERVER_CORE = "0"
TOOL_CORE = "1"
BOTH_CORES = f"{SERVER_CORE},{TOOL_CORE}"
TOOL_TIMEOUT_S = 3600
SYNC_PROBE_S = 0.5
SYNC_CALLS = ("fsync", "fdatasync", "syncfs", "sync_file_range", "msync")
WRK_SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "urls.lua")


class Bench:
    def __init__(self, tool, folder, rounds, seconds):
        self.tool = tool
        self.folder = folder
        self.round_count = rounds
        self.seconds = seconds
        self.servers = {}
        self.probes = []
        self.log = []
        self.spins = True
        self.tool_core = TOOL_CORE

    def start(self, name, server):
        self.servers[name] = server
        server.start()

    def stop(self):
        for server in self.servers.values():
            server.stop()

    @contextlib.contextmanager
    def both_cores(self):
        """Lets servers and tool share both cores, to show what a server can do in parallel."""
        self._pin(BOTH_CORES, BOTH_CORES)
        try:
            yield
        finally:
            self._pin(SERVER_CORE, TOOL_CORE)

    def _pin(self, servers, tool):
        """Runtimes count their cores when they start."""
        self.tool_core = tool
        for server in self.servers.values():
            server.stop()
            server.cores = servers
            server.start()

    def writers(self):
        return {name: server for name, server in self.servers.items() if server.supports("put")}

    def only(self, *names):
        return {name: server for name, server in self.servers.items() if name in names}

    def rounds(self, servers, measure, probe=None):
        """Measures each server once per round, after the probe. The order changes, since a server's work may
        slow down the next one."""
        found = {name: [] for name in servers}
        self.probes = []
        for number in range(self.round_count):
            if probe:
                self.probes.append(probe())
            for name, server in reversed(servers.items()) if number % 2 else servers.items():
                found[name].append(measure(server))
        return found

    def probe_median(self, name):
        """The median of the probes of the latest rounds."""
        values = sorted(probe[name] for probe in self.probes)
        return values[len(values) // 2]

    def closed_loop(self, server, operation, connections, keys, size, prefix, once=False, warmup=0.5, **more):
        if not server.supports(operation):
            return server.fill(prefix, keys, size)
        options = ["--once"] if once else ["--seconds", str(more.pop("seconds", self.seconds)), "--warmup", str(warmup)]
        options += [f"--{name}={value}" for name, value in more.items()]
        return self._load("closed", server, operation, connections, keys, size, prefix, options)

    def open_loop(self, server, operation, connections, keys, size, rate, prefix, seconds=None):
        options = ["--rate", str(rate), "--seconds", str(seconds or self.seconds), "--warmup", "0.5"]
        return self._load("open", server, operation, connections, keys, size, prefix, options)

    def _load(self, loop, server, operation, connections, keys, size, prefix, options):
        command = [
            loop, "--address", server.address, "--bucket", server.bucket, "--access-key", server.access_key,
            f"--secret-key={server.secret_key}", "--operation", operation, "--connections", str(connections),
            "--keys", str(keys), "--size", str(size), "--prefix", prefix, *options,
        ]
        if self.tool_core == TOOL_CORE and self.spins:
            command.append("--spin")
        before = server.cpu_seconds()
        found = self._tool(self.tool_core, *command)
        # On a busy machine, the processor time per request says more than the rate.
        found["cpu_us"] = (server.cpu_seconds() - before) * 1e6 / found["answered"]
        self.log.append({"server": server.name, "loop": loop, "operation": operation, "connections": connections, "size": size, **found})
        if found["errors"]:
            print(f"{server.name}: {found['errors']} errors in {operation}: {found['first_error']}", file=sys.stderr)
        print(f"{server.name:10} {loop:6} {operation:12} {size:>9} B {connections:>3} connections {found['per_second']:>10.1f}/s p50 {found['p50_us']} us p99 {found['p99_us']} us", file=sys.stderr)
        return found

    def presigned(self, server, connections, keys, prefix):
        urls = os.path.join(self.folder, "urls")
        with open(urls, "w", encoding="utf-8") as file:
            for number in range(keys):
                print(presign.target(server, "GET", f"/{server.bucket}/{prefix}{number // 1000:04}/{number % 1000:06}"), file=file)
        wrk = ["wrk", "-t1", f"-c{connections}", f"-d{max(round(self.seconds), 1)}", "-s", WRK_SCRIPT, f"http://{server.address}", "--", urls]
        before = server.cpu_seconds()
        found = json.loads(subprocess.check_output(["taskset", "-c", self.tool_core, *wrk], timeout=TOOL_TIMEOUT_S).splitlines()[-1])
        if found["errors"]:
            raise RuntimeError(f"{server.name}: {found['errors']} presigned GETs failed")
        found["cpu_us"] = (server.cpu_seconds() - before) * 1e6 / found["answered"]
        self.log.append({"server": server.name, "operation": "presigned", "connections": connections, **found})
        return found

    def syncs_during(self, server, work):
        """Counts the calls that sync, and the files that are opened so that every write does."""
        trace = os.path.join(self.folder, "trace")
        command = ["strace", "-f", "-o", trace, "-e", f"trace=openat,{','.join(SYNC_CALLS)}", "-p", str(server.process.pid)]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
            try:
                if "attached" not in (said := tracer.stderr.readline()):
                    raise RuntimeError(said)
                work()
            finally:
                tracer.terminate()
                tracer.communicate()
        with open(trace, encoding="utf-8", errors="replace") as file:
            return collections.Counter(re.findall(rf"\b(?:{'|'.join(SYNC_CALLS)})(?=\()|O_D?SYNC", file.read()))

    def sync_probe(self):
        return self._tool(SERVER_CORE, "probe-sync", "--dir", self.folder, "--seconds", str(SYNC_PROBE_S))

    def file_probe(self, size):
        return self._tool(SERVER_CORE, "probe-file", "--dir", self.folder, "--size", str(size))

    def core_probe(self, name):
        found = [self._tool(SERVER_CORE, f"probe-{name}")[f"{name}_bytes_per_second"] for _ in range(self.round_count)]
        return sorted(found)[len(found) // 2]

    def _tool(self, core, *command):
        ran = subprocess.run(["taskset", "-c", core, self.tool, *command], capture_output=True, text=True, timeout=TOOL_TIMEOUT_S, check=False)
        if ran.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: {ran.stderr.strip()}")
        return json.loads(ran.stdout)
