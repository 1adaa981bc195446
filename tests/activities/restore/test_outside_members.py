"""A restore contacts the members that any list names, and starts no second cluster beside them."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from temporalio.testing import ActivityEnvironment

from activities.adapters.local.audit_files import FileJournals
from activities.restore.node_activities import NodeActivities
from activities.restore.outside_survey import OutsideSurveyor, add_outside_members
from quorate.backup.catalogue import Manifest, ManifestMember
from quorate.cluster.state import ClusterState
from quorate.common.errors import Refusal, Unreachable
from quorate.engine.plan import Plan
from quorate.engine.step_input import NodeStepInput
from quorate.etcd.database.tree_writer import OTHER_BUCKETS, PAGE_BYTES, SnapshotWriter, build_bucket_content
from quorate.etcd.members import EtcdStatus, EtcdTarget, ListedMember
from quorate.inventory.machines import Auth
from quorate.node.facts.probe import NodeState, Probe
from quorate.remote.command import Command, Node
from quorate.restore.runbook import build_restore_context, plan_restore
from tests.fakes.machine import FakeHosts
from tests.support.backup.manifests import manifest
from tests.support.cluster.cluster_states import DATABASE_PATHS
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN, ONE_MEMBER_LEFT
from tests.support.demo_plans import plan
from tests.support.restore.restore_on_fakes import healthy_machine
from tests.support.restore.restore_request import restore_request
from tests.support.services import memory_services
from tests.support.state_changes import change_state

A, B, C = (ListedMember(str(n), name, (f"https://127.0.0.{n}:1",), ()) for n, name in enumerate("abc", 1))
E, F = (ListedMember(name, name, (f"https://{name}.invalid:2380",), ()) for name in "ef")
E_URL, E_PORT, F_PORT = "http://e.invalid:11", "e.invalid:2380", "f.invalid:2380"
SERVING = etcd_status("e", members=(A, E, F))


@dataclass
class OtherMachines(FakeHosts):
    """The nodes, and what they and Quorate find at addresses outside the inventory."""

    statuses: dict[str, EtcdStatus] = field(default_factory=dict)
    ports: dict[str, str] = field(default_factory=dict)
    asked: list[EtcdTarget] = field(default_factory=list)
    database: bytes = b""

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        if not command.argv[-1].isdigit():  # the guess of the pages finds none, so each is read by itself
            return
        first, size_bytes = map(int, command.argv[-2:])
        yield self.database[first - 1 :][:size_bytes]

    def survey(self, node: Node, look: Probe) -> NodeState:
        return NodeState(dials={each: self.ports.get(each, "silent") for each in look.dials})

    @contextmanager
    def open_etcd(self, target: EtcdTarget) -> Iterator[Any]:
        self.asked.append(target)
        if target.url not in self.statuses:
            raise Unreachable("no answer")
        yield SimpleNamespace(look=lambda: self.statuses[target.url])

    def plan(self, tmp_path: Path, seen: ClusterState, **changes: object) -> Plan:
        request = restore_request(tmp_path, snapshot=seen.manifests[0].id, **changes)
        context = build_restore_context(request, seen)
        etcds: Any = SimpleNamespace(at=self.open_etcd)
        survey = OutsideSurveyor(self, etcds, context).survey()
        seen = replace(seen, restore=replace(seen.restore, outside=survey))
        return add_outside_members(plan_restore(request, seen), context, survey)


def backup_of(*rows: ListedMember, revision: int = 41) -> Manifest:
    members = tuple(ManifestMember(name=row.name, id=row.id, peer_urls=row.peer_urls) for row in rows)
    return manifest().model_copy(update={"members": members, "revision": revision, "id": f"demo/{revision}"})


def with_backups(*backups: Manifest) -> ClusterState:
    return change_state(CLUSTER_DOWN, manifests=backups)


NAMED_BY_SOURCE = with_backups(backup_of(A, E, F))
NAMED_BY_NEWEST = with_backups(backup_of(A, B, C, revision=40), backup_of(A, E, F))
NAMED_BY_MEMBER = replace(
    with_backups(backup_of(A, B, C)), etcd={**ONE_MEMBER_LEFT, "a": etcd_status("1", leader="", members=(A, E, F))}
)
NAMED_LONG_AGO = with_backups(backup_of(A, E, F, revision=40), backup_of(A, B, C))
RESTORED_SINCE = etcd_status("7", cluster_id="c7", members=(replace(E, id="7"),))
STRANGER = etcd_status("7", cluster_id="c7", members=(replace(E, id="7", name="shop"),))


@pytest.mark.parametrize(
    ("seen", "status", "ports", "gates"),
    [
        (NAMED_BY_SOURCE, SERVING, {}, ["member-outside"]),
        (NAMED_BY_NEWEST, SERVING, {}, ["member-outside"]),
        (NAMED_BY_MEMBER, SERVING, {}, ["member-outside"]),
        (NAMED_LONG_AGO, SERVING, {}, ["member-outside"]),
        (NAMED_BY_SOURCE, replace(SERVING, leader=""), {}, ["member-outside"]),
        (NAMED_BY_SOURCE, RESTORED_SINCE, {}, ["member-outside"]),
        (NAMED_BY_SOURCE, STRANGER, {E_PORT: "open"}, []),
        (NAMED_LONG_AGO, None, {E_PORT: "open"}, ["member-unchecked"]),
        (NAMED_BY_SOURCE, None, {}, ["member-unchecked"]),
        (NAMED_BY_MEMBER, None, {}, ["member-unchecked"]),
        (NAMED_BY_SOURCE, None, {E_PORT: "refused"}, []),
        (NAMED_LONG_AGO, None, {}, []),
    ],
)
def test_restore_is_refused_if_a_named_member_may_serve(
    seen: ClusterState, status: EtcdStatus | None, ports: dict[str, str], gates: list[str], tmp_path: Path
) -> None:
    others = OtherMachines({}, {E_URL: status} if status else {}, ports)
    assert [gate.id for gate in others.plan(tmp_path, seen).refusals] == gates
    assert others.plan(tmp_path, seen, overrides=tuple(gates)).refusals == ()


def test_members_in_the_database_of_a_stopped_member_are_contacted(tmp_path: Path) -> None:
    rows = {row.id.encode(): {"id": int(row.id, 16), "name": row.name, "peerURLs": row.peer_urls} for row in (A, E)}
    buckets = {name: build_bucket_content({}) for name in (*OTHER_BUCKETS, b"key")}
    buckets[b"members"] = build_bucket_content({key: json.dumps(each).encode() for key, each in rows.items()})
    others = OtherMachines(
        {}, {E_URL: SERVING}, database=b"".join(SnapshotWriter(PAGE_BYTES, buckets).write_chunks())
    )
    seen = with_backups(backup_of(A, B, C))
    assert others.plan(tmp_path, seen).refusals == ()
    seen = replace(seen, nodes={**seen.nodes, "a": replace(seen.reachable["a"], paths=DATABASE_PATHS)})
    assert [gate.id for gate in others.plan(tmp_path, seen).refusals] == ["member-outside"]


def test_node_of_a_running_member_is_not_advised_for_deletion(tmp_path: Path) -> None:
    made = OtherMachines({}, {E_URL: SERVING}).plan(tmp_path, NAMED_BY_SOURCE, overrides=("member-outside",))
    assert set(made.former_hosts) == {"f", "f.invalid"}


def test_address_from_a_list_gets_no_password_and_no_shell(tmp_path: Path) -> None:
    settings = restore_request(tmp_path).settings
    etcd = settings.etcd.model_copy(update={"auth": Auth(user="root", password="env:PASSWORD")})
    odd = replace(F, peer_urls=("https://$(id):2380", "https://f.invalid:port"))
    others, seen = OtherMachines({}), with_backups(backup_of(A, B, C, E, odd))
    made = others.plan(tmp_path, seen, settings=settings.model_copy(update={"etcd": etcd}))
    assert [(each.url, each.password) for each in others.asked] == [(E_URL, "")]
    assert made.silent_ports == (E_PORT,)


@pytest.mark.parametrize("key", ["swap", "start"])
def test_member_that_returns_after_the_plan_stops_the_restore(key: str, tmp_path: Path) -> None:
    others = OtherMachines({"a": healthy_machine("a")})
    made = replace(plan("restore-1"), silent_ports=others.plan(tmp_path, NAMED_LONG_AGO).silent_ports)
    task = made.build_step_inputs(made.get_step(key), 1, "ann")[0]
    assert isinstance(task, NodeStepInput)
    others.ports[F_PORT] = "open"
    nodes = NodeActivities(memory_services(FileJournals(tmp_path, "chain", time.time).at, hosts=others))
    with pytest.raises(Refusal, match=F_PORT):
        ActivityEnvironment().run(getattr(nodes, key), task)
    assert others.machines["a"].ran == []
