"""What is laid in the sandbox is decided by what is seen there, and nothing but its own names is ever removed."""

import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.converge import Wait
from quorate.common.errors import BadInput, CommandFailed, Refusal
from quorate.drill.sandbox.etcd_server import (
    build_sandbox_node,
    check_etcd_version,
    compare_hash,
    parse_hash_answer,
)
from quorate.etcd.members import HashKV
from quorate.inventory.parser import parse_inventory
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.remote.command import format_root_ssh
from tests.support.cluster.demo_cluster import INVENTORY, SSH
from tests.support.drill.sandbox_trial import TRIAL

GOOD = INVENTORY.format(state="/state", store="/store")
WITH = GOOD + "    sandbox: {name: attic, host: 10.9.9.9}\n"
LOCKS = "/var/lib/quorate/sandbox"


def seen(*paths: str, state: str = "inactive", size_bytes: int = 100) -> NodeState:
    pid = 0 if state in {"inactive", "failed"} else 7
    there = {path: PathState("directory", "root:root", "700", "1", size_bytes) for path in paths}
    return NodeState(paths=there, units={TRIAL.unit: UnitState(TRIAL.unit, "loaded", state, pid=pid)})


class TestInventory:
    def test_sandbox_inherits_ssh_settings_of_members(self) -> None:
        settings = parse_inventory(WITH, "q.yaml").clusters["demo"]
        assert settings.sandbox
        node = build_sandbox_node(settings, settings.sandbox)
        assert (node.name, node.host, node.cluster, node.ssh) == ("attic", "10.9.9.9", "sandbox", settings.ssh)
        other = settings.sandbox.model_copy(update={"ssh": SSH})
        assert build_sandbox_node(settings, other).ssh == SSH

    @pytest.mark.parametrize(
        ("line", "message"),
        [
            ("sandbox: {host: 127.0.0.2}", "clusters.demo.sandbox.host: 127.0.0.2 belongs to a member of demo"),
            ("sandbox: {name: attic}", "clusters.demo.sandbox: expected either `host`"),
            ("sandbox: {host: h, data_dir: /a/../b}", "clusters.demo.sandbox.data_dir"),
            ("sandbox: {host: h, colour: red}", "clusters.demo.sandbox.colour"),
        ],
    )
    def test_invalid_sandbox_settings_are_refused_with_line_number(self, line: str, message: str) -> None:
        text = f"{GOOD}    {line}\n"
        with pytest.raises(BadInput) as raised:
            parse_inventory(text, "q.yaml")
        (said,) = str(raised.value).splitlines()
        assert said.startswith(f"q.yaml:{len(text.splitlines())}: {message}")

    def test_sandbox_on_node_of_other_cluster_is_refused(self) -> None:
        other = GOOD.partition("  demo:")[2].replace("127.0.0.", "127.0.1.")
        text = f"{WITH}  far:{other}".replace("10.9.9.9", "127.0.1.3")
        with pytest.raises(BadInput, match=r"clusters.demo.sandbox.host: 127.0.1.3 belongs to a member of far"):
            parse_inventory(text, "q.yaml")

    def test_scheduled_proofs_need_a_sandbox(self) -> None:
        text = GOOD.replace("store: here}", "store: here, restore_within: 1d}")
        with pytest.raises(BadInput, match=r"q.yaml:14: clusters.demo.backup.restore_within: needs a sandbox"):
            parse_inventory(text, "q.yaml")
        assert (
            parse_inventory(text + "    sandbox: {host: h}\n", "q.yaml").clusters["demo"].backup.restore_within
            == 86400
        )


class TestRestore:
    def test_sandbox_restores_checked_snapshot_without_bump(self) -> None:
        acts = TRIAL.restore("/etcdutl", "ab" * 32, seen(TRIAL.home, TRIAL.snapshot))
        assert isinstance(acts, tuple)
        assert [act.argv[0] for act in acts] == ["sh", "rm", "/etcdutl", "rm", "mv"]
        assert acts[0].argv[-1] == "ab" * 32
        assert not any("bump" in word or "compacted" in word for word in acts[2].argv)
        assert acts[-1].argv == ("mv", "-T", TRIAL.part, TRIAL.data)

    def test_sandbox_does_not_restore_twice(self) -> None:
        there = seen(TRIAL.home, TRIAL.data)
        assert (TRIAL.restore("/etcdutl", "", there), TRIAL.needs_snapshot(there, 100)) == ((), False)

    def test_interrupted_sandbox_upload_is_not_taken_for_the_snapshot(self) -> None:
        assert TRIAL.needs_snapshot(seen(TRIAL.home), 100)
        assert TRIAL.needs_snapshot(seen(TRIAL.home, TRIAL.snapshot, size_bytes=60), 100)
        assert not TRIAL.needs_snapshot(seen(TRIAL.home, TRIAL.snapshot), 100)


class TestStart:
    def test_sandbox_etcd_requires_private_network(self) -> None:
        (act,) = TRIAL.start(seen(TRIAL.data), 0)  # type: ignore[misc]
        assert {"--property=PrivateNetwork=yes", f"--property=ReadWritePaths={TRIAL.home}"} <= set(act.argv)
        assert all("127.0.0.1" in word for word in act.argv if word.startswith("--listen-"))
        assert act.given == (TRIAL.data,)

    def test_sandbox_etcd_start_is_awaited_and_failure_reported(self) -> None:
        assert TRIAL.start(seen(TRIAL.data, state="active"), 0) == ()
        assert isinstance(TRIAL.start(seen(TRIAL.data, state="activating"), 0), Wait)
        with pytest.raises(CommandFailed, match="does not run with the data restored"):
            TRIAL.start(seen(TRIAL.data, state="failed"), 0)


class TestRemove:
    @pytest.mark.parametrize("state", ["active", "activating", "deactivating", "failed", "inactive"])
    def test_sandbox_removal_touches_only_its_own_unit_and_files(self, state: str) -> None:
        acts = TRIAL.remove(seen(TRIAL.home, state=state), 0)
        assert isinstance(acts, tuple)
        for act in acts:
            assert act.argv[-1] in {TRIAL.unit, TRIAL.home}
        stops = [act.argv[1] for act in acts if act.argv[0] == "systemctl"]
        assert stops == {"inactive": [], "failed": ["reset-failed"]}.get(state, ["stop"])
        assert TRIAL.remove(seen(), 0) == ()

    def test_sandbox_removal_stops_api_server_before_etcd(self) -> None:
        both = {unit: UnitState(unit, "loaded", "active", pid=7) for unit in (TRIAL.unit, TRIAL.api_unit)}
        acts = TRIAL.remove(replace(seen(TRIAL.home), units=both), 0)
        assert isinstance(acts, tuple)
        assert [act.argv[-1] for act in acts] == [TRIAL.api_unit, TRIAL.unit, TRIAL.home]
        assert TRIAL.api_unit in TRIAL.look().units
        assert TRIAL.gone().argv[-3:] == (TRIAL.home, TRIAL.unit, TRIAL.api_unit)

    def test_manual_sandbox_removal_command_is_complete(self) -> None:
        settings = parse_inventory(WITH, "q.yaml").clusters["demo"]
        assert settings.sandbox
        node = build_sandbox_node(settings, settings.sandbox)
        text = TRIAL.by_hand(node)
        assert text.startswith(f"{format_root_ssh(node)} sh -c ")
        assert f"systemctl stop {TRIAL.unit}; rm -rf {TRIAL.home}" in text


@pytest.mark.parametrize(
    ("message", "why"),
    [("etcd Version: 3.5.33\nGit SHA: x", "is 3.5.33"), ("", "does not run"), ("sh: not found", "does not run")],
)
def test_sandbox_refuses_etcd_of_other_minor_version(message: str, why: str) -> None:
    with pytest.raises(Refusal, match=f"has no etcd 3.6, the version of the backup: /etcd {why}"):
        check_etcd_version(message, "3.6.14", "/etcd", "attic")
    check_etcd_version("etcd Version: 3.6.1", "3.6.14", "/etcd", "attic")


def test_hash_answers_of_peer_and_gateway_are_parsed() -> None:
    peer = '{"header":{"revision":1},"hash":1084519789,"compact_revision":-1,"hash_revision":1}'
    gateway = '{"header":{"revision":"1"}, "hash":1084519789, "compact_revision":"-1", "hash_revision":"1"}'
    older = '{"header":{"revision":5},"hash":1084519789,"compact_revision":-1}'
    assert (
        parse_hash_answer(peer, 1)
        == parse_hash_answer(gateway, 1)
        == parse_hash_answer(older, 1)
        == HashKV(1084519789, 1, -1)
    )
    for said in ("", "[]", "mvcc: required revision is a future revision", '{"hash": 1}'):
        with pytest.raises(CommandFailed, match="does not report its hash"):
            parse_hash_answer(said, 41)


def test_different_sandbox_hash_is_reported_with_both_values() -> None:
    found = HashKV(7, 41, -1)
    assert compare_hash(found, 7) == ""
    assert "HashKV 7 at revision 41, but the cluster had 8" in compare_hash(replace(found), 8)


def test_sandbox_forgets_claims_of_all_operations_after_a_week(tmp_path: Path) -> None:
    for name in ("prove-1", "extract-1", "browse-1", "data"):
        (tmp_path / name).mkdir()
        os.utime(tmp_path / name, (0, 0))
    (tmp_path / "extract-2").mkdir()
    for command in TRIAL.forget():
        subprocess.run([word.replace(LOCKS, str(tmp_path)) for word in command.argv], check=True)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["data", "extract-2"]
