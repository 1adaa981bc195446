"""Find the virtual address of the API on a node that waits for its join, and say when the API serves again."""

from dataclasses import replace
from urllib.parse import urlsplit

from quorate.engine.approved_plan import NodePlan, Step
from quorate.engine.plan import Plan
from quorate.engine.step_input import ClusterStepInput
from quorate.inventory.same_cluster import is_loopback
from quorate.node.facts.processes import KUBELET_KUBECONFIG
from quorate.remote.command import Command
from quorate.text.times import format_time_of_day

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
