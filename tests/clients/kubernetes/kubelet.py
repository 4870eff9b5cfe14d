"""Replaces the scheduler, the volume provisioner and the kubelet of one machine.

It honors readiness probes, `preStop` delays and grace periods. It runs no other probes, and ignores placement rules
and network policies. A container that ends by itself, or outlasts its grace period, fails the test.
"""

import base64
import itertools
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import urllib3

from kubernetes.container import Container
from kubernetes.control_plane import CORE
from kubernetes.services import Services
from mounted_nodes import DATA_DIR_MIB, Volume

MACHINE = "machine"
SYNC_PAUSE_S = 0.5


class Kubelet:
    def __init__(self, site, api):
        self.site = site
        self.api = api
        self.folder = site.folder / "machine"
        self.exec_scripts = self.folder / "exec"
        self.pods = {}
        self.claims = {}
        self.numbers = itertools.count(1)

        self.exec_scripts.mkdir(parents=True)
        self.services = Services(api, self.folder)
        self._create_mount_namespace()
        api.request("POST", "/api/v1/nodes", {"metadata": {"name": MACHINE}})

        self.ended = threading.Event()
        self.thread = ThreadPoolExecutor(1)
        self.running = self.thread.submit(self._run)

    def raise_if_failed(self):
        if self.running.done():
            self.running.result()

    def close(self):
        """Leaves the containers to the site, which kills them."""
        self.ended.set()
        self.thread.shutdown()
        self.raise_if_failed()

    def _create_mount_namespace(self):
        """The volumes are mounted there, so none outlasts the test."""
        command = ["unshare", "--mount", "sh", "-c", "echo; exec cat"]
        holder = self.site.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert holder.stdout.readline(), "the machine has no mount namespace"

        self.enter = ["nsenter", f"--target={holder.pid}", "--mount"]
        self.root = Path(f"/proc/{holder.pid}/root")

    def _run(self):
        while not self.ended.wait(SYNC_PAUSE_S):
            for manifest in self.api.by_name(f"{CORE}/pods").values():
                uid = manifest["metadata"]["uid"]
                if uid in self.pods:
                    self.pods[uid].sync(manifest)
                elif "deletionTimestamp" not in manifest["metadata"]:
                    self._schedule(manifest)
            self.services.sync()

    def _schedule(self, manifest):
        """Starts a pod, unless one of its claims is missing or being deleted."""
        existing = self.api.by_name(f"{CORE}/persistentvolumeclaims")
        claims = {
            volume["name"]: existing.get(volume["persistentVolumeClaim"]["claimName"])
            for volume in manifest["spec"]["volumes"]
            if "persistentVolumeClaim" in volume
        }
        if not all(claim and "deletionTimestamp" not in claim["metadata"] for claim in claims.values()):
            return

        name, group = manifest["metadata"]["name"], manifest["spec"]["securityContext"]["fsGroup"]
        binding = {"metadata": {"name": name}, "target": {"name": MACHINE}}
        if self.api.request("POST", f"{CORE}/pods/{name}/binding", binding):
            volumes = {volume: self._provision(claim["metadata"]["uid"], group) for volume, claim in claims.items()}
            self.pods[manifest["metadata"]["uid"]] = Pod(self, manifest, volumes)

    def _provision(self, claim, group):
        """Each claim gets its own file system, because a node counts directories on one file system as one disk."""
        if claim not in self.claims:
            volume = self.claims[claim] = Volume(self, self.folder / f"claim-{claim}", DATA_DIR_MIB)
            (volume.files / "lost+found").mkdir(mode=0o700)
            _give_to_group(volume.files, group, 0o2775)
        return self.claims[claim].mount_point


class Pod:
    def __init__(self, kubelet, manifest, claimed_volumes):
        self.api = kubelet.api
        self.name = manifest["metadata"]["name"]
        self.path = f"{CORE}/pods/{self.name}"
        self.group = manifest["spec"]["securityContext"]["fsGroup"]
        self.is_ready = False
        self.failed_probes = 0
        self.next_probe = 0
        self.deleted_at = None
        self.is_signalled = False

        number = next(kubelet.numbers)
        folder = kubelet.folder / f"{number}-{self.name}"
        self.volumes = {volume["name"]: folder / volume["name"] for volume in manifest["spec"]["volumes"]}
        self.volumes |= claimed_volumes
        for name in self.volumes.keys() - claimed_volumes.keys():
            self.volumes[name].mkdir(parents=True)
            _give_to_group(self.volumes[name], self.group, 0o2775)

        self._project(manifest)
        self.container = Container(kubelet, manifest, folder, number, self.volumes)
        (kubelet.exec_scripts / self.name).write_text(self.container.exec_script())
        self._report()

    def sync(self, manifest):
        code = self.container.process.poll()
        if code is not None:
            assert self.is_signalled and code == 0, f"{self.name} exited with {code}:\n{self.container.log.read_text()}"
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": manifest["metadata"]["uid"]}}
            self.api.request("DELETE", self.path, options)
        elif "deletionTimestamp" in manifest["metadata"]:
            self._stop(manifest["metadata"]["deletionGracePeriodSeconds"])
        elif time.monotonic() >= self.next_probe:
            self._project(manifest)
            self._probe(self.container.spec["readinessProbe"])

    def _stop(self, grace_s):
        self.deleted_at = self.deleted_at or time.monotonic()
        elapsed_s = time.monotonic() - self.deleted_at
        assert elapsed_s < grace_s, f"{self.name} did not stop:\n{self.container.log.read_text()}"

        if elapsed_s >= self.container.spec["lifecycle"]["preStop"]["sleep"]["seconds"] and not self.is_signalled:
            self.is_signalled = True
            self.container.terminate()

    def _probe(self, probe):
        request = probe["httpGet"]
        (port,) = (port["containerPort"] for port in self.container.spec["ports"] if port["name"] == request["port"])
        url = f"{request['scheme'].lower()}://{self.container.address}:{port}{request['path']}"
        try:
            has_passed = urllib3.request("GET", url, timeout=probe["timeoutSeconds"], retries=False).status == 200
        except urllib3.exceptions.HTTPError:
            has_passed = False

        self.next_probe = time.monotonic() + probe["periodSeconds"]
        self.failed_probes = 0 if has_passed else self.failed_probes + 1
        is_ready = has_passed or (self.is_ready and self.failed_probes < probe["failureThreshold"])
        if is_ready != self.is_ready:
            self.is_ready = is_ready
            self._report()

    def _report(self):
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        status = {
            "phase": "Running",
            "podIP": self.container.address,
            "podIPs": [{"ip": self.container.address}],
            "conditions": [{"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}],
        }
        self.api.request("PATCH", f"{self.path}/status", {"status": status})

    def _project(self, manifest):
        """Updates the projected volumes. Each file is replaced atomically."""
        for volume in (volume for volume in manifest["spec"]["volumes"] if "projected" in volume):
            folder = self.volumes[volume["name"]]
            files = {folder / path: data for path, data in self._projected_files(volume["projected"]["sources"])}

            for path in folder.rglob("*"):
                if path.is_file() and path not in files:
                    path.unlink()

            for path, data in files.items():
                if not path.exists() or path.read_bytes() != data:
                    path.parent.mkdir(exist_ok=True)
                    staged = path.with_name("..staged")
                    staged.write_bytes(data)
                    _give_to_group(staged, self.group, volume["projected"]["defaultMode"])
                    staged.replace(path)

    def _projected_files(self, sources):
        for source in sources:
            if "configMap" in source:
                config_map = self.api.request("GET", f"{CORE}/configmaps/{source['configMap']['name']}")
                yield from ((path, text.encode()) for path, text in config_map["data"].items())
            elif secret := self.api.request("GET", f"{CORE}/secrets/{source['secret']['name']}"):
                for item in source["secret"]["items"]:
                    yield item["path"], base64.b64decode(secret["data"][item["key"]])
            else:
                assert source["secret"].get("optional"), f"{self.name} lacks {source}"


def _give_to_group(path, group, mode):
    os.chown(path, 0, group)
    path.chmod(mode)
