"""The notes in a restore's plan if one unit runs etcd, the control plane and the kubelet, as on K3s."""

from collections.abc import Iterator

from quorate.cluster.data_source import STREAM, MemberSource
from quorate.cluster.state import ClusterState
from quorate.errors import Refusal
from quorate.inventory.distributions import Distribution
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.supervision.supervised_processes import get_etcd_process


def require_no_other_servers(settings: Cluster) -> None:
    """Raise Refusal if a distribution has servers without etcd: they would keep their keys and caches."""
    distribution = get_etcd_process(settings).distribution
    if distribution and settings.api_servers:
        names = ", ".join(each.name for each in settings.api_servers)
        raise Refusal(
            f"{distribution.title} has servers without etcd ({names}), which Quorate does not stop; nothing was "
            f"changed. Stop {distribution.unit} there, remove `kubernetes.api_servers` from the inventory, "
            "and start them after the restore"
        )


def describe_unit_risks(settings: Cluster, source: MemberSource | None, seen: ClusterState) -> Iterator[str]:
    """Describe what follows from a control plane that stops and starts together with etcd."""
    distribution = get_etcd_process(settings).distribution
    if distribution is None:
        return
    if source and source.how == STREAM and seen.has_quorum:
        yield (
            f"every write between the snapshot of {source.member} and the stop, "
            f"because {distribution.title} runs until then"
        )
    elif source and source.how == STREAM:
        yield (
            f"if {distribution.title} ends on {source.member} before its snapshot is taken, the restore is undone; "
            "with an etcd of its version in `etcd.programs` or the store, Quorate reads the disk instead"
        )
    yield (
        "pods that the restored data does not have; all others keep running. The controllers of "
        f"{distribution.title} start together with etcd: a rollback brings the previous data back, "
        "but does not undo what they did outside it"
    )
    yield (
        "until etcd is verified, only programs that run as root on a server reach its API; a rollback discards "
        "their writes with those of the controllers"
        if distribution.runs_as_root
        else "if a load balancer such as HAProxy runs on a server, its clients reach the API before etcd is "
        "verified, and a rollback discards their writes"
    )
    join_ports = seen.restore.bootstrap.join_ports if seen.restore.bootstrap else ()
    if ports := [str(each) for each in join_ports if each not in distribution.api_ports]:
        yield (
            f"until etcd is verified, no program on a server can open a connection to port {', '.join(ports)} of "
            "another machine, because `server:` has that port"
        )


def describe_reinstalled_agents(distribution: Distribution | None) -> Iterator[str]:
    """Name the remedy for a reinstalled agent. Quorate has no login on agents, so it cannot compare passwords."""
    if distribution and distribution.has_token:
        yield (
            "if an agent was reinstalled after this data was written, the servers reject its password: "
            f"run `kubectl -n kube-system delete secret NODE.node-password.{distribution.id}`"
        )


def list_unit_followups(settings: Cluster, gone: tuple[Member, ...]) -> Iterator[str]:
    """List what remains for a person to do on a distribution."""
    distribution = get_etcd_process(settings).distribution
    if distribution is None:
        return
    if settings.kubernetes is None:
        yield (
            "Kubernetes is not verified, because the inventory has no `kubernetes`. Check that the API servers "
            f"answer and that Secrets can be read, then run `systemctl restart {distribution.agent_unit}` "
            "on every agent"
        )
        yield from describe_reinstalled_agents(distribution)
    for member in gone:
        yield (
            f"take {member.name} out of the load balancer, and do not start {settings.etcd.process} there by hand: "
            "it would serve the previous data and keys, or found a new cluster if its disk is empty"
        )
