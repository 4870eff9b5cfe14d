"""Runs the commands of the manual's Kubernetes page against a real control plane and a simulated kubelet."""

import contextlib
import itertools
import json
import os
import random
import re
import shlex
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import urllib3

import server_logs
from cluster import BUCKET
from kubernetes.control_plane import CORE, NAMESPACE, ControlPlane
from kubernetes.kubelet import Kubelet
from metadata_nodes import client
from mounted_nodes import eventually
from node_network import Network
from runner import processes
from runner.processes import ROOT

pytestmark = pytest.mark.soak

PAGE = ROOT / "deploy/manual/operations/kubernetes.md"
RELEASE = "0bab28d"
PODS = ["vaultaire-0", "vaultaire-1", "vaultaire-2"]
TWO_DISKS = ["/disks/hot-2/objects", "/disks/hot/objects"]
COMMAND_TIMEOUT_S = 900
LOAD_PAUSE_S = 0.1


def code_blocks(heading):
    section = PAGE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [textwrap.dedent(block) for block in re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)]


class Cluster:
    """The administrator's view of the Helm release `vaultaire`."""

    def __init__(self, site, api, kubelet):
        self.api = api
        self.kubelet = kubelet
        self.folder = site.folder / "administrator"
        self.random = random.Random(site.job.seed)
        self.objects = {}
        self.environment = {
            "PATH": f"{ROOT / 'tests/clients/kubernetes/bin'}:{api.programs}:{os.environ['PATH']}",
            "HOME": self.folder,
            "KUBECONFIG": api.kubeconfig,
            "REAL_KUBECTL": api.programs / "kubectl",
            "EXEC_SCRIPTS": kubelet.exec_scripts,
        }

        self.folder.mkdir()
        (self.folder / "deploy").symlink_to(ROOT / "deploy")

    def shell(self, script):
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        command = ["env", "--ignore-environment", f"--chdir={self.folder}", *variables]
        result = processes.capture([*command, "bash", "-e", "-o", "pipefail", "-c", script], COMMAND_TIMEOUT_S)

        self.kubelet.raise_if_failed()
        assert result.code == 0, f"{script}\n{result.output}"
        return result.output

    def cli(self, words):
        return json.loads(self.shell(f"kubectl exec vaultaire-0 -- /vaultaire --json {words} 2> /dev/null"))

    def pods(self, state="Running"):
        """The UIDs of the pods that are `Running` or `Ready`, by name."""
        self.kubelet.raise_if_failed()
        return {
            name: pod["metadata"]["uid"]
            for name, pod in self.api.by_name(f"{CORE}/pods").items()
            if pod["status"]["phase"] == "Running"
            and (state == "Running" or pod["status"]["conditions"][0]["status"] == "True")
        }

    def wait_for_pods(self, state):
        eventually(lambda: sorted(self.pods(state)), lambda names: names == PODS, f"all pods are {state}")

    def url(self, service):
        spec = self.api.request("GET", f"{CORE}/services/{service}")["spec"]
        return f"http://{spec['clusterIP']}:{spec['ports'][0]['port']}"

    def open_link(self, link, service):
        """Sends the request to a Service, as port forwarding or an Ingress controller would."""
        parts = urllib3.util.parse_url(link)
        url = self.url(service) + parts.request_uri
        return urllib3.request("GET", url, headers={"Host": parts.netloc}, retries=False, timeout=60)

    def form(self):
        """Forms the cluster after `helm install`, and stores objects in it."""
        _, formation, recovery_secret = code_blocks("Install with Helm")
        self.wait_for_pods("Running")
        self.shell(formation)
        self.shell(recovery_secret)
        assert (self.folder / "recovery-secret").read_text().strip()

        key = self.cli("access-key create --name test")
        self.s3 = client(self.url("vaultaire"), key["access_key"], key["secret_key"], retries={"mode": "standard"})
        self.s3.create_bucket(Bucket=BUCKET)
        eventually(self.members, lambda members: sorted(members) == PODS, "three members")
        self.fill("object")

    def members(self):
        """The IDs of the voters, by name."""
        voters = [one for one in self.cli("cluster members")["members"] if one["role"] == "voter"]
        return {one["node_name"]: int(one["node"]) for one in voters if one["state"] == "member"}

    def disks(self):
        return {disk["backend_id"]: disk for disk in self.cli("backend list")["backends"]}

    def put(self, key, size_bytes):
        body = self.random.randbytes(size_bytes)
        self.s3.put_object(Bucket=BUCKET, Key=key, Body=body)
        self.objects[key] = body

    def fill(self, prefix):
        for number in range(60):
            self.put(f"{prefix}-{number}", 300_000)

    def assert_serves(self, *keys):
        for key in keys or self.objects:
            assert self.s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == self.objects[key], key

    def restart_under_load(self, script):
        """The script must replace every pod, while a client with the SDK's standard retries sees no failure."""
        former = self.pods()
        ended = threading.Event()

        def load():
            for number in itertools.takewhile(lambda _: not ended.wait(LOAD_PAUSE_S), itertools.count()):
                self.put(f"load-{number}", 1000)
                self.assert_serves(f"load-{number}", self.random.choice(list(self.objects)))

        with ThreadPoolExecutor(1) as pool:
            loading = pool.submit(load)
            try:
                self.shell(script)
            finally:
                ended.set()
            loading.result()

        assert sorted(self.pods("Ready")) == PODS
        assert set(self.pods().values()).isdisjoint(former.values())
        self.assert_serves()

    def wait_for_data_on_two_disks_per_pod(self):
        def used_paths():
            disks = [disk for disk in self.disks().values() if disk["live_blobs"] and not disk["problem"]]
            return sorted((int(disk["node"]), disk["tier"], disk["path"]) for disk in disks)

        expected = [(node, "hot", path) for node in sorted(self.members().values()) for path in TWO_DISKS]
        eventually(used_paths, lambda paths: paths == expected, "data on six disks")


@pytest.fixture
def cluster(site):
    Network(site)
    site.enter_context(server_logs.checked(site.folder))
    api = ControlPlane(site)

    with contextlib.closing(Kubelet(site, api)) as kubelet:
        cluster = Cluster(site, api, kubelet)
        cluster.shell(f"kubectl label namespace {NAMESPACE} pod-security.kubernetes.io/enforce=restricted")
        yield cluster


def test_installation_restart_and_lost_metadata(cluster):
    install = code_blocks("Install with Helm")[0].strip()
    refused = cluster.shell("! kubectl run unrestricted --image=none --dry-run=server")
    assert 'violates PodSecurity "restricted' in refused

    cluster.shell(f"{install} --set disks.hot.count=2,commonLabels.team=storage")
    cluster.form()
    cluster.assert_serves()
    cluster.wait_for_data_on_two_disks_per_pod()
    check_links(cluster, f"http://vaultaire.{NAMESPACE}.svc:9000/", "http://localhost:9002/")

    values, upgrade = code_blocks("Allow access from outside Kubernetes")
    (cluster.folder / "ingress.yaml").write_text(values)
    cluster.restart_under_load(upgrade)
    check_links(cluster, "https://s3.example.com/", "https://storage.example.com/")

    replace_metadata_volume(cluster)


def test_upgrade_from_the_released_chart_and_added_disks(cluster):
    cluster.shell(f"git -C {shlex.quote(str(ROOT))} archive --prefix=released/ {RELEASE}:deploy/chart | tar -x")
    cluster.shell("helm install vaultaire released")
    cluster.form()

    cluster.restart_under_load("""
        helm upgrade vaultaire deploy/chart --reuse-values --set commonLabels.team=storage
        kubectl rollout status --timeout=10m statefulset/vaultaire
    """)
    check_links(cluster, f"http://vaultaire.{NAMESPACE}.svc:9000/", "http://localhost:9002/")

    former_disks = cluster.disks()
    cluster.restart_under_load(code_blocks("Resize or add volumes")[1])
    cluster.fill("later")
    cluster.wait_for_data_on_two_disks_per_pod()
    assert former_disks.keys() < cluster.disks().keys()
    cluster.assert_serves()


def check_links(cluster, s3_url, console_url):
    link = cluster.cli(f"share create s3://{BUCKET}/object-0")["url"]
    assert link.startswith(s3_url)
    assert cluster.open_link(link, "vaultaire").data == cluster.objects["object-0"]

    (link,) = re.findall(r"https?://\S+", cluster.shell(code_blocks("Open the console")[1]))
    assert link.startswith(console_url)
    page = cluster.open_link(link, "vaultaire-console")
    assert page.status == 200 and b"Sign in" in page.data


def replace_metadata_volume(cluster):
    delete_volume, replace_node = code_blocks("Replace a metadata volume")
    former_id, former_disks = cluster.members()["vaultaire-1"], cluster.disks()

    cluster.shell(delete_volume)
    cluster.wait_for_pods("Running")
    assert "vaultaire-1" not in cluster.pods("Ready")
    cluster.assert_serves()

    refused = cluster.shell("! kubectl exec vaultaire-1 -- /vaultaire cluster init")
    assert "vaultaire-join" in refused

    cluster.shell(replace_node)
    cluster.wait_for_pods("Ready")
    eventually(cluster.members, lambda members: sorted(members) == PODS, "three members")
    members = cluster.members()
    assert members["vaultaire-1"] != former_id

    # A repeated command must not remove the node that has returned.
    cluster.shell(f"! {replace_node}")
    assert cluster.members() == members

    cluster.wait_for_data_on_two_disks_per_pod()
    assert cluster.disks().keys() == former_disks.keys()
    cluster.assert_serves()
    cluster.shell("kubectl exec vaultaire-1 -- /vaultaire verify")
