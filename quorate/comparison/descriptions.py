"""Describe what is worse after an operation, each with the command that mends it."""

import shlex
from collections.abc import Iterable
from dataclasses import dataclass

from quorate.comparison.node_observations import list_cluster_processes
from quorate.comparison.observations import MISSING, STOPPED, Kind, Observation
from quorate.comparison.regressions import Difference, Verdict
from quorate.inventory.models import Cluster
from quorate.node.static_pod_state import NAMESPACE_LABEL, POD_NAME_LABEL, get_container_name
from quorate.remote.command import format_root_ssh, list_machines, quote_script

MIB = 1 << 20
EDIT_RECORD = "kubectl -n kube-system edit configmap kubeadm-config"


@dataclass(frozen=True, slots=True)
class Regression:
    """One thing that worked before an operation and does not afterwards, as in the JSON output."""

    kind: Kind
    node: str
    name: str
    old: str
    new: str
    message: str
    next: str
    path: str = ""
    detail: str = ""

    @property
    def observation(self) -> Observation:
        """The observation from before the operation, with which a later look is compared."""
        return Observation(self.kind, self.node, self.name, self.old, self.detail, self.path)


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of a comparison. `starting` ran before, does not yet, and is no reason for an alarm."""

    worse: tuple[Regression, ...] = ()
    starting: tuple[Regression, ...] = ()
    not_compared: tuple[str, ...] = ()


def describe_differences(
    cluster: str, settings: Cluster, differences: Iterable[Difference], verdict: Verdict
) -> tuple[Regression, ...]:
    """Describe the differences that have this verdict."""
    return tuple(describe_difference(cluster, settings, each) for each in differences if each.verdict is verdict)


def describe_difference(cluster: str, settings: Cluster, difference: Difference) -> Regression:
    old, new = difference.before, difference.after
    absent = STOPPED if old.kind in {Kind.UNIT, Kind.STATIC_POD} else MISSING
    message = f"{old.node}: {format_message(old, new)}" if old.node else format_message(old, new)
    command = format_command(cluster, settings, old, new)
    value = new.value if new else absent
    return Regression(old.kind, old.node, old.name, old.value, value, message, command, old.path, old.detail)


def format_message(old: Observation, new: Observation | None) -> str:
    value = new.value if new else ""
    match old.kind:
        case Kind.UNIT | Kind.STATIC_POD | Kind.POD:
            process = old.name if old.kind is Kind.UNIT else f"pod {old.name}"
            message = f"{process} ran before, and {'has not started again yet' if new else 'is stopped'}"
        case Kind.FILE_USER:
            message = f"{old.name} has not been restarted since {old.path} was replaced, which it uses"
        case Kind.API_SERVER:
            message = f"the API server {old.name} worked before, and is {value}: {new.detail if new else ''}"
        case Kind.CERTIFICATE if value == MISSING:
            message = f"the certificate {old.name} is missing"
        case Kind.CERTIFICATE:
            message = f"the certificate {old.name} ends on {value}; the one before ended on {old.value}"
        case Kind.QUOTA:
            message = f"etcd's quota is {int(value) // MIB} MiB; it was {int(old.value) // MIB} MiB"
        case Kind.LABEL:
            message = f"its Node has lost the label {old.name}={old.value}" + (f"; it is now {value!r}" * bool(new))
        case Kind.TAINTS if new is None:
            message = f"its Node {old.name} is not registered"
        case Kind.TAINTS:
            message = f"its Node has the taints: {value or 'none'}; it had: {old.value or 'none'}"
        case Kind.KUBEADM:
            instead = f"{new.detail} runs" if new and new.detail else f"it was {old.value or 'not set'}"
            message = f"in kubeadm's record {old.name} is {value or 'not set'}, but {instead}"
    return message


def format_command(cluster: str, settings: Cluster, old: Observation, new: Observation | None) -> str:
    """Format the command that mends a difference, or else the one that shows its cause."""
    inspect = f"quorate inspect {cluster}"
    match old.kind:
        case Kind.UNIT | Kind.STATIC_POD | Kind.POD | Kind.FILE_USER if not is_cluster_process(settings, old):
            shell = next(format_root_ssh(each) for each in list_machines(cluster, settings) if each.name == old.node)
            return f"{shell} {format_process_command(old, starting=new is not None)}"
        case Kind.CERTIFICATE if new and new.value != MISSING:
            return "quorate page rotate-certificates"
        case Kind.QUOTA:
            return f"quorate page EtcdQuotaLow  # set quota-backend-bytes to {old.value} in {old.name}"
        case Kind.LABEL:
            return shlex.join(("kubectl", "label", "--overwrite", "node", old.detail, f"{old.name}={old.value}"))
        case Kind.TAINTS if new:
            return shlex.join(("kubectl", "taint", "--overwrite", "node", old.name, *list_taint_edits(old, new)))
        case Kind.KUBEADM:
            return f"{EDIT_RECORD}  # set {old.name} to {(new and new.detail) or old.value}"
    return inspect


def is_cluster_process(settings: Cluster, old: Observation) -> bool:
    """Tell whether etcd or the control plane is down. A diagnosis knows whether a start by hand is safe."""
    processes = list_cluster_processes(settings)
    pods = tuple(f"kube-system/{get_container_name(each)}-" for each in processes if each.startswith("/"))
    return (
        old.name in processes if old.kind is Kind.UNIT else old.kind is Kind.STATIC_POD and old.name.startswith(pods)
    )


def format_process_command(old: Observation, *, starting: bool) -> str:
    if old.kind is Kind.UNIT:
        unit = shlex.quote(old.name)
        return quote_script(f"journalctl -n 50 -u {unit}" if starting else f"systemctl start {unit}")
    if old.kind is Kind.FILE_USER and not old.name.startswith("pod "):
        return quote_script(f"systemctl restart {shlex.quote(old.name)}")
    namespace, _, name = old.name.removeprefix("pod ").rpartition("/")
    pod = shlex.join(("--label", f"{NAMESPACE_LABEL}={namespace}", "--label", f"{POD_NAME_LABEL}={name}"))
    if old.kind is Kind.FILE_USER:
        return quote_script(f"crictl ps -q {pod} | xargs crictl stop")
    if starting:
        return quote_script(f"crictl ps -a -q {pod} | head -n 1 | xargs crictl logs --tail 50")
    return "journalctl -n 50 -u kubelet"


def list_taint_edits(old: Observation, new: Observation) -> tuple[str, ...]:
    """List the arguments of `kubectl taint` that bring back the former taints."""
    former, present = old.value.split(), new.value.split()
    kept = {drop_taint_value(each) for each in former}
    removals = (f"{drop_taint_value(each)}-" for each in present if drop_taint_value(each) not in kept)
    return (*(each for each in former if each not in present), *removals)


def drop_taint_value(taint: str) -> str:
    """Turn `KEY=VALUE:EFFECT` into `KEY:EFFECT`, which identifies a taint."""
    key, _, effect = taint.rpartition(":")
    return f"{key.partition('=')[0]}:{effect}"
