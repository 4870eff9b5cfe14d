#!/usr/bin/env python3
"""Renders the Helm chart, and checks what Kubernetes, Prometheus and the program make of it.

    tests/clients/chart.py --bin target/debug/vaultaire

Needs no cluster. The chart is rendered with its defaults and with every value set. Each manifest must
fit Kubernetes' schemas and the other manifests, and a node must accept its configuration. Values that
cannot work must be refused with a message that names them. An installation of a released chart must be
upgradable. Every problem must raise one alert, and only for the cluster that has it.
"""

import argparse
import copy
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib

import helm_python as helm
import jsonschema
import kubernetes_validate
import trustme
import yaml

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
DEPLOY = os.path.join(os.path.dirname(os.path.dirname(HERE)), "deploy")
CHART = os.path.join(DEPLOY, "chart")

from harness import Failure, check

# The oldest release that the chart supports, and the newest one whose schemas are known.
KUBERNETES = ["1.30", kubernetes_validate.latest_version()]
CHECK_TIMEOUT_S = 60
# Where the pod has its disks.
DISKS = "/disks/"
RELEASE, NAMESPACE = "photos", "storage"

# Every value of the chart, none as it is by default.
EVERYTHING = {
    "replicas": 5,
    "maintenance": True,
    "image": {"repository": "registry.example.com/vaultaire", "tag": "next", "pullPolicy": "Always"},
    "imagePullSecrets": [{"name": "registry"}],
    "config": {
        "write_to": ["hot", "warm"],
        "region": "eu-central-1",
        "s3": {"base_domain": "s3.example.com", "trusted_proxies": ["10.0.0.0/8"]},
        "http": {"tls": {"cert_file": "tls/tls.crt", "key_file": "tls/tls.key"}},
        # Whole numbers, and values that templates take for missing.
        "gc": {"deletes_per_second": 1000000, "resweep": []},
        "access_log": {"enabled": False},
        "first": {"bucket": "data"},
        "backup": {"to": ["warm"], "passphrase_file": "backup/passphrase", "every": "3d", "keep": "30d"},
        "backends": {
            "warm": {
                "kind": "s3", "region": "eu-central-1", "bucket": "my-vaultaire", "access_key": "AKIAQWERTYUIOPASDFGH",
                "secret_key": {"env": "WARM_SECRET_KEY"}, "month_max": {"requests": 10000000, "read": "500GB"},
            },
            "google": {"kind": "gcs", "bucket": "my-vaultaire", "service_account": {"file": "google/account.json"}},
        },
    },
    "env": [{"name": "WARM_SECRET_KEY", "valueFrom": {"secretKeyRef": {"name": "warm", "key": "secret"}}}],
    "secrets": [{"name": "backup", "key": "passphrase"}, {"name": "google", "key": "account.json"}],
    "data": {"size": "50Gi", "storageClass": "fast"},
    "disks": {"hot": {"count": 3, "size": "1Ti", "storageClass": "fast"}, "cold-1": {"size": "1.5Ti"}},
    "joinSecret": "token",
    "first": {"accessKey": "VTAQWERTYUIOPASDFGHJ", "existingSecret": "first"},
    "tlsSecret": "certificate",
    "service": {"type": "LoadBalancer", "port": 443, "annotations": {"example.com/balancer": "internal"}},
    "ingress": {
        "enabled": True, "className": "public", "annotations": {"example.com/body-size": "0"},
        "hosts": ["*.s3.example.com", "s3.example.com"], "tls": [{"secretName": "certificate", "hosts": ["s3.example.com"]}],
    },
    "console": {
        "service": {"type": "NodePort", "port": 8443, "annotations": {"example.com/balancer": "office"}},
        "ingress": {
            "enabled": True, "className": "office", "annotations": {"example.com/body-size": "8m"},
            "hosts": ["storage.example.com"], "tls": [{"secretName": "console", "hosts": ["storage.example.com"]}],
        },
    },
    "networkPolicy": {"enabled": True, "s3From": [{"ipBlock": {"cidr": "10.0.0.0/8"}}], "httpFrom": [{"podSelector": {}}]},
    "monitoring": {"enabled": True, "labels": {"release": "prometheus"}, "tlsConfig": {"serverName": "s3.example.com"}},
    "resources": {"requests": {"cpu": 2, "memory": "4Gi"}, "limits": {"memory": "4Gi"}},
    "zoneSpread": "DoNotSchedule",
    "nodeSelector": {"disk": "nvme"},
    "tolerations": [{"key": "storage", "operator": "Exists"}],
    "priorityClassName": "storage",
    "serviceAccountName": "vaultaire",
    "podAnnotations": {"example.com/owner": "storage"},
    "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {
        "nodeSelectorTerms": [{"matchExpressions": [{"key": "storage", "operator": "Exists"}]}],
    }}},
    # Some of these would break a selector if they replaced the chart's labels.
    "commonLabels": {"team": "storage", "tier": "1", "app.kubernetes.io/name": "other", "app.kubernetes.io/component": "storage"},
    "podLabels": {"tier": "2", "app.kubernetes.io/instance": "other"},
    "podSecurityContext": {
        "runAsUser": 1000680000, "runAsGroup": None, "fsGroup": "", "seccompProfile": {"type": "Localhost", "localhostProfile": "s3.json"},
    },
    "securityContext": {"readOnlyRootFilesystem": False},
}

SERVICE_URL, FORWARDED_URL = "http://photos-vaultaire.storage.svc:9000", "http://localhost:9002"


def ingress(*hosts, **more):
    return {"enabled": True, "hosts": list(hosts), **more}


# Values, and the public URLs of S3 and of the console that follow from them.
PUBLIC_URLS = [
    ({}, SERVICE_URL, FORWARDED_URL),
    ({"tlsSecret": "certificate", "service": {"port": 8443}}, "https://photos-vaultaire.storage.svc:8443", FORWARDED_URL),
    ({"config": {"http": EVERYTHING["config"]["http"]}, "console": {"service": {"port": 443}}}, SERVICE_URL, "https://localhost:9002"),
    ({"ingress": ingress("s3.example.com", enabled=False)}, SERVICE_URL, FORWARDED_URL),
    ({"ingress": ingress("*.example.com")}, SERVICE_URL, FORWARDED_URL),
    ({"ingress": ingress("a.example.com", "b.example.com", tls=[{"hosts": ["b.example.com"]}])}, "http://a.example.com", FORWARDED_URL),
    ({"ingress": ingress("s3.example.com", tls=[{"hosts": ["*.example.com"]}])}, "https://s3.example.com", FORWARDED_URL),
    ({"console": {"ingress": ingress("ui.example.com", tls=[{"secretName": "any"}])}}, SERVICE_URL, "https://ui.example.com"),
    (EVERYTHING, "https://s3.example.com", "https://storage.example.com"),
    (
        EVERYTHING | {"config": {"write_to": ["hot"], "s3": {"public_url": "http://a.test"}, "http": {"public_url": "http://b.test"}}},
        "http://a.test", "http://b.test",
    ),
]

# Values that are refused, and what the message must say.
REFUSED = [
    ({"replica": 3}, ["replica"]),
    ({"image": {"name": "vaultaire"}}, ["/image", "name"]),
    ({"replicas": "three"}, ["/replicas", "integer"]),
    ({"disks": {"hot": {"size": "plenty"}}}, ["/disks/hot/size"]),
    ({"disks": {"Hot_1": {"size": "1Ti"}}}, ["Hot_1"]),
    ({"disks": {"cold": {"size": "1Ti"}}}, ["config.write_to", "cold, hot"]),
    ({"disks": {"hot": {"count": 0}}}, ["/disks/hot/count"]),
    ({"data": {"count": 2}}, ["/data", "count"]),
    ({"disks": {"hot": {"count": 2}, "hot-2": {"size": "1Ti"}}}, ["disks.hot.count", "disks.hot-2"]),
    ({"ingress": ingress()}, ["ingress.hosts"]),
    ({"ingress": ingress("https://s3.example.com")}, ["/ingress/hosts/0"]),
    ({"console": {"ingress": ingress()}}, ["console.ingress.hosts"]),
    ({"ingress": ingress("example.com"), "console": {"ingress": ingress("example.com")}}, ["console.ingress.hosts", "example.com"]),
    ({"podLabels": {"tier": 1}}, ["/podLabels/tier"]),
    ({"first": {"accessKey": "VTAQWERTYUIOPASDFGHJ"}}, ["first.existingSecret"]),
    ({"first": {"accessKey": "minioadmin", "existingSecret": "first"}}, ["first.accessKey", "minioadmin"]),
    ({"first": {"accessKey": "admin", "existingSecret": "first"}}, ["first.accessKey", "admin"]),
    ({"first": {"accessKey": "AKIAIOSFODNN7EXAMPLE", "existingSecret": "first"}}, ["first.accessKey", "AKIAIOSFODNN7EXAMPLE"]),
    ({"config": {"first": {"access_key": "minioadmin"}}}, ["first.accessKey", "minioadmin"]),
]

# What a node of a healthy cluster reports, in promtool's notation.
HEALTHY = {
    'up': "1",
    'vaultaire_raft_leader{group="1"}': "1",
    'vaultaire_backend_well{backend="hot@1"}': "1",
    'vaultaire_backend_free_bytes{backend="hot@1"}': "10000000",
    "vaultaire_data_dir_free_bytes": "500000",
    "vaultaire_data_dir_total_bytes": "1000000",
    'vaultaire_s3_requests_total{status="500"}': "0",
    'vaultaire_s3_requests_total{status="200"}': "0+1000",
    "vaultaire_store_spend_last_hour_dollars": "1",
    "vaultaire_store_spend_threshold_dollars": "2",
}

# Reports that differ from those, and the only alert that each may raise.
REPORTED = [
    ({"up": "0"}, "VaultaireNodeDown"),
    ({"up": "0", 'vaultaire_problem{code="node_unreachable",subject="node 1"}': "1"}, "VaultaireNodeDown"),
    # Both sides of a partition.
    ({'vaultaire_problem{code="no_quorum"}': "1", 'vaultaire_problem{code="node_unreachable"}': "1"}, "VaultaireNodeDown"),
    ({'vaultaire_raft_leader{group="1"}': "0"}, "VaultaireGroupWithoutLeader"),
    ({"vaultaire_data_dir_free_bytes": "1000"}, "VaultaireDataDirFills"),
    ({"vaultaire_data_dir_free_bytes": "1000", 'vaultaire_problem{code="data_dir_full"}': "1"}, "VaultaireDataDirFills"),
    ({'vaultaire_backend_free_bytes{backend="hot@1"}': "10000000-5000"}, "VaultaireDiskFills"),
    ({'vaultaire_s3_requests_total{status="500"}': "0+100"}, "VaultaireRequestsFail"),
    ({"vaultaire_store_spend_last_hour_dollars": "3"}, "VaultaireUnusualSpend"),
]
# Longer than the `for` of every rule.
REPORTED_MINUTES = 25 * 60

TEXT = {"type": "string", "minLength": 1}
TEXTS = {"type": "object", "additionalProperties": TEXT}
TIME = {"type": "string", "pattern": r"^[0-9]+(ms|[smhdwy])$"}


def closed(required, **optional):
    """The schema of an object with these fields and no others."""
    return {"type": "object", "required": list(required), "additionalProperties": False, "properties": {**required, **optional}}


# The fields of the operator's resources that the chart may use. An API server drops unknown ones without a word.
PROMETHEUS = {
    "ServiceMonitor": closed({
        "jobLabel": TEXT,
        "selector": closed({"matchLabels": TEXTS}),
        "endpoints": {"type": "array", "minItems": 1, "items": closed(
            {"port": TEXT, "scheme": {"enum": ["http", "https"]}},
            tlsConfig=closed({"serverName": TEXT}),
            relabelings={"type": "array", "items": closed({"sourceLabels": {"type": "array", "items": TEXT}, "targetLabel": TEXT})},
        )},
    }),
    "PrometheusRule": closed({
        "groups": {"type": "array", "minItems": 1, "items": closed({
            "name": TEXT,
            "rules": {"type": "array", "minItems": 1, "items": closed({"alert": TEXT, "expr": TEXT, "labels": TEXTS, "annotations": TEXTS}, **{"for": TIME})},
        })},
    }),
}


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


class Rendered:
    """The manifests that the chart makes of some values."""

    def __init__(self, chart, values):
        texts = chart.render(values, name=RELEASE, namespace=NAMESPACE, is_install=True)
        self.notes = texts.pop("vaultaire/templates/NOTES.txt")
        self.manifests = [manifest for text in texts.values() for manifest in yaml.safe_load_all(text) if manifest]
        self.nodes = self.only("StatefulSet")
        self.pod = self.nodes["spec"]["template"]
        self.container = self.pod["spec"]["containers"][0]
        self.config = tomllib.loads(self.only("ConfigMap")["data"]["vaultaire.toml"])

    def all(self, kind):
        return [manifest for manifest in self.manifests if manifest["kind"] == kind]

    def only(self, kind):
        found = self.all(kind)
        check(len(found) == 1, f"{len(found)} manifests are a {kind}")
        return found[0]


def check_every_value_is_tried(defaults, tried, path=""):
    for key, value in defaults.items():
        check(key in tried and tried[key] != value or key == "enabled", f"EVERYTHING does not change {path}{key}")
        if isinstance(value, dict):
            check_every_value_is_tried(value, tried[key], f"{path}{key}.")


def check_every_value_counts(chart, rendered, defaults, path=()):
    """Checks that no value can be left out of EVERYTHING without a trace."""
    for key, default in defaults.items():
        if isinstance(default, dict) and default:
            check_every_value_counts(chart, rendered, default, (*path, key))
            continue
        values = copy.deepcopy(EVERYTHING)
        section = values
        for name in path:
            section = section[name]
        # A value that EVERYTHING must leave as it is turns off what others are about.
        section[key] = default if section[key] != default else not default
        try:
            is_same = Rendered(chart, values).manifests == rendered.manifests
        except helm.HelmError:
            is_same = False
        check(not is_same, f"the value {'.'.join((*path, key))} changes nothing")


def check_schemas(rendered):
    for manifest in rendered.manifests:
        kind = manifest["kind"]
        try:
            if kind in PROMETHEUS:
                check(manifest["apiVersion"] == "monitoring.coreos.com/v1", f"{kind} has another apiVersion")
                jsonschema.validate(manifest["spec"], PROMETHEUS[kind])
            else:
                for version in KUBERNETES:
                    kubernetes_validate.validate(manifest, version, strict=True)
        except jsonschema.ValidationError as error:
            raise Failure(f"{kind} {manifest['metadata']['name']}: {'.'.join(map(str, error.path))}: {error.message}") from error


def is_selected(selector, labels):
    return bool(selector) and selector.items() <= labels.items()


def check_references(rendered):
    """Checks names that manifests have in common, about which schemas say nothing."""
    labels, spec = rendered.pod["metadata"]["labels"], rendered.pod["spec"]
    ports = {port["name"] for port in rendered.container["ports"]}
    services = {service["metadata"]["name"]: service for service in rendered.all("Service")}
    check(rendered.nodes["spec"]["serviceName"] in services, "the service that names the pods is missing")
    for name, service in services.items():
        check(is_selected(service["spec"]["selector"], labels), f"service {name} selects no node")
        check({port["targetPort"] for port in service["spec"]["ports"]} <= ports, f"service {name} has a port that no node has")
    selectors = [rendered.nodes["spec"]["selector"], rendered.only("PodDisruptionBudget")["spec"]["selector"]]
    selectors += [constraint["labelSelector"] for constraint in spec["topologySpreadConstraints"]]
    for policy in rendered.all("NetworkPolicy"):
        rules = policy["spec"]["ingress"]
        check({port["port"] for rule in rules for port in rule["ports"]} == ports, "the network policy is not about the ports of a node")
        selectors += [policy["spec"]["podSelector"], rules[-1]["from"][0]["podSelector"]]
    check(all(is_selected(selector["matchLabels"], labels) for selector in selectors), "a selector selects no node")
    claims = [claim["metadata"]["name"] for claim in rendered.nodes["spec"]["volumeClaimTemplates"]]
    volumes = claims + [volume["name"] for volume in spec["volumes"]]
    check(sorted(volumes) == sorted(mount["name"] for mount in rendered.container["volumeMounts"]), "not every volume is mounted once")


def check_schemes(rendered):
    """Checks that probes and Prometheus use TLS exactly if the HTTP port of a node does."""
    scheme = "https" if "tls" in rendered.config["http"] else "http"

    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        check(rendered.container[probe]["httpGet"]["scheme"] == scheme.upper(), f"the {probe} does not use {scheme}")
    for monitor in rendered.all("ServiceMonitor"):
        check(monitor["spec"]["endpoints"][0]["scheme"] == scheme, f"Prometheus does not use {scheme}")


def check_ingresses(rendered):
    """Checks that the hosts of EVERYTHING lead through a Service to the right port of a node."""
    services = {service["metadata"]["name"]: service["spec"]["ports"] for service in rendered.all("Service")}
    routes = {}
    for rule in (rule for one in rendered.all("Ingress") for rule in one["spec"]["rules"]):
        backend = rule["http"]["paths"][0]["backend"]["service"]
        routes[rule["host"]] = [port["targetPort"] for port in services[backend["name"]] if port["name"] == backend["port"]["name"]]
    check(routes == {"*.s3.example.com": ["s3"], "s3.example.com": ["s3"], "storage.example.com": ["http"]}, f"the routes are {routes}")


def check_labels(rendered):
    """Checks where the labels of EVERYTHING appear, and which ones take precedence."""
    selector = {"app.kubernetes.io/name": "vaultaire", "app.kubernetes.io/instance": RELEASE}
    check(rendered.nodes["spec"]["selector"] == {"matchLabels": selector}, "labels have changed the selector")
    for manifest in rendered.manifests:
        labels = manifest["metadata"]["labels"]
        check(is_selected(selector | {"team": "storage", "tier": "1"}, labels), f"a {manifest['kind']} has the labels {labels}")
    labels = rendered.pod["metadata"]["labels"]
    check(is_selected(selector | {"team": "storage", "tier": "2"}, labels), f"the pods have the labels {labels}")
    claims = rendered.nodes["spec"]["volumeClaimTemplates"]
    check(all(list(claim["metadata"]) == ["name"] for claim in claims), "the claims have metadata that no upgrade could change")


def check_security_contexts(rendered):
    """Checks that each field of EVERYTHING replaces or removes its default, and leaves the others."""
    pod, container = rendered.pod["spec"]["securityContext"], rendered.container["securityContext"]
    expected = {"runAsNonRoot": True, "runAsUser": 1000680000, "fsGroupChangePolicy": "OnRootMismatch"}
    check(pod == expected | {"seccompProfile": EVERYTHING["podSecurityContext"]["seccompProfile"]}, f"the pod has {pod}")
    expected = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": False, "capabilities": {"drop": ["ALL"]}}
    check(container == expected, f"the container has {container}")


def check_disks(rendered):
    """Checks that each volume of EVERYTHING is a path of its tier, and has that tier's size."""
    sizes = {
        claim["metadata"]["name"]: claim["spec"]["resources"]["requests"]["storage"]
        for claim in rendered.nodes["spec"]["volumeClaimTemplates"]
    }
    volumes = {f"{mount['mountPath']}/objects": mount["name"] for mount in rendered.container["volumeMounts"]}
    backends = rendered.config["backends"]
    found = [(volumes[path], sizes[volumes[path]]) for path in (*backends["hot"]["paths"], backends["cold-1"]["path"])]
    expected = [("disk-hot", "1Ti"), ("disk-hot-2", "1Ti"), ("disk-hot-3", "1Ti"), ("disk-cold-1", "1.5Ti")]
    check(found == expected, f"the disks are {found}")


def check_public_urls(chart):
    for values, s3, console in PUBLIC_URLS:
        rendered = Rendered(chart, values)
        found = rendered.config["s3"]["public_url"], rendered.config["http"]["public_url"]
        check(found == (s3, console), f"with {values}, the public URLs are {found}")
        check(f"S3 is at {s3}" in rendered.notes and f"console is at {console}\n" in rendered.notes, rendered.notes)
        check(("port-forward" in rendered.notes) == ("localhost" in console), rendered.notes)


def check_upgrades(chart):
    """With `--reuse-values`, Helm replaces the defaults of the new chart by those of the installed one."""
    released = yaml.safe_load(read(os.path.join(HERE, "chart_released.yaml")))
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(CHART, folder, dirs_exist_ok=True)
        with open(os.path.join(folder, "values.yaml"), "w", encoding="utf-8") as file:
            yaml.safe_dump(released["defaults"], file)
        reusing = helm.Chart.load(folder)

    for installation in released["installations"]:
        values = installation["values"]
        rendered = Rendered(chart, values)
        for field, former in installation["immutable"].items():
            check(rendered.nodes["spec"][field] == former, f"with {values}, an upgrade changes {field}")
        check(Rendered(reusing, values).manifests == rendered.manifests, f"with {values}, --reuse-values loses a default")
    check(Rendered(reusing, EVERYTHING).manifests == Rendered(chart, EVERYTHING).manifests, "--reuse-values ignores a new value")
    # The reused defaults lack a removed disk, so Helm passes its null on to the templates.
    check(Rendered(chart, {"disks": {"removed": None}}).manifests == Rendered(chart, None).manifests, "a removed disk has an effect")


def check_monitoring(rendered):
    monitor = rendered.only("ServiceMonitor")["spec"]
    selected = [one for one in rendered.all("Service") if is_selected(monitor["selector"]["matchLabels"], one["metadata"]["labels"])]
    check(len(selected) == 1, f"Prometheus asks each node {len(selected)} times")
    check(selected[0]["metadata"]["labels"][monitor["jobLabel"]] == "vaultaire", "the alerts ask for the job `vaultaire`")
    names = {port["name"] for port in selected[0]["spec"]["ports"]}
    check({endpoint["port"] for endpoint in monitor["endpoints"]} <= names, "Prometheus asks at a port that the service lacks")
    # A chart can read only files of its own folder, and not every way to install one follows links.
    alerts = [read(os.path.join(folder, "alerts.yml")) for folder in (DEPLOY, CHART)]
    check(alerts[0] == alerts[1], "the alerts have changed: cp deploy/alerts.yml deploy/chart/alerts.yml")
    check(rendered.only("PrometheusRule")["spec"] == yaml.safe_load(alerts[0]), "not every alert is in the PrometheusRule")


def alert_cases(rules):
    """The reports of each cluster, and its alert. A problem with a cause has none."""
    cases = [(HEALTHY, None), *((HEALTHY | reports, alert) for reports, alert in REPORTED)]
    for rule in rules:
        codes = re.search(r'code=~?"([^"]+)"', rule["expr"])
        for code in codes[1].split("|") if codes else []:
            cases.append(({f'vaultaire_problem{{code="{code}"}}': "1"}, rule["alert"]))
            cases.append(({f'vaultaire_problem{{code="{code}",cause="other"}}': "1"}, None))

    untested = {rule["alert"] for rule in rules} - {alert for _, alert in cases}
    check(not untested, f"REPORTED has no case for {untested}")
    return cases


def alert_tests(alerts):
    """All clusters report to one Prometheus. Only their namespaces differ."""
    series, fired = [], []
    for namespace, (reports, alert) in enumerate(alert_cases([rule for group in alerts["groups"] for rule in group["rules"]])):
        for name, values in reports.items():
            metric, _, labels = name.rstrip("}").partition("{")
            labels = ",".join(filter(None, [f'job="vaultaire",namespace="{namespace}",instance="node-1"', labels]))
            series.append({"series": f"{metric}{{{labels}}}", "values": f"{values}x{REPORTED_MINUTES}"})
        if alert:
            fired.append({"labels": f'{{alertname="{alert}", namespace="{namespace}"}}', "value": 1})
    expression = {
        "expr": 'count by (alertname, namespace) (ALERTS{alertstate="firing"})', "eval_time": f"{REPORTED_MINUTES}m", "exp_samples": fired,
    }
    return {
        "rule_files": [os.path.join(DEPLOY, "alerts.yml")], "evaluation_interval": "30m",
        "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [expression]}],
    }


def check_alerts(promtool):
    if not promtool:
        print("no alert is tried: promtool is not installed", flush=True)
        return
    with tempfile.NamedTemporaryFile("w", suffix=".yml", encoding="utf-8") as file:
        yaml.safe_dump(alert_tests(yaml.safe_load(read(os.path.join(DEPLOY, "alerts.yml")))), file)
        file.flush()
        tried = subprocess.run([promtool, "test", "rules", file.name], capture_output=True, text=True, timeout=CHECK_TIMEOUT_S, check=False)
    check(tried.returncode == 0, f"alerts.yml: {tried.stdout}{tried.stderr}")
    print("every alert fires for the right cluster", flush=True)


def secrets():
    """The secrets that EVERYTHING names."""
    certificate = trustme.CA().issue_cert("s3.example.com")
    return {
        "token": {"token": "token"},
        "first": {"secret-key": "not-in-any-list"},
        "warm": {"secret": "not-in-any-list"},
        "backup": {"passphrase": "correct horse battery staple"},
        "google": {"account.json": json.dumps({"client_email": "vaultaire@example.com", "private_key": "none", "private_key_id": "1"})},
        "certificate": {
            "tls.crt": b"".join(pem.bytes() for pem in certificate.cert_chain_pems).decode(),
            "tls.key": certificate.private_key_pem.bytes().decode(),
        },
    }


def environment(rendered, known, zone):
    """The variables that the first pod has."""
    fields = {"metadata.name": f"{rendered.nodes['metadata']['name']}-0", "metadata.labels['topology.kubernetes.io/zone']": zone}
    found = {}
    for variable in rendered.container["env"]:
        source = variable.get("valueFrom", {})
        if "fieldRef" in source:
            value = fields[source["fieldRef"]["fieldPath"]]
        elif "resourceFieldRef" in source:
            kind, resource = source["resourceFieldRef"]["resource"].split(".")
            value = str(int(rendered.container["resources"][kind][resource].removesuffix("Mi")) << 20)
        elif "secretKeyRef" in source:
            value = known[source["secretKeyRef"]["name"]][source["secretKeyRef"]["key"]]
        else:
            value = re.sub(r"\$\((\w+)\)", lambda name: found[name[1]], variable["value"])
        found[variable["name"]] = value
    return found


def mount_config(rendered, known, folder):
    """Writes the files that the pod finds beside its configuration, and makes the folders of its disks."""
    for mount in rendered.container["volumeMounts"]:
        if mount["mountPath"].startswith(DISKS):
            os.makedirs(folder + mount["mountPath"])
    volume = next(volume for volume in rendered.pod["spec"]["volumes"] if volume["name"] == "config")
    files = dict(rendered.only("ConfigMap")["data"])
    for source in volume["projected"]["sources"]:
        secret = source.get("secret")
        if secret and not (secret.get("optional") and secret["name"] not in known):
            files.update({item["path"]: known[secret["name"]][item["key"]] for item in secret["items"]})
    for path, text in files.items():
        path = os.path.join(folder, path)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text.replace(f'"{DISKS}', f'"{folder}{DISKS}'))


def check_config(rendered, binary, known, zone):
    with tempfile.TemporaryDirectory() as folder:
        mount_config(rendered, known, folder)
        arguments = rendered.container["args"]
        path = arguments[arguments.index("--config") + 1]
        command = [binary, "config", "check", os.path.join(folder, os.path.basename(path))]
        checked = subprocess.run(
            command, env=environment(rendered, known, zone), capture_output=True, text=True, timeout=CHECK_TIMEOUT_S, check=False
        )
    check(checked.returncode == 0, f"no node would start: {(checked.stdout + checked.stderr).strip()}")
    # With `--help`, the program only prints its usage, if it knows the arguments before it.
    known = subprocess.run([binary, *arguments, "--help"], capture_output=True, text=True, timeout=CHECK_TIMEOUT_S, check=False)
    check(known.returncode == 0, f"no node would start: {known.stderr.strip()}")


def check_memory_variable(chart):
    """Only a node without another size gets its request."""
    for values, expected in (
        (None, [str(512 << 20)]),
        ({"resources": None}, []),
        ({"resources": {"limits": {"memory": "4Gi"}}}, []),
        ({"config": {"memory": "4GiB"}}, []),
        ({"env": [{"name": "VAULTAIRE_MEMORY", "value": "2GiB"}]}, ["2GiB"]),
    ):
        rendered = Rendered(chart, values)
        names = [variable["name"] for variable in rendered.container["env"]]
        found = [environment(rendered, {}, "")[name] for name in names if name == "VAULTAIRE_MEMORY"]
        check(found == expected, f"with {values}, VAULTAIRE_MEMORY is {found}")


def check_version(chart, binary):
    """Checks the release that the chart installs by default."""
    release = subprocess.run([binary, "--version"], capture_output=True, text=True, timeout=CHECK_TIMEOUT_S, check=True).stdout.split()[-1]
    check(chart.metadata["appVersion"] == release, f"appVersion in Chart.yaml is not {release}, the program's version")


def check_refused(chart):
    for values, words in REFUSED:
        try:
            chart.render(values, name=RELEASE, namespace=NAMESPACE)
        except helm.HelmError as error:
            missing = [word for word in words if word not in str(error)]
            check(not missing, f"{values}: the message does not say {missing}: {error}")
        else:
            raise Failure(f"{values} was taken")


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--bin", required=True)
    arguments.add_argument("--promtool", default=shutil.which("promtool"))
    options = arguments.parse_args()
    binary = os.path.abspath(options.bin)
    chart = helm.Chart.load(CHART)
    report = helm.lint(CHART, EVERYTHING, strict=True)
    check(not report["errors"], f"helm lint: {report['messages']}")
    check_version(chart, binary)
    check_every_value_is_tried(chart.values, EVERYTHING)
    # Kubernetes before 1.35 tells no pod its zone.
    for values, known, zone in ((None, {}, ""), (EVERYTHING, secrets(), "zone-a")):
        rendered = Rendered(chart, values)
        check_schemas(rendered)
        check_references(rendered)
        check_schemes(rendered)
        check_config(rendered, binary, known, zone)
        print(f"{len(rendered.manifests)} manifests are right", flush=True)
    check_every_value_counts(chart, rendered, chart.values)
    check_ingresses(rendered)
    check_labels(rendered)
    check_security_contexts(rendered)
    check_disks(rendered)
    check_public_urls(chart)
    check_upgrades(chart)
    check_memory_variable(chart)
    check_monitoring(rendered)
    check_alerts(options.promtool)
    check_refused(chart)
    print(f"{len(REFUSED)} wrong values are refused")
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Failure as failure:
        sys.exit(f"deploy/chart: {failure}")
