"""What the tests on the stand-ins for k0s and RKE2 share: helpers, and the tests that both distributions pass."""

import json
from collections.abc import Iterator
from typing import Any, ClassVar
from uuid import uuid4

import pytest

from deploy.lab.distribution import LabDistribution
from deploy.lab.https import Caller
from deploy.lab.lab import READY_S, Lab, wreck
from deploy.lab.ready import api_identity, await_ready
from tests.support.e2e.backup_policy import temporary_backup_policy
from tests.support.e2e.drills import list_failed_checks
from tests.support.e2e.lab_secrets import SECRETS, create_secret, read_secret
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.pods import run_on_all_nodes
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.running_operations import wait_for_result
from tests.support.e2e.undone_restore import slow_command
from tests.support.waiting import wait_until

UNTRIED = ("--override-gate", "untried-distribution", "--reason", "it is a test")
HEALTHY = ("--override-gate", "quorum-healthy")


def list_refusals(quorate: QuorateCli, *options: str) -> list[str]:
    plan = quorate.run("plan", "restore", quorate.cluster, *options, "-o", "json")
    return [gate["id"] for gate in json.loads(plan.stdout)["refusals"]]


def list_processes(lab: Lab) -> list[str]:
    return " ".join(run_on_all_nodes(lab, "sh", "-c", "pidof etcd kube-apiserver; true").values()).split()


def run_operation(quorate: QuorateCli, command: str, *options: str, exit_code: int = 0) -> dict[str, Any]:
    return quorate.json(command, quorate.cluster, *options, "--confirm", quorate.cluster, exit_code=exit_code)


def add_secret(lab: Lab) -> str:
    """Create a Secret that every API server has, and return its name."""
    name = f"secret-{uuid4().hex[:8]}"
    create_secret(lab, name, name)
    assert list_readable(lab, name)
    return name


def list_readable(lab: Lab, *names: str) -> list[str]:
    """List those of the Secrets that every API server can read, as soon as all are ready."""
    await_ready(lab, READY_S)
    return [name for name in names if all(read_secret(lab, node, name) == name for node in lab.nodes)]


def list_swapping_operations(quorate: QuorateCli) -> set[str]:
    """Return the newest restore if it has reached the step `swap`."""
    return {each["operation"] for each in quorate.trail() if each.get("step") == "swap"}


class StandInTests:
    """The operations that both distributions have. The tests of one distribution share its lab."""

    shape: ClassVar[str]
    stand_in: ClassVar[LabDistribution]

    @pytest.fixture(scope="class")
    @classmethod
    def quorate(cls) -> Iterator[QuorateCli]:
        for lab in run_lab(cls.shape[0], shape=cls.shape, control_plane="distribution"):
            yield from run_daemon_with_backup(lab)

    def test_deleted_secret_is_undeleted_through_a_sandbox_on_a_member(self, quorate: QuorateCli) -> None:
        lab, options = quorate.lab, ("--namespace", "default", "--on-member", *UNTRIED)
        secret = add_secret(lab)
        quorate.backup()
        Caller(lab.nodes[0].api_url, api_identity(lab)).call("DELETE", f"{SECRETS}/{secret}")
        done = quorate.run("undelete", quorate.cluster, *options, "--confirm", quorate.cluster)
        assert (done.returncode, list_readable(lab, secret)) == (0, [secret]), done.stdout + done.stderr
        assert "not tested on real installations" in done.stdout

    def test_cancel_during_swap_puts_the_previous_data_back(self, quorate: QuorateCli) -> None:
        lab = quorate.lab
        younger, earlier = add_secret(lab), list_swapping_operations(quorate)
        with quorate.begin_restore(*HEALTHY, *UNTRIED) as waiting:
            with slow_command(quorate, lab.nodes[0], "mv", f"-T {self.stand_in.data_dir} *"):
                wait_until(lambda: bool(list_swapping_operations(quorate) - earlier), 180, poll_s=0.5)
                quorate.json("cancel", *(list_swapping_operations(quorate) - earlier))
            code, result = wait_for_result(waiting)
        assert (code, result["outcome"], list_readable(lab, younger)) == (9, "undone", [younger])
        done = {step["id"] for step in result["steps"] if step["state"] == "done"}
        assert {"swap", "undo-swap", "undo-fence"} <= done

    def test_server_that_does_not_start_is_held_and_rolled_back(self, quorate: QuorateCli) -> None:
        lab, drop_in = quorate.lab, f"/etc/systemd/system/{self.stand_in.unit}.d/failing.conf"
        younger = add_secret(lab)
        lay = f"printf '[Service]\\nExecStartPre=/bin/false\\n' | install -D -m 644 /dev/stdin {drop_in}"
        run_on_node(lab, f"{lay}; systemctl daemon-reload", 2)
        try:
            held = quorate.restore(*HEALTHY, *UNTRIED, exit_code=10)
        finally:
            run_on_node(lab, f"rm {drop_in}; systemctl daemon-reload", 2)
        rolled_back = quorate.json("rollback", held["operation"], exit_code=9)
        assert "ends again and again" in str(held)
        assert (rolled_back["outcome"], list_readable(lab, younger)) == ("undone", [younger])

    def test_stopped_member_is_replayed_after_the_others_were_wiped(self, quorate: QuorateCli) -> None:
        lab = quorate.lab
        younger = add_secret(lab)
        wreck(lab, "quorum-loss")
        assert run_operation(quorate, "freeze", *HEALTHY, *UNTRIED)["outcome"] == "frozen"
        result = quorate.restore("--from-member", lab.nodes[2].name, *UNTRIED)
        assert (result["outcome"], list_readable(lab, younger)) == ("restored", [younger])

    def test_running_member_is_restored_while_the_unit_of_another_is_dead(self, quorate: QuorateCli) -> None:
        lab, read_pids = quorate.lab, "pidof etcd kube-apiserver"
        younger, old_processes = add_secret(lab), run_on_node(lab, read_pids, 2).split()
        wreck(lab, "stop", lab.nodes[2].name)
        assert run_on_node(lab, read_pids, 2).split() == old_processes
        result = quorate.restore("--from-member", lab.nodes[1].name, *HEALTHY, *UNTRIED)
        assert (result["outcome"], list_readable(lab, younger)) == ("restored", [younger])
        assert not set(old_processes) & set(run_on_node(lab, read_pids, 2).split())

    def test_kept_data_of_a_restore_comes_back_from_stopped_servers_and_is_tidied(self, quorate: QuorateCli) -> None:
        lab, list_kept = quorate.lab, f"ls -d {self.stand_in.data_dir}.* 2>/dev/null; true"
        older = add_secret(lab)
        quorate.backup()
        younger = add_secret(lab)
        result = quorate.restore(*HEALTHY, *UNTRIED)
        assert (result["outcome"], list_readable(lab, older, younger)) == ("restored", [older])
        assert run_operation(quorate, "freeze", *HEALTHY, *UNTRIED)["outcome"] == "frozen"
        result = quorate.restore("--from-kept", result["operation"], *UNTRIED)
        assert (result["outcome"], list_readable(lab, younger)) == ("restored", [younger])
        quorate.backup()
        assert run_operation(quorate, "tidy", "--older-than", "1s")["outcome"] == "tidied"
        assert "".join(run_on_all_nodes(lab, "sh", "-c", list_kept).values()) == ""

    def test_passed_drill_opens_the_gate(self, quorate: QuorateCli) -> None:
        quorate.backup()
        assert list_refusals(quorate) == ["quorum-healthy", "untried-distribution"]
        done = quorate.run("drill", "start", "data-loss", quorate.cluster, "--confirm", quorate.cluster, "-o", "json")
        assert done.returncode in {0, 3}, done.stdout + done.stderr
        assert list_failed_checks(json.loads(done.stdout)) == []
        assert list_refusals(quorate) == ["quorum-healthy"]

    def test_moment_has_the_writes_after_the_backup(self, quorate: QuorateCli) -> None:
        lab, name = quorate.lab, quorate.cluster
        with temporary_backup_policy(lab, continuous={"every": "1s"}):
            wait_until(lambda: quorate.run("backup", name).returncode == 0, 120, poll_s=1)  # a scheduled one may run
            wanted = add_secret(lab)
            members = json.loads(quorate.run("inspect", name, "-o", "json").stdout)["members"]
            revision = str(max(each["revision"] for each in members))
            unwanted = add_secret(lab)
            verify = ("snapshots", "verify", name, "--revision", revision)
            wait_until(lambda: quorate.run(*verify).returncode == 0, 120, poll_s=1)
            result = quorate.restore("--revision", revision, *HEALTHY, *UNTRIED)
        assert (result["outcome"], list_readable(lab, wanted, unwanted)) == ("restored", [wanted])
        assert result["served_revision"] > 10**9

    def test_freeze_stops_everything_until_the_thaw(self, quorate: QuorateCli) -> None:
        secret = add_secret(quorate.lab)
        assert run_operation(quorate, "freeze", *HEALTHY, *UNTRIED)["outcome"] == "frozen"
        assert list_processes(quorate.lab) == []
        assert run_operation(quorate, "thaw")["outcome"] == "thawed"
        assert list_readable(quorate.lab, secret) == [secret]

    def test_members_are_maintained(self, quorate: QuorateCli) -> None:
        result = run_operation(quorate, "maintain", "--override-gate", "not-worth-it", *UNTRIED)
        assert result["outcome"] == "maintained"
