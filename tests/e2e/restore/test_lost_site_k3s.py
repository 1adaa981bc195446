"""Real K3s is lost with all its machines. Its bucket and its age key bring it back on three blank ones."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.https import Caller
from deploy.lab.k3s_files import CONFIG, SERVER_UNIT
from deploy.lab.lab import Lab, Node, node_exec, wreck
from deploy.lab.lost_site import NEW
from deploy.lab.ready import api_identity, api_ready
from deploy.lab.wreck import run_checked
from tests.support.e2e.backup_policy import change_backup_policy
from tests.support.e2e.etcd_keys import find_highest_revision
from tests.support.e2e.k3s_lab import HEALTHY, K3S_MARKS, run_k3s_lab
from tests.support.e2e.lab_secrets import SECRETS, create_secret, read_secret, read_stored_secret
from tests.support.e2e.labs import run_daemon
from tests.support.e2e.new_site import (
    check_undo_of_failed_swap,
    count_controllers,
    init_at_new_site,
    list_spare_files,
)
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.waiting import wait_until

pytestmark = K3S_MARKS

WAIT_S = 240
LIST_FILES = (
    "find /etc/rancher /var/lib/rancher/k3s/server /var/lib/quorate/fence /etc/systemd/system/k3s* "
    "/etc/systemd/system/*/k3s* ! -type d 2>/dev/null"
)
# The servers of other installations have their settings in other places, and may have a token from before a rotation.
OTHER_SETTINGS = (
    f"sed -i '/^node-ip:/d; /^token:/d' {CONFIG}",
    f"sed -i \"s|k3s server$|& '--node-name' '$(uname -n)'|\" /etc/systemd/system/{SERVER_UNIT}",
    f"sed -i '/^token:/d' {CONFIG}; echo K3S_TOKEN=rotated-away > /etc/systemd/system/{SERVER_UNIT}.env",
)


@pytest.fixture
def lab() -> Iterator[Lab]:
    yield from run_k3s_lab("lk", spares=3)


def back_up_old_site(lab: Lab) -> None:
    create_secret(lab, "kept", "kept")
    assert read_stored_secret(lab, "kept").startswith(b"k8s:enc:")
    for node, script in zip(lab.nodes, OTHER_SETTINGS, strict=True):
        run_checked(lab, node, "sh", "-ec", f"{script}; systemctl daemon-reload")
    for quorate in run_daemon(lab):
        quorate.backup()
        assert (
            "this cluster would survive the loss of all its machines"
            in quorate.run("doctor", "--verbose", lab.name).stdout
        )


def list_nodes(lab: Lab) -> set[str]:
    nodes = Caller(lab.spares[0].api_url, api_identity(lab)).call("GET", "/api/v1/nodes")
    return {each["metadata"]["name"] for each in nodes["items"]}


def has_pod(lab: Lab, node: Node) -> bool:
    return node_exec(lab, node, ["pgrep", "--exact", "pause"])[0] == 0


def check_rollback_after_start(quorate: QuorateCli, snapshot: str) -> None:
    """Let the first step after the start fail. K3s has written its keys by then, and the rollback removes them."""
    obstacle = quorate.config.parent / "pki/client.key"
    obstacle.mkdir()
    held = quorate.json("restore", NEW, "--snapshot", snapshot, "--confirm", NEW, exit_code=10)
    obstacle.rmdir()
    assert "/server/tls/" in list_spare_files(quorate.lab, LIST_FILES)
    assert quorate.json("rollback", held["operation"], exit_code=9)["outcome"] == "undone"
    assert list_spare_files(quorate.lab, LIST_FILES) == ""


def check_held_cluster(quorate: QuorateCli) -> None:
    lab = quorate.lab
    assert [read_secret(lab, node, "kept") for node in lab.spares] == ["kept"] * 3
    wait_until(lambda: list_nodes(lab) == {each.name for each in (*lab.spares, *lab.agents)}, WAIT_S, 1)
    assert not any(count_controllers(lab, node) or has_pod(lab, node) for node in lab.spares)
    assert "the controllers stay stopped until you release them" in quorate.run("inspect", NEW).stdout


def test_lost_k3s_serves_on_blank_machines_and_controllers_wait_for_a_thaw(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up_old_site(lab)
    quorate = init_at_new_site(lab, tmp_path / "new", monkeypatch)
    latest, first = f"{lab.name}/latest", lab.spares[0]
    restore = ("restore", NEW, "--snapshot", latest, "--confirm", NEW)
    try:
        quorate.up()
        assert [gate["id"] for gate in quorate.json(*restore, exit_code=4)["refusals"]] == ["old-site-answers"]
        for node in (*lab.nodes, *lab.agents):
            wreck(lab, "stop-node", node.name)
        assert "afterwards agents, after the thaw" in quorate.run("plan", *restore[:4], "--verbose").stdout
        error = check_undo_of_failed_swap(quorate, latest, data_dir_pattern="*/db/etcd", find_command=LIST_FILES)
        assert f"plan restore {NEW} --snapshot {lab.name}/" in error["next"]
        check_rollback_after_start(quorate, latest)

        result = quorate.json(*restore)
        assert (result["outcome"], result["next"].endswith(f"thaw {NEW}")) == ("restored", True)
        check_held_cluster(quorate)
        wreck(lab, "reboot", first.name)
        wait_until(lambda: api_ready(lab, first.api_url), WAIT_S, 1)
        assert count_controllers(lab, first) == 0

        assert quorate.json("thaw", NEW, "--confirm", NEW)["outcome"] == "thawed"
        wait_until(
            lambda: all(count_controllers(lab, node) == 2 and has_pod(lab, node) for node in lab.spares), WAIT_S, 1
        )
        assert quorate.json("backup", NEW)["outcome"] == "verified"
        assert "FAIL" not in quorate.run("inspect", NEW, "--wait").stdout
        Caller(first.api_url, api_identity(lab)).call("DELETE", f"{SECRETS}/kept")
        assert quorate.json("restore", NEW, "--confirm", NEW, *HEALTHY)["outcome"] == "restored"
        assert read_secret(lab, first, "kept") == "kept"
    finally:
        quorate.down()


def test_secret_that_only_the_change_log_has_comes_back_on_blank_machines(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    change_backup_policy(lab, continuous={"every": "1s"})
    old = QuorateCli(lab, Path(lab.config))
    try:
        old.up()
        old.backup()
        create_secret(lab, "late", "late")
        verify = ("snapshots", "verify", lab.name, "--revision", str(find_highest_revision(old)))
        wait_until(lambda: old.run(*verify).returncode == 0, poll_s=1)
    finally:
        old.down()
    for node in (*lab.nodes, *lab.agents):
        wreck(lab, "stop-node", node.name)
    quorate = init_at_new_site(lab, tmp_path / "new", monkeypatch)
    restore = ("restore", NEW, "--snapshot", f"{lab.name}/latest")
    try:
        quorate.up()
        assert "`--at latest` would save" in "".join(quorate.json("plan", *restore)["losses"])
        assert "the data needs are unknown" not in "".join(quorate.json("plan", *restore, "--at", "latest")["losses"])
        assert quorate.json(*restore, "--at", "latest", "--confirm", NEW)["outcome"] == "restored"
        assert [read_secret(lab, node, "late") for node in lab.spares] == ["late"] * 3
        wait_until(lambda: list_nodes(lab) == {each.name for each in (*lab.spares, *lab.agents)}, WAIT_S, 1)
    finally:
        quorate.down()
