"""Find the traces of operations on nodes; change nothing."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from activities.cluster.queries import PARALLEL, read_node_text, try_asking
from quorate.common.errors import CommandFailed, Unreachable
from quorate.engine.approved_plan import format_skip_file
from quorate.inventory.models import Cluster
from quorate.node.data.data_directory import NodeClaim
from quorate.node.facts.probe import Probe
from quorate.ports import RemoteNodes
from quorate.remote.command import Command, Node, build_node
from quorate.restore.adopt import (
    PLAN_FILE,
    TAKEN_FILE,
    ClaimRecord,
    NodeTraces,
    build_nothing_to_adopt_error,
    find_claimed_operation,
    parse_claim,
    require_same_text,
)

READ_NEWEST_RELEASED = 'cat "$(ls -t "$0"/*/released | head -n 1)"'


@dataclass(frozen=True)
class ClaimScan:
    hosts: RemoteNodes

    def found(self, name: str, cluster: Cluster) -> NodeTraces:
        """Return the traces on every node that answers.

        A silent one may return later, and is then below the new turn.
        """
        nodes = {member.name: build_node(name, cluster, member) for member in cluster.members}
        with ThreadPoolExecutor(PARALLEL) as pool:
            asked = {member: pool.submit(try_asking, self._claim, node) for member, node in nodes.items()}
            claims = {
                member: each for member, future in asked.items() if isinstance(each := future.result(), ClaimRecord)
            }
            if not claims:
                raise build_nothing_to_adopt_error(
                    name, {member: last for member, node in nodes.items() if (last := self._last(node))}
                )
            operation = find_claimed_operation(claims, name)
            home = NodeClaim(cluster.lock_dir, name, operation).home
            plans, taken = (
                {member: pool.submit(self._text, nodes[member], f"{home}/{file}") for member in claims}
                for file in (PLAN_FILE, TAKEN_FILE)
            )
            skips = [
                pool.submit(self._text, nodes[member], f"{home}/{format_skip_file(other)}")
                for member in claims
                for other in nodes.keys() - {member}
            ]
            return NodeTraces(
                skipped=tuple(sorted({each.result() for each in skips} & nodes.keys())),
                claims=claims,
                plan=require_same_text(
                    drop_empty_texts({member: each.result() for member, each in plans.items()}), PLAN_FILE
                ),
                taken=require_same_text(
                    drop_empty_texts({member: each.result() for member, each in taken.items()}), TAKEN_FILE
                ),
            )

    def _claim(self, node: Node) -> ClaimRecord | None:
        return parse_claim(self.hosts.survey(node, Probe()).claim)

    def _last(self, node: Node) -> str:
        """Return the last operation that released the node; "" if it is unknown."""
        home = f"{node.lock_dir}/{node.cluster}"
        try:
            last = parse_claim(read_node_text(self.hosts, node, Command(("sh", "-c", READ_NEWEST_RELEASED, home))))
        except CommandFailed, Unreachable:
            return ""
        return last.operation if last else ""

    def _text(self, node: Node, path: str) -> str:
        try:
            return read_node_text(self.hosts, node, Command(("cat", path)))
        except CommandFailed:
            return ""  # the file does not exist


def drop_empty_texts(texts: dict[str, str]) -> dict[str, str]:
    return {member: text for member, text in texts.items() if text}
