"""The real etcd, API server and controller manager. Their ports are fixed, so they need their own network."""

import json
import secrets
import subprocess
from pathlib import Path

import urllib3

from mounted_nodes import eventually
from node_network import SUBNET

ETCD_URL = "http://127.0.0.1:2379"
API_URL = "https://127.0.0.1:6443"
MACHINE_ADDRESS = f"{SUBNET}.254"
SERVICE_RANGE = "10.96.0.0/24"
CONTROLLERS = "statefulset,endpointslice,serviceaccount,garbagecollector,pvc-protection"
REQUEST_TIMEOUT_S = 60

NAMESPACE = "default"
CORE = f"/api/v1/namespaces/{NAMESPACE}"


class ControlPlane:
    def __init__(self, site):
        self.site = site
        self.programs = Path(site.job.tool("kubernetes")) / "bin"
        self.folder = site.folder / "control-plane"
        self.kubeconfig = self.folder / "kubeconfig"
        self.certificate = self.folder / "apiserver.crt"
        self.token = secrets.token_hex(16)
        self.processes = {}
        self.pool = site.enter_context(
            urllib3.PoolManager(maxsize=2, ca_certs=self.certificate, timeout=REQUEST_TIMEOUT_S, retries=False)
        )

        self.folder.mkdir()
        self._write_credentials()
        self._start_api_server()
        eventually(lambda: self._status("/readyz"), lambda status: status == 200, "the API server")

        options = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        self._start("kube-controller-manager", *options, f"--controllers={CONTROLLERS}")
        eventually(lambda: self._status(f"{CORE}/serviceaccounts/default"), lambda status: status == 200, "controllers")

    def request(self, method, path, body=None):
        """Returns the response's object, or None if the resource does not exist."""
        response = self._send(method, path, body)
        if response.status == 404:
            return None

        assert response.status < 300, f"{method} {path}: {response.data}"
        return response.json()

    def by_name(self, path):
        return {item["metadata"]["name"]: item for item in self.request("GET", path)["items"]}

    def _send(self, method, path, body=None):
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": media_type}
        return self.pool.request(method, API_URL + path, headers=headers, json=body)

    def _status(self, path):
        for name, process in self.processes.items():
            assert process.poll() is None, (self.folder / f"{name}.log").read_text()

        try:
            return self._send("GET", path).status
        except urllib3.exceptions.HTTPError as error:
            return error

    def _write_credentials(self):
        subprocess.run(["openssl", "genrsa", "-out", self.folder / "accounts.key", "2048"], check=True)
        (self.folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")

        cluster = {"server": API_URL, "certificate-authority": str(self.certificate)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.touch(mode=0o600)
        self.kubeconfig.write_text(json.dumps(config))

    def _start_api_server(self):
        urls = [f"--listen-client-urls={ETCD_URL}", f"--advertise-client-urls={ETCD_URL}"]
        self._start("etcd", f"--data-dir={self.folder / 'etcd'}", "--unsafe-no-fsync", *urls)
        self._start(
            "kube-apiserver",
            f"--etcd-servers={ETCD_URL}",
            "--bind-address=127.0.0.1",
            f"--advertise-address={MACHINE_ADDRESS}",
            f"--service-cluster-ip-range={SERVICE_RANGE}",
            f"--cert-dir={self.folder}",
            f"--token-auth-file={self.folder / 'tokens'}",
            f"--service-account-key-file={self.folder / 'accounts.key'}",
            f"--service-account-signing-key-file={self.folder / 'accounts.key'}",
            "--service-account-issuer=https://kubernetes.default.svc",
        )

    def _start(self, program, *arguments):
        with (self.folder / f"{program}.log").open("w") as log:
            process = subprocess.Popen([self.programs / program, *arguments], env={}, stdout=log, stderr=log)

        self.processes[program] = self.site.enter_context(process)
        self.site.callback(process.kill)
