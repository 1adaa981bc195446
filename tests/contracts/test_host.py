"""What every Host promises: in-memory machines, and a real node over SSH."""

import os
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.ssh.commands import SshHosts
from deploy.lab.lab import LabSpec, down, up
from quorate.common.converge import converge
from quorate.common.errors import Busy, CommandFailed, Superseded
from quorate.inventory.machines import Jump
from quorate.node.data.data_directory import NodeClaim
from quorate.node.data.free_space import build_receive_command, build_space_check
from quorate.node.facts.probe import Probe
from quorate.node.supervision.supervised_processes import NodeServices
from quorate.node.supervision.systemd import SystemdUnit
from quorate.ports import RemoteNode, RemoteNodes
from quorate.remote.command import Command, Node, Ticket
from quorate.remote.disk_sync import build_rename_command
from tests.fakes.machine import FakeHosts, Machine, Unit
from tests.support.cluster.demo_cluster import node as fake_node
from tests.support.node.data_directories import ignore_heartbeat
from worker.inventory_file import load_settings


@dataclass
class Place:
    hosts: RemoteNodes
    node: Node
    clock: object

    def at(self, turn: int = 1, attempt: int = 1, operation: str = "op", look: Probe | None = None) -> RemoteNode:
        claim = NodeClaim(self.node.lock_dir, self.node.cluster, operation)
        return self.hosts.at(self.node, (look or Probe()) | claim.look(), Ticket(operation, turn, attempt, "test"))


@pytest.fixture(scope="module")
def real() -> Iterator[tuple[SshHosts, Node]]:
    name = f"h{os.getpid()}"
    try:
        lab = up(LabSpec(name, members=1, control_plane="none"), print)
        cluster = load_settings(Path(lab.config)).get_cluster(name)
        hosts = SshHosts(LocalSecrets({}))
        yield (
            hosts,
            Node(cluster.members[0].name, cluster.members[0].host, cluster.ssh, cluster.lock_dir, "placeholder"),
        )
        hosts.close()
    finally:
        down(name, print)


@pytest.fixture(params=["memory", *(pytest.param(way, marks=pytest.mark.lab) for way in ("ssh", "jump"))])
def place(request: pytest.FixtureRequest) -> Place:
    """A node that nobody has claimed: every test has a cluster name, so a lock, of its own."""
    import time
    from dataclasses import replace

    if request.param == "memory":
        machine = Machine("a", directories={"/tmp", "/var/lib/etcd"}, units={"etcd.service": Unit(ports=(2379,))})
        return Place(FakeHosts({"a": machine}), fake_node("a"), time)
    hosts, node = request.getfixturevalue("real")
    if request.param == "jump":  # through itself
        node = replace(node, ssh=node.ssh.model_copy(update={"jump": Jump(host=node.host)}))
    return Place(hosts, replace(node, cluster=f"c{uuid.uuid4().hex[:8]}"), time)


@pytest.fixture
def name() -> str:
    return f"/tmp/quorate-test-{uuid.uuid4().hex[:8]}"


def directory(path: str) -> Command:
    return Command(("install", "-d", "-m", "0700", path))


def did(host: RemoteNode, *acts: Command) -> list[int | None]:
    return [ran.exit for ran in host.do(acts, ignore_heartbeat).ran]


def test_look_with_ticket_claims_node(place: Place) -> None:
    assert any(path.endswith("/claim") for path in place.at().look().paths)


def test_command_without_preceding_look_does_not_run(place: Place, name: str) -> None:
    assert did(place.at(), directory(name)) == [None]


@pytest.mark.parametrize("do", [lambda host: host.look(), lambda host: did(host, directory("/tmp/x"))])
def test_older_attempt_on_node_is_superseded(place: Place, do: Callable[[RemoteNode], object]) -> None:
    place.at(2, 1).look()
    with pytest.raises(Superseded):
        do(place.at(1, 5))


def test_claimed_node_refuses_other_operation_and_names_owner(place: Place) -> None:
    place.at().look()
    with pytest.raises(Busy, match="op"):
        place.at(operation="other").look()


def test_sent_program_is_tried_and_removed(place: Place) -> None:
    program = (b"#!/bin/sh\n", b'[ "$1" = version ] && echo 3.6.14\n')
    output = place.hosts.tried(place.node, ("version",), program)
    assert "3.6.14" in output
    left = place.hosts.read(place.node, Command(("sh", "-c", "ls -d /var/lib/*; true")))
    assert b"quorate-try" not in b"".join(left)
    with pytest.raises(CommandFailed, match="does not run"):
        place.hosts.tried(place.node, ("help",), program)


def test_rename_is_done_once_without_overwriting(place: Place, name: str) -> None:
    host = place.at(look=Probe(paths=(f"{name}-a", f"{name}-b")))
    host.look()
    assert did(host, directory(f"{name}-a"), build_rename_command(f"{name}-a", f"{name}-b")) == [0, 0]
    assert host.look().has(f"{name}-a", f"{name}-b") == (False, True)
    assert did(host, directory(f"{name}-a"), build_rename_command(f"{name}-a", f"{name}-b")) == [0, None]


def test_file_is_written_from_stdin(place: Place, name: str) -> None:
    host = place.at(look=Probe(paths=(name,), texts=(name,)))
    host.look()
    did(host, Command(("install", "-D", "-m", "0644", "/dev/stdin", name), stdin="a fence\n"))
    seen = host.look()
    assert seen.texts[name].strip() == "a fence"
    assert seen.paths[name].size_bytes == 8


def test_uploaded_bytes_arrive_complete(place: Place, name: str) -> None:
    host = place.at(look=Probe(paths=(f"{name}.d/db",)))
    host.look()
    receive = Command(build_receive_command(f"{name}.d/db", "/tmp", 2_700_000, ("cat",)))
    assert host.send(receive, (b"x" * 300_000 for _ in range(9)), ignore_heartbeat).exit == 0
    assert host.look().paths[f"{name}.d/db"].size_bytes == 2_700_000


MORE_THAN_ANYBODY_HAS = 2**60


def test_upload_is_refused_without_disk_space(place: Place, name: str) -> None:
    host = place.at(look=Probe(paths=(f"{name}.d/db", name)))
    host.look()
    receive = Command(build_receive_command(f"{name}.d/db", "/tmp", MORE_THAN_ANYBODY_HAS, ("cat",)))
    assert host.send(receive, (b"x" * 300_000 for _ in range(9)), ignore_heartbeat).exit == 28
    assert did(host, build_space_check(MORE_THAN_ANYBODY_HAS, "/tmp"), directory(name)) == [28]
    assert did(host, build_space_check(1, "/tmp")) == [0]
    assert host.look().has(f"{name}.d/db", name) == (False, False)


def test_sync_of_missing_file_fails(place: Place, name: str) -> None:
    host = place.at()
    host.look()
    assert did(host, Command(("sync", name)))[0] not in {0, None}


def test_batch_stops_at_failed_command_and_returns_state(place: Place, name: str) -> None:
    host = place.at(look=Probe(paths=(f"{name}-a", f"{name}-b")))
    host.look()
    done = host.do((directory(f"{name}-a"), Command(("sync", name)), directory(f"{name}-b")), ignore_heartbeat)
    assert [ran.exit == 0 for ran in done.ran] == [True, False]
    assert done.seen is not None
    assert done.seen.has(f"{name}-a", f"{name}-b") == (True, False)


def test_each_command_of_batch_reads_its_own_stdin(place: Place, name: str) -> None:
    host = place.at(look=Probe(texts=(f"{name}-a", f"{name}-b")))
    host.look()
    install = ("install", "-D", "-m", "0644", "/dev/stdin")
    texts = {f"{name}-a": "é\n", f"{name}-b": "b" * 100}
    assert did(host, *(Command((*install, path), stdin=text) for path, text in texts.items())) == [0, 0]
    assert {path: text.strip() for path, text in host.look().texts.items()} == {
        f"{name}-a": "é",
        f"{name}-b": "b" * 100,
    }


def test_released_node_runs_no_command(place: Place, name: str) -> None:
    claim = NodeClaim(place.node.lock_dir, place.node.cluster, "op")
    converge(place.at(1), claim.hold, 10, place.clock, ignore_heartbeat)  # type: ignore[arg-type]
    converge(place.at(2), claim.release, 10, place.clock, ignore_heartbeat)  # type: ignore[arg-type]
    assert did(place.at(3), directory(name)) == [None]
    with pytest.raises(Superseded):
        place.at(1).look()


def test_barred_unit_stays_stopped_until_unbarred(place: Place) -> None:
    unit = SystemdUnit("etcd", "etcd.service", (2379,), grace_s=0.5)
    etcd = NodeServices((unit,))
    turns = iter(range(1, 9))

    def settle(decide: Callable) -> None:  # type: ignore[type-arg]
        converge(place.at(next(turns), look=etcd.look()), decide, 30, place.clock, ignore_heartbeat)  # type: ignore[arg-type]

    settle(etcd.bar)
    settle(etcd.fence)
    host = place.at(next(turns), look=etcd.look())
    host.look()
    assert did(host, Command(("systemctl", "start", "--no-block", "etcd.service")))[0] is not None
    assert host.look().units["etcd.service"].gone
    settle(etcd.start)
    settle(etcd.unbar)
    seen = place.at(next(turns), look=etcd.look()).look()
    assert (seen.units["etcd.service"].state, unit.barred(seen)) == ("active", False)


@pytest.mark.lab
def test_node_file_is_read_as_root_and_missing_file_is_named(real: tuple[SshHosts, Node]) -> None:
    """As root: a private key is etcd's own."""
    hosts, node = real
    key = b"".join(hosts.read(node, Command(("cat", "--", "/etc/etcd/pki/server.key"))))
    assert key.startswith(b"-----BEGIN")
    with pytest.raises(CommandFailed, match=r"/nosuch.*No such file"):
        list(hosts.read(node, Command(("cat", "--", "/nosuch"))))


@pytest.mark.lab
def test_running_programs_are_found_with_their_unit(real: tuple[SshHosts, Node]) -> None:
    hosts, node = real
    (etcd,) = hosts.survey(node, Probe(programs=True)).programs.processes
    assert (etcd.program, etcd.unit, etcd.in_pod) == ("etcd", "etcd.service", False)
