"""A replacement of a member of a lab, with clients that go on writing."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from activities.adapters.etcd.client import GrpcEtcds
from activities.adapters.local.local_secrets import LocalSecrets
from deploy.lab.lab import Lab, Node
from quorate.common.errors import QuorateError
from quorate.etcd.members import EtcdStatus, EtcdTarget
from tests.support.cluster.demo_cluster import LIVE
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node
from tests.support.waiting import wait_until


def etcd_target(made: Lab, node: Node) -> EtcdTarget:
    pki = (f"file:{each}" for each in (made.etcd.ca, made.etcd.cert, made.etcd.key))
    return EtcdTarget(node.name, node.client_url, *pki)


def read_status(made: Lab, node: Node) -> EtcdStatus:
    with GrpcEtcds(LocalSecrets({})).at(etcd_target(made, node)) as etcd:
        return etcd.look()


def hash_all_members(made: Lab) -> set[int]:
    """Of all members at one revision."""
    revision = min(read_status(made, node).revision for node in made.nodes)
    found = set()
    for node in made.nodes:
        with GrpcEtcds(LocalSecrets({})).at(etcd_target(made, node)) as etcd:
            found.add(etcd.hash_kv(revision).hash)
    return found


@dataclass
class AcknowledgedWriter:
    """Writes through the members that stay, whichever answers, and remembers what was acknowledged."""

    made: Lab
    nodes: tuple[Node, ...]
    acknowledged: list[str] = field(default_factory=list)
    longest_s: float = 0.0
    over: threading.Event = field(default_factory=threading.Event)

    def write(self) -> None:
        last, number = time.monotonic(), 0
        while not self.over.is_set():
            node = self.nodes[number % len(self.nodes)]
            number += 1
            try:
                with GrpcEtcds(LocalSecrets({})).at(etcd_target(self.made, node)) as etcd:
                    etcd.put(f"/quorate-story/{number}", b"x")
            except QuorateError:
                continue
            self.acknowledged.append(f"/quorate-story/{number}")
            self.longest_s, last = max(self.longest_s, time.monotonic() - last), time.monotonic()

    def lost(self, node: Node) -> list[str]:
        """What that member does not hold of it."""
        with GrpcEtcds(LocalSecrets({})).at(etcd_target(self.made, node)) as etcd:
            there = {key.name for page in etcd.key_pages() for key in page}
        return [key for key in self.acknowledged if key not in there]


@contextmanager
def write_meanwhile(made: Lab, spared: Node) -> Iterator[AcknowledgedWriter]:
    writer = AcknowledgedWriter(made, tuple(node for node in made.nodes if node != spared))
    thread = threading.Thread(target=writer.write)
    thread.start()
    try:
        wait_until(lambda: len(writer.acknowledged) > 3)
        yield writer
    finally:
        writer.over.set()
        thread.join()


def replace_member(quorate: QuorateCli, *more: str, exit_code: int = 0) -> dict[str, Any]:
    words = ("replace-member", quorate.cluster, *more, "--confirm", quorate.cluster)
    return quorate.json(*words, exit_code=exit_code)


def assert_member_replaced(quorate: QuorateCli, result: dict[str, Any], node: Node, live: str = LIVE) -> None:
    """And what was there before is kept."""
    assert_member_joined(quorate, result, node)
    made = quorate.lab
    assert run_on_node(made, f"ls -d {live}.before-{result['operation']}", made.nodes.index(node))


def assert_member_joined(quorate: QuorateCli, result: dict[str, Any], node: Node) -> None:
    """One cluster of three that vote and hold the same, and nothing of ours left."""
    made = quorate.lab
    assert (result["outcome"], result["member"]) == ("replaced", node.name)
    rows = read_status(made, node).members
    assert len(rows) == len(made.nodes)
    assert not any(row.learner for row in rows)
    assert len(hash_all_members(made)) == 1
    assert [list_leftovers(quorate, each) for each in made.nodes] == [[], [], []]
    assert quorate.run("audit", "verify", result["operation"]).returncode == 0
    assert "quorum-lost" not in {each["id"] for each in quorate.json("inspect", made.name)["findings"]}
