"""The packages, the systemd units, the Compose file and the release workflow agree with the program."""

import functools
import json
import re
import shutil
import subprocess
import tomllib

import pytest

import standalone
from runner.processes import ROOT

DEPLOY = ROOT / "deploy"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]

PACKAGED = [
    "etc/vaultaire/vaultaire.toml",
    "usr/bin/vaultaire-functions",
    "usr/share/bash-completion/completions/vaultaire",
    "usr/share/doc/vaultaire/alerts.yml",
    "usr/share/doc/vaultaire/compose.yaml",
    "usr/share/doc/vaultaire/dashboard.json",
    "usr/share/doc/vaultaire/functions/thumbnail.c",
    "usr/share/doc/vaultaire/haproxy.cfg",
    "usr/share/doc/vaultaire/manual/start/install.md",
    "usr/share/doc/vaultaire/questions/dashboard.json",
    "usr/share/doc/vaultaire/questions/inventory.sql",
    "usr/share/man/man1/vaultaire-cluster-join.1.gz",
]


def output(*command, cwd=None):
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True, timeout=120).stdout


def contents(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def check_installed(root):
    assert [name for name in PACKAGED if not (root / name).is_file()] == []
    assert contents(root / "usr/share/doc/vaultaire/manual") == contents(DEPLOY / "manual")

    for program in ("vaultaire", "vaultaire-functions"):
        assert f"ExecStart=/usr/bin/{program} " in (root / f"usr/lib/systemd/system/{program}.service").read_text()


def round_trip(server):
    s3 = server.s3()
    s3.put_object(Bucket="photos", Key="hello", Body=b"from the package")
    assert s3.get_object(Bucket="photos", Key="hello")["Body"].read() == b"from the package"


def check_deb(job, deb, root):
    """Installs and purges the package in an empty root directory, where it runs its scripts."""
    assert re.search(r"libc6 \(>= [\d.]+\)", output("dpkg-deb", "--field", deb, "Depends"))

    for name in ("etc/passwd", "etc/group", "var/lib/dpkg/status"):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).touch()
    dpkg = ["dpkg", f"--root={root}", f"--log={root}/log", "--force-depends,not-root,script-chrootless,unsafe-io"]

    job.run(*dpkg, "--install", deb)
    check_installed(root)
    job.run(*dpkg[:-1], "--force-not-root", "--verify", "vaultaire")
    assert re.search(r"^vaultaire-callers:.*:vaultaire$", (root / "etc/group").read_text(), re.MULTILINE)

    data = root / "var/lib/vaultaire/journal"
    data.parent.mkdir()
    data.write_text("metadata")
    job.run(*dpkg, "--purge", "vaultaire")

    assert not (root / "usr/bin/vaultaire").exists()
    assert data.read_text() == "metadata"
    assert (root / "etc/passwd").read_text().startswith("vaultaire:")


def test_release_packages_serve_outside_the_checkout(job, tmp_path):
    job.tool("packaging-tools")
    out = tmp_path / "out"
    job.run(DEPLOY / "package", out, job.server)

    (archive,) = out.glob(f"vaultaire-{VERSION}-*-linux.tar.gz")
    (deb,) = out.glob(f"vaultaire_{VERSION}_*.deb")
    chart = out / f"vaultaire-chart-{VERSION}.tgz"
    checked = output("sha256sum", "--check", "SHA256SUMS", cwd=out).splitlines()
    assert checked == [f"{path.name}: OK" for path in (archive, chart, deb)]
    assert "vaultaire/Chart.yaml" in output("tar", "-tzf", chart).splitlines()

    output("tar", "-xzf", archive, cwd=tmp_path)
    unpacked = tmp_path / f"vaultaire-{VERSION}"
    check_installed(unpacked)
    with standalone.Server(unpacked / "usr/bin/vaultaire", tmp_path).running() as server:
        round_trip(server)

    check_deb(job, deb, tmp_path / "debian")


def test_release_tag_must_be_the_version(job):
    job.run(DEPLOY / "package", "--check-tag", f"v{VERSION}")

    refused = job.run(DEPLOY / "package", "--check-tag", f"v{VERSION}1", allowed_codes=(1,))
    assert f"tag the commit as v{VERSION}" in refused.output


def test_release_workflows_pass_actionlint(job):
    job.run(job.tool("actionlint"), *sorted((ROOT / ".github/workflows").glob("*.y*ml")))


def test_release_compose_file_starts_a_healthy_server(job, tmp_path):
    """Runs the command, the variables and the health check of the service without a container."""
    server = standalone.Server(job.server, tmp_path)
    job.env["VAULTAIRE_ROOT_ACCESS_KEY"] = standalone.ACCESS_KEY
    job.env["VAULTAIRE_ROOT_SECRET_KEY"] = standalone.SECRET_KEY
    rendered = tmp_path / "compose.json"
    job.run(job.tool("compose"), "--file", DEPLOY / "compose.yaml", "config", "--format=json", f"--output={rendered}")
    service = json.loads(rendered.read_text())["services"]["vaultaire"]

    image = (DEPLOY / "Dockerfile").read_text()
    kind, program, *health_check = service["healthcheck"]["test"]
    assert (kind, service["command"]) == ("CMD", ["server"])
    assert f'ENTRYPOINT ["{program}"]' in image
    assert f"VOLUME {service['environment']['VAULTAIRE_DATA_DIR']}\n" in image

    local = {name: value for name, value in server.variables.items() if name.endswith(("_ADDR", "_DIR"))}
    server.variables = {**service["environment"], **local}
    server.run(*health_check, code=3)
    with server.running():
        server.run(*health_check)
        assert server.buckets() == ["data"]


@functools.cache
def system_calls(name):
    """Expands a group such as `@clock`."""
    if not name.startswith("@"):
        return {name}

    members = [line.strip() for line in output("systemd-analyze", "syscall-filter", name).splitlines()[1:]]
    return set().union(*(system_calls(member) for member in members if member and not member.startswith("#")))


def allowed_system_calls(unit):
    allowed = set()
    for value in re.findall(r"^SystemCallFilter=(.*)", unit, re.MULTILINE):
        calls = set().union(*map(system_calls, value.removeprefix("~").split()))
        allowed = allowed - calls if value.startswith("~") else allowed | calls

    # This option installs a second filter, which no line of the first can override.
    return allowed - system_calls("@clock") if re.search("^ProtectClock=yes", unit, re.MULTILINE) else allowed


def test_release_unit_allows_the_system_calls_of_a_node(job, tmp_path):
    job.tool("packaging-tools")
    allowed = allowed_system_calls((DEPLOY / "vaultaire.service").read_text())

    # A node reads the state of the clock only after a long downtime, so the trace lacks these calls.
    assert {"adjtimex", "clock_adjtime"} <= allowed
    assert not {"clock_settime", "settimeofday", "setuid"} & allowed

    trace = tmp_path / "trace"
    strace = [shutil.which("strace"), "--follow-forks", f"--output={trace}"]
    with standalone.Server(job.server, tmp_path).running(wrapper=strace) as server:
        round_trip(server)
        server.run("cluster", "compare")

    used = set(re.findall(r"^\d+ +(\w+)\(", trace.read_text(), re.MULTILINE))
    assert "setpriority" in used
    assert used - allowed == set()


@pytest.mark.parametrize("name", ["vaultaire.service", "functions/vaultaire-functions.service"])
def test_release_unit_is_valid(job, tmp_path, name):
    job.tool("packaging-tools")
    unit = tmp_path / (DEPLOY / name).name
    unit.write_text((DEPLOY / name).read_text().replace("/usr/local/bin/", f"{job.server.parent}/"))

    # Unknown keys and system calls are only warnings.
    assert unit.name not in job.run("systemd-analyze", "verify", unit).output


def test_release_load_balancer_has_a_valid_console_section(job, tmp_path):
    key = tmp_path / "console.pem.key"
    certificate = tmp_path / "console.pem"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=console"]
    job.run(*request, "-keyout", key, "-out", certificate)
    check = [job.tool("haproxy"), "-c", "-f", DEPLOY / "haproxy.cfg"]

    job.env["CONSOLE_CERTIFICATE"] = str(certificate)
    job.run(*check)

    certificate.unlink()
    assert "console.pem" in job.run(*check, allowed_codes=(1,)).output
