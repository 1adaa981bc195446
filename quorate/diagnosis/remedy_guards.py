"""The guards of a remedy: reasons why the daemon only proposes it. The daemon overrides none, and no gate either."""

from dataclasses import dataclass

from quorate.common.quantities import DAY_S, HOUR_S
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Remedy
from quorate.diagnosis.membership import list_learners
from quorate.diagnosis.rules import diagnose_backups
from quorate.engine.gates import GateRule, GateTable, Override
from quorate.etcd.defragmentation import list_nospace_members
from quorate.etcd.membership import count_votes, find_member_row, get_member_list
from quorate.inventory.policies import FaultKind
from quorate.node.facts.probe import NodeState
from quorate.restore.environment_gates import get_quota_bytes
from quorate.runbooks.table import get_abilities

SIGHTINGS_MIN, SEEN_MIN_S = 3, 120.0
LONGER_WAITS_S = {FaultKind.LEARNER: 600.0, FaultKind.DATA_LOST: 1800.0}
RUNS_A_DAY = 2
QUOTA_PART_FRAGMENTED = 0.7  # with more in use, it may be the data itself that fills the quota
MEMBER_FAULTS = frozenset({FaultKind.PROCESS_FAILED, FaultKind.DATA_LOST})
OWNER_PATHS = ("/run/cluster-api", "/etc/machine-config-daemon", "/etc/rancher/agent")  # on nodes of a controller


@dataclass(frozen=True, slots=True)
class Sighting:
    """How often a fault was seen without a pause, and since when."""

    since: float
    count: int = 1


@dataclass(frozen=True, slots=True)
class RemedyRun:
    began: float
    succeeded: bool


@dataclass(frozen=True, slots=True)
class RemedyContext:
    """One remedy, and what the daemon knows beside the survey."""

    case: DiagnosisContext
    remedy: Remedy
    sighting: Sighting
    runs: tuple[RemedyRun, ...] = ()  # for this fault
    busy: str = ""  # an operation or a paused schedule
    leader_peers: frozenset[str] | None = None  # ids that the leader is connected to; None if it does not say
    own_learners: frozenset[str] = frozenset()  # ids that Quorate's operations have added
    owner_paths: tuple[str, ...] = ()  # those of OWNER_PATHS that a node has

    @property
    def now(self) -> float:
        return self.case.now.timestamp()


def is_confirmed(sighting: Sighting, now: float, least_s: float = SEEN_MIN_S) -> bool:
    return sighting.count >= SIGHTINGS_MIN and now - sighting.since >= least_s


def get_least_wait_s(fault: FaultKind) -> float:
    """Return how long a fault has to last before the daemon mends it."""
    return LONGER_WAITS_S.get(fault, SEEN_MIN_S)


def check_sightings(at: RemedyContext) -> str:
    least_s = get_least_wait_s(at.remedy.fault)
    return "" if is_confirmed(at.sighting, at.now, least_s) else f"it has to last for {least_s / 60:.0f} minutes"


def check_quorum_after(at: RemedyContext) -> str:
    """Require every voter but the one that is mended. Certificates are replaced without taking any away."""
    seen, fault = at.case.seen, at.remedy.fault
    votes = count_votes(get_member_list(seen.answering), seen.answering)
    if fault is FaultKind.CERTIFICATE:
        return "" if votes.holds else str(votes)
    if votes.voters < 3 and fault is not FaultKind.LEARNER:
        return "the cluster has fewer than three voters"
    return (
        ""
        if votes.voters - votes.up <= (fault in MEMBER_FAULTS)
        else f"only {votes.up} of {votes.voters} voters are up"
    )


def check_others_agree(at: RemedyContext) -> str:
    if at.remedy.fault not in MEMBER_FAULTS:
        return ""
    member = at.case.settings.member(at.remedy.member, at.case.name)
    row = find_member_row(get_member_list(at.case.seen.answering), member.name, member.peer_urls)
    if row is None:
        return f"the cluster no longer lists {member.name}: somebody has removed it"
    if at.leader_peers is None:
        return "the leader does not say which peers it has"
    return (
        f"the leader is connected to {member.name}: our own network may be at fault"
        if row.id in at.leader_peers
        else ""
    )


def check_alone(at: RemedyContext) -> str:
    answering = at.case.seen.answering
    if len({each.version for each in answering.values()}) > 1:
        return "the members run different versions"
    if at.remedy.fault is not FaultKind.NOSPACE and list_nospace_members(answering):
        return "the alarm NOSPACE comes first"
    return at.busy


def check_budget(at: RemedyContext) -> str:
    today = [each for each in at.runs if at.now - each.began < DAY_S]
    if not all(each.succeeded for each in today):
        return "its last run did not succeed"
    if any(at.now - each.began < HOUR_S for each in today):
        return "it has run within the hour"
    return f"it has run {len(today)} times within a day" if len(today) >= RUNS_A_DAY else ""


def check_backup(at: RemedyContext) -> str:
    """Require a backup that is not late. A maintenance takes one itself."""
    return (
        ""
        if get_abilities(at.remedy.runbook).frees_space
        else "; ".join(each.message for each in diagnose_backups(at.case))
    )


def check_owner(at: RemedyContext) -> str:
    return f"another controller manages the nodes: they have {', '.join(at.owner_paths)}" if at.owner_paths else ""


def check_approval(at: RemedyContext) -> str:
    approval = at.case.settings.approval
    return "the inventory says which people approve operations" if approval.people > 1 or approval.names else ""


def check_fault(at: RemedyContext) -> str:
    """Check what only this kind of fault requires."""
    case, name = at.case, at.remedy.member
    match at.remedy.fault:
        case FaultKind.NOSPACE if not is_mostly_free(case):
            return f"{QUOTA_PART_FRAGMENTED:.0%} of the quota or more are in use, so it may be data that fills it"
        case FaultKind.FRAGMENTED if not case.settings.remedy_policy.is_in_window(case.now):
            return "it is not the time of `remedies.window`"
        case FaultKind.LEARNER if list_learners(case)[name] not in at.own_learners:
            return f"no operation of Quorate has added {name}"
        case FaultKind.DATA_LOST if is_stopped_by_person(case, name):
            return f"etcd on {name} has not failed by itself: a person may be working there"
    return ""


def is_mostly_free(case: DiagnosisContext) -> bool:
    seen = case.seen
    return all(
        each.db_in_use_bytes
        < QUOTA_PART_FRAGMENTED * get_quota_bytes(case.settings, seen, name, seen.reachable.get(name, NodeState()))
        for name, each in seen.answering.items()
    )


def is_stopped_by_person(case: DiagnosisContext, name: str) -> bool:
    unit = case.unit(case.seen.reachable[name])
    return unit.state not in {"failed", "activating"} or unit.file_state.startswith(("disabled", "masked"))


REMEDY_GUARDS: GateTable[RemedyContext] = (
    GateRule("seen-thrice", check_sightings, Override.NEVER),
    GateRule("quorum-after", check_quorum_after, Override.NEVER),
    GateRule("others-agree", check_others_agree, Override.NEVER),
    GateRule("alone", check_alone, Override.NEVER),
    GateRule("budget", check_budget, Override.NEVER),
    GateRule("recent-backup", check_backup, Override.NEVER),
    GateRule("other-owner", check_owner, Override.NEVER),
    GateRule("approval", check_approval, Override.NEVER),
    GateRule("fault", check_fault, Override.NEVER),
)
