"""Runs the container of a pod in its own namespaces, as the pod's user and with a read-only root.

There is no image: the root has the server's program and the machine's libraries. Capabilities, seccomp profiles and
resource limits are not applied.
"""

import os
import re
import shlex
import signal
import subprocess
from pathlib import Path

import server_logs
from kubernetes.control_plane import MACHINE_ADDRESS, SERVICE_RANGE
from node_network import SUBNET

PROGRAM = "/vaultaire"
MACHINE_FOLDERS = ["/usr", "/lib", "/lib64", "/dev"]
NAMESPACES = ["--net", "--mount", "--pid"]


class Container:
    def __init__(self, machine, pod, folder, number, volumes):
        """`volumes` has the folder of each volume of the pod, by name."""
        (self.spec,) = pod["spec"]["containers"]
        self.address = f"{SUBNET}.{number}"
        self.root = folder / "root"
        self.log = folder / "log"

        security = pod["spec"]["securityContext"]
        user = [f"--userspec={security['runAsUser']}:{security['runAsGroup']}", f"--groups={security['fsGroup']}"]
        variables = [f"{name}={value}" for name, value in _environment(pod, self.spec).items()]
        self.in_root = ["chroot", *user, str(self.root), "/usr/bin/env", "--ignore-environment", *variables]

        # The shell reports when it has its namespaces, and then waits for its network.
        server = shlex.join([*self.in_root, PROGRAM, *self.spec["args"]])
        script = "\n".join([*self._mounts(machine, volumes), "echo", "read -r _", f"exec {server} >&2"])
        command = [*machine.enter, "unshare", *NAMESPACES, "--fork", "sh", "-ec", script]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        machine.site.enter_context(self.process)
        server_logs.watch(str(self.log))

        assert self.process.stdout.readline(), self.log.read_text()
        self.pid = int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())
        machine.site.callback(self._kill)

        self._connect(number)
        os.write(self.process.stdin.fileno(), b"\n")

    def exec_script(self):
        """A shell script that runs its arguments in the container."""
        return f'exec {shlex.join(["nsenter", f"--target={self.pid}", *NAMESPACES, *self.in_root])} "$@"\n'

    def terminate(self):
        os.kill(self.pid, signal.SIGTERM)

    def _kill(self):
        """`unshare --kill-child` would have no effect on a process that has changed its user."""
        if self.process.poll() is None:
            os.kill(self.pid, signal.SIGKILL)

    def _mounts(self, machine, volumes):
        """Creates the mount points, and yields the commands that fill the root."""
        (self.root / "proc").mkdir(parents=True)
        (self.root / "etc").mkdir()
        (self.root / "etc/nsswitch.conf").write_text("hosts: files\n")

        binds = [(Path(folder), folder, "ro") for folder in MACHINE_FOLDERS if Path(folder).exists()]
        binds += [(machine.site.job.server, PROGRAM, "ro"), (machine.services.hosts, "/etc/hosts", "ro")]
        for mount in self.spec["volumeMounts"]:
            binds.append((volumes[mount["name"]], mount["mountPath"], "ro" if mount.get("readOnly") else "rw"))

        yield shlex.join(["mount", "--bind", "-o", "ro", str(self.root), str(self.root)])
        yield shlex.join(["mount", "-t", "proc", "proc", str(self.root / "proc")])
        for source, path, mode in binds:
            target = self.root / path.lstrip("/")
            if source.is_dir():
                target.mkdir(parents=True)
            else:
                target.touch()
            yield shlex.join(["mount", "--bind", "-o", mode, str(source), str(target)])

    def _connect(self, number):
        script = f"""
            ip link add pod{number} type veth peer name eth0 netns {self.pid}
            ip link set pod{number} master nodes up
            "$@" ip address add {self.address}/24 dev eth0
            "$@" ip link set eth0 up
            "$@" ip link set lo up
            "$@" ip route add {SERVICE_RANGE} via {MACHINE_ADDRESS}
        """
        subprocess.run(["sh", "-ec", script, "sh", "nsenter", f"--target={self.pid}", "--net"], check=True)


def _environment(pod, container):
    fields = {"metadata.name": pod["metadata"]["name"], "metadata.labels['topology.kubernetes.io/zone']": ""}
    variables = {}

    for variable in container["env"]:
        source = variable.get("valueFrom", {})
        if "fieldRef" in source:
            value = fields[source["fieldRef"]["fieldPath"]]
        elif "resourceFieldRef" in source:
            kind, resource = source["resourceFieldRef"]["resource"].split(".")
            value = str(int(container["resources"][kind][resource].removesuffix("Mi")) << 20)
        else:
            value = re.sub(r"\$\((\w+)\)", lambda reference: variables[reference[1]], variable["value"])
        variables[variable["name"]] = value
    return variables
