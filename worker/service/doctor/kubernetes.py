"""Check whether API servers permit the requests that verify them after a restore."""

from quorate.errors import Refusal, Unreachable
from quorate.inventory.models import Cluster
from quorate.node.supervision.supervised_processes import build_process_probe
from quorate.remote.command import Node
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import WarningText


def describe_api_rights(wiring: Wiring, name: str, cluster: Cluster, url: str) -> str:
    """Describe our rights. Refusal if one is missing. A server that is down is no fault of the kubeconfig."""
    try:
        wiring.api_rights.check(name, cluster, url, for_changes=True)
    except Unreachable as error:
        if not error.retryable:
            raise
        return WarningText(f"the permissions are unknown: {error}")
    return "the kubeconfig has the permissions to verify a restore"


def check_api_machine(wiring: Wiring, node: Node, process: str) -> str:
    """Log in to a machine that has an API server and no member, and find that server."""
    unit = wiring.hosts.survey(node, build_process_probe(process)).units.get(process)
    if unit is None or unit.load != "loaded":
        raise Refusal(f"{node.name} has no {process}")
    description = f"{process} is {unit.state}"
    return description if unit.state == "active" else WarningText(f"the API server does not run: {description}")
