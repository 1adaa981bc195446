"""A new member's flags and files, tried on a real etcd before the old member is removed."""

import base64
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from deploy.lab.process import poll_until
from quorate.inventory.machines import Member
from quorate.node.data.data_directory import DataDir
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.facts.effective_flags import parse_config_file
from quorate.node.join.member_join import JoiningEtcd, MemberJoin, MemberJoinTrial, list_join_flags
from quorate.node.programs.temporary_etcd import CLIENT_PORT, ENV_PROGRAM, PEER_PORT
from quorate.remote.command import Command
from tests.support.etcd.etcd_processes import (
    MINORS,
    EtcdCluster,
    make_programs,
    prepare_etcd,
    run_etcd,
    write_certificates,
)
from worker.runtime.temporal_server import find_free_port

pytestmark = pytest.mark.slow

READY = "ready to serve client requests"
SETTINGS = """
data-dir: /var/lib/etcd
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]
client-transport-security:
  {cert-file: FOLDER/server.crt, key-file: FOLDER/server.key, trusted-ca-file: FOLDER/ca.crt, client-cert-auth: true}
"""


def trial(cluster: EtcdCluster, folder: Path, **changes: str) -> MemberJoinTrial:
    """Of a third member."""
    folder.mkdir(exist_ok=True)
    write_certificates(folder)
    text = SETTINGS.replace("FOLDER", str(folder))
    told = {**(parse_config_file(base64.b64encode(text.encode()).decode()) or {}), **changes}
    urls = {each.name: (each.argv[each.argv.index("--listen-peer-urls") + 1],) for each in cluster.members}
    member = Member(name="c", host="c", peer_urls=("http://127.0.0.1:1",), client_urls=("https://127.0.0.1:2",))
    joiner = JoiningEtcd(
        "etcd.service", str(make_programs(cluster.minor) / "etcd"), "", tuple(list_join_flags(member, told, urls))
    )
    return MemberJoin(
        joiner, "op", DataDir(f"{folder}/data", "op", str(folder)), DirectoryOwnership("root:root"), None, 1
    ).trial


def run_of(made: MemberJoinTrial, acts: tuple[Command, ...]) -> list[str]:
    """What systemd would run, on ports that are free here."""
    ports = {str(CLIENT_PORT): str(find_free_port()), str(PEER_PORT): str(find_free_port())}
    argv = acts[1].argv
    words = (*argv[: argv.index("systemd-run")], *argv[argv.index(ENV_PROGRAM) :])
    shutil.rmtree(made.directory, ignore_errors=True)
    Path(made.directory).mkdir(0o700, parents=True)
    return [on_free(word, ports) for word in words]


def serves(made: MemberJoinTrial) -> bool:
    """Whether it says so, and still runs a second later."""
    log = Path(made.directory).with_suffix(".log")
    with log.open("wb") as said, subprocess.Popen(run_of(made, made.serve()), stdout=said, stderr=said) as process:
        try:
            assert poll_until(lambda: process.poll() is not None or READY in log.read_text(), 30)
            time.sleep(1)
            return process.poll() is None
        finally:
            process.kill()


def asks(made: MemberJoinTrial) -> subprocess.CompletedProcess[str]:
    return subprocess.run(run_of(made, made.ask()), capture_output=True, text=True, check=False, timeout=60)


def on_free(word: str, ports: dict[str, str]) -> str:
    for fixed, free in ports.items():
        word = word.replace(f":{fixed}", f":{free}")
    return word


@pytest.mark.parametrize("minor", MINORS)
def test_joining_trial_passes_for_valid_member_settings(minor: str, tmp_path: Path) -> None:
    with run_etcd(minor, tmp_path, ("a", "b")) as cluster:
        made = trial(cluster, tmp_path / "c", **{"log-outputs": f"{tmp_path}/etcd.log"})
        assert serves(made)
        assert asks(made).returncode == 0
        with cluster.first.at() as etcd:
            assert len(etcd.look().members) == 2  # and it has not joined
    assert "cluster info" in asks(made).stdout  # the others are away


@pytest.mark.parametrize(
    "changes",
    [{"cipher-suites": "['TLS_A']"}, {"client-transport-security.key-file": "/none"}, {"election-timeout": "1"}],
)
def test_joining_trial_fails_for_settings_that_prevent_serving(changes: dict[str, str], tmp_path: Path) -> None:
    assert not serves(
        trial(prepare_etcd("3.6", tmp_path, ("a", "b"), tls=False, data=None), tmp_path / "c", **changes)
    )
