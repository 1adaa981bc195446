"""What a node prints is read as a value; the script itself is tried on this machine."""

import hashlib
import os
import shutil
import socket
import subprocess
import time
from pathlib import Path

import pytest

from activities.adapters.crypto.x509 import X509Reader
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.pki import create_authority
from quorate.node.facts.diagnostics import DiagnosticsRequest, NodeDiagnostics, SecretFile
from quorate.node.facts.probe import DirectoryState, NodeState, Probe, parse_probe_output
from quorate.node.probe_script import build_probe_script


def run(look: Probe) -> NodeState:
    return parse_probe_output(
        subprocess.run(["/bin/sh", "-c", build_probe_script(look)], capture_output=True, text=True, check=True).stdout
    )


def test_probe_reports_disk_space_for_paths_that_do_not_exist(tmp_path: Path) -> None:
    there, other = str(tmp_path / "not" / "there"), "/proc"
    seen = run(Probe(spaces=(str(tmp_path), there, other)))
    assert seen.devices[there] == seen.devices[str(tmp_path)] == str(tmp_path.stat().st_dev)
    assert seen.devices[other] != seen.devices[there]
    assert seen.spaces[there] > 0


def looked(path: str) -> frozenset[int]:
    command = ["/bin/sh", "-c", build_probe_script(Probe(units=("etcd.service",)))]
    done = subprocess.run(command, capture_output=True, text=True, check=False, env={"PATH": path})
    return parse_probe_output(done.stdout).listening


@pytest.mark.parametrize("with_ss", [True, False])
def test_probe_finds_listening_ports_with_and_without_ss(tmp_path, with_ss: bool) -> None:
    for tool in ("awk", *(["ss"] if with_ss else [])):
        found = shutil.which(tool)
        assert found, f"{tool} is not installed"
        (tmp_path / tool).symlink_to(found)
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert server.getsockname()[1] in looked(str(tmp_path))


def test_listening_ports_are_parsed_from_ss_and_proc() -> None:
    text = "LISTEN 0      4096    127.0.0.1:2379  0.0.0.0:*\nLISTEN 0 0 [::]:22 [::]:*\nlisten\t094C\n"
    assert parse_probe_output(text).listening == {2379, 22, 2380}


def test_units_and_nft_tables_are_parsed_from_probe_output() -> None:
    text = (
        "machine\tabc\nId=etcd.service\nActiveState=active\nMainPID=7\n"
        "ExecStart={ path=/usr/bin/etcd ; argv[]=/usr/bin/etcd --name=a ; ignore_errors=no }\n"
        "\nId=kube-apiserver.service\nLoadState=not-found\nActiveState=inactive\nMainPID=0\ntable inet quorate\n"
    )
    seen = parse_probe_output(text)
    assert seen.units["etcd.service"].argv == ("/usr/bin/etcd", "--name=a")
    assert (seen.units["etcd.service"].pid, seen.units["kube-apiserver.service"].gone) == (7, True)
    assert (seen.machine, seen.tables) == ("abc", {"inet quorate"})


FILES = (
    ("{pki}/etcd --name=a --cert-file={pki}/server.crt --trusted-ca-file {pki}/ca.crt --peer-cert-file={pki}/no.crt"),
    ('ETCD_CERT_FILE="{pki}/server.crt"\nETCD_TRUSTED_CA_FILE={pki}/ca.crt\nETCD_PEER_CERT_FILE={pki}/no.crt\n'),
    (
        "client-transport-security:\n  cert-file: {pki}/server.crt\n  trusted-ca-file: '{pki}/ca.crt'\n"
        "peer-transport-security: {{cert-file: {pki}/no.crt}}\n"
    ),
)


def signs_of(manifest: Path, api: str = "") -> NodeDiagnostics:
    """As a survey of a node whose etcd is told by this file and does not run."""
    asked = DiagnosticsRequest(str(manifest), api=api)
    command = ["/bin/sh", "-c", "pidof() { :; }\n" + build_probe_script(Probe(signs=asked))]
    return parse_probe_output(subprocess.run(command, capture_output=True, text=True, check=False).stdout).signs


@pytest.mark.parametrize("text", FILES)
def test_probe_reads_etcd_certificates_without_private_keys(tmp_path, text: str) -> None:
    made = create_authority("of a test")
    pair = made.sign("a", hosts=("a.example", "10.0.0.1"))
    (tmp_path / "server.crt").write_bytes(b"of a\n" + pair.key + pair.cert)
    (tmp_path / "ca.crt").write_bytes(made.pair.cert + made.pair.cert)
    (tmp_path / "manifest.yaml").write_text(text.format(pki=tmp_path))
    found = signs_of(tmp_path / "manifest.yaml")
    assert {path.rpartition("/")[2]: len(each) for path, each in found.pems.items()} == {"server.crt": 1, "ca.crt": 2}
    assert found.absent == (f"{tmp_path}/no.crt",)
    assert "PRIVATE" not in str(found)
    (mine,) = (X509Reader().read(pem) for pem in found.pems[f"{tmp_path}/server.crt"])
    assert mine is not None
    assert (mine.subject, mine.names, mine.authority) == ("CN=a", ("a.example", "10.0.0.1"), False)
    assert 360 < mine.days_left(time.time()) < 366


def test_probe_ignores_etcd_in_other_network_namespace(tmp_path) -> None:
    """Clusters that run as pods on the node have one each, with files that only their containers have."""
    create_authority("of a test").sign("a").write(tmp_path, "mine")
    told = {"host": f"--cert-file={tmp_path}/mine.crt", "pod": "--cert-file=/run/tenant/server.crt"}
    running = {
        net: subprocess.Popen(["sh", "-c", "read -r x", "etcd", word], stdin=subprocess.PIPE)
        for net, word in told.items()
    }
    pids = {net: each.pid for net, each in running.items()}
    stubs = (
        f"pidof() {{ [ $1 != etcd ] || echo {pids['pod']} {pids['host']}; }}\n"
        f"readlink() {{ case $1 in */{pids['pod']}/*) echo pod;; *) echo host;; esac; }}\n"
    )
    try:
        command = ["/bin/sh", "-c", stubs + build_probe_script(Probe(signs=DiagnosticsRequest("etcd.service")))]
        found = parse_probe_output(subprocess.run(command, capture_output=True, text=True, check=False).stdout).signs
    finally:
        for each in running.values():
            each.kill()
    assert (list(found.pems), found.absent) == ([f"{tmp_path}/mine.crt"], ())


def test_probe_reads_all_control_plane_certificates(tmp_path) -> None:
    made, folder = create_authority("of a test"), tmp_path / "manifests"
    folder.mkdir()
    for name in ("etcd-client", "scheduler", "rotated"):
        made.sign(name).write(tmp_path, name)
    (tmp_path / "scheduler.conf").write_bytes(
        format_kubeconfig("https://a:6443", made.pair.cert, made.sign("s"), "s")
    )
    (tmp_path / "controllers.conf").write_text(f"users:\n- user:\n    client-certificate: {tmp_path}/rotated.crt\n")
    (folder / "kube-apiserver.yaml").write_text(f"    - --etcd-certfile={tmp_path}/etcd-client.crt\n")
    (folder / "kube-scheduler.yaml").write_text(f"    - --kubeconfig={tmp_path}/scheduler.conf\n")
    (tmp_path / "kube-controller-manager.yaml.quorate-fenced").write_text(
        f"    - --authentication-kubeconfig={tmp_path}/controllers.conf\n"
    )
    (folder / "etcd.yaml").write_text(f"    - --cert-file={tmp_path}/scheduler.crt\n")
    found = signs_of(folder / "etcd.yaml", str(folder / "kube-apiserver.yaml"))
    names = {path.rpartition("/")[2] for path in found.control_plane}
    assert names == {"etcd-client.crt", "scheduler.conf", "rotated.crt"}
    assert found.pems.keys() == found.control_plane | {f"{tmp_path}/scheduler.crt"}
    assert all(X509Reader().read(pem) for (pem,) in found.pems.values())
    assert "PRIVATE" not in str(found)


def test_invalid_certificate_text_is_ignored() -> None:
    assert X509Reader().read("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n") is None
    assert X509Reader().read("") is None


def test_probe_sends_only_hashes_of_api_server_keys(tmp_path) -> None:
    (tmp_path / "sa.key").write_text("a secret")
    text = (
        f"    - kube-apiserver\n    - --service-account-key-file={tmp_path}/sa.key\n"
        f"    - --encryption-provider-config={tmp_path}/no.yaml\n    - --etcd-servers-overrides=/events#https://x:1\n"
        f"    - --tls-private-key-file={tmp_path}/sa.key\n"
    )
    (tmp_path / "api.yaml").write_text(text)
    found = signs_of(tmp_path / "none.yaml", str(tmp_path / "api.yaml"))
    assert found.overrides == "/events#https://x:1"
    assert found.keys == (
        SecretFile("service-account-key-file", f"{tmp_path}/sa.key", hashlib.sha256(b"a secret").hexdigest()),
        SecretFile("encryption-provider-config", f"{tmp_path}/no.yaml", ""),
    )


def test_addresses_clients_and_log_lines_are_parsed_from_probe_output() -> None:
    found = parse_probe_output(
        "1: lo    inet 127.0.0.1/8 scope host lo\n12: wg0 inet 10.0.0.1 peer 10.0.0.2/32 scope global wg0\n"
        "2: eth0    inet6 fd00::0:2/64 scope global \nus\t10.0.0.9\n"
        "client\t0 0 10.0.0.1:2379 10.0.0.7:40000\nclient\t0 0 [::ffff:10.0.0.1]:2379 [::ffff:10.0.0.7]:40001\n"
        'word\t{"level":"fatal",\t"msg":"x"}\n'
    ).signs
    assert found.addresses == {"127.0.0.1", "10.0.0.1", "fd00::2"}
    assert (found.clients, found.us) == ({"10.0.0.7": 2}, "10.0.0.9")
    assert found.words == ('{"level":"fatal",\t"msg":"x"}',)


def test_probe_dials_ports_from_the_node() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))  # taken, and nobody listens
        there, nobody = (f"127.0.0.1:{each.getsockname()[1]}" for each in (server, bound))
        command = ["/bin/sh", "-c", build_probe_script(Probe(dials=(there, nobody)))]
        output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    assert parse_probe_output(output).dials == {there: "open", nobody: "refused"}


def test_probe_resolves_linked_data_directory(tmp_path) -> None:
    real, link, dangling = tmp_path / "disk" / "etcd", tmp_path / "link", tmp_path / "dangling"
    (real / "member").mkdir(parents=True, mode=0o750)
    link.symlink_to(real)
    dangling.symlink_to(tmp_path / "disk" / "wiped")
    seen = run(Probe(directories=(str(link), str(dangling), str(real))))
    assert seen.directories[str(link)] == seen.directories[str(real)] == DirectoryState(str(real))
    assert seen.directories[str(dangling)] == DirectoryState(str(tmp_path / "disk" / "wiped"))
    assert seen.paths[f"{real}/member"].mode == "750"


def test_probe_distinguishes_mount_point_from_directory() -> None:
    assert [run(Probe(directories=(path,))).directories[path].mounted for path in ("/proc", "/proc/self")] == [
        True,
        False,
    ]


@pytest.mark.parametrize(
    ("mounts", "seen"),
    [
        ("", DirectoryState("/d")),
        (".", DirectoryState("/d", mounted=True)),
        (" member", DirectoryState("/d", member_mounted=True)),
        (". member", DirectoryState("/d", mounted=True, member_mounted=True)),
    ],
)
def test_mount_state_of_data_directory_is_parsed(mounts: str, seen: DirectoryState) -> None:
    assert parse_probe_output(f"directory\t/d\t/d\t{mounts}\n").directories == {"/d": seen}


def test_probe_reports_numeric_owner_without_name() -> None:
    text = "path\t/d\tdirectory\tUNKNOWN:etcd\t2750\t1\t4096\t4711:103\t77\n"
    assert parse_probe_output(text).paths["/d"].owner == "4711:etcd"


def test_probe_lists_kept_data_with_size(tmp_path) -> None:
    live, kept = tmp_path / "etcd", tmp_path / "etcd.before-restore-1"
    for path in (live, kept, live / "member.quorate-restore-1-g1", tmp_path / "etcd.other"):
        path.mkdir()
    (kept / "db").write_bytes(b"x" * 100_000)
    seen = run(Probe(directories=(str(live),))).kept
    assert set(seen) == {str(kept), f"{live}/member.quorate-restore-1-g1"}
    assert seen[str(kept)] >= 100_000


def test_probe_reports_cpus_and_memory() -> None:
    seen = run(Probe(spaces=("/",), crons=True))
    assert seen.cpus == len(os.sched_getaffinity(0))
    assert seen.memory_bytes == os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def test_probe_reports_backup_cron_jobs_without_passwords() -> None:
    text = (
        "habit\t/etc/cron.d/etcd\tfind /b -mtime +7 -delete\n"
        "habit\t/b.sh\tetcdctl --user root:secret snapshot save\n"
        "habit\t/b.sh\tetcdctl --user root:other snapshot save\n"
    )
    assert parse_probe_output(text).habits == (
        ("/etc/cron.d/etcd", "find /b -mtime +7 -delete"),
        ("/b.sh", "etcdctl snapshot save"),
    )
