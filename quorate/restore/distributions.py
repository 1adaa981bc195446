"""The gates, steps and notes that a restore of K3s, RKE2 or k0s has beyond those of any restore."""

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from quorate.cluster.data_source import STREAM, MemberSource
from quorate.cluster.state import NOT_ASKED, ClusterState, NotAsked
from quorate.common.errors import Refusal
from quorate.engine.approved_plan import Step, StepDetail
from quorate.engine.gates import GateRule, GateTable, Override, list_gates
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Gate, Plan, split_gates
from quorate.inventory.distributions import Distribution
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster, Inventory
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.node.distributions import start_checks
from quorate.node.distributions.start_checks import AUTHORITY_FILES, StartFindings, StartSituation
from quorate.node.supervision.supervised_processes import get_etcd_process

# Gates of a restore that ask whether the servers of K3s or RKE2 would start on the data.


def join_evidence(check: Callable[[StartSituation], Iterator[str]]) -> Callable[[StartSituation], str]:
    return lambda situation: "; ".join(check(situation))


SERVER_GATES: GateTable[StartSituation] = (
    GateRule("rancher-agent", join_evidence(start_checks.check_rancher_agent), Override.NEVER),
    GateRule("etcd-only-server", join_evidence(start_checks.check_etcd_only_servers), Override.NEVER),
    GateRule("tombstone", join_evidence(start_checks.check_tombstones), Override.NEVER),
    GateRule("server-settings", join_evidence(start_checks.check_server_settings), Override.ALLOWED),
    GateRule("token-differs", join_evidence(start_checks.check_tokens), Override.NEVER),
    GateRule("authority-differs", join_evidence(start_checks.check_authorities), Override.ALLOWED),
    GateRule("member-removal", join_evidence(start_checks.check_member_removals), Override.ALLOWED),
    GateRule("node-address", join_evidence(start_checks.check_node_addresses), Override.ALLOWED),
    GateRule("server-without-etcd", join_evidence(start_checks.check_servers_without_etcd), Override.ALLOWED),
)


def judge_start(situation: StartSituation) -> StartFindings:
    unreadable = situation.data.unreadable_nodes if situation.data else 0
    return StartFindings(
        program=situation.program,
        evidence={gate.id: gate.evidence for gate in list_gates(SERVER_GATES, situation)},
        differing={name: server.differing_files for name, server in situation.servers.items()},
        join_ports=tuple(sorted({each.state.settings.join_port for each in situation.servers.values()} - {0})),
        has_changed_token=any(server.state.has_changed_token for server in situation.servers.values()),
        unknown=(f"{unreadable} Nodes in the data are encrypted, and are not checked",) if unreadable else (),
    )


# The steps and notes that a restore of K3s or RKE2 has, because their servers check the data at the start.

BOOTSTRAP_STEP = Step(
    "bootstrap",
    "Check the servers' tokens and keys against the data",
    "servers.check_start",
    "cluster",
    patience_s=1800,
    expected_s=2,
)
SET_ASIDE_STEP = Step(
    "set-aside",
    "Rename the key files that differ from the data",
    "servers.set_aside",
    undo="servers.put_back",
    patience_s=30,
)
TOKEN_STEP = Step(
    "token", "Give the servers the token of the backup", "servers.lay_token", undo="servers.put_token_back"
)
OLD_TOKEN_NOTICE = (
    "with this restore, the token of the backup's time is valid again, and a newer one is not. If it had leaked, "  # noqa: S105
    "rotate it again. Give the agents the valid token before they restart"
)


def add_bootstrap_steps(steps: tuple[Step, ...], overrides: Collection[str]) -> tuple[Step, ...]:
    """Check right before `stage`, when every source is a snapshot in the store. Rename right after `swap`."""
    accepted = tuple(rule.id for rule in SERVER_GATES if rule.is_overridable and rule.id in overrides)
    before = {"stage": (replace(BOOTSTRAP_STEP, detail=StepDetail(accepted=accepted)),)}
    after = {"swap": (SET_ASIDE_STEP,)}
    return tuple(each for step in steps for each in (*before.get(step.key, ()), step, *after.get(step.key, ())))


def describe_key_changes(findings: StartFindings | NotAsked) -> Iterator[str]:
    """Describe which keys go back to those of the data, and whom that affects."""
    if findings is NOT_ASKED:
        return
    yield from findings.unknown
    if findings.has_changed_token:
        yield (
            "the configured token is not the one that was used last: if the present data needs that one, an undo or "
            "a rollback cannot start the servers until you put it back"
        )
    members = sorted(member for member, files in findings.differing.items() if files.names)
    names = sorted({name for files in findings.differing.values() for name in files.names})
    if names:
        yield (
            f"these files on {', '.join(members)} differ from the data: {', '.join(names)}; Quorate renames and "
            f"keeps them, and {findings.program} writes those of the data"
        )
    if AUTHORITY_FILES.intersection(names):
        yield (
            "an authority goes back: agents, kubeconfigs and Quorate's own certificates need new files, and the "
            "restore holds until Quorate can connect (`quorate page authority-differs`)"
        )
    if BOOTSTRAP_FILES["ServiceKey"] in names:
        yield "the key of the service accounts goes back: restart the pods that got their token with the newer key"


# The notes in a restore's plan if one unit runs etcd, the control plane and the kubelet, as on K3s.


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


# The gate for k0s: the restored data must not ask a member to leave.
# k0s removes a member from etcd if its object EtcdMember says `leave: true`. Source in k0s:
# pkg/component/controller/etcd_member_reconciler.go.

MEMBER_OBJECT_PREFIX = b"/registry/etcd.k0sproject.io/etcdmembers/"


@dataclass(frozen=True, slots=True)
class LeaveCase:
    """The EtcdMember objects in the data by their keys, and the members that are restored."""

    objects: Mapping[bytes, bytes]
    members: Sequence[Member]


def check_members_stay(case: LeaveCase) -> str:
    """Refuse if an object names a member that is restored. k0s keeps the objects of members that are long gone."""
    problems = []
    for key, value in sorted(case.objects.items()):
        name = key.removeprefix(MEMBER_OBJECT_PREFIX).decode(errors="replace")
        try:
            stored = json.loads(value)
            leaves, address = stored.get("spec", {}).get("leave"), stored.get("status", {}).get("peerAddress")
        except ValueError, AttributeError:
            address, state = None, "cannot be read, so it is unknown whether it says `leave: true`"
        else:
            state = "says `leave: true`" if leaves else ""
        if state and any(name == each.name.lower() or address in each.hosts for each in case.members):
            problems.append(f"the EtcdMember {name} in the restored data {state}")
    return f"{'; '.join(problems)}. k0s may remove such a member after the restore" if problems else ""


LEAVE_RULE = GateRule("member-leaves", check_members_stay, Override.ALLOWED)


def list_leave_gates(objects: Mapping[bytes, bytes], members: Sequence[Member]) -> Iterator[Gate]:
    return LEAVE_RULE.judge_case(LeaveCase(objects, members))


# The gate for distributions on whose real program Quorate was never run. A drill of the user's own opens it.

UNTRIED_GATE = "untried-distribution"
UNTRIED_DISTRIBUTIONS = frozenset({"rke2", "k0s"})  # the lab has only stand-ins for them


def list_tried_distributions(inventory: Inventory, drilled_clusters: Iterable[str]) -> frozenset[str]:
    """List the distributions of the clusters on which a drill has passed, if the inventory still has them."""
    entries = filter(None, map(inventory.clusters.get, drilled_clusters))
    return frozenset(each.distribution for each in entries if each.distribution)


def list_drill_overrides(settings: Cluster) -> tuple[str, ...]:
    """List the gates that the operations of a drill override: the drill is the trial that the gate asks for."""
    return (UNTRIED_GATE,) if settings.distribution in UNTRIED_DISTRIBUTIONS else ()


@dataclass(frozen=True, slots=True)
class UntriedCase:
    """A distribution that is tested only on a stand-in, and the ids of those on which a drill has passed."""

    distribution: Distribution
    tried_ids: Collection[str]

    @property
    def warning(self) -> str:
        return f"{self.distribution.title} is not tested on real installations: Quorate's tests run on a stand-in"


def check_tried(case: UntriedCase) -> str:
    if case.distribution.id in case.tried_ids:
        return ""
    return (
        f"{case.warning}. No drill with a restore has passed on a cluster of {case.distribution.title} in this "
        "inventory. Run one on a cluster for tests: `quorate drill start data-loss CLUSTER`"
    )


UNTRIED_RULE = GateRule(UNTRIED_GATE, check_tried, Override.ALLOWED)


def list_untried_gates(cluster: Cluster, list_tried: Callable[[], Collection[str]]) -> tuple[Gate, ...]:
    own = cluster.own_distribution
    is_untried = own is not None and own.id in UNTRIED_DISTRIBUTIONS
    return tuple(UNTRIED_RULE.judge_case(UntriedCase(own, list_tried()))) if own and is_untried else ()


def add_untried_gate(plan: Plan, request: OperationRequest, list_tried: Callable[[], Collection[str]]) -> Plan:
    """Add the warning to the plan of such a cluster, and the gate unless its distribution has been tried."""
    distribution = request.settings.own_distribution
    if distribution is None or distribution.id not in UNTRIED_DISTRIBUTIONS:
        return plan
    case = UntriedCase(distribution, list_tried())
    gates = UNTRIED_RULE.judge_case(case)
    return add_gates(replace(plan, losses=(*plan.losses, case.warning)), gates, request.overrides)


def add_gates(plan: Plan, gates: Iterable[Gate], overrides: Collection[str]) -> Plan:
    refusals, overridden = split_gates(gates, overrides)
    return replace(plan, refusals=(*plan.refusals, *refusals), overridden=(*plan.overridden, *overridden))
