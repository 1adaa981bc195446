"""The runbook `rotate-authority`: replace etcd's certificate authority in three phases, each proved on every node.

First all trust both authorities, then all certificates are replaced, then all trust the new one alone. etcd and the
API servers read their authorities only at their start, so the first and the last phase restart each of them.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

from quorate.common.errors import Refusal
from quorate.common.times import format_utc_time
from quorate.engine.approved_plan import NodePlan, Step, StepDetail, assign_step
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids, list_gates
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.node.facts.certificates import choose_successor_validity
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.node.supervision.systemd import SystemdUnit
from quorate.node.tls.leaf_files import list_kubernetes_authorities
from quorate.node.tls.leaf_renewal import AuthorityKey, AuthorityPlaces
from quorate.remote.command import get_reference_path
from quorate.restore.environment_gates import check_unknown_clients
from quorate.rolling.api_servers import check_api_servers_listed, list_api_processes, list_override_urls
from quorate.rolling.certificate_gates import (
    ROTATION_GATES,
    THIS_MACHINE,
    OtherStatuses,
    RotationCheck,
    RotationContext,
    SharedFiles,
    announce_earlier_ends,
    group_paths,
    summarize_ends,
)
from quorate.rolling.rolling_gates import RESTART_GATES, RollingContext
from quorate.rolling.rolling_plan import FIRST_STEPS, LAST_STEPS, RESTART_STEP, build_rolling_plan, list_node_plans
from quorate.rolling.rotate_certificates import CHECK_STEP, LAY_STEP, OWN_STEP, SIGN_STEP, build_renewals
from quorate.runbooks.table import get_runbook

# The gates of `rotate-authority`: reasons not to replace etcd's certificate authority.

LEAF_GATES = ("no-openssl", "names", "one-file", "signer", "clock")


@dataclass(frozen=True, slots=True)
class AuthorityContext(RollingContext):
    certificates: RotationContext = field(kw_only=True)
    others: OtherStatuses = field(default_factory=dict, kw_only=True)

    @property
    def shared(self) -> SharedFiles:
        return SharedFiles(self.certificates.found, self.public_key, self.others)

    @property
    def issuers(self) -> tuple[str, ...]:
        """The authorities of all certificates, by the hashes of their public keys."""
        return tuple(sorted({leaf.issuer for _, leaf in self.certificates.leaves if leaf.issuer}))

    @property
    def public_key(self) -> str:
        return next(iter(self.issuers), "")

    @property
    def holders(self) -> tuple[AuthorityKey, ...]:
        """Every place that has the authority's key."""
        known = (self.certificates.given, *(node.signers for _, node in sorted(self.certificates.found.items())))
        return tuple(each[self.public_key] for each in known if self.public_key in each)

    def list_files(self, name: str) -> tuple[str, ...]:
        """List the files of a node that trust the authority."""
        return tuple(path for path, keys in self.certificates.found[name].trusted.items() if self.public_key in keys)


def check_one_authority(case: AuthorityContext) -> str:
    return f"{len(case.issuers)} authorities have signed the certificates" if len(case.issuers) > 1 else ""


def check_self_signed(case: AuthorityContext) -> str:
    if not case.public_key or any(case.public_key in node.roots for node in case.certificates.found.values()):
        return ""
    return "another authority has signed etcd's, so a new one has to come from there too"


def check_not_shared(case: AuthorityContext) -> str:
    shared = [
        f"{path} on {name}"
        for name in sorted(case.certificates.found)
        for path in list_kubernetes_authorities(case.settings, case.get_node(name))
        if path in case.list_files(name)
    ]
    return f"the authority also signs for clients of Kubernetes: {', '.join(shared)}" if shared else ""


def check_own_files(case: AuthorityContext) -> str:
    tls, given = case.settings.etcd.tls, case.settings.etcd.authority
    references = (*((tls.ca, tls.cert, tls.key) if tls else ()), *((given.cert, given.key) if given else ()))
    fixed = [each for each in references if not get_reference_path(each)]
    return f"Quorate cannot replace {', '.join(fixed)}: give it as a file" if fixed else ""


def check_shared_files(case: AuthorityContext) -> str:
    """Refuse if another process would be locked out, or an API server would lose its second etcd."""
    unknown = (
        f"the API server on {api.node} also uses the etcd at {url}, which Quorate does not restart"
        for api in list_api_processes(case)
        for url in list_override_urls(case, api)
        if url.startswith("https://") and not case.shared.is_restarted(url)
    )
    return "; ".join(case.shared.list_locked_out()) or "; ".join(unknown)


def on_certificates(check: RotationCheck) -> Callable[[AuthorityContext], str]:
    return lambda case: check(case.certificates)


AUTHORITY_GATES: GateTable[AuthorityContext] = (
    *RESTART_GATES,
    *(
        GateRule(rule.id, on_certificates(rule.check), rule.override)
        for rule in ROTATION_GATES
        if rule.id in LEAF_GATES
    ),
    GateRule("several-authorities", check_one_authority, Override.NEVER),
    GateRule("issued-authority", check_self_signed, Override.NEVER),
    GateRule("shared-authority", check_not_shared, Override.NEVER),
    GateRule("own-files", check_own_files, Override.NEVER),
    GateRule("api-servers", check_api_servers_listed, Override.NEVER),
    GateRule("shared-files", check_shared_files, Override.ALLOWED),
    GateRule("unknown-clients", lambda case: check_unknown_clients(case.settings, case.seen), Override.ALLOWED),
)


# The plan: its phases and its notes.

MAKE_STEP = Step(
    "make",
    "Create the new certificate authority",
    "authority.make",
    "cluster",
    undo="authority.discard",
    patience_s=120,
)
SIGN_ANEW_STEP = replace(SIGN_STEP, verb="authority.sign", patience_s=300)
OWN_TRUST_STEP = Step(
    "own-trust",
    "Let Quorate trust both authorities",
    "authority.trust_own",
    "cluster",
    undo="authority.restore_own",
)
TRUST_STEP = replace(
    RESTART_STEP,
    key="trust",
    title="Restart and trust both authorities",
    verb="authority.trust",
    patience_s=600,
)
ACCEPTED_STEP = Step(
    "accepted",
    "Check that every port accepts the new certificates",
    "authority.accepted",
    "cluster",
    patience_s=120,
)
PLACE_STEP = replace(LAY_STEP, title="Install the new certificates")
SERVED_STEP = replace(CHECK_STEP, title="Check that the member uses the new certificates")
OWN_PAIR_STEP = replace(OWN_STEP, title="Renew Quorate's own certificate", verb="authority.renew_own")
DISTRUST_STEP = replace(
    TRUST_STEP,
    key="distrust",
    title="Restart and trust only the new authority",
    verb="authority.distrust",
)
REFUSED_STEP = Step(
    "refused",
    "Check that every port refuses the old certificates",
    "authority.refused",
    "cluster",
    patience_s=120,
)
KEYS_STEP = Step("keys", "Install the key of the new authority", "authority.finish", "cluster", commits=True)
AUTHORITY_STEPS = (
    *FIRST_STEPS,
    MAKE_STEP,
    SIGN_ANEW_STEP,
    TRUST_STEP,
    ACCEPTED_STEP,
    PLACE_STEP,
    DISTRUST_STEP,
    REFUSED_STEP,
    KEYS_STEP,
    *LAST_STEPS,
)


def plan_authority(case: AuthorityContext) -> Plan:
    """Plan the three phases; Refusal if etcd uses no certificates."""
    if case.seen.reachable and not any(True for _ in case.certificates.leaves):
        raise Refusal(f"etcd of {case.request.cluster} is given no certificates; nothing was changed")
    nodes = list_node_plans(case, (each for each in case.members if each.name in case.up))
    node_plans = tuple(replace(each, renews=tuple(build_renewals(case.certificates, each.member))) for each in nodes)
    whole = build_rolling_plan(
        case, RUNBOOK.name, list_gates(AUTHORITY_GATES, case), list_phases(case, node_plans), node_plans
    )
    ends = case.certificates.list_ends(new_authority=True)
    return replace(
        whole,
        changes=(*describe_files(case), *(each.describe() for each in ends)),
        losses=(*whole.losses, *describe_other_gaps(case)),
        afterwards=(*summarize_ends(ends, case.request.cluster), *list_authority_followups(case)),
    ).with_announcements(announce_earlier_ends(ends))


def list_phases(case: AuthorityContext, node_plans: tuple[NodePlan, ...]) -> Iterator[Step]:
    places = AuthorityPlaces(case.public_key, case.holders)
    others = case.shared.restarted
    everybody = StepDetail(case.serving, authority=places, other_etcds=others)
    apis = {each.node for each in list_api_processes(case)}
    nodes_by_program = {ETCD_PROGRAM: set(case.up), API_SERVER_PROGRAM: apis}
    restarts = {
        name: StepDetail(
            case.serving,
            restarts=tuple(program for program, nodes in nodes_by_program.items() if name in nodes),
            authority=replace(places, files=case.list_files(name)),
            other_etcds=others,
        )
        for name in sorted(each.member for each in node_plans)
    }
    yield from (replace(step, detail=everybody) for step in (MAKE_STEP, SIGN_ANEW_STEP, OWN_TRUST_STEP))
    yield from (assign_step(TRUST_STEP, name, detail) for name, detail in restarts.items())
    yield from (replace(step, detail=everybody) for step in (ACCEPTED_STEP, OWN_PAIR_STEP))
    for name in restarts:
        yield assign_step(PLACE_STEP, name)
        if name in case.up:
            yield assign_step(SERVED_STEP, name)
    yield from (assign_step(DISTRUST_STEP, name, detail) for name, detail in restarts.items())
    yield from (replace(step, detail=everybody) for step in (REFUSED_STEP, KEYS_STEP))


def describe_files(case: AuthorityContext) -> Iterator[str]:
    found = case.certificates.found
    if former := next(filter(None, (node.authorities.get(case.public_key) for node in found.values())), None):
        new = choose_successor_validity(former.validity, case.seen.asked_at)
        yield f"the authority ends {format_utc_time(new.ends)} instead of {format_utc_time(former.not_after)}"
    for each in case.holders:
        yield f"{each.member or THIS_MACHINE}: the new authority's key replaces {each.key}"
    for name in sorted(found):
        yield f"{name}: the new authority replaces the present one in {', '.join(case.list_files(name))}"
    for other in case.shared.restarted:
        yield f"{other.node}: {other.unit} uses the same authority, and restarts after the member both times"


def describe_other_gaps(case: AuthorityContext) -> Iterator[str]:
    sizes = Counter(each.cluster_id for each in case.shared.restarted)
    for unit, size in sorted({(each.unit, sizes[each.cluster_id]) for each in case.shared.restarted}):
        others = "its other members serve" if size > 2 else "its cluster has no quorum"
        yield f"{unit} does not answer for about {SystemdUnit.restart_gap_s} s when it restarts; {others} meanwhile"


def list_authority_followups(case: AuthorityContext) -> Iterator[str]:
    """Name what stays with the old authority, as far as it is known."""
    found = sorted(case.certificates.found.items())
    beside = ((name, path) for name, node in found for path, by in node.beside.items() if by == case.public_key)
    if staying := group_paths(beside):
        yield f"these files stay with the old authority, and etcd refuses whoever uses them: {staying}"
    yield from (f"locked out until it is restarted with new files: {each}" for each in case.shared.list_locked_out())
    yield "any other client of etcd, such as monitoring, needs the new authority and a certificate that it has signed"


RUNBOOK = get_runbook("rotate-authority")
PROCEDURE = Procedure(
    steps=AUTHORITY_STEPS, result=OperationResult, gates=list_gate_ids(AUTHORITY_GATES), plan=plan_authority
)
