"""A node that a restore has left out is fenced when it comes back, and only while it belongs to the old cluster."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from activities.adapters.local.audit_files import FileJournals
from activities.engine.audited import AuditedHosts
from activities.restore.left_out_fence import LeftOutFence, LeftOutNode, is_fenced
from quorate.cluster.outside_members import LeftOutMember
from quorate.common.errors import Unreachable
from quorate.etcd.members import EtcdTarget, ListedMember
from quorate.remote.command import Ticket
from tests.fakes.machine import FakeHosts
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.operations_on_fakes import OperationsOnFakes

RESTORE = "restore-01M8MTFAYM5RFTMDZ3GRPBQR92"
LATER = "restore-01M9MTFAYM5RFTMDZ3GRPBQR92"
FENCE = "fence-01M9NTFAYM5RFTMDZ3GRPBQR92"


@dataclass
class Etcds:
    """Member a is the restored cluster; `rows` are the members that it lists."""

    rows: tuple[str, ...] = ("a",)
    silent: bool = False

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[Any]:
        if self.silent or target.name != "a":
            raise Unreachable(f"{target.name} does not answer")
        members = tuple(ListedMember(name, name, (f"https://{name}",), ()) for name in self.rows)
        yield SimpleNamespace(look=lambda: etcd_status("a", members=members))


@dataclass
class Site:
    fakes: OperationsOnFakes
    etcds: Etcds
    root: Path

    @property
    def fencing(self) -> LeftOutFence:
        hosts = AuditedHosts(FakeHosts(self.fakes.machines), FileJournals(self.root, "one", time.time).at, time)
        return LeftOutFence(hosts, self.etcds, time, lambda _: True)  # type: ignore[arg-type]

    @property
    def out(self) -> LeftOutNode:
        settings, left = self.fakes.settings, LeftOutMember(RESTORE, "c0ffee")
        return LeftOutNode("demo", settings, settings.members[1], left, {"b": left, "c": left})

    def fence(self) -> None:
        seen = self.fencing.look(self.out)
        assert self.fencing.spared(self.out, seen) is None
        self.fencing.fence(self.out, seen, Ticket(FENCE, 1, 1, "fence"))

    def why_spared(self) -> str:
        spared = self.fencing.spared(self.out, self.fencing.look(self.out))
        return spared.why if spared else ""


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(OperationsOnFakes(None, tmp_path), Etcds(), tmp_path)  # type: ignore[arg-type]


def test_left_out_node_stays_fenced_after_reboot(site: Site) -> None:
    assert not is_fenced(site.out, site.fencing.look(site.out))
    site.fence()
    assert is_fenced(site.out, site.fencing.look(site.out))
    site.fakes.reboot("b")
    assert "active" not in site.fakes.units["b"]
    assert site.fakes.units["a"][:2] == ("active", "active")


def test_fencing_replaces_old_claim_of_left_out_node(site: Site) -> None:
    site.fakes.machines["b"].claim = ("restore-01M7MTFAYM5RFTMDZ3GRPBQR92", 3, 1)
    site.fence()
    assert site.fakes.machines["b"].claim is None


def test_node_claimed_by_later_operation_is_not_fenced(site: Site) -> None:
    site.fakes.machines["b"].claim = (LATER, 3, 1)
    assert site.why_spared() == f"{LATER} has claimed it"


def test_node_that_rejoined_by_hand_is_not_fenced(site: Site) -> None:
    site.etcds.rows = ("a", "b")
    assert site.why_spared() == "it is a member again"


def test_node_is_not_fenced_while_restored_cluster_is_silent(site: Site) -> None:
    site.etcds.silent = True
    assert "unknown whether the data on the node is from before" in site.why_spared()


def test_node_is_not_fenced_after_later_operation_of_other_daemon(site: Site) -> None:
    fencing = replace(site.fencing, recorded=lambda _: False)
    listing = f"{LATER}\n{RESTORE}\nclaim\n".encode()
    hosts = SimpleNamespace(survey=fencing.hosts.survey, read=lambda *_: iter((listing,)))
    spared = replace(fencing, hosts=hosts).spared(site.out, fencing.look(site.out))
    assert spared
    assert spared.why.startswith(LATER)
