"""The steps on the node of a server that joins its cluster by itself."""

from dataclasses import dataclass
from functools import partial
from urllib.parse import urlsplit

from activities.engine.services import Services
from activities.engine.step_context import NodeStep, define_step
from quorate.converge import Decide, Receipt
from quorate.distributions.rejoin import find_join_url_problem, format_dial_address
from quorate.distributions.server_state import read_server_state
from quorate.engine.step_input import NodeStepInput
from quorate.errors import Refusal
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.join.member_rejoin import MemberRejoin
from quorate.remote.command import Command


@dataclass(frozen=True)
class MemberRejoinActivities:
    services: Services

    @define_step("nodes.prepare_rejoin")
    def prepare(self, step: NodeStep) -> Receipt:
        """Write the address to join. Then read the settings again, because other settings may overrule it."""
        receipt = self._converge(step, build_rejoin(step.task).prepare)
        hosts, node_plan = self.services.hosts, step.task.share
        distribution = node_plan.etcd.distribution
        assert distribution, "only the plan for a distribution has this step"
        read = partial(hosts.read_output, node_plan.node, ticket=step.ticket)
        url = read_server_state(read, node_plan.etcd.name, distribution.id).settings.get_value("server")
        own_hosts = (node_plan.node.host, *(urlsplit(each).hostname or "" for each in node_plan.peer_urls))
        problem = find_join_url_problem(url, own_hosts)
        if not problem:
            address = format_dial_address(url)
            state = hosts.survey(node_plan.node, Probe(dials=(address,))).dials.get(address, "untried")
            problem = "" if state in {"open", "untried"} else f"it cannot connect to {url} ({state})"
        if problem:
            raise Refusal(
                f"{node_plan.member} could not join the cluster: {problem}; no member was stopped or removed"
            )
        return receipt

    @define_step("nodes.undo_rejoin")
    def undo(self, step: NodeStep) -> Receipt:
        return self._converge(step, build_rejoin(step.task).undo)

    @define_step("nodes.finish_rejoin")
    def finish(self, step: NodeStep) -> Receipt:
        return self._converge(step, build_rejoin(step.task).remove_file)

    def _converge(self, step: NodeStep, decide: Decide[NodeState, Command]) -> Receipt:
        host = self.services.hosts.at(step.task.share.node, build_rejoin(step.task).look(), step.ticket)
        return step.converge_host(host, decide, step.task.patience_s).receipt


def build_rejoin(task: NodeStepInput) -> MemberRejoin:
    join_file = task.replaced.join_file if task.replaced else None
    assert join_file, "this step exists only in a plan in which a server rejoins"
    return MemberRejoin(join_file, task.data_dir, DirectoryOwnership(task.share.owner, task.share.mode))
