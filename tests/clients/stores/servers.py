"""Starts the stores under test on loopback, without telemetry or update checks."""

import os
import pathlib
import subprocess
import tempfile

import containers
import stores
import tools
from case import eventually
from cluster import ACCESS_KEY, SECRET_KEY, free_port
from harness import Endpoint
from locations import AzureStore, S3Store


def minio(case, name="minio", **options):
    return S3Store(name, minio_server(case, **options).endpoint)


def minio_server(case, **options):
    """With its process, for cases that kill it."""
    case.args.minio = os.path.join(tools.minio(tempfile.gettempdir()), "bin", "minio")
    return stores.minio(case, **options)


def seaweedfs(case):
    """Master, volume server, filer and S3 gateway in one process.

    Once its `process` has ended, its `start` returns a new one with the same address and data.
    """
    program = os.path.join(tools.seaweedfs(tempfile.gettempdir()), "bin", "weed")
    # The folder is hidden, or the report of a failed case would print the binary `.log` files of its database.
    folder = os.path.join(case.folder, ".seaweedfs")
    os.mkdir(folder)

    parts = ("master", "volume", "filer", "s3")
    options = {f"{part}.{kind}": free_port() for part in parts for kind in ("port", "port.grpc")}
    options |= {
        "dir": folder,
        "ip": "127.0.0.1",
        "ip.bind": "127.0.0.1",
        "master.telemetry": "false",
        # A master without peers does not wait for an election.
        "master.peers": "none",
        # Each bucket takes seven volumes.
        "volume.max": 100,
        "volume.minFreeSpace": "100MiB",
        "filer.localSocket": "filer.sock",
        "s3.localSocket": "s3.sock",
        "s3.port.iceberg": 0,
    }
    line = [program, "-logtostderr", "server", "-s3", *(f"-{name}={value}" for name, value in options.items())]
    variables = {"HOME": folder, "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}

    endpoint = Endpoint(f"http://127.0.0.1:{options['s3.port']}", ACCESS_KEY, SECRET_KEY)
    case.callback(remove_sockets, [options[f"{part}.port.grpc"] for part in parts])

    def start():
        with open(os.path.join(case.folder, "seaweedfs.log"), "a") as log:
            process = subprocess.Popen(line, env=variables, cwd=folder, stdout=log, stderr=log)
        case.callback(process.wait)
        case.callback(process.kill)

        stores.when_ready(endpoint, "SeaweedFS")
        eventually(lambda: assigns_volumes(options["master.port"]), "the first volume of SeaweedFS")
        store = S3Store("seaweedfs", endpoint)
        store.process, store.start = process, start
        return store

    return start()


def assigns_volumes(master_port):
    """A new master can pause the creation of volumes for longer than its S3 gateway waits."""
    answer = stores.exchange(f"127.0.0.1:{master_port}", "GET", "/dir/assign", {}, b"")
    return answer.status == 200 and b'"fid"' in answer.body


def remove_sockets(ports):
    """SeaweedFS has no option for the location of its gRPC sockets."""
    for port in ports:
        for path in pathlib.Path("/tmp").glob(f"seaweedfs-*-grpc-{port}.sock"):
            path.unlink()


def moto(case):
    return S3Store("moto", stores.moto(case).endpoint)


def azurite(case):
    if "VAULTAIRE_NODE_MODULES" not in os.environ:
        installed = tools.Tools(tempfile.gettempdir())
        installed.install(only="node")
        os.environ["VAULTAIRE_NODE_MODULES"] = installed.node_modules

    host = containers.azurite(case)
    return AzureStore("azurite", Endpoint(f"http://{host}", containers.ACCOUNT, containers.KEY))
