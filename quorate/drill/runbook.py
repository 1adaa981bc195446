"""The runbook `drill`: its steps, their inputs, and the result."""

from dataclasses import dataclass, field

from quorate.backup.request import BackupRequest
from quorate.continuous.changes import Moment
from quorate.drill.faults import HiddenFiles, NetworkCut, RebootedMachine, StoppedProcess, WipedMember
from quorate.drill.prove import ProveRequest, ProveResult
from quorate.drill.scenario import Mistake, Scenario
from quorate.engine.approved_plan import Step
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.procedure import Procedure
from quorate.engine.recovery_times import Check, CreatedResource, ProbeResult, RecoveryTimes
from quorate.etcd.members import EtcdTarget, build_etcd_target
from quorate.etcd.routine_keys import build_probe_key
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.remote.command import Node, build_node
from quorate.runbooks.row import DrillVerdict
from quorate.runbooks.table import get_runbook

DRILL_WORKFLOW = "drill"
LOOK_STEP_S, STEADY_STEP_S, FAULT_STEP_S = 60.0, 30.0, 120.0

DRILL_STEPS = (
    Step("look", "Find the leader, and claims on the nodes", "drill.look", "cluster", patience_s=LOOK_STEP_S),
    Step("steady", "Check that the cluster is steady", "drill.steady", "cluster", patience_s=STEADY_STEP_S),
    Step("lay", "Prepare the removal of the fault, then cause it", "drill.lay", patience_s=FAULT_STEP_S),
    Step("watch", "Observe the fault", "drill.watch", "cluster"),
    Step("lift", "Remove the fault and verify that it is gone", "drill.lift", patience_s=FAULT_STEP_S),
    Step("recover", "Wait until the cluster is steady again", "drill.steady", "cluster"),
    Step("clean", "Remove the keys of the probe", "drill.clean", "cluster", patience_s=LOOK_STEP_S),
    Step("lost", "Calculate what a restore would have lost", "drill.lost", "cluster", patience_s=LOOK_STEP_S),
)
SANDBOX_TITLE = "Check that the sandbox can be used"
OWN_CHECKS_TITLE = "Run your own checks"
RETURN_TITLE = "wait until the member is back by itself"
DRILL_STEP_BY_KEY = {step.key: step for step in DRILL_STEPS}

type AppliedFault = StoppedProcess | WipedMember | HiddenFiles | NetworkCut | RebootedMachine


@dataclass(frozen=True, slots=True)
class DataLoss:
    """The time span of writes that a restore would lose, as bounds, since etcd records no commit times.

    None if it is unknown.
    """

    least_s: float | None = None
    most_s: float | None = None


@dataclass(frozen=True, slots=True)
class DrillRequest:
    """The request of a drill, with everything that it reads of inventory and scenario: references, no secrets."""

    operation: str
    cluster: str
    settings: Cluster
    store: Store
    scenario: Scenario
    actor: str = ""
    prove: ProveRequest | None = None  # its operation id is set when it begins, as is that of a restore
    restore: OperationRequest | None = None  # of any runbook that changes nodes
    backup: BackupRequest | None = None
    second: Store | None = None  # the first store with copies
    confirmed: str = ""  # the person who approved the plan of the drill's restore in advance
    version: str = ""

    @property
    def targets(self) -> tuple[EtcdTarget, ...]:
        return tuple(build_etcd_target(self.settings, member) for member in self.settings.members)

    @property
    def nodes(self) -> tuple[Node, ...]:
        return tuple(build_node(self.cluster, self.settings, member) for member in self.settings.members)

    @property
    def probe_key(self) -> str:
        return build_probe_key(self.operation)


@dataclass(frozen=True, slots=True)
class MemberState:
    """One member as it was just observed; `why` says why it does not answer."""

    name: str
    leads: bool = False
    member_id: str = ""
    version: str = ""
    why: str = ""


@dataclass(frozen=True, slots=True)
class RebootSurvey:
    """The boot of a member's machine, and the reasons against a reboot."""

    boot: str
    problems: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ApiServerFiles:
    """The process that runs each node's API server, and those of its files that the bundle of a backup contains."""

    snapshot: str
    processes: dict[str, SupervisedProcess] = field(default_factory=dict)
    files: dict[str, tuple[str, ...]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class DrillSituation:
    """The members, etcd's process on each node, and the operations that claim nodes."""

    members: tuple[MemberState, ...] = ()
    processes: dict[str, SupervisedProcess] = field(default_factory=dict)
    firewalls: tuple[str, ...] = ()  # nodes that have nft
    mounted: tuple[str, ...] = ()  # nodes whose data directory is a mount point, which cannot be renamed
    holders: dict[str, str] = field(default_factory=dict)  # by node, the operation that claims it
    silent: dict[str, str] = field(default_factory=dict)  # nodes without a working login, and why
    exposed: ApiServerFiles | None = None  # read only if a stage stops the API servers
    missing_mounts: str = ""  # the evidence of the gate `not-mounted`
    reboots: dict[str, RebootSurvey] = field(default_factory=dict)  # read only if a stage reboots a machine

    @property
    def leader(self) -> str:
        return next((each.name for each in self.members if each.leads), "")


@dataclass(frozen=True, slots=True)
class DrillStepInput:
    """The input of one step. `snapshot` is the one that was proved, if any."""

    request: DrillRequest
    step: str
    turn: int
    patience_s: float = 0.0
    when: str = ""  # prefix of each check's id, which tells the stages apart
    wanted: tuple[str, ...] = ()  # the names of checks
    snapshot: str = ""
    declared: float = 0.0
    moment: Moment | None = None  # that was restored; `snapshot` is then its backup


@dataclass(frozen=True, slots=True)
class FaultInput:
    request: DrillRequest
    step: str
    turn: int
    node: Node
    laid: AppliedFault
    stage: int = 0

    @property
    def holder(self) -> str:
        """The operation name in the drill's claim.

        It differs by stage, since each one releases the node and a later one may claim it again.
        """
        return f"{self.request.operation}-{self.stage}" if self.stage else self.request.operation


@dataclass(frozen=True, slots=True)
class WatchInput:
    """Watch for `hold_s`, or until a stop condition holds. `victim` is the member that the fault affects."""

    request: DrillRequest
    step: str
    turn: int
    victim: str
    expect: tuple[str, ...] = ()
    hold_s: float = 0.0
    when: str = ""


@dataclass(frozen=True, slots=True)
class WatchResult:
    """The checks during the fault; `stopped` is the condition that ended it early, or ""."""

    checks: tuple[Check, ...] = ()
    stopped: str = ""


@dataclass(frozen=True, slots=True)
class CheckWatchInput:
    """Run checks of the inventory until the step is cancelled, or until one of them is a reason to stop."""

    request: DrillRequest
    step: str
    turn: int
    earlier: ProbeResult | None = None  # of a watch that this one continues
    has_stopped: bool = False  # the drill has its reason to stop already


@dataclass(frozen=True, slots=True)
class CheckWatchResult:
    watched: ProbeResult | None
    stopped: str = ""


@dataclass(frozen=True, slots=True)
class FaultStageTimes:
    """When a stage with a fault began, when that took effect, and when the stage ended. 0 is not reached."""

    number: int
    began: float
    declared: float = 0.0
    ended: float = 0.0


@dataclass(frozen=True, slots=True)
class DrillPeriod:
    """A step of a drill, for its timeline."""

    title: str
    since: float
    until: float
    state: str


@dataclass(frozen=True, slots=True)
class SiteProofResult:
    """The result of `run: prove-site`. `proved` is None unless etcd has served the data."""

    checks: tuple[Check, ...] = ()
    proved: ProveResult | None = None
    findings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DrillObservations:
    """Everything that a drill has observed, as the input of its verdict."""

    began: float
    ended: float = 0.0
    declared: float | None = None
    checks: tuple[Check, ...] = ()
    resources: tuple[CreatedResource, ...] = ()
    probed: ProbeResult | None = None
    proved: ProveResult | None = None
    restored: OperationResult | None = None
    approved: float | None = None
    operations: tuple[str, ...] = ()
    findings: tuple[str, ...] = ()
    stopped: str = ""
    lost: DataLoss = DataLoss()
    watched: ProbeResult | None = None  # the tries of the inventory's checks
    stages: tuple[FaultStageTimes, ...] = ()
    timeline: tuple[DrillPeriod, ...] = ()


@dataclass(frozen=True, slots=True)
class DrillResult:
    """The JSON result, which is also the source of the report."""

    operation: str
    outcome: DrillVerdict
    cluster: str
    scenario: str
    hypothesis: str = ""
    clock: RecoveryTimes = field(default_factory=RecoveryTimes)
    probed: ProbeResult | None = None
    checks: tuple[Check, ...] = ()
    resources: tuple[CreatedResource, ...] = ()
    findings: tuple[str, ...] = ()
    operations: tuple[str, ...] = ()  # operations that the drill carried out, each with its own record
    snapshot: str = ""
    rto_objective_s: float | None = None
    rpo_objective_s: float | None = None
    lost: DataLoss = DataLoss()
    duration_s: float = 0.0
    people: tuple[str, ...] = ()  # the requester, the approvers, and the person excluded from approving
    facts: dict[str, str] = field(default_factory=dict)
    hints: tuple[str, ...] = ()  # what every restore leaves to a person; they do not change the verdict
    # The records of released versions lack the following fields.
    outage_s: float | None = None  # at most so long, clients were not served; None without a probe
    watched: ProbeResult | None = None
    timeline: tuple[DrillPeriod, ...] = ()
    moment: Moment | None = None  # of the change log, if the drill has restored one
    has_caused_fault: bool | None = None  # `resources` also has a fault that was only attempted
    environment: str = ""
    scenario_text: str = ""
    scenario_sha256: str = ""


@dataclass(frozen=True, slots=True)
class ApproveInput:
    """The workflow that will wait for an approval, and the person who gave it in advance."""

    workflow: str
    operation: str
    actor: str


@dataclass(frozen=True, slots=True)
class MistakeInput:
    request: DrillRequest
    step: str
    turn: int
    mistake: Mistake


@dataclass(frozen=True, slots=True)
class KeyFingerprint:
    """A fingerprint of all keys below a prefix: their number, and a hash of their names and revisions."""

    keys: int = 0
    digest: str = ""


MISTAKE_TITLES = {
    "write": "write keys",
    "fingerprint": "record their number and digest",
    "delete": "delete all of them, as if by mistake",
}
MISTAKE_STEP_S = 120.0
API_FILES_TITLE = "list the files of every API server in the newest bundle"


@dataclass(frozen=True, slots=True)
class DamagedBackup:
    """A damaged copy of a backup, and the sound backup that it was made from."""

    twin: str
    sound: str
    directory: str


@dataclass(frozen=True, slots=True)
class DamageInput:
    request: DrillRequest
    step: str
    turn: int
    spoiled: DamagedBackup | None = None  # the copy to remove again


RUNBOOK = get_runbook("drill")
PROCEDURE = Procedure(steps=DRILL_STEPS, result=DrillResult)
