"""Query the nodes of a cluster while a member sends its snapshot, and wait only briefly for a dead node."""

import time
from collections.abc import Mapping
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import dataclass, field

from activities.attempt import AttemptThreads
from activities.cluster.queries import try_asking
from activities.engine.services import Services
from quorate.backup.request import BackupRequest
from quorate.backup.restore_tools import list_node_tools
from quorate.errors import NoAnswer
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.node.facts.probe import NodeState
from quorate.remote.command import Node
from quorate.runbooks.backup import NodeInformation, collect_etcd_flags, find_backup_clock_skew, measure_clock_error_s

NODES_S = 1.0  # additional time for a node after the snapshot is complete
# A small snapshot is complete long before a node has logged Quorate in and asked its container runtime.
ANSWER_S_MAX = 10.0  # from the start of the queries
ANSWER_MARGIN_S = 2.0
NodeAnswer = tuple[NodeState, float]  # with the time of the answer


@dataclass(frozen=True, slots=True)
class NodeFactsReader:
    services: Services

    def begun(self, request: BackupRequest) -> PendingNodeFacts:
        """Start the queries in daemon threads, so that the backup can go on without a node that hangs."""

        def heard(node: Node) -> NodeAnswer:
            return self.services.hosts.survey(node, request.look), self.services.clock.time()

        at, pool = self.services.clock.time(), AttemptThreads(len(request.nodes) or 1, "nodes")
        asked = {node.name: pool.submit(heard, node) for node in request.nodes}
        pool.shutdown(wait=False)
        return PendingNodeFacts(request, at, asked, self.services.links.extend_wait(ANSWER_S_MAX, SURVEY_ROUND_TRIPS))


@dataclass(frozen=True, slots=True)
class PendingNodeFacts:
    request: BackupRequest
    at: float
    answers: Mapping[str, Future[NodeAnswer]]
    longest_s: float = ANSWER_S_MAX
    began: float = field(default_factory=time.monotonic)

    def wait_for_answers(self) -> None:
        """Wait for the nodes. Those that have answered show how long a node that works may need.

        The others get twice that time and a margin. So slow nodes are heard, and a dead one among fast ones is not
        waited for long.
        """
        earliest, limit_s = time.monotonic() + NODES_S, self.longest_s
        pending = set(self.answers.values())
        while pending and (left_s := max(earliest, self.began + limit_s) - time.monotonic()) > 0:
            done, pending = wait(pending, left_s, FIRST_COMPLETED)
            if any(each.exception() is None for each in done):
                limit_s = min(self.longest_s, 2 * (time.monotonic() - self.began) + ANSWER_MARGIN_S)

    def collect_answers(self) -> NodeInformation:
        """Return the answers. A node that has not answered after a short wait counts as silent."""
        self.wait_for_answers()
        heard = {name: get_node_answer(future) for name, future in self.answers.items()}
        nodes = {name: each if isinstance(each, NoAnswer) else each[0] for name, each in heard.items()}
        last = max((each[1] for each in heard.values() if not isinstance(each, NoAnswer)), default=self.at)
        flags, notes = collect_etcd_flags(nodes)
        skew = find_backup_clock_skew(nodes, self.at, last)
        return NodeInformation(
            flags, list_node_tools(self.request.tool, nodes), skew, notes, measure_clock_error_s(nodes, self.at, last)
        )


def get_node_answer(asked: Future[NodeAnswer]) -> NodeAnswer | NoAnswer:
    try:
        return try_asking(asked.result, 0)
    except TimeoutError:
        return NoAnswer("its node did not answer in time")
