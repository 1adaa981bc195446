"""Walking through an in-memory cluster: one node leads to the others, and what is read on the way is on record."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from types import MappingProxyType

import pytest

from activities.cluster.discovery import AskForHosts, ClusterDiscovery, NodeFileSecrets, format_node_reference
from activities.engine.audited import AuditedHosts
from quorate.cluster.discovery.node_survey import VisitedNode, build_roster
from quorate.common.audit import AuditedAct
from quorate.common.converge import ActRun
from quorate.common.errors import Denied, LoginRefused, NoAnswer, NotApproved, NotForwarded, Unreachable
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.node.facts.probe import NodeState, Probe, parse_probe_output
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.ports import AuditJournal, EtcdClient
from quorate.remote.command import Command, Node, Ticket
from tests.fakes.database import database
from tests.support.cluster.demo_cluster import SSH
from tests.support.node.visited_nodes import (
    PKI,
    KeptProgram,
    etcd_flags,
    listed_status,
    node_address,
    peer_url,
    probe_output,
)
from worker.service.setup.etcd_user import EtcdUser

HOSTS = {node_address(name): name for name in "abc"}


@dataclass
class FakeNodes(AuditJournal):
    """Three members; `dead` have no process, `away` no SSH, `opens` is the certificate that etcd takes."""

    dead: str = ""
    away: str = ""
    opens: str = f"{PKI}/server.crt"
    shut: str = ""  # to everybody but their own node
    unforwarded: str = ""  # their sshd forwards no port
    begun_alone: bool = False  # each was told of itself alone when it began, as by `kubeadm init`
    database: bytes = b""  # of every member
    user: str = ""  # etcd lets only this one in
    surveyed: list[str] = field(default_factory=list)
    trusted: list[tuple[str, ...]] = field(default_factory=list)
    happened: list[str] = field(default_factory=list)
    tried: list[tuple[str, str]] = field(default_factory=list)

    def survey(self, node: Node, look: Probe) -> NodeState:
        name = HOSTS[node.host]
        assert any(node.host in batch for batch in self.trusted), "nobody logs in before the host is trusted"
        self.surveyed.append(name)
        if name in self.away:
            raise Unreachable(f"{node.host} does not answer")
        told = etcd_flags(name, name if self.begun_alone else "abc")
        return parse_probe_output(
            probe_output(KeptProgram(ETCD_PROGRAM, told, "etcd.service", runs=name not in self.dead))
        )

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        if self.database and "tail -c" in str(command):
            offset, size = map(int, command.argv[-2:])
            yield self.database[offset - 1 : offset - 1 + size]
            return
        self.happened.append(f"{node.host} {command}")
        yield f"{node.host} {command.argv[-1]}".encode()

    @contextmanager
    def tunnel(self, node: Node, host: str, port: int) -> Iterator[str]:
        assert (host, port) == (node.host, 2379)
        if HOSTS[node.host] in self.unforwarded:
            raise NotForwarded(f"{node.host} does not forward")
        yield f"through {node.host}"

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[EtcdClient]:
        yield Member(self, target)  # type: ignore[misc]

    def intent(self, act: AuditedAct) -> int:
        self.happened.append(f"intent {act.place} {' '.join(act.argv)}")
        return 1

    def outcome(self, seq: int, ran: ActRun | BaseException) -> None:
        assert isinstance(ran, ActRun)
        self.happened.append(f"outcome {ran.exit} {ran.tail}".strip())

    def time(self) -> float:
        return 0.0

    monotonic = time

    def sleep(self, _: float) -> None: ...

    @property
    def borrowed(self) -> NodeFileSecrets:
        hosts = AuditedHosts(self, lambda _: self, self)  # type: ignore[arg-type]
        return NodeFileSecrets(hosts, Ticket("init-1", 1, 1, "init", "kim"), node, Own())

    def walk(
        self,
        first: str = "a",
        own: tuple[str, str, str] | None = None,
        elsewhere: Mapping[str, str] = MappingProxyType({}),
        ask: AskForHosts = lambda _: None,
        user: str = "",
    ) -> tuple[VisitedNode, ...]:
        discovery = ClusterDiscovery(self, self, self, node, own, add_login=EtcdUser(user).add_login)  # type: ignore[arg-type]
        return discovery.walk(
            node_address(first), elsewhere, lambda hosts: self.trusted.append(tuple(hosts)), "", ask
        )


@dataclass
class Member:
    fake_nodes: FakeNodes
    target: EtcdTarget

    def look(self) -> EtcdStatus:
        name = HOSTS[self.target.name]
        assert self.target.dial in {"", f"through {self.target.name}"}
        if self.target.dial:
            self.fake_nodes.tried.append((name, self.target.cert))
        elif name in self.fake_nodes.shut:
            raise Unreachable("it does not answer")
        if not self.target.cert.endswith(self.fake_nodes.opens):
            raise Denied("it does not open")
        if self.target.user != self.fake_nodes.user:
            raise LoginRefused("etcdserver: authentication failed")
        return listed_status(name, "abc")


class Own:
    def resolve(self, name: str) -> bytes:
        return f"own {name}".encode()


def node(host: str) -> Node:
    return Node(host, host, SSH, "/var/lib/quorate", "demo")


def told(found: tuple[VisitedNode, ...]) -> dict[str, str]:
    return {each.name: "etcd" if isinstance(each.etcd, EtcdStatus) else each.etcd.reason for each in found}


def test_discovery_confirms_host_keys_before_login_on_every_node() -> None:
    fake_nodes = FakeNodes()
    assert told(fake_nodes.walk("b")) == {"a": "etcd", "b": "etcd", "c": "etcd"}
    assert fake_nodes.trusted == [(node_address("b"),), (node_address("a"), node_address("c"))]


def test_discovery_reaches_etcd_directly_without_ssh_forwarding() -> None:
    found = FakeNodes(unforwarded="abc").walk()
    assert told(found) == {"a": "etcd", "b": "etcd", "c": "etcd"}
    assert all(each.direct for each in found)


def test_discovery_reports_unreachable_etcd_as_silent_not_stopped() -> None:
    assert told(FakeNodes(unforwarded="a", shut="a").walk("b"))["a"] == "it does not answer"


def test_discovery_reuses_credentials_of_first_member() -> None:
    """So one key is read on one node, and no more."""
    fake_nodes = FakeNodes()
    fake_nodes.walk()
    cert = format_node_reference(node_address("a"), f"{PKI}/server.crt")
    assert sorted(fake_nodes.tried) == [("a", cert), ("b", cert), ("c", cert)]


def test_discovery_finds_members_through_next_node_when_etcd_is_stopped() -> None:
    fake_nodes = FakeNodes(dead="ab")
    assert told(fake_nodes.walk()) == {"a": "it does not run", "b": "it does not run", "c": "etcd"}


def test_discovery_finds_members_from_initial_cluster_when_all_are_stopped() -> None:
    assert set(told(FakeNodes(dead="abc").walk())) == {"a", "b", "c"}


def test_discovery_reads_members_from_database_of_first_kubeadm_node() -> None:
    """It was begun alone, and etcd answers nowhere."""
    rows = [{"id": n, "name": name, "peerURLs": [peer_url(name)]} for n, name in enumerate("abc", 1)]
    data = database([[]], members=[json.dumps(row).encode() for row in rows])
    found = FakeNodes(dead="abc", begun_alone=True, database=data).walk()
    assert set(told(found)) == {"a", "b", "c"}
    assert build_roster(found).source == "the member list in the database of a"


def test_discovery_visits_hosts_named_by_a_person() -> None:
    fake_nodes = FakeNodes(dead="abc", begun_alone=True)
    assert set(told(fake_nodes.walk())) == {"a"}
    assert set(told(fake_nodes.walk(elsewhere={"b": node_address("b"), "c": node_address("c")}))) == {"a", "b", "c"}


def test_discovery_keeps_silent_node_with_reason_but_needs_first_node() -> None:
    found = {each.name: each.seen for each in FakeNodes(away="c").walk()}
    assert found["c"] == NoAnswer("10.0.0.3 does not answer")
    with pytest.raises(Unreachable):
        FakeNodes(away="a").walk()


def test_discovery_prefers_given_certificate_to_those_on_nodes() -> None:
    fake_nodes = FakeNodes(opens="file:/c")
    assert told(fake_nodes.walk(own=("file:/ca", "file:/c", "file:/k")))["a"] == "etcd"
    assert {cert for _, cert in fake_nodes.tried} == {"file:/c"}


def test_discovery_reaches_firewalled_member_through_its_node() -> None:
    found = FakeNodes(shut="b").walk()
    assert {each.name: each.direct for each in found} == {"a": True, "b": False, "c": True}
    assert told(found)["b"] == "etcd"


def test_discovery_lists_members_with_unusable_certificate() -> None:
    found = FakeNodes(opens="/nosuch").walk()
    assert told(found) == dict.fromkeys("abc", "it does not open")


def test_discovery_stops_before_login_on_unconfirmed_host() -> None:
    fake_nodes = FakeNodes()

    def refuse(_: tuple[str, ...]) -> None:
        raise NotApproved("no")

    with pytest.raises(NotApproved):
        ClusterDiscovery(fake_nodes, fake_nodes, fake_nodes, node).walk(node_address("a"), {}, refuse)  # type: ignore[arg-type]
    assert fake_nodes.surveyed == []


def test_node_file_is_read_once_and_recorded_without_content() -> None:
    fake_nodes = FakeNodes()
    borrowed = fake_nodes.borrowed
    for _ in range(2):
        assert borrowed.resolve(format_node_reference("10.0.0.1", "/k/a.key")) == b"10.0.0.1 /k/a.key"
    assert fake_nodes.happened == ["intent 10.0.0.1 cat -- /k/a.key", "10.0.0.1 cat -- /k/a.key", "outcome 0"]


def test_node_file_reference_accepts_ipv6_address() -> None:
    assert FakeNodes().borrowed.resolve(format_node_reference("fd00::1", "/k/a.key")) == b"fd00::1 /k/a.key"


def test_other_file_references_are_read_on_this_machine() -> None:
    assert FakeNodes().borrowed.resolve("file:/k") == b"own file:/k"


@pytest.mark.parametrize(
    ("nodes", "asked"),
    [
        (FakeNodes(dead="abc", begun_alone=True), [("a",)]),
        (FakeNodes(dead="abc"), []),
        (FakeNodes(begun_alone=True), []),
    ],
    ids=["only-itself", "flags-name-three", "etcd-answers"],
)
def test_person_is_asked_for_the_members_that_no_node_can_name(nodes: FakeNodes, asked: list[tuple[str]]) -> None:
    questions: list[tuple[str, ...]] = []

    def name_all(known: tuple[str, ...]) -> tuple[str, ...]:
        questions.append(known)
        return tuple(HOSTS)

    met = nodes.walk(ask=name_all)
    assert (questions, [each.name for each in met]) == (asked, list("abc"))
    assert [each.name for each in build_roster(met).members] == list("abc")


def test_members_are_asked_as_the_given_user_and_a_refused_one_ends_the_walk() -> None:
    assert build_roster(FakeNodes(user="root").walk(user="root")).proven
    with pytest.raises(LoginRefused, match="Correct ETCDCTL_USER"):
        FakeNodes(user="root").walk(user="app")
