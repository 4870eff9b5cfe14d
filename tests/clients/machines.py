"""Machines that boot systemd, for tests of the installed package. This needs root.

Each machine is a container of systemd-nspawn. Its root is a copy-on-write view of this host's, in memory. The machines
share a bridge in a network namespace of their own, so they reach each other and nothing else.
"""

import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from cluster import wait_until

MACHINES_MAX = 4
COMMAND_MAX_S = 300
STOP_MAX_S = 90
DISK_MIB = 512
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def host_name(number):
    return f"node-{number}.example.test"


def own_control_groups():
    """This process's directories in the hierarchies with which systemd tracks its services."""
    root = Path("/sys/fs/cgroup")
    mounts = {
        "name=systemd": root / "systemd",
        "": root if (root / "cgroup.controllers").exists() else root / "unified",
    }
    memberships = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return [
        mounts[name] / path.lstrip("/") for _, name, path in memberships if name in mounts and mounts[name].exists()
    ]


def remove_control_group(group):
    for folder, _, _ in os.walk(group, topdown=False):
        os.rmdir(folder)


class Network(contextlib.ExitStack):
    def __init__(self, job, folder):
        super().__init__()
        self.job = job
        self.folder = folder

    def __enter__(self):
        self.job.tool("packaging-tools")
        if os.geteuid() != 0 or not shutil.which("systemd-nspawn"):
            self.job.cannot_run("a machine with systemd needs root and systemd-nspawn")

        # The namespaces and their mounts end with this process. /run is private, because nspawn keeps state there.
        script = "mount -t tmpfs run /run; ip link add lan type bridge; ip link set lan up; echo; exec cat"
        command = ["unshare", "--mount", "--net", "sh", "-ec", script]
        holder = self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if not holder.stdout.readline():
            self.close()
            self.job.cannot_run("this machine allows no network namespace with a bridge")

        self.enter = ["nsenter", f"--target={holder.pid}", "--mount", "--net"]
        return self

    def machine(self, number, disks):
        machine = Machine(self, number, disks)
        self.callback(machine.power_off)
        machine.boot()
        return machine


class Machine:
    """A machine whose disks are mounted at /mnt/disk1, /mnt/disk2 and so on."""

    def __init__(self, network, number, disks):
        self.network = network
        self.number = number
        self.name = host_name(number)
        self.folder = network.folder / f"machine-{number}"
        self.disks = disks
        self.nspawn = None

        # In a shared control group, one machine would stop the services of the others.
        self.control_groups = [own / f"vaultaire-test-{os.getpid()}-{number}" for own in own_control_groups()]
        for group in self.control_groups:
            group.mkdir()
            network.callback(remove_control_group, group)

        self.folder.mkdir()
        hosts = "".join(f"10.0.0.{one} {host_name(one)}\n" for one in range(1, MACHINES_MAX + 1))
        script = f"""
            cd "$1"; mount -t tmpfs machine .; cd "$1"
            mkdir changes work root
            mount -t overlay -o lowerdir=/,upperdir=changes,workdir=work root root
            for n in $(seq {disks}); do mkdir disk$n; mount -t tmpfs -o size={DISK_MIB}m,mode=755 disk disk$n; done

            # None of the host's services may start.
            rm -rf root/etc/systemd/system root/etc/rc?.d root/etc/fstab root/etc/machine-id root/etc/hosts
            mkdir root/etc/systemd/system
            echo {number:032x} > root/etc/machine-id
            printf '127.0.0.1 localhost\n%s' "$2" > root/etc/hosts
        """
        subprocess.run([*network.enter, "sh", "-ec", script, "sh", self.folder, hosts], check=True)

    def boot(self):
        binds = [f"--bind={self.folder}/disk{n}:/mnt/disk{n}" for n in range(1, self.disks + 1)]
        binds.append(f"--bind-ro={self.network.folder}:/media")
        options = ["--boot", "--register=no", "--keep-unit", "--link-journal=no", "--resolv-conf=off", "--console=pipe"]
        options += [f"--machine=node-{self.number}", f"--directory={self.folder}/root", "--network-bridge=lan"]

        with (self.network.folder / f"machine-{self.number}.log").open("a") as log:
            moves = "".join(f"echo $$ > {shlex.quote(str(group))}/cgroup.procs; " for group in self.control_groups)
            command = ["sh", "-ec", f'{moves}exec "$@"', "sh", *self.network.enter, "systemd-nspawn", *options, *binds]
            self.nspawn = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        wait_until(self._find_init, f"the start of {self.name}")
        self.run(f"ip address add 10.0.0.{self.number}/24 dev host0; ip link set host0 up")
        states = ("running", "degraded")
        wait_until(lambda: self.attempt("systemctl is-system-running").stdout.strip() in states, "the boot")

    def _find_init(self):
        assert self.nspawn.poll() is None, (self.network.folder / f"machine-{self.number}.log").read_text()

        for pid in Path(f"/proc/{self.nspawn.pid}/task/{self.nspawn.pid}/children").read_text().split():
            with contextlib.suppress(OSError):
                if Path(f"/proc/{pid}/comm").read_text() == "systemd\n":
                    self.init = int(pid)
                    return True
        return False

    def power_off(self):
        if self.nspawn is None or self.nspawn.poll() is not None:
            return

        self.nspawn.send_signal(signal.SIGTERM)
        try:
            self.nspawn.wait(STOP_MAX_S)
        except subprocess.TimeoutExpired:
            os.kill(self.init, signal.SIGKILL)
            raise

    def attempt(self, script, stdin=""):
        """Runs a shell command as root, without any variable of this process."""
        command = [shutil.which("nsenter"), f"--target={self.init}", "--all", "sh", "-ec", script]
        env = {"PATH": PATH, "HOME": "/nonexistent"}
        return subprocess.run(
            command, input=stdin, env=env, capture_output=True, text=True, timeout=COMMAND_MAX_S, check=False
        )

    def run(self, script, stdin=""):
        ended = self.attempt(script, stdin)
        assert ended.returncode == 0, f"{script}\n{ended.stdout}{ended.stderr}"
        return ended.stdout

    def refusal(self, script):
        ended = self.attempt(script)
        assert ended.returncode in (1, 2), f"{script}\n{ended.stdout}{ended.stderr}"
        return ended.stderr

    def json(self, script):
        return json.loads(self.run(f"{script} --json"))

    def install(self, package):
        """The package must be in the folder of the network."""
        path = Path("/media") / package.relative_to(self.network.folder)
        self.run(f"dpkg --force-confold --install {shlex.quote(str(path))}")
