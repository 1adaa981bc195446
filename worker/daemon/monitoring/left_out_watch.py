"""Watch nodes that restores have left out, and fence each as soon as it answers."""

import json
import secrets
import threading
import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial

import structlog

from activities.durable_files import replace_file
from activities.engine.audited import AuditedHosts
from activities.path_checks import is_directory
from activities.restore.left_out_fence import LeftOutFence, LeftOutNode, is_fenced
from quorate.cluster.outside_members import LeftOutMember
from quorate.common.errors import Failed, QuorateError, Unreachable
from quorate.common.operation_ids import format_operation_id
from quorate.engine.record_layout import CLUSTER_FILE
from quorate.inventory.models import Cluster
from quorate.monitoring.metrics import MetricSample
from quorate.remote.command import Ticket
from worker.daemon.monitoring.metrics_server import MetricBoard
from worker.runtime.wiring import Wiring

FENCED, AWAY, SPARED = "fenced", "away", "spared"
log = structlog.get_logger("quorate.fencing")


@dataclass(slots=True)
class LeftOutWatch:
    """The watch of one cluster. Each node is probed in its own thread, so that a dead node delays no other."""

    wiring: Wiring
    board: MetricBoard
    name: str
    cluster: Cluster
    states: dict[str, str] = field(default_factory=dict)  # by member: FENCED, AWAY, SPARED, or the error
    probes: dict[str, Future[str]] = field(default_factory=dict)  # by member: the last attempt to fence it
    operations: dict[str, str] = field(default_factory=dict)  # by member: the unfinished operation that fences it
    had_nodes: bool = True  # at the last check; the first one publishes the zeros

    def fence_nodes(self, left_out: Mapping[str, LeftOutMember]) -> None:
        """Probe and fence all left-out nodes. Failed if a node answers and cannot be fenced."""
        members = {each.name: each for each in self.cluster.members if each.name in left_out}
        self.had_nodes = bool(members)
        for name, member in members.items():
            probe = self.probes.get(name)
            if probe and not probe.done():
                continue
            if probe:
                self.states[name] = probe.result()
            node = LeftOutNode(self.name, self.cluster, member, left_out[name], dict(left_out))
            self.probes[name] = run_in_background(partial(self._probe_node, node))
        self.states = {name: state for name, state in self.states.items() if name in members}
        self._publish_counts(members)
        if failures := [
            f"{name}: {state}" for name, state in self.states.items() if state not in {FENCED, AWAY, SPARED}
        ]:
            raise Failed(
                f"nodes that restores have left out of {self.name} could not be fenced: {'; '.join(failures)}"
            )

    def _publish_counts(self, members: Collection[str]) -> None:
        states = [self.states.get(name, AWAY) for name in members if self.states.get(name) != SPARED]
        counts = {"fenced": states.count(FENCED), "open": len(states) - states.count(FENCED)}
        samples = [
            MetricSample("quorate_left_out_nodes", (self.name, state), count) for state, count in counts.items()
        ]
        self.board.publish(f"left-out nodes of {self.name}", samples)

    def _probe_node(self, node: LeftOutNode) -> str:
        """Fence the node if it answers, and return its state."""
        try:
            return self._fence_node(node)
        except Unreachable:
            return AWAY
        except QuorateError as error:
            return str(error)
        except Exception as error:
            log.exception("a defect of ours; the node is looked at again")
            return f"{type(error).__name__}: {error}"

    def _fence_node(self, node: LeftOutNode) -> str:
        fencer = self._build_fence()
        observation = fencer.look(node)
        if is_fenced(node, observation):
            return FENCED
        if exemption := fencer.spared(node, observation):
            return SPARED if exemption.expected else exemption.why
        name = node.member.name
        operation = self.operations.setdefault(
            name, format_operation_id("fence", int(1000 * time.time()), secrets.randbits(80))
        )
        fencer.fence(node, observation, Ticket(operation, 1, 1, "fence", "quorate", "nodes.fence"))
        self._record_fence(operation, node.member.name, node.left)
        del self.operations[name]
        return FENCED

    def _build_fence(self) -> LeftOutFence:
        hosts = AuditedHosts(self.wiring.hosts, self.wiring.journals.at, time)
        root = self.wiring.settings.operations
        return LeftOutFence(
            hosts, self.wiring.short_timeout_etcds, time, lambda operation: is_directory(root / operation)
        )

    def _record_fence(self, operation: str, member: str, left_out: LeftOutMember) -> None:
        """Record the outcome, which triggers the notification, and seal the audit trail."""
        directory = self.wiring.settings.operations / operation
        note = (
            f"{member}, which {left_out.operation} had left out, came back: etcd and the control plane were stopped "
            f"there and cannot start; `quorate replace-member {self.name} {member}` makes it a member again"
        )
        outcome = {"operation": operation, "cluster": self.name, "outcome": "fenced", "member": member, "note": note}
        for name, text in ((CLUSTER_FILE, self.name), ("outcome.json", json.dumps({**outcome, "findings": [note]}))):
            replace_file(directory / name, text.encode())
        self.wiring.journals.at(operation).seal()
        log.warning("fenced", cluster=self.name, member=member, operation=operation, left_out_by=left_out.operation)


def run_in_background(probe: Callable[[], str]) -> Future[str]:
    """Run `probe` in a daemon thread, which does not delay the end of the process.

    A dead node takes seconds to time out.
    """
    future: Future[str] = Future()
    threading.Thread(target=lambda: future.set_result(probe()), name="left-out", daemon=True).start()
    return future
