"""Whoever types the page of the restore by hand has the data of the backup, and can go back to the old data."""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from deploy.lab.lab import Lab, Node, digest, load, wreck
from deploy.lab.pod_images import REPOSITORY, etcd_tag
from deploy.lab.ready import await_ready
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.typed_page import TypedRestore, read_blocks, set_variables

pytestmark = pytest.mark.lab
SYSTEMD_PAGE = "restore-systemd.md"
LOCAL_ETCD = {"ETCDCTL_ENDPOINTS": "https://127.0.0.1:2379"}


def back_up(lab: Lab) -> dict[str, Any]:
    """Return the manifest of a new backup. No daemon runs afterwards."""
    with contextmanager(run_daemon)(lab) as quorate:
        return quorate.json("snapshots", "show", quorate.backup()["snapshot"])


def restore_etcd(typed: TypedRestore, manifest: dict[str, Any], home: Path) -> None:
    """Type steps 1 to 6, and check what the page says that they print."""
    printed = typed.fetch_backup(manifest["key"].rpartition("/")[0], home).splitlines()
    assert "intact" in printed
    assert any(line.startswith('"outcome":') and "suspect" not in line for line in printed)
    typed.type_step("2.")
    assert {output.splitlines()[-1] for output in typed.type_step("3.")} == {"stopped"}
    typed.type_step("4.")
    typed.type_step("5.")
    (checked,) = typed.type_step("6.", nodes=typed.lab.nodes[:1])
    hashes = re.findall(r"https://\S+ +\| +(\d+)", checked)
    assert (len(hashes), len(set(hashes))) == (len(typed.lab.nodes), 1), checked
    assert f'"Count" : {manifest["keys"][""]}' in checked


def read_revisions(typed: TypedRestore) -> tuple[int, str]:
    """Return the revision, and etcd's answer to a client that asks for revision 2."""
    commands = "etcdctl get x -w fields | grep '\"Revision'; etcdctl get x --rev 2 2>&1 || true\n"
    first, _, rest = typed.type_on_node(typed.lab.nodes[0], commands).partition("\n")
    return int(first.split()[-1]), rest


def test_page_restores_units_and_its_way_back_returns_old_data(tmp_path: Path) -> None:
    with contextmanager(run_lab)("hand", members=3, control_plane="none") as lab:
        load(lab, 1)
        backed_up, manifest = digest(lab), back_up(lab)
        load(lab, 2, seed=2)
        latest = digest(lab)
        wreck(lab, "wipe", lab.nodes[2].name)
        typed = TypedRestore(SYSTEMD_PAGE, lab, {**LOCAL_ETCD, "CONTROL_PLANE": ""})

        restore_etcd(typed, manifest, tmp_path)
        assert digest(lab) == backed_up != latest
        revision, old_read = read_revisions(typed)
        assert (revision > 10**9, "has been compacted" in old_read) == (True, True)

        typed.type_step("3.")
        typed.type_step("The way back")
        typed.type_step("5.", nodes=lab.nodes[:2])
        typed.type_step("7.")
        assert digest(lab) == latest


@pytest.fixture
def lab_with_control_plane(request: pytest.FixtureRequest) -> Iterator[Lab]:
    yield from run_lab("hand", members=3, control_plane=request.param)


@pytest.mark.long
@pytest.mark.parametrize(
    ("lab_with_control_plane", "page"),
    [("systemd", SYSTEMD_PAGE), pytest.param("static-pods", "restore-kubeadm.md", marks=pytest.mark.kubeadm)],
    indirect=["lab_with_control_plane"],
)
def test_pages_restore_freeze_and_thaw_cluster_with_control_plane(
    lab_with_control_plane: Lab, page: str, tmp_path: Path
) -> None:
    lab = lab_with_control_plane
    load(lab, 1)
    backed_up, manifest = digest(lab), back_up(lab)
    load(lab, 2, seed=2)
    for node in lab.nodes[1:]:
        wreck(lab, "wipe" if page == SYSTEMD_PAGE else "reinstall", node.name)  # a kubelet starts an empty etcd
    values = LOCAL_ETCD if page == SYSTEMD_PAGE else {"IMAGE": f"{REPOSITORY}/etcd:{etcd_tag(lab.spec)}"}
    typed = TypedRestore(page, lab, values)

    restore_etcd(typed, manifest, tmp_path)
    typed.type_step("7.")
    await_ready(lab, 240)
    assert digest(lab) == backed_up
    assert read_revisions(typed)[0] > 10**9
    freeze_and_thaw(typed)
    await_ready(lab, 240)


def freeze_and_thaw(typed: TypedRestore) -> None:
    """Type the pages of freeze and thaw. Each has the blocks for systemd first, and the block for kubeadm last."""
    freeze, thaw = read_blocks("freeze.md", "By hand"), read_blocks("thaw.md", "By hand")
    has_units = typed.page == SYSTEMD_PAGE

    def freeze_node(node: Node) -> str:
        commands = freeze[0] if has_units else set_variables(freeze[-1], {"NAME": node.name})
        return typed.type_on_node(node, f"{commands}ss -Hltn\n")

    with ThreadPoolExecutor() as pool:
        assert not re.search(r":(2379|2380|6443) ", "".join(pool.map(freeze_node, typed.lab.nodes)))
    for node in typed.lab.nodes:
        typed.type_on_node(node, "".join(thaw[:-1] if has_units else thaw[-1:]))
