"""API servers that name who is gone: found in their own files, taken out while they are stopped, put back by undo."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.inventory.machines import Component, Member
from quorate.inventory.models import Cluster
from quorate.node.facts.file_listing import TextSearch, parse_search_results
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import PodManifest
from quorate.node.flags.etcd_servers_flag import EtcdServersEdit, find_listed_urls, list_url_searches
from quorate.node.probe_script import build_mention_script
from quorate.restore.runbook import add_node_steps, select_restore_steps
from tests.support.cluster.demo_cluster import inventory
from tests.support.demo_plans import API_SERVER_UNIT_FILE, REMOVED_MEMBER_URL, plan, plan_without_c

UNIT, POD = "kube-apiserver.service", "/etc/kubernetes/manifests/kube-apiserver.yaml"
PARKED = "/etc/kubernetes/kube-apiserver.yaml.quorate-fenced"
URLS = ("https://10.0.0.1:2379", "https://10.0.0.2:2379", REMOVED_MEMBER_URL)
ARGV = ("/usr/bin/kube-apiserver", f"--etcd-servers={','.join(URLS)}")
LINES = {
    "first": f"--etcd-servers={REMOVED_MEMBER_URL},https://10.0.0.1:2379 --x",
    "middle": f"--etcd-servers=https://10.0.0.1:2379,{REMOVED_MEMBER_URL},https://10.0.0.2:2379",
    "last": f"    - --etcd-servers=https://10.0.0.1:2379,{REMOVED_MEMBER_URL}",
    "quoted": f'ARGS="--etcd-servers=https://10.0.0.1:2379,{REMOVED_MEMBER_URL}"',
    "another": f"--etcd-servers=https://10.0.0.1:2379,{REMOVED_MEMBER_URL}0,{REMOVED_MEMBER_URL}",
    "alone": f"--etcd-servers={REMOVED_MEMBER_URL}",
}


def settings(root: Path, **keeper: str) -> Cluster:
    whole = inventory(root).clusters["demo"]
    return whole.model_copy(update={"control_plane": (Component(role="kube-apiserver", **keeper),)})  # type: ignore[arg-type]


@pytest.fixture
def gone(tmp_path: Path) -> tuple[Member, ...]:
    c = next(each for each in inventory(tmp_path).clusters["demo"].members if each.name == "c")
    return (c.model_copy(update={"client_urls": (REMOVED_MEMBER_URL,)}),)


def test_lost_member_url_is_removed_only_from_lists_of_several(tmp_path: Path, gone: tuple[Member, ...]) -> None:
    by_unit = settings(tmp_path, unit=UNIT)
    assert list_url_searches(by_unit, gone) == (TextSearch(UNIT, REMOVED_MEMBER_URL),)
    node = NodeState(
        units={UNIT: UnitState(UNIT, argv=ARGV)},
        mentions=frozenset({TextSearch(API_SERVER_UNIT_FILE, REMOVED_MEMBER_URL)}),
    )
    assert find_listed_urls(by_unit, node, gone) == (TextSearch(API_SERVER_UNIT_FILE, REMOVED_MEMBER_URL),)
    for words in ((), ("/x", f"--etcd-servers={REMOVED_MEMBER_URL}"), ("/x", "$OPTIONS")):
        assert find_listed_urls(by_unit, replace(node, units={UNIT: UnitState(UNIT, argv=words)}), gone) == ()
    assert find_listed_urls(by_unit, replace(node, mentions=frozenset()), gone) == ()


def test_api_server_manifest_is_edited_at_fenced_path(tmp_path: Path, gone: tuple[Member, ...]) -> None:
    pod = UnitState(POD, manifest=PodManifest(POD, "kube-apiserver", "kube-apiserver", ARGV))
    node = NodeState(units={POD: pod}, mentions=frozenset({TextSearch(POD, REMOVED_MEMBER_URL)}))
    assert find_listed_urls(settings(tmp_path, manifest=POD), node, gone) == (TextSearch(PARKED, REMOVED_MEMBER_URL),)


def test_search_script_finds_files_with_lost_member_url(tmp_path: Path) -> None:
    has, has_not = tmp_path / "has", tmp_path / "has not"
    has.write_text(LINES["middle"])
    has_not.write_text("nothing")
    wanted = [TextSearch(str(path), REMOVED_MEMBER_URL) for path in (has, has_not, tmp_path / "missing")]
    completed = subprocess.run(
        ["sh", "-c", "\n".join(map(build_mention_script, wanted))],
        capture_output=True,
        text=True,
        check=False,
        timeout=20,
    )
    assert parse_search_results([line.split("\t") for line in completed.stdout.splitlines()]) == {wanted[0]}
    assert "systemctl show -p FragmentPath" in build_mention_script(TextSearch(UNIT, REMOVED_MEMBER_URL))


@pytest.mark.parametrize("line", LINES)
def test_lost_member_url_is_removed_from_any_list_and_undo_restores_file(line: str, tmp_path: Path) -> None:
    file, home = tmp_path / "unit", tmp_path / "home"
    home.mkdir()
    file.write_text(LINES[line])
    file.chmod(0o640)
    servers_edit = EtcdServersEdit((TextSearch(str(file), REMOVED_MEMBER_URL),), str(home))
    run(servers_edit, "take_out")
    text = file.read_text()
    if line == "alone":
        assert text == LINES[line]  # nothing would be left: a plan does not even ask for it
    elif line == "another":
        assert text == f"--etcd-servers=https://10.0.0.1:2379,{REMOVED_MEMBER_URL}0"
    else:
        assert REMOVED_MEMBER_URL not in text
        assert ",," not in text
        assert "https://10.0.0.1:2379" in text
    assert file.stat().st_mode & 0o777 == 0o640
    run(servers_edit, "put_back")
    assert (file.read_text(), file.stat().st_mode & 0o777) == (LINES[line], 0o640)
    assert [*home.iterdir()] == []


def run(servers_edit: EtcdServersEdit, verb: str) -> None:
    """What it would do on what is really there, but for systemd."""
    there = NodeState(
        paths=dict.fromkeys((each for each in servers_edit.look().paths if Path(each).exists()), None),  # type: ignore[arg-type]
        mentions=frozenset(each for each in servers_edit.mentions if each.text in Path(each.where).read_text()),
    )
    for act in getattr(servers_edit, verb)(there, 0):
        if act.argv[0] != "systemctl":
            subprocess.run(act.argv, check=True, timeout=20)


def test_undo_restores_edited_files_with_same_name(tmp_path: Path) -> None:
    home, files = tmp_path / "home", [tmp_path / "a" / "api", tmp_path / "b" / "api"]
    home.mkdir()
    for file in files:
        file.parent.mkdir()
        file.write_text(f"{file.parent.name}: {LINES['last']}")
    servers_edit = EtcdServersEdit(tuple(TextSearch(str(file), REMOVED_MEMBER_URL) for file in files), str(home))
    before = [file.read_text() for file in files]
    run(servers_edit, "take_out")
    assert not any(REMOVED_MEMBER_URL in file.read_text() for file in files)
    run(servers_edit, "put_back")
    assert [file.read_text() for file in files] == before


def test_files_without_lost_member_url_are_not_edited(tmp_path: Path) -> None:
    servers_edit = EtcdServersEdit((TextSearch(API_SERVER_UNIT_FILE, REMOVED_MEMBER_URL),), "/q/op")
    assert servers_edit.take_out(NodeState(), 0) == ()
    assert servers_edit.put_back(NodeState(), 0) == ()
    assert servers_edit.look() == Probe(
        paths=(API_SERVER_UNIT_FILE, "/q/op/before-etc-systemd-system-kube--apiserver.service"),
        mentions=servers_edit.mentions,
    )
    assert add_node_steps(
        select_restore_steps(settings(tmp_path, unit=UNIT)), plan().chosen.shares
    ) == select_restore_steps(settings(tmp_path, unit=UNIT))


def test_etcd_server_lists_are_edited_while_api_servers_are_stopped() -> None:
    keys = [step.key for step in plan_without_c().chosen.steps]
    assert keys.index("fence-api") + 1 == keys.index("unlist") < keys.index("start-api")
