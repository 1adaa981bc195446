"""Steps that follow a failed join in a restore of one member first, and the messages about its joins.

No plan lists these steps. On the nodes they carry the key of the held step, so that an adoption goes on there.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from quorate.common.advice import advise
from quorate.common.converge import Receipt
from quorate.common.times import format_time_of_day
from quorate.engine.approved_plan import NodePlan, Step, format_skip_file
from quorate.engine.plan import HoldChoice, Plan
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.inventory.same_cluster import is_loopback
from quorate.node.facts.file_listing import TextSearch
from quorate.node.facts.processes import API_SERVER_PROGRAM, KUBELET_KUBECONFIG
from quorate.remote.command import Command

Turn = tuple[int, str]  # its number, and the actor


@dataclass(frozen=True, slots=True)
class UnplannedStep:
    key: str  # in the progress and the result
    step: Step
    inputs: tuple[NodeStepInput | ClusterStepInput, ...]


def list_voter_starts(plan: Plan, held: Step, turn: Turn) -> UnplannedStep:
    """Start each voter that does not run, and a learner whose promotion is held. Of two voters, both are needed."""
    step = Step(held.key, "Start the members that do not run", "nodes.start", patience_s=60)
    names = (*plan.list_voters(held), *([held.member] if held.verb == "members.promote" else []))
    inputs = (each for name in names for each in plan.build_step_inputs(replace(step, member=name), *turn))
    return UnplannedStep("restart", step, tuple(inputs))


def build_quorum_check(plan: Plan, held: Step, turn: Turn) -> UnplannedStep:
    step = Step(held.key, "Check that the cluster serves", "members.await_quorum", "cluster", patience_s=30)
    return UnplannedStep("quorum", step, plan.build_step_inputs(step, *turn))


def list_choices_without_quorum(*, is_retried: bool) -> tuple[HoldChoice, ...]:
    """List the choices, the advised one first. No step can be skipped while the cluster does not serve."""
    return (HoldChoice.ABORT, HoldChoice.RETRY) if is_retried else (HoldChoice.RETRY, HoldChoice.ABORT)


def build_join_stop(plan: Plan, held: Step, turn: Turn) -> UnplannedStep:
    """Stop a joining etcd before an abort. No later operation knows its unit."""
    step = Step(held.key, f"Stop the join: {held.member}", "nodes.stop_join", patience_s=20, member=held.member)
    inputs = list_node_inputs(plan, step, turn) if held.verb == "nodes.join" else ()
    return UnplannedStep(f"stop-join:{held.member}", step, tuple(inputs))


def build_learner_removal(plan: Plan, held: Step, turn: Turn) -> UnplannedStep:
    step = Step(held.key, f"Remove the learner: {held.member}", "members.drop_learner", "cluster", member=held.member)
    return UnplannedStep(f"drop:{held.member}", step, plan.build_step_inputs(step, *turn))


def build_skip_note(plan: Plan, held: Step, turn: Turn) -> UnplannedStep:
    """Leave a file on the other nodes, from which an adoption knows of the skip."""
    step = Step(held.key, f"Note the skip on the other nodes: {held.member}", "nodes.claim", patience_s=20)
    files = ((format_skip_file(held.member), held.member),)
    inputs = (replace(each, leaves=files) for each in list_node_inputs(plan, step, turn))
    return UnplannedStep(f"note-skip:{held.member}", step, tuple(inputs))


def build_fence(plan: Plan, held: Step, turn: Turn) -> UnplannedStep:
    step = Step(held.key, f"Fence the node: {held.member}", "nodes.leave_out", patience_s=20, member=held.member)
    return UnplannedStep(f"leave-out:{held.member}", step, tuple(list_node_inputs(plan, step, turn)))


def build_block(plan: Plan, held: Step, turn: Turn) -> UnplannedStep:
    """Block the skipped nodes on all others, together with those of `--without`."""
    assert plan.chosen.first_member
    rules = [plan.chosen.first_member.get_waiting(name).blocked for name in plan.left_out]
    rules = [*filter(None, (plan.chosen.absent,)), *rules]
    absent = replace(rules[0], addresses=tuple(dict.fromkeys(one for each in rules for one in each.addresses)))
    step = Step(held.key, f"Block the node: {held.member}", "nodes.shut_out", patience_s=20)
    inputs = (replace(each, absent=absent) for each in list_node_inputs(plan, step, turn))
    return UnplannedStep(f"shut-out:{held.member}", step, tuple(inputs) if absent.addresses else ())


def build_unlisting(plan: Plan, held: Step, turn: Turn) -> UnplannedStep:
    """Remove the skipped member from the lists that have the first one. The kubelet would restart an edited pod."""
    order = plan.chosen.first_member
    assert order
    urls = order.get_waiting(held.member).client_urls

    def list_searches(node_plan: NodePlan) -> tuple[TextSearch, ...]:
        units = (each for each in node_plan.control if each.role == API_SERVER_PROGRAM and not each.is_run_by_kubelet)
        return tuple(TextSearch(unit.name, url) for unit in units for url in urls)

    step = Step(held.key, f"Remove it from --etcd-servers: {held.member}", "nodes.unlist_skipped", patience_s=20)
    inputs = (
        replace(each, share=replace(each.share, unlists=list_searches(each.share)))
        for each in list_node_inputs(plan, step, turn)
        if each.share.member in order.api_nodes and list_searches(each.share)
    )
    return UnplannedStep(f"unlist:{held.member}", step, tuple(inputs))


def list_node_inputs(plan: Plan, step: Step, turn: Turn) -> Iterator[NodeStepInput]:
    """List inputs without voters, so that a lost quorum does not end the step."""
    inputs = plan.build_step_inputs(step, *turn)
    return (replace(each, voters=()) for each in inputs if isinstance(each, NodeStepInput))


def describe_service(plan: Plan, now: float) -> str:
    order = plan.chosen.first_member
    assert order
    joins = ", and the other members join now" if order.waiting else ""
    return f"etcd serves again on {order.member} since {format_time_of_day(now)}{joins}"


def describe_left_out(plan: Plan, receipts: Mapping[str, Sequence[Receipt]]) -> Iterator[str]:
    for name in plan.left_out:
        command = advise("replace-member", plan.chosen.cluster, name)
        fence = "its node stays fenced" if receipts.get(f"leave-out:{name}") else "the daemon keeps its node fenced"
        yield f"{name} has not joined: {fence}, and `{command}` makes it a member"
        if any(each.ran for each in receipts.get(f"unlist:{name}", ())):
            yield f"{name} was removed from --etcd-servers; add it there again when the member is back"


def describe_uncompared_keys(plan: Plan) -> Iterator[str]:
    if plan.chosen.first_member and plan.chosen.source and not plan.snapshot.keys:
        yield f"the number of keys was not compared: {plan.chosen.source.member} has not counted them in this data"


# Find the virtual address of the API on a node that waits for its join, and say when the API serves again.

ADDRESS_STEP = Step("address", "Look for the virtual address", "kubernetes.find_address", "cluster", patience_s=10)
KUBECONFIGS = ("/etc/kubernetes/admin.conf", KUBELET_KUBECONFIG)
# keepalived and kube-vip both give the address to an interface. The node resolves the names, as its kubelet does.
_QUERY = r"""set -f
here() {
  timeout 3 getent ahosts "$2" | cut -d ' ' -f 1 | sort -u | while read -r address; do
    [ -z "$(ip -o address show to "$address")" ] || printf '%s\t%s\n' "$1" "$address"
  done
}
own=$0 api=$1; shift
for host in $own; do here own "$host"; done
for host in $api $(sed -nE 's,^ *server: *"?https://(\[([^]]*)\]|([^:/"]*)).*,\2\3,p' "$@" 2>/dev/null); do
  here api "$host"
done
"""


def build_address_input(plan: Plan, turn: int, actor: str) -> ClusterStepInput | None:
    """Build the input for the nodes whose API server starts only after their join; None if there are none."""
    assert plan.chosen.first_member
    (task,), early = plan.build_step_inputs(ADDRESS_STEP, turn, actor), plan.chosen.first_member.early_nodes
    assert isinstance(task, ClusterStepInput)
    waiting = tuple(each for each in task.shares if each.control and each.member not in early)
    return replace(task, shares=waiting) if waiting else None


def build_address_query(
    node_plan: NodePlan, api_urls: tuple[str, ...], kubeconfigs: tuple[str, ...] = KUBECONFIGS
) -> Command:
    """Print those addresses of the node that are its own, and those at which clients look for the API."""
    own, api = ({urlsplit(url).hostname or "" for url in urls} for urls in (node_plan.peer_urls, api_urls))
    hosts = (" ".join(sorted(each)) for each in ({*own, node_plan.node.host}, api))
    return Command(("sh", "-c", _QUERY, *hosts, *kubeconfigs))


def parse_virtual_address(output: str) -> str:
    """Return an address of the API that the node has beside its own; "" if it has none."""
    rows = [line.partition("\t") for line in output.splitlines()]
    own, api = ({address for kind, _, address in rows if kind == wanted} for wanted in ("own", "api"))
    return min((each for each in api - own if not is_loopback(each)), default="")


def describe_virtual_address(address: str, member: str) -> str:
    return (
        f"the virtual address {address} is on {member}, whose API server starts only after its join; until then, "
        "requests to that address fail, unless a proxy on that node passes them on"
    )


def describe_api_service(written_at: float) -> str:
    return f"the API of Kubernetes takes writes again since {format_time_of_day(written_at)}"
