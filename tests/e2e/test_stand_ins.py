"""k0s and RKE2 on the lab's stand-ins: real etcd and API servers, which outlive the unit that has started them."""

import json
from collections.abc import Iterator

import pytest

from deploy.lab import k0s as k0s_files
from deploy.lab import rke2 as rke2_files
from deploy.lab.https import Caller
from deploy.lab.lab import READY_S, Lab
from deploy.lab.ready import api_identity, await_ready
from tests.support.e2e.k3s_lab import K3S_MARKS, create_secret, read_secret
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.pods import run_on_all_nodes
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node

pytestmark = K3S_MARKS
UNTRIED = ("--override-gate", "untried-distribution", "--reason", "it is a test")
HEALTHY = ("--override-gate", "quorum-healthy")
MEMBER_OBJECTS = "/apis/etcd.k0sproject.io/v1beta1/etcdmembers"


def run_stand_in(shape: str) -> Iterator[QuorateCli]:
    for lab in run_lab(shape[0], shape=shape, control_plane="distribution"):
        yield from run_daemon(lab)


def list_refusals(quorate: QuorateCli, *options: str) -> list[str]:
    plan = quorate.run("plan", "restore", quorate.cluster, *options, "-o", "json")
    return [gate["id"] for gate in json.loads(plan.stdout)["refusals"]]


def list_processes(lab: Lab) -> list[str]:
    return " ".join(run_on_all_nodes(lab, "sh", "-c", "pidof etcd kube-apiserver; true").values()).split()


def change(quorate: QuorateCli, command: str, *options: str) -> str:
    """Run an operation, and return its outcome."""
    return str(quorate.json(command, quorate.cluster, *options, "--confirm", quorate.cluster)["outcome"])


def check_restore(quorate: QuorateCli, unit: str) -> None:
    """Restore while the unit of one node is down, and its etcd and API server are not."""
    lab = quorate.lab
    create_secret(lab, "older", "older")
    quorate.backup()
    create_secret(lab, "younger", "younger")
    assert list_refusals(quorate, *HEALTHY, "--reason", "it is a test") == ["untried-distribution"]
    old_processes = run_on_node(lab, "pidof etcd kube-apiserver", 2).split()
    run_on_node(lab, f"systemctl kill --kill-who=main --signal=SIGKILL {unit}; systemctl stop {unit}", 2)
    assert run_on_node(lab, "pidof etcd kube-apiserver", 2).split() == old_processes
    result = quorate.restore(*HEALTHY, *UNTRIED)
    assert (result["outcome"], result["served_revision"] > 10**9) == ("restored", True)
    for node in lab.nodes:
        assert (read_secret(lab, node, "older"), read_secret(lab, node, "younger")) == ("older", None)
    assert not set(old_processes) & set(run_on_node(lab, "pidof etcd kube-apiserver", 2).split())


def check_freeze_and_thaw(quorate: QuorateCli) -> None:
    assert change(quorate, "freeze", *HEALTHY, *UNTRIED) == "frozen"
    assert list_processes(quorate.lab) == []
    assert change(quorate, "thaw") == "thawed"
    await_ready(quorate.lab, READY_S)


def check_maintenance(quorate: QuorateCli) -> None:
    assert change(quorate, "maintain", "--override-gate", "not-worth-it", *UNTRIED) == "maintained"


def check_drill_opens_gate(quorate: QuorateCli) -> None:
    result = quorate.run("drill", "start", "data-loss", quorate.cluster, "--confirm", quorate.cluster)
    assert result.returncode in {0, 3}, result.stdout + result.stderr
    assert list_refusals(quorate) == ["quorum-healthy"]


class TestK0s:
    """The tests share one lab, and the drill comes last: it opens the gate."""

    @pytest.fixture(scope="class")
    def quorate(self) -> Iterator[QuorateCli]:
        yield from run_stand_in("k0s")

    def test_restore_ends_the_children_of_a_killed_controller(self, quorate: QuorateCli) -> None:
        check_restore(quorate, k0s_files.UNIT)

    def test_first_controller_is_replaced_without_its_data(self, quorate: QuorateCli) -> None:
        lab = quorate.lab
        create_secret(lab, "kept", "kept")
        run_on_node(lab, f"systemctl stop {k0s_files.UNIT}; rm -r {k0s_files.DATA_DIR}")
        assert change(quorate, "replace-member", lab.nodes[0].name, *UNTRIED) == "replaced"
        await_ready(lab, READY_S)
        assert read_secret(lab, lab.nodes[0], "kept") == "kept"

    def test_freeze_stops_everything_until_the_thaw(self, quorate: QuorateCli) -> None:
        check_freeze_and_thaw(quorate)

    def test_members_are_maintained(self, quorate: QuorateCli) -> None:
        check_maintenance(quorate)

    def test_backup_in_which_a_member_leaves_is_refused(self, quorate: QuorateCli) -> None:
        lab = quorate.lab
        api, path = Caller(lab.nodes[0].api_url, api_identity(lab)), f"{MEMBER_OBJECTS}/{lab.nodes[1].name}"
        api.call("PUT", path, api.call("GET", path) | {"spec": {"leave": True}})
        quorate.backup()
        api.call("PUT", path, api.call("GET", path) | {"spec": {"leave": False}})
        assert list_refusals(quorate, *HEALTHY, *UNTRIED) == ["member-leaves"]

    def test_passed_drill_opens_the_gate(self, quorate: QuorateCli) -> None:
        check_drill_opens_gate(quorate)


class TestRke2:
    """The tests share one lab, and the drill comes last: it opens the gate."""

    @pytest.fixture(scope="class")
    def quorate(self) -> Iterator[QuorateCli]:
        yield from run_stand_in("rke2")

    def test_restore_ends_pods_that_outlive_the_unit(self, quorate: QuorateCli) -> None:
        lab, read_name = quorate.lab, f"cat {rke2_files.DATA_DIR}/name"
        name = run_on_node(lab, read_name)
        check_restore(quorate, rke2_files.UNIT)
        assert run_on_node(lab, read_name) == name
        assert run_on_node(lab, f"stat -c %U {rke2_files.DATA_DIR}/member") == "etcd"
        assert "Static pod cleanup in progress: kube-scheduler" in run_on_node(
            lab, f"journalctl -u {rke2_files.UNIT}"
        )
        assert (
            run_on_node(lab, f"ls {rke2_files.ROOT} {rke2_files.ROOT}/agent | grep -E 'quorate|force' || true") == ""
        )

    def test_freeze_stops_everything_until_the_thaw(self, quorate: QuorateCli) -> None:
        check_freeze_and_thaw(quorate)

    def test_members_are_maintained(self, quorate: QuorateCli) -> None:
        check_maintenance(quorate)

    def test_passed_drill_opens_the_gate(self, quorate: QuorateCli) -> None:
        check_drill_opens_gate(quorate)
