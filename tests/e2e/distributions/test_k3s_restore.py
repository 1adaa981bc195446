"""Restore, freeze, thaw and tidy on real K3s. The pods keep their processes through all of it."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from uuid import uuid4

from deploy.lab.k3s import list_pod_processes
from deploy.lab.k3s_files import DATA_DIR
from deploy.lab.lab import READY_S, Lab, wreck
from deploy.lab.ready import await_ready, has_ssh_banner
from tests.support.e2e.backup_policy import temporary_backup_policy
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.k3s_lab import HEALTHY, K3S_MARKS
from tests.support.e2e.lab_secrets import create_secret, read_secret
from tests.support.e2e.pods import run_on_all_nodes
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.replaced_member import replace_member
from tests.support.e2e.running_operations import wait_for_result
from tests.support.e2e.undone_restore import slow_command
from tests.support.waiting import wait_until

pytestmark = K3S_MARKS
TRACES = (
    "ls -d /var/lib/quorate/fence/* /var/lib/quorate/*/claim /var/lib/quorate/*/*/etcd* "
    "/etc/systemd/system/k3s.service.d/*quorate* 2>/dev/null; nft list tables | grep quorate; true"
)
FAILING_DROP_IN = "/etc/systemd/system/k3s.service.d/failing.conf"


@contextmanager
def expect_same_pods_and_no_traces(lab: Lab) -> Iterator[None]:
    pods = list_pod_processes(lab)
    assert all(pods.values())
    yield
    await_ready(lab, READY_S)
    assert list_pod_processes(lab) == pods
    assert "".join(run_on_all_nodes(lab, "sh", "-c", TRACES).values()) == ""


def add_secret(lab: Lab) -> str:
    name = f"secret-{uuid4().hex[:8]}"
    create_secret(lab, name, name)
    return name


def list_readable(lab: Lab, *names: str) -> list[str]:
    """List those of the Secrets that every API server can read."""
    return [name for name in names if all(read_secret(lab, node, name) == name for node in lab.nodes)]


def list_swapping_operations(k3s: QuorateCli) -> set[str]:
    """Return the newest restore if it has reached the step `swap`."""
    return {each["operation"] for each in k3s.trail() if each.get("step") == "swap"}


def test_lost_quorum_is_restored_and_the_kept_data_brought_back(k3s: QuorateCli) -> None:
    lab, name = k3s.lab, k3s.cluster
    older = add_secret(lab)
    k3s.backup()
    younger = add_secret(lab)
    assert list_readable(lab, younger)
    survivor_name = run_on_node(lab, f"cat {DATA_DIR}/name", 2)
    with expect_same_pods_and_no_traces(lab):
        wreck(lab, "quorum-loss")
        result = k3s.restore()
    assert (result["outcome"], list_readable(lab, older, younger)) == ("restored", [older])
    assert result["served_revision"] > 10**9
    assert result["api_outage_s"] > 0
    assert run_on_node(lab, f"cat {DATA_DIR}/name", 2) == survivor_name
    (restart,) = [each for each in result["findings"] if "systemctl restart" in each]
    assert [node.name for node in lab.machines if node.name in restart] == [lab.agents[0].name]
    assert "k3s-agent.service" in restart
    assert k3s.run("audit", "verify", result["operation"]).returncode == 0

    with expect_same_pods_and_no_traces(lab):
        assert k3s.restore("--from-kept", result["operation"], *HEALTHY)["outcome"] == "restored"
    assert list_readable(lab, older, younger) == [older, younger]

    k3s.backup()
    assert k3s.json("tidy", name, "--older-than", "1s", "--confirm", name)["outcome"] == "tidied"
    assert "".join(run_on_all_nodes(lab, "sh", "-c", f"ls -d {DATA_DIR}.* 2>/dev/null; true").values()) == ""


def test_cancel_during_swap_puts_the_previous_data_back(k3s: QuorateCli) -> None:
    lab, node = k3s.lab, k3s.lab.nodes[0]
    younger, earlier = add_secret(lab), list_swapping_operations(k3s)
    with expect_same_pods_and_no_traces(lab), k3s.begin_restore(*HEALTHY) as waiting:
        with slow_command(k3s, node, "mv", f"-T {DATA_DIR} *"):
            wait_until(lambda: bool(list_swapping_operations(k3s) - earlier), 180, poll_s=0.5)
            k3s.json("cancel", *(list_swapping_operations(k3s) - earlier))
        code, result = wait_for_result(waiting)
        assert (code, result["outcome"]) == (9, "undone"), result
    assert list_readable(lab, younger) == [younger]
    assert {"swap", "undo-swap", "undo-fence"} <= {step["id"] for step in result["steps"] if step["state"] == "done"}


def test_server_that_does_not_start_holds_with_closed_api_and_is_rolled_back(k3s: QuorateCli) -> None:
    lab = k3s.lab
    younger = add_secret(lab)
    lay = f"printf '[Service]\\nExecStartPre=/bin/false\\n' | install -D -m 644 /dev/stdin {FAILING_DROP_IN}"
    with expect_same_pods_and_no_traces(lab):
        run_on_node(lab, f"{lay}; systemctl daemon-reload", 2)
        try:
            held = k3s.restore(*HEALTHY, exit_code=10)
            dial = f"bash -c ': </dev/tcp/{lab.nodes[0].address}/6443' 2>&1 || true"
            from_agent = run_on_node(lab, dial, lab.machines.index(lab.agents[0]))
            from_proxy = run_on_node(lab, f"runuser -u nobody -- {dial}")
        finally:
            run_on_node(lab, f"rm {FAILING_DROP_IN}; systemctl daemon-reload", 2)
        rolled_back = k3s.json("rollback", held["operation"], exit_code=9)
    assert "ends again and again" in str(held)
    assert "refused" in from_agent and "refused" in from_proxy
    assert (rolled_back["outcome"], list_readable(lab, younger)) == ("undone", [younger])


def test_frozen_servers_cannot_start_until_the_thaw(k3s: QuorateCli) -> None:
    lab, name = k3s.lab, k3s.cluster
    with expect_same_pods_and_no_traces(lab):
        assert k3s.json("freeze", name, "--confirm", name, *HEALTHY)["outcome"] == "frozen"
        starts = run_on_all_nodes(lab, "sh", "-c", "systemctl start k3s 2>&1; true")
        finding = k3s.json("inspect", name, exit_code=3)["findings"][0]
        assert k3s.json("thaw", name, "--confirm", name)["outcome"] == "thawed"
    assert all("Assertion failed" in each for each in starts.values())
    assert finding["id"] == "frozen"


def test_stopped_server_is_replayed_with_etcd_from_the_daemon(k3s: QuorateCli, tmp_path: Path) -> None:
    lab, name = k3s.lab, k3s.cluster
    (tmp_path / "etcd").write_text("#!/bin/sh\necho 'etcd Version: 3.5.21'\n")
    younger = add_secret(lab)
    assert list_readable(lab, younger)
    with expect_same_pods_and_no_traces(lab):
        wreck(lab, "quorum-loss")
        assert k3s.json("freeze", name, "--confirm", name)["outcome"] == "frozen"
        with temporary_cluster_fields(k3s, etcd={"programs": str(tmp_path)}):
            undone = k3s.restore("--from-member", lab.nodes[2].name, exit_code=9)
        result = k3s.restore("--from-member", lab.nodes[2].name)
    assert "has version 3.5.21" in str(undone)
    assert (result["outcome"], list_readable(lab, younger)) == ("restored", [younger])


def test_survivor_that_ends_after_the_plan_is_restored(k3s: QuorateCli) -> None:
    lab, survivor = k3s.lab, k3s.lab.nodes[2]
    younger = add_secret(lab)
    assert list_readable(lab, younger)
    with expect_same_pods_and_no_traces(lab):
        wreck(lab, "quorum-loss")
        with k3s.begin_restore("--from-member", survivor.name) as waiting:
            claim = "ls /var/lib/quorate/*/claim 2>/dev/null || true"
            wait_until(lambda: bool(run_on_node(lab, claim, 2)), 180, poll_s=0.1)
            run_on_node(lab, "systemctl kill --kill-who=main --signal=KILL k3s || true", 2)
            code, result = wait_for_result(waiting, timeout_s=420)  # the whole restore is still to come
    assert (code, result["outcome"], list_readable(lab, younger)) == (0, "restored", [younger])
    assert "replay" in {step["id"] for step in result["steps"]}


def test_moment_has_the_writes_after_the_backup(k3s: QuorateCli) -> None:
    lab = k3s.lab
    with temporary_backup_policy(lab, continuous={"every": "1s"}), expect_same_pods_and_no_traces(lab):
        wait_until(lambda: k3s.run("backup", k3s.cluster).returncode == 0, 120, poll_s=1)  # a scheduled one may run
        wanted = add_secret(lab)
        revision = str(max(each["revision"] for each in k3s.json("inspect", k3s.cluster)["members"]))
        unwanted = add_secret(lab)
        verify = ("snapshots", "verify", k3s.cluster, "--revision", revision)
        wait_until(lambda: k3s.run(*verify).returncode == 0, 120, poll_s=1)
        result = k3s.restore("--revision", revision, *HEALTHY)
    assert (result["outcome"], list_readable(lab, wanted, unwanted)) == ("restored", [wanted])


def test_left_out_first_server_stays_barred_until_it_is_replaced(k3s: QuorateCli) -> None:
    """The others have its address in `server:`. It has no data any more, so it would found a new cluster."""
    lab, (first, second, _) = k3s.lab, k3s.lab.nodes
    secret = add_secret(lab)
    assert list_readable(lab, secret)
    wreck(lab, "wipe", first.name)
    wreck(lab, "stop-node", first.name)
    result = k3s.restore("--from-member", second.name, "--without", first.name, *HEALTHY)
    assert (result["outcome"], read_secret(lab, second, secret)) == ("restored", secret)
    assert [
        each for each in result["findings"] if "delete node" in each and f"delete node {first.name}`" not in each
    ] == []
    wreck(lab, "start-node", first.name)
    is_barred = "[ -e /var/lib/quorate/fence/k3s.service ] && systemctl show -p MainPID --value k3s || true"
    wait_until(lambda: run_on_node(lab, is_barred) == "0", 120, poll_s=1)
    wait_until(lambda: run_on_node(lab, "ls /var/lib/quorate/*/claim 2>/dev/null || true") == "", 60, poll_s=1)
    assert k3s.json("thaw", k3s.cluster, "--confirm", k3s.cluster, exit_code=4)["error"]["kind"] == "refused"
    wreck(lab, "reboot", first.name)
    wait_until(lambda: has_ssh_banner(first.address), 120, poll_s=1)
    assert "Assertion failed" in run_on_node(lab, "systemctl start k3s 2>&1 || true")

    assert replace_member(k3s, first.name)["outcome"] == "replaced"
    await_ready(lab, READY_S)
    assert list_readable(lab, secret) == [secret]
