"""The request, progress and result of an operation."""

import re
from dataclasses import dataclass, field, fields, replace
from typing import Any, ClassVar

from pydantic import GetCoreSchemaHandler
from pydantic_core import CoreSchema, SchemaSerializer, core_schema

from quorate.backup.request import BackupRequest, build_backup_request
from quorate.cluster.comparison.regressions import Regression
from quorate.common.actor_names import is_same_person
from quorate.common.released_strings import reword_step_title
from quorate.common.ssh_signatures import Signer
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.engine.approved_plan import ApprovedPlan
from quorate.engine.options import (
    CertificateOptions,
    Options,
    UpgradeTarget,
    build_options,
)
from quorate.engine.plan import HoldChoice, Plan
from quorate.engine.undeletion import Reversion, RevertedItems, UndeleteChoice, UndeletedObjects
from quorate.etcd.data_loss import LossAccount
from quorate.etcd.key_differences import KeyDifference
from quorate.inventory.machines import Authority, Ssh
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.stores import Store
from quorate.runbooks.table import NODE_COMMANDS

SIGNATURE_MAX = 8192
DIGEST_LENGTH = 64


@dataclass(frozen=True, slots=True)
class AdoptedOperation:
    """An operation that is taken over where another one left it. Its turns are above all earlier ones."""

    plan: Plan
    step: str
    verb: str
    undoing: bool
    turn: int
    unstarted: bool = False  # undone before etcd can have run on the restored data: everything is undone

    @property
    def keeps_staged_data(self) -> bool:
        """Whether staged data stays."""
        return self.undoing and not self.unstarted


@dataclass(frozen=True, slots=True)
class OperationRequest[OptionsT: Options = Options]:
    """The request of a runbook that changes nodes. It travels as a `RequestPayload`.

    It carries all inventory settings that the operation reads: references, no secrets. The daemon replaces them by
    its own before the operation begins. A planner names the type of its options: `OperationRequest[LayOptions]`.
    """

    operation: str  # the id, which begins with the runbook's name; "" until a drill or a schedule starts it
    cluster: str  # its name in the inventory
    settings: Cluster  # its entry in the inventory
    store: Store  # where backups are read and the record is written
    actor: str  # the person, schedule or remedy that asks
    options: OptionsT  # those of the runbook that `operation` names
    overrides: tuple[str, ...] = ()  # ids of the gates that shall not refuse; they need a `reason`
    reason: str = ""  # for `overrides` and for `incident`; approvers read it
    approved: str = ""  # the digest that the actor has confirmed; with "" the operation waits for every approval
    shown: ApprovedPlan | None = None  # the plan with that digest, so that a difference can be described
    confirmed: bool = False  # a drill or a schedule approves any plan in advance; `approved` is then ignored
    incident: str = ""  # with --break-glass: no second person is waited for
    adopted: AdoptedOperation | None = None  # continue this operation; nothing is planned or approved again
    backup: BackupRequest | None = None  # for the steps that take a backup; with None they are skipped
    timeout_s: float = 0.0  # of `quorate --timeout`: the daemon waits as long for each answer when it plans again
    may_scan: bool = False  # planning may make a member scan a large database; never for a plan that is only shown
    allows_sudo_log: bool = False  # the actor lets sudo's log have the keys and data of this one operation

    __pydantic_serializer__: ClassVar[SchemaSerializer]  # Temporal's converter encodes a value without its type

    @classmethod
    def __get_pydantic_core_schema__(cls, _source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        payload = handler.generate_schema(RequestPayload)
        encoder = core_schema.plain_serializer_function_ser_schema(encode_request, return_schema=payload)
        return core_schema.no_info_after_validator_function(decode_request, payload, serialization=encoder)


@dataclass(frozen=True, slots=True)
class RequestPayload:
    """A request as histories, schedules and other versions have it: the options of all runbooks side by side.

    `OperationRequest` and `quorate/engine/options.py` explain the fields. A field is only added, with a default.
    """

    operation: str
    cluster: str
    settings: Cluster
    store: Store
    snapshot: str = field(default="", kw_only=True)
    actor: str
    overrides: tuple[str, ...] = ()
    reason: str = ""
    approved: str = ""
    from_member: str = ""
    adopted: AdoptedOperation | None = None
    powered_off: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    shown: ApprovedPlan | None = None
    incident: str = ""
    from_kept: str = ""
    older_than_s: float = 0.0
    member: str = ""
    backup: BackupRequest | None = None
    confirmed: bool = False
    remove: tuple[str, ...] = ()
    only_remove: bool = False
    upgrade: UpgradeTarget | None = None
    authority: Authority | None = None
    timeout_s: float = 0.0
    undelete: UndeleteChoice | None = None
    moment: MomentChoice | None = None
    revert: Reversion | None = None
    endpoint: str = ""
    with_old_token: bool = False
    flags: tuple[tuple[str, str], ...] = ()
    may_scan: bool = False
    allows_sudo_log: bool = False


COMMON_FIELDS = tuple(each.name for each in fields(OperationRequest) if each.name != "options")


def encode_request(request: OperationRequest) -> RequestPayload:
    options = {each.name: getattr(request.options, each.name) for each in fields(request.options)}
    return RequestPayload(**{name: getattr(request, name) for name in COMMON_FIELDS}, **options)


def decode_request(payload: RequestPayload) -> OperationRequest:
    """Take the options of the runbook that the id names.

    The requests in a drill and in a schedule have no id yet. That of a drill is for a restore, and names a snapshot.
    """
    runbooks = (name for name in NODE_COMMANDS if payload.operation.startswith(f"{name}-"))
    values = {each.name: getattr(payload, each.name) for each in fields(payload)}
    options = build_options(next(runbooks, "restore" if payload.snapshot else ""), **values)
    return OperationRequest(**{name: values[name] for name in COMMON_FIELDS}, options=options)


OperationRequest.__pydantic_serializer__ = SchemaSerializer(
    core_schema.any_schema(serialization=core_schema.plain_serializer_function_ser_schema(encode_request))
)


def build_operation_request[OptionsT: Options](
    inventory: Inventory, cluster: str, options: OptionsT, *, operation: str, actor: str, takes_backup: bool = False
) -> OperationRequest[OptionsT]:
    """Build a request from the inventory, for commands, remedies, schedules and drills alike."""
    settings = inventory.cluster(cluster)
    backup = build_backup_request(inventory, cluster, "", actor) if takes_backup else None
    store = inventory.stores[settings.backup.store]
    return apply_authority(OperationRequest(operation, cluster, settings, store, actor, options, backup=backup))


def apply_authority[OptionsT: Options](request: OperationRequest[OptionsT]) -> OperationRequest[OptionsT]:
    """Put the authority that a person has named, if any, into the settings. Every step reads it there."""
    if not isinstance(request.options, CertificateOptions) or request.options.authority is None:
        return request
    etcd = request.settings.etcd.model_copy(update={"authority": request.options.authority})
    return replace(request, settings=request.settings.model_copy(update={"etcd": etcd}))


def consent_to_sudo_log[OptionsT: Options](request: OperationRequest[OptionsT]) -> OperationRequest[OptionsT]:
    """Put a person's consent into the request and its settings. The plan and every step read it there."""
    return replace(request, allows_sudo_log=True, settings=allow_sudo_log(request.settings))


def allow_sudo_log(settings: Cluster) -> Cluster:
    """Return the settings with `allow_sudo_log` for all machines, also for the sandbox."""

    def allow(ssh: Ssh | None) -> Ssh | None:
        return ssh and ssh.model_copy(update={"allow_sudo_log": True})

    sandbox = settings.sandbox and settings.sandbox.model_copy(update={"ssh": allow(settings.sandbox.ssh)})
    return settings.model_copy(update={"ssh": allow(settings.ssh), "sandbox": sandbox})


@dataclass(frozen=True, slots=True)
class GivenApproval:
    """One person's approval. `until` is the expiry that they were shown, and have signed if keys are listed."""

    digest: str
    actor: str  # the person who submits it; if it is signed, the key determines the approver
    signature: str = ""
    until: float = 0.0
    login: str = ""  # how the actor had logged in to the console; "" at a terminal


@dataclass(frozen=True, slots=True)
class Hold:
    """The step at which an operation stopped, why, and the choices of a person."""

    number: int
    step: str
    reason: str
    choices: tuple[HoldChoice, ...]
    since: float = 0.0
    where: tuple[str, ...] = ()  # where the data is
    notes: tuple[str, ...] = ()  # why a choice is missing, and other facts that matter for it
    is_undoing: bool = False  # the undo of the step has failed, not the step

    @property
    def short_reason(self) -> str:
        """The first line of the reason."""
        return self.reason.strip().partition("\n")[0]

    @property
    def quoted_output(self) -> str:
        """The other lines of the reason, such as a journal."""
        return self.reason.strip().partition("\n")[2]


@dataclass(frozen=True, slots=True)
class HoldResolution:
    hold: int
    choice: HoldChoice
    actor: str
    login: str = ""  # as in `GivenApproval`


@dataclass(frozen=True, slots=True)
class AwaitedApproval:
    """The plan that awaits approval, by its digest, and the people who have not approved it yet."""

    digest: str
    people: int
    approved_by: tuple[str, ...]
    until: float
    approvers: tuple[str, ...] = ()  # empty: anyone may approve
    signers: tuple[Signer, ...] = ()
    reason: str = ""  # in the words of the person who asked for the operation
    loss: str = ""  # the main loss, as the plan describes it
    requester: str = ""
    other_way: str = ""  # of a restore: whether another way loses less

    @property
    def remaining_approvers(self) -> tuple[str, ...]:
        """The people who may still approve; empty if anyone may."""
        return tuple(name for name in self.approvers if name not in self.approved_by)


@dataclass(frozen=True, slots=True)
class StepRecord:
    """One step at one place, as in the JSON output."""

    id: str
    host: str
    state: str  # pending | running | done | failed | skipped
    started: float | None = None
    duration_s: float | None = None


@dataclass(frozen=True, slots=True)
class OperationError:
    kind: str
    message: str
    next: str = ""
    exit_code: int = 10


@dataclass(frozen=True, slots=True)
class OperationProgress:
    operation: str
    phase: str  # planning | approval | running | undoing | held | done
    title: str
    steps: tuple[StepRecord, ...] = ()
    titles: dict[str, str] = field(default_factory=dict)
    hold: Hold | None = None
    awaiting: AwaitedApproval | None = None
    digest: str = ""
    cancel_refusal: str = ""  # why a cancel would be refused now
    cancelled_by: str = ""
    decisions: tuple[str, ...] = ()  # as in the result
    notes: tuple[str, ...] = ()  # such as the time since which the cluster serves again


@dataclass(frozen=True, slots=True)
class OperationResult:
    """The result fields of the JSON output (docs/reference/json.md, "quorate restore")."""

    operation: str
    outcome: str
    snapshot: str
    revision: int
    served_revision: int | None = None
    outage_s: float | None = None
    api_outage_s: float | None = None
    duration_s: float | None = None
    steps: tuple[StepRecord, ...] = ()
    error: OperationError | None = None
    cluster_id: str = ""
    previous_cluster_id: str = ""
    findings: tuple[str, ...] = ()
    decisions: tuple[str, ...] = ()  # decisions of people during the operation, with their names
    where: tuple[str, ...] = ()  # where the data is, after a hold or a rollback
    differences: tuple[KeyDifference, ...] | None = None  # from the content before the restore; None: not compared
    undiffered: str = ""  # why the differences are unknown
    member: str = ""  # the replaced member
    approved_at: float | None = None  # when enough people had approved
    next: str = ""  # the next command, if a success leaves something to do
    worse: tuple[Regression, ...] = ()  # than before the operation, and not announced by its plan
    starting: tuple[Regression, ...] = ()  # what ran before, and had not started again at its end
    not_compared: tuple[str, ...] = ()  # what could not be seen before or afterwards, and why
    previous_id_from_snapshot: bool = False  # the cluster's own id was unknown, so `previous_cluster_id` is that one
    moment: Moment | None = None  # of the change log; `snapshot` is then the backup that it was folded from
    undeleted: UndeletedObjects | None = None  # only in `undelete`
    reverted: RevertedItems | None = None  # only in `revert`
    loss: LossAccount | None = None  # of a restore; None if it is unknown
    client_outage_s: float | None = None  # at most: from the first stop until all members admit clients
    compared_revision: int = 0  # of the former data; `differences` lack later writes
    objectives: tuple[float | None, float | None] | None = None  # RTO and RPO in seconds, as of the restore
    hints: tuple[str, ...] = ()  # those of `findings` that follow every such operation, and show no fault
    left_out: tuple[str, ...] = ()  # the members whose join was skipped; their nodes stay fenced
    served_until: float = 0.0  # before a restore, the cluster is last known to have served then; 0 if unknown
    unserved_since: float = 0.0  # it took no write after this time; 0 if unknown
    environment: str = ""  # as of a restore

    def list_faults(self) -> tuple[str, ...]:
        """List what is worse than before, and the findings that are no hints."""
        return (*(each.message for each in self.worse), *(each for each in self.findings if each not in self.hints))


def find_resolution_refusal(resolution: HoldResolution, hold: Hold | None) -> str:
    """Return why a resolution is refused, or ""."""
    if hold is None:
        return "no step is held"
    if resolution.hold != hold.number:
        return f"hold {resolution.hold} is over; the current one is {hold.number}"
    if resolution.choice not in hold.choices:
        message = f"{resolution.choice} is not possible at step {hold.step}; possible: {', '.join(hold.choices)}"
        return "; ".join((message, *hold.notes))
    return ""


def find_approval_defect(approval: GivenApproval, awaiting: AwaitedApproval | None) -> str:
    """Return why an approval is malformed, or "". It is not judged any further then."""
    if awaiting is None:
        return "no plan awaits an approval"
    if len(approval.digest) != DIGEST_LENGTH:
        return (
            f"a digest has {DIGEST_LENGTH} characters, this one has {len(approval.digest)}; the plan that "
            f"awaits approval has {awaiting.digest}"
        )
    if not re.fullmatch(r"[0-9a-f]+", approval.digest):
        return f"{approval.digest!r} is not a digest; the plan that awaits approval has {awaiting.digest}"
    if not approval.until or len(approval.signature) > SIGNATURE_MAX:
        return "this approval has the format of another version of quorate"
    return ""


def find_approval_refusal(approval: GivenApproval, awaiting: AwaitedApproval) -> str:
    """Return why an approval is refused, or ""."""
    if approval.digest != awaiting.digest:
        return f"the plan that awaits approval has digest {awaiting.digest[:12]}, not {approval.digest[:12]}"
    if approval.until != awaiting.until:
        return "it has another expiry time than the plan that awaits approval"
    if any(is_same_person(approval.actor, name) for name in awaiting.approved_by):
        return f"{approval.actor} has already approved; a second person has to approve"
    if awaiting.approvers and approval.actor not in awaiting.approvers:
        return f"{approval.actor} is not among the approvers: {', '.join(awaiting.approvers)}"
    return ""


def find_cancel_refusal(phase: str, *, committed: bool, taken_over: bool = False) -> str:
    """Return why a cancel is refused, or ""."""
    if phase == "done":
        return "it has already ended"
    if taken_over:
        return "it was adopted and is held until a person chooses how it continues; see `quorate watch`"
    if committed:
        return "it is too late to cancel, and nothing is undone any more; the operation continues or is held"
    return ""


def describe_cancel(phase: str, title: str) -> str:
    """Describe the effect of an accepted cancel."""
    match phase:
        case "planning" | "approval":
            return "no step had started, so nothing was changed"
        case "running":
            return f"everything is undone as soon as this step has ended: {reword_step_title(title)}"
    return "it is already being undone"
