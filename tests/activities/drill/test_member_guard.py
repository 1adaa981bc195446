"""The guard of a member ends the sandbox, also while the disk of the node hangs."""

import threading
from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest

from activities.drill.sandbox_member import MemberGuard, SandboxMembers
from quorate.common.errors import Refusal
from quorate.drill.prove import build_prove_request
from quorate.drill.sandbox.etcd_server import MemberLimits
from quorate.drill.sandbox.member_choice import MemberPlacement
from quorate.remote.command import Command, Node, Ticket
from tests.fakes.etcd import FakeCluster
from tests.fakes.machine import FakeHosts
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services


@dataclass
class HangingDisk(FakeHosts):
    """Its writes end only when the sandbox is killed."""

    is_written: threading.Event = field(default_factory=threading.Event)
    is_killed: threading.Event = field(default_factory=threading.Event)

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        if command.argv[0] == "touch":
            self.is_written.set()
            self.is_killed.wait(60)
        elif "systemctl kill" in str(command):
            self.is_killed.set()
        yield b""


def test_sandbox_is_ended_while_a_sign_of_life_waits_for_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("activities.drill.sandbox_member.WINDOW_S", 0.05)
    hosts, cluster = HangingDisk({}), FakeCluster(leader="a")
    services = memory_services(lambda _: MemoryJournal(), hosts=hosts, etcds=cluster)
    request = build_prove_request(build_inventory(sandbox="member"), "demo", "prove-1", "ann")
    placement = MemberPlacement("b", MemberLimits(2**30, 100, 2**20), 2**20)
    guard = MemberGuard(SandboxMembers(services, request.with_placement(placement), Ticket("prove-1", 1, 1, "serve")))
    with guard.guard_member():
        assert hosts.is_written.wait(20)
        cluster.leader = "b"
        assert hosts.is_killed.wait(20)
    with pytest.raises(Refusal, match="was ended to protect the cluster: b is the leader") as ended:
        guard.raise_if_ended()
    assert "run your command again" in str(ended.value.advice)
    assert "sandbox.write_mib_s" in str(ended.value)
