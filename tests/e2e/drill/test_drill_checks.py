"""A user's own checks judge drills on real nodes, a sandbox serves the newest moment, and a machine is rebooted."""

import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from deploy.lab.binaries import ETCD
from deploy.lab.lab import node_exec
from deploy.lab.wreck import get_container
from tests.support.e2e.backup_policy import find_stored_objects
from tests.support.e2e.drills import (
    SHORT_SCENARIO,
    list_failed_checks,
    list_volume_in_fstab,
    read_all_traces,
    start_drill,
)
from tests.support.e2e.etcd_keys import etcdctl_argv
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
REBOOTS = {"allowed": True, "extra_faults": ["reboot"]}


@pytest.fixture(scope="module")
def quorate():
    for lab in run_lab("c", members=3, etcd="3.6", control_plane="none", sandbox=True):
        list_volume_in_fstab(lab)
        yield from run_daemon_with_backup(lab)


def write_scenario(folder: Path, kind: str, at: str, *edits: tuple[str, str]) -> str:
    text = SHORT_SCENARIO.replace("KIND", kind).replace("AT", at)
    for old, new in edits:
        text = text.replace(old, new)
    (folder / "short.yaml").write_text(text)
    return str(folder / "short.yaml")


def run_on(quorate, name, script):
    code, output = node_exec(quorate.lab, name, ["sh", "-ec", script])
    assert code == 0, output
    return output.strip()


def build_port_check(quorate):
    """An application that knows only the first member."""
    return {"command": ["bash", "-c", f"exec 3<>/dev/tcp/{quorate.lab.nodes[0].address}/2379"], "every": "0.2s"}


def test_check_finds_an_outage_that_the_probe_does_not_see(quorate, tmp_path):
    scenario = write_scenario(tmp_path, "stop", quorate.lab.nodes[0].name)
    checks = {"shop": build_port_check(quorate), "idle": {"command": ["true"]}}
    added = {"short": {"checks": [{"check": "shop", "at_most": "2s"}, "idle"]}}
    with temporary_cluster_fields(quorate, drills={"allowed": True, "checks": checks, "scenarios": added}):
        result = quorate.json("drill", "start", scenario, quorate.cluster, exit_code=10)
    assert [each.partition(": the")[0] for each in list_failed_checks(result)] == ["stage 1: shop"]
    (gap,), (fault,) = result["watched"]["gaps"], result["resources"]
    assert fault["made"] - 0.5 < gap["since"] < gap["until"] - 4 < fault["destroyed"]
    assert result["outage_s"] < gap["until"] - gap["since"]
    assert quorate.run("report", result["operation"], "-o", str(tmp_path / "drill.xml")).returncode == 0
    cases = ET.parse(tmp_path / "drill.xml").iter("testcase")
    assert [each.get("name") for each in cases if each.find("failure") is not None] == ["outcome", "stage 1: shop"]
    assert quorate.run("report", "verify", str(tmp_path / "drill.xml")).returncode == 0


def test_check_stops_a_drill_long_before_its_hold_is_over(quorate, tmp_path):
    edits = (("hold: 4s", "hold: 3m"), ("writes_fail: 20s", "checks: [shop]"))
    scenario, before = write_scenario(tmp_path, "stop", quorate.lab.nodes[0].name, *edits), read_all_traces(quorate)
    with temporary_cluster_fields(quorate, drills={"allowed": True, "checks": {"shop": build_port_check(quorate)}}):
        result = quorate.json("drill", "start", scenario, quorate.cluster, exit_code=9)
    assert result["findings"][0].startswith("stopped early: the check shop has failed")
    assert (result["duration_s"] < 120, result["watched"]["gaps"][0]["until"] is not None) == (True, True)
    assert read_all_traces(quorate) == before


def test_probe_and_checks_go_on_after_the_daemon_was_stopped_in_order(quorate, tmp_path):
    scenario = write_scenario(tmp_path, "stop", quorate.lab.nodes[0].name, ("hold: 4s", "hold: 40s"))
    added = {"short": {"checks": [{"check": "shop", "at_most": "10m"}]}}
    drills = {"allowed": True, "checks": {"shop": build_port_check(quorate)}, "scenarios": added}
    with temporary_cluster_fields(quorate, drills=drills), ThreadPoolExecutor() as threads:
        drill = threads.submit(quorate.run, "drill", "start", scenario, quorate.cluster, "-o", "json", timeout_s=300)
        is_active = ["systemctl", "-q", "is-active", "etcd"]
        wait_until(
            lambda: drill.done() or node_exec(quorate.lab, quorate.lab.nodes[0], is_active)[0] != 0, poll_s=0.2
        )
        daemon = quorate.pid("daemon")
        os.kill(daemon, signal.SIGTERM)
        wait_until(lambda: not Path(f"/proc/{daemon}/fd/0").exists(), poll_s=0.2)
        quorate.up()
        result = json.loads(drill.result().stdout)
    for log in (result["probed"], result["watched"]):
        assert (len(log["unwatched"]), log["ended"] > result["resources"][0]["destroyed"]) == (1, True)


def test_sandbox_serves_the_newest_moment_to_a_check_and_a_damaged_log_fails_the_drill(quorate):
    etcdctl = ETCD["3.6"].path("etcdctl")
    script = '! $0 put /shop/order lost 2>/dev/null && test "$($0 get /shop/order --print-value-only)" = paid'
    check = {"command": ["sh", "-c", script, str(etcdctl)], "report_output": True}
    drills = {"checks": {"orders": check}, "scenarios": {"restore-sandbox": {"checks": ["orders"]}}}
    with temporary_cluster_fields(quorate, drills=drills, backup={"continuous": "on"}):
        wait_until(lambda: quorate.run("changes", quorate.cluster).returncode == 0, poll_s=1)
        quorate.backup()
        result = quorate.json("drill", "start", "restore-sandbox", quorate.cluster, exit_code=10)
        assert list_failed_checks(result) == ["stage 1: orders: exit code 1"]
        answer = node_exec(
            quorate.lab, quorate.lab.nodes[0].name, etcdctl_argv("put", "/shop/order", "paid", "-w=json")
        )
        revision = json.loads(answer[1])["header"]["revision"]
        wait_until(
            lambda: quorate.run("plan", "restore", quorate.cluster, "--revision", str(revision)).returncode != 2,
            poll_s=1,
        )
        result = quorate.json("drill", "start", "restore-sandbox", quorate.cluster)
        assert (result["moment"]["revision"], list_failed_checks(result), result["outage_s"]) == (revision, [], None)
        assert result["lost"]["most_s"] < 15
        for path in find_stored_objects(quorate.lab, "*.seg"):
            path.write_bytes(b"x" * path.stat().st_size)
        result = quorate.json("drill", "start", "restore-sandbox", quorate.cluster, exit_code=10)
        assert [each["id"] for each in result["checks"] if each["passed"] is False] == ["stage 1: moment-served"]
        assert result["moment"] is None


def test_machine_is_rebooted_once_also_if_the_daemon_dies(quorate, tmp_path):
    node, before = quorate.lab.nodes[1], read_all_traces(quorate)
    command = ("drill", "start", write_scenario(tmp_path, "reboot", node.name), quorate.cluster, "-o", "json")
    with temporary_cluster_fields(quorate, drills=REBOOTS), ThreadPoolExecutor() as threads:
        drill = threads.submit(quorate.run, *command, timeout_s=200)
        wait_until(lambda: drill.done() or get_container(quorate.lab, node).status == "exited", poll_s=0.2)
        quorate.kill("daemon")
        get_container(quorate.lab, node).start()  # a reboot ends a container, so a second one would fail the drill
        quorate.up()
        done = drill.result()
    checks = {each["id"]: each["passed"] for each in json.loads(done.stdout)["checks"] or ()}
    assert (checks.get("stage 1: rebooted"), checks.get("after stage 1: every-member")) == (True, True), done.stdout
    assert read_all_traces(quorate) == before


@pytest.mark.parametrize(
    ("victim", "fault", "remedy", "reason"),
    [
        (0, "systemctl disable etcd", "systemctl enable etcd", "etcd.service is not enabled"),
        (
            0,
            "mount --bind /var/lib/etcd /var/lib/etcd",
            "umount -l /var/lib/etcd",
            "neither /etc/fstab nor an enabled",
        ),
        (1, "systemctl stop etcd", "systemctl start etcd", "the quorum needs it"),
    ],
    ids=["not enabled", "not in fstab", "quorum"],
)
def test_reboot_is_refused_if_it_would_do_harm(quorate, tmp_path, victim, fault, remedy, reason):
    first, scenario = quorate.lab.nodes[0].name, write_scenario(tmp_path, "reboot", quorate.lab.nodes[victim].name)
    run_on(quorate, first, fault)
    try:
        with temporary_cluster_fields(quorate, drills=REBOOTS):
            result = quorate.json("drill", "start", scenario, quorate.cluster, exit_code=4)
    finally:
        run_on(quorate, first, remedy)
    assert (reason in result["error"]["message"], result["error"]["message"].count(";")) == (True, 1)


def test_fault_ends_at_boot_if_its_time_has_passed_while_the_machine_was_off(quorate, tmp_path):
    node = quorate.lab.nodes[2]
    scenario = write_scenario(
        tmp_path, "wipe", node.name, ("hold: 4s", "hold: 20s"), ("recover: 60s", "recover: 20s")
    )
    is_wiped = ["sh", "-c", "test -d /var/lib/etcd/default.drill-*[0-9A-Z] -a ! -e /var/lib/etcd/default"]
    with start_drill(quorate, scenario, quorate.cluster) as waiting:
        wait_until(lambda: node_exec(quorate.lab, node, is_wiped)[0] == 0, poll_s=0.2)
        ends_at = time.time() + 70
        quorate.kill("daemon")
        get_container(quorate.lab, node).kill()
        wait_until(lambda: time.time() > ends_at, poll_s=1)
        get_container(quorate.lab, node).start()
        # A timer that counted anew would need 70 s.
        wait_until(lambda: node_exec(quorate.lab, node, ["systemctl", "-q", "is-active", "etcd"])[0] == 0, 50, 0.5)
        quorate.up()
        waiting.communicate(timeout=200)
    assert [line for lines in read_all_traces(quorate).values() for line in lines if "drill" in line] == []
