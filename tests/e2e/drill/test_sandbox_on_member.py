"""The node of a follower serves as the sandbox, and the cluster goes on as before."""

import json
import os
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from deploy.lab.add_ons import KMS_SOCKET, run_kms_plugin
from deploy.lab.cgroups import enable_cgroups
from deploy.lab.lab import Node
from tests.support.cli.fast_command import QUORATE, run_quorate
from tests.support.e2e.api_servers import ENCRYPTION_FILE, UNIT_FILE, restart_api_servers, run_on_all_nodes
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.member_sandbox import list_sandbox_leftovers
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import edit_cluster, on_node
from tests.support.e2e.shop_namespace import KUBECTL, kubectl
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
READ_MEMORY_LIMIT = "cd /sys/fs/cgroup; cat quorate_*/memory.max memory/quorate_*/memory.limit_in_bytes 2>&- || true"
READ_WRITE_LIMIT = "cd /sys/fs/cgroup; cat quorate_*/io.max blkio/quorate_*/*.write_bps_device 2>&- || true"
KMS_CONFIGURATION = f"""
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers: [{{kms: {{apiVersion: v2, name: lab, endpoint: "unix://{KMS_SOCKET}"}}}}, {{identity: {{}}}}]
"""
AFTER_A_CRASH = {
    "silence": "touch -d '-10 minutes' /var/lib/quorate/sandbox/data/*/alive",
    "boot": "systemd-tmpfiles --remove --boot /etc/tmpfiles.d/quorate-sandbox.conf",
}
SLOW_DISK = "strace -f -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_exit=300000 -p $(pidof etcd)"


@pytest.fixture(scope="module", params=["systemd", pytest.param("static-pods", marks=pytest.mark.kubeadm)])
def quorate(request: pytest.FixtureRequest) -> Iterator[QuorateCli]:
    for lab in run_lab(f"sb{request.param[1]}", control_plane=request.param):
        for cli in run_daemon(lab):
            kubectl(cli, "create", "namespace", "shop")
            kubectl(cli, "create", "secret", "generic", "db", "-n", "shop", "--from-literal=password=xyzzy")
            cli.backup()
            yield cli


def read_etcd_pids(quorate: QuorateCli) -> list[str]:
    return [on_node(quorate, node, "pidof etcd kube-apiserver") for node in quorate.lab.nodes]


def follow_advice(quorate: QuorateCli, *words: str, exit_code: int) -> dict[str, Any]:
    """Run a command that is refused, and then the one that it advises, word for word."""
    advice = quorate.json(*words, exit_code=exit_code)["error"]["next"]
    done = run_quorate(*shlex.split(advice, comments=True)[1:], timeout_s=420)
    assert done.returncode == 0, done.stdout + done.stderr
    return dict(json.loads(done.stdout))


@contextmanager
def browse_until_released(quorate: QuorateCli, folder: Path) -> Iterator[tuple[subprocess.Popen[str], Node]]:
    """Keep a session open until the file `release` exists, and yield the command and the node of its sandbox."""
    script = f"touch {folder}/open; until [ -e {folder}/release ]; do sleep 0.2; done; {KUBECTL} get ns shop"
    words = ("snapshots", "browse", f"{quorate.cluster}/latest", "--on-member", "--", "sh", "-c", script)
    argv = (str(QUORATE), "--config", str(quorate.config), *words)
    with subprocess.Popen(argv, stderr=subprocess.PIPE, text=True, start_new_session=True) as command:
        try:
            wait_until(lambda: (folder / "open").exists() or command.poll() is not None, 300)
            assert command.poll() is None, command.communicate()[1]
            (node,) = (each for each in quorate.lab.nodes if on_node(quorate, each, "pidof sandbox-etcd || true"))
            yield command, node
        finally:
            (folder / "release").touch()


def test_backup_is_proved_on_a_follower_without_a_sandbox_in_the_inventory(quorate: QuorateCli) -> None:
    pids = read_etcd_pids(quorate)
    result = follow_advice(quorate, "snapshots", "verify", quorate.cluster, "--restore", exit_code=2)
    assert (result["outcome"], result["unserved"], result["notes"]) == ("proved", "", [])
    assert result["facts"]["keys"] == "its node's"
    assert (list_sandbox_leftovers(quorate), read_etcd_pids(quorate)) == ([], pids)


def test_drill_uses_a_follower_as_its_sandbox(quorate: QuorateCli) -> None:
    """This is the drill of the README, with a check that reads the restored API."""
    with edit_cluster(quorate) as cluster:
        cluster["drills"] = {
            "checks": {"shop": {"command": [str(KUBECTL), "-n", "shop", "get", "secret", "db"]}},
            "scenarios": {"restore-sandbox": {"checks": ["shop"]}},
        }
    quorate.json("reload")
    result = follow_advice(quorate, "drill", "start", "restore-sandbox", quorate.cluster, exit_code=4)
    assert (result["outcome"], list_sandbox_leftovers(quorate)) == ("passed", [])
    assert [each["passed"] for each in result["checks"] if each["id"].endswith("shop")] == [True]
    assert result["operation"] in quorate.run("report", "latest", "-f", "md").stdout


def test_sandbox_keeps_its_limits_and_is_not_taken_for_the_member(quorate: QuorateCli, tmp_path: Path) -> None:
    pids = read_etcd_pids(quorate)
    enable_cgroups(quorate.lab)
    with browse_until_released(quorate, tmp_path) as (command, node):
        assert read_etcd_pids(quorate) == pids
        for program in ("sandbox-etcd", "sandbox-kube-apiserver"):
            assert "quorate_sandbox.slice" in on_node(quorate, node, f"cat /proc/$(pidof {program})/cgroup")
            assert "eth0" not in on_node(quorate, node, f"cat /proc/$(pidof {program})/net/dev")
        limits = on_node(quorate, node, "systemctl show -p MemoryMax -p CPUQuotaPerSecUSec quorate_sandbox.slice")
        assert "infinity" not in limits
        assert 2**30 < int(on_node(quorate, node, READ_MEMORY_LIMIT)) < 2**31
        assert str(50 * 2**20) in on_node(quorate, node, READ_WRITE_LIMIT)
        # With cgroup v1, the limit on writes does not pass to the cgroups below the slice.
        cgroups = on_node(quorate, node, "cat /proc/$(pidof sandbox-etcd)/cgroup").splitlines()
        assert all(each.endswith("/quorate_sandbox.slice") for each in cgroups if ":blkio:" in each), cgroups
        assert "sandbox-" not in quorate.run("inspect", quorate.cluster, "-o", "json").stdout
        quorate.backup()
        (tmp_path / "release").touch()
        assert command.wait(300) == 0, command.communicate()[1]
    assert list_sandbox_leftovers(quorate) == []


def test_sandbox_is_ended_when_the_disk_of_etcd_gets_slow(quorate: QuorateCli, tmp_path: Path) -> None:
    with browse_until_released(quorate, tmp_path) as (command, node):
        on_node(quorate, node, f"systemd-run --collect --unit=slow-disk {SLOW_DISK}")
        try:
            wait_until(
                lambda: not on_node(quorate, node, "pidof sandbox-etcd sandbox-kube-apiserver || true"), 180, 1
            )
        finally:
            on_node(quorate, node, "systemctl stop slow-disk")
        (tmp_path / "release").touch()
        errors = command.communicate(timeout=300)[1]
    assert (command.returncode, "ended to protect the cluster: a write to disk" in errors) == (4, True), errors
    assert list_sandbox_leftovers(quorate) == []


@pytest.mark.parametrize("event", AFTER_A_CRASH)
def test_node_removes_the_sandbox_of_a_killed_command(quorate: QuorateCli, tmp_path: Path, event: str) -> None:
    with browse_until_released(quorate, tmp_path) as (command, node):
        os.killpg(command.pid, signal.SIGKILL)
        on_node(quorate, node, AFTER_A_CRASH[event])
        wait_until(lambda: not list_sandbox_leftovers(quorate), 60, 1)


def test_namespace_is_extracted_with_sandbox_member_in_the_inventory(quorate: QuorateCli, tmp_path: Path) -> None:
    with edit_cluster(quorate) as cluster:
        cluster["sandbox"] = {"on_member": True, "memory_mib": 2**30}
    words = ("snapshots", "extract", f"{quorate.cluster}/latest", "--namespace", "shop", "--to", str(tmp_path / "a"))
    assert "member-memory" in quorate.json(*words, exit_code=4)["error"]["message"]
    with edit_cluster(quorate) as cluster:
        cluster["sandbox"] = "member"
    assert quorate.json(*words)["secrets"] == ["db"]
    assert list_sandbox_leftovers(quorate) == []


def test_moment_of_the_change_log_is_browsed_and_proved(quorate: QuorateCli) -> None:
    with edit_cluster(quorate) as cluster:
        cluster["backup"]["continuous"] = "on"
    quorate.reload()
    quorate.backup()
    revision = kubectl(quorate, "create", "configmap", "brief", "-n", "shop", "-o", "jsonpath={..resourceVersion}")
    kubectl(quorate, "delete", "configmap", "brief", "-n", "shop")
    moment = (quorate.cluster, "--revision", revision)
    wait_until(lambda: quorate.run("snapshots", "verify", *moment).returncode == 0, 120, 2)
    listing = quorate.run(
        "snapshots", "browse", *moment, "--on-member", "--", str(KUBECTL), "get", "cm", "-n", "shop"
    )
    assert "brief" in listing.stdout, listing.stderr
    proof = quorate.json("snapshots", "verify", *moment, "--restore", "--on-member")
    assert (proof["outcome"], proof["facts"]["moment"]) == ("proved", revision)
    assert list_sandbox_leftovers(quorate) == []


@pytest.mark.parametrize("quorate", ["systemd"], indirect=True)  # the flag is added to a unit
def test_secret_of_a_kms_is_read_with_the_plugin_and_named_as_unread_without_it(
    quorate: QuorateCli, tmp_path: Path
) -> None:
    words = ("snapshots", "extract", f"{quorate.cluster}/latest", "--namespace", "shop", "--on-member", "--to")
    with run_kms_plugin(quorate.lab, print):
        run_on_all_nodes(quorate, f"echo '{KMS_CONFIGURATION}' >{ENCRYPTION_FILE}")
        flags = f"--encryption-provider-config={ENCRYPTION_FILE}"
        run_on_all_nodes(quorate, f"sed -i 's|--allow-privileged=true|& {flags}|' {UNIT_FILE}")
        restart_api_servers(quorate)
        kubectl(quorate, "create", "secret", "generic", "sealed", "-n", "shop", "--from-literal=password=plugh")
        quorate.backup()
        assert quorate.json(*words, str(tmp_path / "with"))["secrets"] == ["db", "sealed"]
    result = quorate.json(*words, str(tmp_path / "without"), exit_code=3)
    assert (result["secrets"], "Secret" in result["findings"][0]) == ([], True)
    assert list_sandbox_leftovers(quorate) == []
