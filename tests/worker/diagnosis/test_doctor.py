"""What `quorate doctor` asks of a node."""

import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.advice import NO_ADVICE, Advice
from quorate.common.errors import NoAnswer
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import PodManifest
from quorate.node.facts.static_pods import PodState
from quorate.remote.command import Command, Node
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory, node
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck
from worker.service.doctor.credentials import advise_rotation
from worker.service.doctor.node import check_node as checks
from worker.service.doctor.run import check_backups

ROOT_LOGIN = replace(node("a"), ssh=node("a").ssh.model_copy(update={"sudo": False}))
ETCD, IMAGE = "/etc/kubernetes/manifests/etcd.yaml", "registry.k8s.io/etcd:3.6.14-0"


@pytest.mark.parametrize(("distribution", "restores"), [(None, True), ("rke2", False)])
def test_doctor_skips_tool_and_space_checks_for_distributions(
    distribution: str | None, restores: bool, tmp_path: Path
) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"distribution": distribution})
    seen = ClusterState(nodes={"a": NodeState(spaces={LIVE: 10**12})}, etcd={"a": etcd_status("1")})
    wiring = cast(Wiring, SimpleNamespace(hosts=SimpleNamespace(read=lambda *_: ())))
    asked = {each.id for each in checks(wiring, ROOT_LOGIN, cluster, seen, NO_ADVICE)}
    assert {"ssh", "sudo", "clock"} <= asked
    assert ({"restore-tool", "space"} <= asked, "restore-tool" in asked) == (restores, restores)


@pytest.mark.parametrize(("off_s", "ok"), [(-200, False), (-99, True), (0, True), (600, False)])
def test_slow_survey_is_not_taken_for_a_wrong_clock(off_s: int, ok: bool, tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"].model_copy(update={"distribution": "rke2"})
    seen = ClusterState(
        nodes={"a": NodeState(now=time.time() + off_s)}, etcd={"a": etcd_status("1")}, asked_at=time.time() - 100
    )
    assert [
        each.ok
        for each in checks(cast(Wiring, SimpleNamespace(hosts=None)), ROOT_LOGIN, cluster, seen, NO_ADVICE)
        if each.id == "clock"
    ] == [ok]


class Hosts:
    """Nodes that answer every command alike."""

    def __init__(self, said: str) -> None:
        self.said = said

    def read(self, _node: Node, _command: Command) -> Iterator[bytes]:
        yield self.said.encode()


def pods() -> NodeState:
    """A node whose etcd is a static pod, and that has no restore tool but the one in etcd's image."""
    etcd = PodState(there=True, parked=False, running=True, sandbox=True)
    manifest = PodManifest(ETCD, "etcd", "etcd", ("etcd",), image=IMAGE)
    unit = UnitState(ETCD, state=etcd.state, sub=etcd.sub, manifest=manifest)
    return NodeState(spaces={LIVE: 10**12}, units={ETCD: unit}, images=frozenset({IMAGE}))


def checked(tmp_path: Path, there: NodeState, said: str = "etcdutl version: 3.6.14") -> dict[str, DoctorCheck]:
    cluster = inventory(tmp_path).clusters["demo"]
    cluster = cluster.model_copy(update={"etcd": cluster.etcd.model_copy(update={"unit": None, "manifest": ETCD})})
    seen = ClusterState(nodes={"a": there}, etcd={"a": etcd_status("1")})
    wiring = cast(Wiring, SimpleNamespace(hosts=Hosts(said)))
    return {each.id: each for each in checks(wiring, node("a"), cluster, seen, NO_ADVICE)}


def test_doctor_warns_of_a_static_pod_without_an_etcd_that_quorate_can_run(tmp_path: Path) -> None:
    tool = inventory(tmp_path).clusters["demo"].etcd.restore_tool
    unit = replace(pods().units[ETCD], argv=("etcd", "--name=a"))
    without_ctr = replace(pods(), units={ETCD: unit}, images=frozenset(), tools={tool: "3.6.14"})
    assert "fetch-etcd" in str(checked(tmp_path, without_ctr)["restore-tool"].advice)
    stored = replace(without_ctr, stored_etcd=StoredTool("key", "etcd", "3.6.14", 1, "", "ab"))
    assert checked(tmp_path, stored)["restore-tool"].advice == NO_ADVICE


@pytest.mark.parametrize(
    ("why", "id_"),
    [
        ("exited 1: sudo: a password is required", "sudo"),
        ("exited 1: This account is currently not available.", "shell"),
    ],
)
def test_doctor_distinguishes_broken_shell_from_sudo_password(tmp_path: Path, why: str, id_: str) -> None:
    answer = NoAnswer(why, "command-failed", output=why.removeprefix("exited 1: "))
    seen = ClusterState(nodes={"a": answer}, etcd={"a": etcd_status("1")})
    found = list(
        checks(
            cast(Wiring, SimpleNamespace(hosts=None)),
            ROOT_LOGIN,
            inventory(tmp_path).clusters["demo"],
            seen,
            NO_ADVICE,
        )
    )
    assert [(each.id, each.ok) for each in found] == [("ssh", True), (id_, False)]


def test_doctor_runs_restore_tool_of_image_once(tmp_path: Path) -> None:
    tool = checked(tmp_path, pods())["restore-tool"]
    assert (tool.ok, tool.evidence) == (True, f"the tool 3.6.14 from {IMAGE} has restored a sample")
    other = checked(tmp_path, pods(), "exec format error")["restore-tool"]
    assert (other.ok, "reports no version" in other.evidence, bool(other.advice)) == (False, True, True)


@pytest.mark.parametrize(
    ("ends_soon", "reference", "following"),
    [
        (True, "file:/pki/client.crt", "quorate rotate-certificates demo"),
        (True, "env:CLIENT", "by hand"),
        (False, "file:/pki/client.crt", "by hand"),
    ],
)
def test_doctor_names_rotation_for_certificate_in_file_that_ends_soon(
    ends_soon: bool, reference: str, following: str
) -> None:
    check = DoctorCheck(
        "certificate", "demo cert", ok=False, evidence="", advice=Advice("by hand"), ends_soon=ends_soon
    )
    assert str(advise_rotation(check, reference, Advice("quorate rotate-certificates demo")).advice) == following


def test_doctor_shows_protections_that_are_off_without_failing(tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    settings = Settings(tmp_path / "quorate.yaml", inventory(tmp_path))
    wiring = Wiring(settings, "cli")
    found = {each.id: each.state for each in check_backups(wiring, "demo", settings.get_cluster("demo"))}
    assert found == {"store": "OK", "lock": "NOTE", "encryption": "WARN", "signing": "NOTE"}
    trusting = settings.get_cluster("demo").model_copy(update={"trust": (wiring.signing_key.public_key,)})
    assert [each.state for each in check_backups(wiring, "demo", trusting)][-1] == "OK"
