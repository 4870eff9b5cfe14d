"""Replaces kube-proxy and the cluster's DNS, with packet filter rules and a hosts file for all pods."""

import subprocess

from kubernetes.control_plane import CORE, NAMESPACE, SERVICE_RANGE

ENDPOINT_SLICES = f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices"

# Pods have the file mounted, so it is overwritten in place. With a fixed size, no reader sees it truncated.
HOSTS_BYTES = 4000

# A fixed address keeps the bridge from taking that of a pod, which would invalidate the other pods' ARP entries.
ROUTING = f"""
    ip link set nodes address 02:00:00:00:00:01
    ip route add {SERVICE_RANGE} dev nodes
    echo 1 > /proc/sys/net/ipv4/ip_forward
"""


class Services:
    def __init__(self, api, folder):
        self.api = api
        self.hosts = folder / "hosts"
        self.rules = None

        self.hosts.touch()
        self.hosts.chmod(0o644)
        subprocess.run(["sh", "-ec", ROUTING], check=True)

    def sync(self):
        slices = self.api.by_name(ENDPOINT_SLICES).values()
        hosts = ["127.0.0.1 localhost"]
        translations = []

        for name, service in self.api.by_name(f"{CORE}/services").items():
            domain, address = f"{name}.{NAMESPACE}.svc", service["spec"]["clusterIP"]
            endpoints = list(_ready_endpoints(name, slices))
            if address == "None":
                hosts += [f"{one['addresses'][0]} {one['hostname']}.{domain}" for one, _ in endpoints]
            else:
                hosts.append(f"{address} {domain}")
                translations += [_translation(address, port, endpoints) for port in service["spec"]["ports"]]

        with self.hosts.open("r+") as file:
            file.write("\n".join([*hosts, "#"]).ljust(HOSTS_BYTES) + "\n")

        rules = _rules("\n".join(translations))
        if rules != self.rules:
            subprocess.run(["nft", "--file", "-"], input=rules, text=True, check=True)
            self.rules = rules


def _ready_endpoints(service, slices):
    """Yields each endpoint, and its port numbers by name."""
    for one in slices:
        if one["metadata"]["labels"]["kubernetes.io/service-name"] == service:
            ports = {port["name"]: port["port"] for port in one["ports"] or []}
            yield from ((endpoint, ports) for endpoint in one["endpoints"] or [] if endpoint["conditions"]["ready"])


def _translation(address, port, endpoints):
    """The rule that sends connections to the endpoints in turn."""
    targets = [f"{one['addresses'][0]} . {ports[port['name']]}" for one, ports in endpoints]
    if not targets:
        return ""

    turns = ", ".join(f"{turn}: {target}" for turn, target in enumerate(targets))
    return f"ip daddr {address} tcp dport {port['port']} dnat to numgen inc mod {len(targets)} map {{ {turns} }}"


def _rules(translations):
    """A Service without endpoints refuses connections, as it does with kube-proxy."""
    refusal = f"ip daddr {SERVICE_RANGE} meta l4proto tcp reject with tcp reset"
    return f"""
        add table ip services
        delete table ip services
        table ip services {{
            chain translate {{
                {translations}
            }}
            chain from_pods {{ type nat hook prerouting priority -100; jump translate; }}
            chain from_test {{ type nat hook output priority -100; jump translate; }}
            chain replies {{ type nat hook postrouting priority 100; ct status dnat masquerade; }}
            chain refuse_pods {{ type filter hook forward priority 0; {refusal}; }}
            chain refuse_test {{ type filter hook output priority 0; {refusal}; }}
        }}
    """
