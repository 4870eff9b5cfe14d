"""`vaultaire setup` takes the package to a production cluster, on machines that run systemd."""

import json
import re
import shutil

import pytest

import machines
from cluster import wait_until
from runner import releases
from runner.processes import ROOT

CA_FILE = "/etc/vaultaire/tls/ca.pem"
CONFIG_FILE = "/etc/vaultaire/vaultaire.toml"
BODY = "an object that must survive"

# Everything that a setup may change, with owners and modes.
SNAPSHOT = """
    find /etc/vaultaire /etc/systemd/system /var/lib/vaultaire* /mnt/disk* /srv -printf '%p %u %m %s\\n' 2>&1 | sort
    cat /etc/vaultaire/vaultaire.toml
"""


@pytest.fixture
def network(job, tmp_path):
    with machines.Network(job, tmp_path) as started:
        yield started


@pytest.fixture
def package(job, network):
    job.run(ROOT / "deploy/package", network.folder / "out", job.server)
    (deb,) = (network.folder / "out").glob("*.deb")
    return deb


def installed(network, package, number, disks=1):
    machine = network.machine(number, disks)
    machine.install(package)
    return machine


def curl(machine, first, url, options=""):
    """Sends a signed request that trusts the machine's own CA file."""
    signature = f"--aws-sigv4 aws:amz:us-east-1:s3 --user {first['access_key']}:{first['secret_key']}"
    header = "--header 'x-amz-content-sha256: UNSIGNED-PAYLOAD'"
    return machine.run(f"curl --silent --fail-with-body --cacert {CA_FILE} {signature} {header} {options} {url}")


def put(machine, first, through):
    curl(machine, first, f"https://{through.name}:9000/photos/a", f"--request PUT --data-binary '{BODY}'")


def get(machine, first, through):
    return curl(machine, first, f"https://{through.name}:9000/photos/a")


def wait_for_clean_health(machine):
    def problems():
        return json.loads(machine.attempt("vaultaire info --json").stdout)["problems"]

    try:
        wait_until(lambda: not problems(), "clean health")
    except RuntimeError:
        pytest.fail(f"health is not clean: {problems()}")


def printed(text, label):
    return re.search(rf"^  {label} +(\S+)", text, re.MULTILINE)[1]


@pytest.mark.sampled
def test_setup_makes_a_cluster_of_three_tls_nodes_in_seven_commands(network, package):
    one, two, three = (installed(network, package, number) for number in (1, 2, 3))

    text = one.run(f"vaultaire setup --name {one.name} --disk /mnt/disk1")
    first = {"access_key": printed(text, "Access key"), "secret_key": printed(text, "Secret key")}
    (join,) = re.findall(r"vaultaire setup --name HOST .*", text)

    # The token has the hash of the right cluster and another secret.
    before = two.run(SNAPSHOT)
    wrong = join[:-1] + ("1" if join.endswith("0") else "0")
    assert "token" in two.refusal(wrong.replace("HOST", two.name).replace("DIR", "/mnt/disk1"))
    assert "does not lead to this" in two.refusal(join.replace("HOST", three.name).replace("DIR", "/mnt/disk1"))
    two.run("echo '127.0.1.1 node-2' >> /etc/hosts")
    assert "loopback address" in two.refusal(join.replace("HOST", "node-2").replace("DIR", "/mnt/disk1"))
    assert two.run(SNAPSHOT) == before

    for machine in (two, three):
        assert "Secret key" not in machine.run(join.replace("HOST", machine.name).replace("DIR", "/mnt/disk1"))
    three.run("vaultaire bucket create photos --owner admin")

    put(one, first, through=two)
    assert get(two, first, through=three) == BODY
    assert [member["role"] for member in two.json("vaultaire cluster members")["members"]] == ["voter"] * 3
    wait_for_clean_health(one)

    assert f"https://{one.name}:9002/" in one.run("vaultaire console")
    assert f"https://{one.name}:9000/" in one.run("vaultaire bucket share create s3://photos/a")
    one.run("runuser -u vaultaire -- vaultaire info")

    assert "is running" in one.refusal(f"vaultaire cluster token --replace {two.name}")

    # A node that has lost everything must not become a second cluster.
    three.run("systemctl stop vaultaire; mv /mnt/disk1/vaultaire /mnt/disk1/away; rm -r /var/lib/vaultaire")
    assert "already answers" in three.refusal("vaultaire setup")
    assert "already answers" in three.refusal("vaultaire cluster init")

    assert "quorum" in two.refusal(f"touch {CONFIG_FILE}; vaultaire setup")

    three.run("mv /mnt/disk1/away /mnt/disk1/vaultaire")
    token = one.run(f"vaultaire cluster token --replace {three.name}")
    three.run(f"vaultaire setup --member {one.name} --token-file -", stdin=token)
    assert get(three, first, through=three) == BODY
    wait_for_clean_health(one)

    two.power_off()
    two.boot()
    wait_until(lambda: two.attempt("vaultaire info").returncode == 0, "the node after a reboot")


@pytest.mark.sampled
def test_setup_of_one_node_can_be_repeated_extended_and_restored(network, package):
    machine = installed(network, package, 1, disks=3)
    setup = f"vaultaire setup --name {machine.name} --disk /mnt/disk1 --disk /mnt/disk2"

    machine.run("mkdir -p /srv/full/vaultaire /srv/closed/disk; touch /srv/full/vaultaire/mine; chmod 700 /srv/closed")
    machine.run("mkdir /srv/unmounted; echo '/dev/absent /srv/unmounted ext4 noauto' > /etc/fstab")
    machine.run("mkdir /srv/forgotten /srv/read-only; mount -t tmpfs -o ro tmpfs /srv/read-only")
    before = machine.run(SNAPSHOT)
    for command, cause in [
        ("vaultaire setup", "--name"),
        (f"{setup} --disk /mnt/absent", "not a directory"),
        (f"{setup} --disk /mnt/disk1/", "twice"),
        (f"{setup} --disk /srv/unmounted", "not mounted"),
        (f"{setup} --data-dir /srv/unmounted/metadata", "not mounted"),
        (f"{setup} --disk /srv/forgotten", "on the root file system"),
        (f"{setup} --disk /srv/read-only", "Read-only"),
        (f"{setup} --disk /tmp", "hides /tmp"),
        (f"{setup} --disk /srv/full", "mine"),
        (f"{setup} --disk /srv/closed/disk", "cannot enter"),
        (f"{setup} --data-dir /etc", "choose an empty"),
        (f"{setup} --cert-file /etc/hosts --key-file /etc/hosts", "/etc/hosts"),
        (f"{setup} --member {machines.host_name(2)} --token vjt1-00", "not a join token"),
        (f"{setup} --member {machines.host_name(1)} --token vjt1-{'0' * 96}", machine.name),
        ("vaultaire setup --name unknown.example.test --disk /mnt/disk1", "cannot be resolved"),
        (f"runuser -u vaultaire -- {setup}", "as root"),
    ]:
        assert cause in machine.refusal(command), command
    assert "create a new cluster" in machine.run(f"{setup} --dry-run")
    assert machine.run(SNAPSHOT) == before

    first = machine.json(f"umask 077; {setup}")
    machine.run("vaultaire bucket create photos --owner admin")
    put(machine, first, through=machine)
    wait_for_clean_health(machine)

    process = machine.run("systemctl show --property MainPID vaultaire")
    assert "secret_key" not in machine.json(setup)
    assert "already set up" in machine.refusal(f"{setup} --port 7000")

    machine.run(f"cp {CONFIG_FILE} /srv/valid.toml")
    for edit, cause in [("s/0.0.0.0:9000/192.0.2.1:9000/", "cannot listen"), ("$ a unknown = 1", "unknown")]:
        assert cause in machine.refusal(f"sed '{edit}' /srv/valid.toml > {CONFIG_FILE}; vaultaire setup")
        machine.run("vaultaire bucket list")
    machine.run(f"cp /srv/valid.toml {CONFIG_FILE}")
    assert machine.run("systemctl show --property MainPID vaultaire") == process

    # The unit does not know a disk that was added by hand.
    machine.run(f"""sed -i 's|^paths = \\[|&"/mnt/disk3/objects", |' {CONFIG_FILE}""")
    assert "run `vaultaire setup`" in machine.run("vaultaire config check")
    machine.run("vaultaire setup")
    assert machine.json("vaultaire config check")["warnings"] == []
    assert len(machine.json("vaultaire backend list")["backends"]) == 3

    machine.run("chown root /etc/vaultaire/tls/key.pem")
    assert "cannot read /etc/vaultaire/tls/key.pem" in machine.refusal("vaultaire config check")
    machine.run("chown vaultaire /etc/vaultaire/tls/key.pem")

    # The metadata is lost, and only root can read the recovery secret.
    machine.run("systemctl stop vaultaire; rm -r /var/lib/vaultaire")
    assert "cluster restore" in machine.refusal(setup)
    machine.run("umask 077; cat > /srv/secret", stdin=first["recovery_secret"])
    machine.run("vaultaire cluster restore --secret-file /srv/secret; systemctl start vaultaire")
    assert get(machine, first, through=machine) == BODY
    assert machine.run("find /var/lib/vaultaire /mnt/disk*/* -user root") == ""

    # The system disk is lost too, and the new user has another ID.
    ca = machine.run(f"cat {CA_FILE}")
    machine.run("systemctl stop vaultaire; dpkg --purge vaultaire; userdel vaultaire; useradd --system other")
    machine.run("rm -r /var/lib/vaultaire /etc/vaultaire /etc/systemd/system/vaultaire.service.d")
    machine.run("mv /mnt/disk3/objects /mnt/disk3/vaultaire")
    machine.install(package)

    machine.run(f"{setup} --disk /mnt/disk3 --for-restore")
    machine.run("vaultaire cluster restore --secret-file /srv/secret; vaultaire setup")
    assert machine.run(f"cat {CA_FILE}") == ca
    assert get(machine, first, through=machine) == BODY


@pytest.mark.sampled
def test_setup_takes_a_certificate_and_adds_a_disk(network, package):
    machine = installed(network, package, 1, disks=3)
    machine.run("""
        cd /srv
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=s3 -addext subjectAltName=DNS:s3.example.test \\
            -keyout key.pem -out cert.pem 2>&1
    """)
    setup = f"vaultaire setup --name {machine.name} --disk /mnt/disk1 --data-dir /mnt/disk2 --port 7000"
    setup += " --cert-file /srv/cert.pem --key-file /srv/key.pem"

    assert f"not valid for {machine.name}" in machine.refusal(setup)
    assert machine.json(f"{setup} --public-name s3.example.test")["ca_file"] is None
    machine.run(f"chgrp vaultaire {CONFIG_FILE}; chmod 640 {CONFIG_FILE}; vaultaire setup --disk /mnt/disk3")
    assert machine.run(f"stat --format '%G %a' {CONFIG_FILE}") == "vaultaire 640\n"

    resolve = "--resolve s3.example.test:7000:127.0.0.1"
    machine.run(f"curl --silent --fail --cacert /srv/cert.pem {resolve} https://s3.example.test:7000/readyz")
    paths = [backend["path"] for backend in machine.json("vaultaire backend list")["backends"]]
    assert paths == ["/mnt/disk1/vaultaire", "/mnt/disk3/vaultaire"]

    machine.run("systemctl stop vaultaire; umount /mnt/disk3")
    assert "mount its disk" in machine.attempt("vaultaire setup").stderr
    assert machine.run("ls /mnt/disk3") == ""

    # The first node of a cluster knows no peer, and must not create a second cluster after the loss of everything.
    machine.run("systemctl stop vaultaire; rm -r /mnt/disk1/* /mnt/disk2/*")
    assert "set up before" in machine.refusal("vaultaire setup")


@pytest.mark.sampled
def test_setup_refuses_a_disk_of_an_earlier_cluster(network, package):
    machine = installed(network, package, 1, disks=2)
    setup = f"vaultaire setup --name {machine.name} --disk /mnt/disk1"
    machine.run(f"{setup} --disk /mnt/disk2")
    machine.run("systemctl disable --now vaultaire; rm -r /etc/vaultaire/* /var/lib/vaultaire/* /mnt/disk1/*")
    machine.run(setup)

    before = machine.run(f"cat {CONFIG_FILE}")
    assert "holds data of cluster" in machine.refusal("vaultaire setup --disk /mnt/disk2")
    assert machine.run(f"cat {CONFIG_FILE}") == before

    machine.run(f"""sed -i 's|^paths = \\[|&"/mnt/disk2/vaultaire", |' {CONFIG_FILE}""")
    assert "holds data of cluster" in machine.refusal("vaultaire config check")


@pytest.mark.soak
def test_upgrade_of_the_package_from_0bab28d(job, network, package):
    """The released unit has a dynamic user, so systemd must move the data directory back."""
    source = network.folder / "released"
    source.mkdir()
    job.run("sh", "-c", 'git archive 0bab28d Cargo.toml LICENSE deploy | tar -x -C "$0"', source)
    shutil.copy(releases.binary("0bab28d"), source)
    shutil.copy(job.server.with_name("vaultaire-functions"), source)
    job.run(source / "deploy/package", source / "out", source / "vaultaire")
    (released,) = (source / "out").glob("*.deb")

    machine = installed(network, released, 1)
    machine.run("systemctl enable --now vaultaire; test -L /var/lib/vaultaire")
    first = machine.json("vaultaire access-key create --name admin --data-dir /var/lib/vaultaire")
    machine.run("vaultaire bucket create photos --owner admin --data-dir /var/lib/vaultaire")
    url = "http://127.0.0.1:9000/photos/a"
    machine.run(f"mkdir -p /etc/vaultaire/tls; touch {CA_FILE}")
    curl(machine, first, url, f"--request PUT --data-binary '{BODY}'")

    machine.install(package)
    machine.run("systemctl restart vaultaire; test ! -L /var/lib/vaultaire")
    assert curl(machine, first, url) == BODY

    machine.run("vaultaire setup --disk /mnt/disk1")
    assert len(machine.json("vaultaire backend list")["backends"]) == 2
    assert curl(machine, first, url) == BODY
