"""Clusters as people have them: with nothing but the inventory that `init` writes, each comes back from a backup."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from deploy.lab.etcd_release import get_release
from deploy.lab.lab import Lab, digest, load, wreck
from deploy.lab.machine import NodeFile, pack_files
from deploy.lab.wreck import get_container
from tests.support.e2e.drafted_inventory import draft_inventory, host_key_fingerprints
from tests.support.e2e.labs import run_lab
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node
from tests.support.waiting import wait_until

UNITS: dict[str, object] = {"members": 1, "control_plane": "none"}
PODS: dict[str, object] = {"members": 1, "control_plane": "static-pods"}
CREDENTIALS = ("ssh.known_hosts", "etcd.tls.ca", "etcd.tls.cert", "etcd.tls.key", "kubernetes.kubeconfig")
RESTORE_TOOL = "/usr/local/bin/etcdutl"


def named(shape: dict[str, object], *marks: pytest.MarkDecorator) -> object:
    return pytest.param(shape, marks=(pytest.mark.lab, *marks), id=str(shape.get("shape", shape.get("etcd"))))


@pytest.fixture(
    params=[
        named(UNITS | {"shape": "debian"}, pytest.mark.long),
        named(UNITS | {"shape": "centos"}, pytest.mark.long),
        named({"members": 3, "control_plane": "systemd", "shape": "hardened"}, pytest.mark.long),
        named({"members": 3, "control_plane": "none", "etcd": "3.7"}, pytest.mark.long),
    ]
)
def shaped_lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    yield from run_lab("h", **request.param)


@contextmanager
def run_with_drafted_inventory(made: Lab, home: Path) -> Iterator[QuorateCli]:
    """Draft it with an account on the nodes, and with a kubeconfig where kubeadm has left none there."""
    own = ("--kubeconfig", str(made.kubeconfig)) if made.spec.control_plane == "systemd" else ()
    drawn = draft_inventory(made, home, *host_key_fingerprints(made), "--fetch-pki", str(home / "pki"), *own)
    assert (drawn.code, drawn.said["findings"]) == (0, []), drawn.text
    copied = {f"clusters.{made.name}.{each}" for each in CREDENTIALS}
    assert drawn.differing(made) - copied == {"state_dir"}, drawn.text
    drawn.config.write_text(drawn.text.replace("# unencrypted:", "unencrypted:"))
    quorate = QuorateCli(made, drawn.config)
    quorate.up()
    try:
        yield quorate
    finally:
        quorate.down()


def list_failed_checks(quorate: QuorateCli) -> set[str]:
    """Name the checks of `doctor` that fail; a busy node may not answer the first time."""
    checks = json.loads(quorate.run("doctor", "-o", "json").stdout)["checks"]
    return {each["id"] for each in checks if not each["ok"]}


def check_restore_after_wipe(quorate: QuorateCli) -> None:
    """Wipe every member, restore, and compare all that the cluster held."""
    made = quorate.lab
    before = digest(made)
    for node in made.nodes:
        wreck(made, "wipe", node.name)
    assert quorate.restore()["outcome"] == "restored"
    assert digest(made) == before
    assert not [path for node in made.nodes for path in list_leftovers(quorate, node)]
    assert "quorate-" not in run_on_node(made, "ls /var/lib")
    assert quorate.json("inspect", made.name)["findings"] == []


def test_cluster_is_restored_with_drafted_inventory(shaped_lab: Lab, tmp_path: Path) -> None:
    with run_with_drafted_inventory(shaped_lab, tmp_path) as quorate:
        load(shaped_lab, 4)
        assert quorate.backup()["outcome"] == "verified"
        wait_until(lambda: list_failed_checks(quorate) == set())
        check_restore_after_wipe(quorate)


@pytest.fixture
def moved_lab() -> Iterator[Lab]:
    """Its pod has its data in another directory of the node than it seems."""
    yield from run_lab("m", **PODS, shape="moved")


@pytest.mark.lab
@pytest.mark.kubeadm
@pytest.mark.long
def test_restore_leaves_old_data_directory_of_static_pod_alone(moved_lab: Lab, tmp_path: Path) -> None:
    old = "sha256sum /var/lib/etcd/member/snap/db"
    with run_with_drafted_inventory(moved_lab, tmp_path) as quorate:
        load(moved_lab, 4)
        before = run_on_node(moved_lab, old)
        assert quorate.backup()["outcome"] == "verified"
        wait_until(lambda: list_failed_checks(quorate) == set())
        check_restore_after_wipe(quorate)
        assert run_on_node(moved_lab, old) == before


def list_refusals(quorate: QuorateCli) -> set[str]:
    return {each["id"] for each in quorate.json("plan", "restore", quorate.cluster, exit_code=4)["refusals"]}


@pytest.fixture
def packaged_lab() -> Iterator[Lab]:
    """Its image of etcd has no restore tool."""
    yield from run_lab("k", **PODS, shape="kubeadm")


@pytest.mark.lab
@pytest.mark.kubeadm
@pytest.mark.long
def test_restore_uses_stored_tool_that_node_had_at_backup(packaged_lab: Lab, tmp_path: Path) -> None:
    with run_with_drafted_inventory(packaged_lab, tmp_path) as quorate:
        load(packaged_lab, 4)
        quorate.backup()
        wait_until(lambda: list_failed_checks(quorate) == {"restore-tool"})
        wait_until(lambda: "no-tool" in list_refusals(quorate))

        tool = NodeFile(RESTORE_TOOL, get_release(packaged_lab.spec).path("etcdutl").read_bytes(), 0o755)
        get_container(packaged_lab, packaged_lab.nodes[0]).put_archive("/", pack_files([tool]))
        quorate.backup()
        run_on_node(packaged_lab, f"rm {RESTORE_TOOL}")
        wait_until(lambda: list_failed_checks(quorate) == set())
        check_restore_after_wipe(quorate)
