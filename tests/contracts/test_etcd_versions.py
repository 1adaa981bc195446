"""What an upgrade assumes about real etcd programs: their flags, the cluster's version, and authentication."""

import contextlib
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.etcd.members import EtcdTarget
from quorate.node.flags.unknown_flags import FLAG_ADDED_IN, FLAG_DROPPED_IN
from quorate.node.programs.etcd_release import build_flag_trial, build_v2_tool_query
from quorate.node.programs.temporary_etcd import CLIENT_PORT, TemporaryEtcd
from tests.support.etcd.etcd_processes import MINORS, make_programs, prepare_etcd, run_etcd
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port

pytestmark = pytest.mark.server


def run(*argv: str) -> str:
    env = {"ETCDCTL_API": "3", "PATH": "/usr/bin:/bin"}
    return subprocess.run(argv, check=True, capture_output=True, text=True, env=env).stdout


@pytest.mark.parametrize(
    ("table", "having", "lacking"), [(FLAG_ADDED_IN, "3.6", "3.5"), (FLAG_DROPPED_IN, "3.5", "3.6")]
)
def test_flags_in_which_3_5_and_3_6_differ_exist_in_only_one_of_them(table, having: str, lacking: str) -> None:
    def knows(minor: str, flag: str) -> bool:
        trial = build_flag_trial(str(make_programs(minor) / "etcd"), ("etcd", f"--{flag}=1"))
        return "not defined" not in run(*trial.argv)

    flags = [flag for flag, version in table.items() if version == (3, 6, 0)]
    assert [flag for flag in flags if knows(lacking, flag) or not knows(having, flag)] == []


@pytest.mark.parametrize("minor", MINORS)
def test_cluster_version_is_told_by_a_client_port_without_http(minor: str, tmp_path: Path) -> None:
    cluster = prepare_etcd(minor, tmp_path, ("a",), tls=False, data=None)
    cluster.first.argv += [f"--listen-client-http-urls=http://127.0.0.1:{find_free_port()}"] * (minor != "3.4")
    try:
        cluster.start()
        with cluster.first.at() as etcd:
            wait_until(lambda: etcd.has_cluster_version(minor))
            assert [each for each in ("3.4", "3.5", "3.6", "3.7") if etcd.has_cluster_version(each)] == [minor]
            assert etcd.look().downgrade_target == ""
    finally:
        cluster.kill()


def test_enabled_downgrade_is_seen_and_holds_the_cluster_until_it_is_cancelled(tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path) as cluster, cluster.first.at() as etcd:
        wait_until(lambda: etcd.has_cluster_version("3.6"))
        etcd.enable_downgrade("3.5")
        wait_until(lambda: etcd.has_cluster_version("3.5"))
        assert (etcd.look().downgrade_target, etcd.has_cluster_version("3.6")) == ("3.5.0", False)
        etcd.cancel_downgrade()
        wait_until(lambda: etcd.has_cluster_version("3.6"))
        assert etcd.look().downgrade_target == ""


def test_3_4_tells_a_client_with_a_certificate_whether_authentication_is_enabled(tmp_path: Path) -> None:
    with run_etcd("3.4", tmp_path, tls=True) as cluster, cluster.first.at() as etcd:
        files = {"cacert": "ca.crt", "cert": "client.crt", "key": "client.key"}
        etcdctl = (
            str(make_programs("3.4") / "etcdctl"),
            f"--endpoints={cluster.first.target.url}",
            *(f"--{flag}={tmp_path / name}" for flag, name in files.items()),
        )
        assert not etcd.auth_enabled()
        run(*etcdctl, "user", "add", "root:secret")
        run(*etcdctl, "auth", "enable")
        assert etcd.auth_enabled()


@pytest.mark.parametrize(("minor", "has_check"), [("3.4", False), ("3.5", True), ("3.6", False)])
def test_only_etcdutl_of_3_5_looks_for_v2_keys(minor: str, has_check: bool) -> None:
    assert bool(run(*build_v2_tool_query(str(make_programs(minor) / "etcdutl")).argv)) == has_check


def list_listening_ports(pid: int) -> list[int]:
    sockets = set()
    for path in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            sockets.add(str(path.readlink()))
    rows = (
        line.split() for table in Path(f"/proc/{pid}/net").glob("tcp*") for line in table.read_text().splitlines()
    )
    return [int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets]


@pytest.mark.parametrize("minor", MINORS)
def test_temporary_etcd_has_only_one_port_and_demands_a_certificate_there(minor: str, tmp_path: Path) -> None:
    with run_etcd(minor, tmp_path, tls=True) as cluster, cluster.first.at() as etcd:
        revision = etcd.put("/registry/secrets/a", b"secret")
        etcd.put("/later", b"")  # a killed member may not know that its last entry is committed
    member, port = cluster.first, find_free_port()
    tls = tuple(word for word in member.argv if word.startswith(("--client-cert", "--trusted", "--cert", "--key")))
    temporary = TemporaryEtcd("etcd.service", member.argv[0], "a", "", str(tmp_path / "a"), tls=tls)
    copy = (tmp_path / "a").rename(temporary.copy("op"))
    member.argv = [word.replace(f":{CLIENT_PORT}", f":{port}") for word in temporary.argv("op")]
    member.target = replace(member.target, url=f"https://127.0.0.1:{port}")
    try:
        with contextlib.chdir(copy):
            cluster.start()
        assert member.process
        assert list_listening_ports(member.process.pid) == [port]
        assert [path.parent for path in tmp_path.rglob("*") if path.is_socket()] == [copy]
        with member.at() as etcd:
            assert etcd.linearizable_revision() >= revision
        assert not replace(member, target=EtcdTarget("a", member.target.url, member.target.ca)).serves()
    finally:
        cluster.kill()
