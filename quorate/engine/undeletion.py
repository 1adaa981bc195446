"""The values of an undelete and of a revert in their request, plan and result. They hold names, never contents."""

from dataclasses import dataclass

from quorate.common.digest_fields import Added, NotApproved
from quorate.continuous.changes import Moment

# The values of an undelete that travel in its request, plan and result. They hold names, and never an object.


@dataclass(frozen=True, slots=True)
class FormerState:
    """A state of the cluster, and what an undelete takes from it."""

    snapshot: str
    moment: Moment | None
    selectors: tuple[str, ...] = ()
    deleted: tuple[str, ...] = ()  # the keys of the deletion that followed; empty if the log was not asked
    replaced_claims: tuple[tuple[str, int], ...] = ()  # as in `Burst`


@dataclass(frozen=True, slots=True)
class UndeleteChoice:
    """What a person wants back, and from which state of the cluster."""

    namespace: str  # "" for objects that belong to no namespace
    selectors: tuple[str, ...] = ()  # `KIND` or `KIND/NAME`; none selects the whole namespace
    snapshot: str = ""  # the id of the backup; the command chooses it before it plans
    moment: Moment | None = None  # the revision that the backup is folded up to
    on_member: bool = False  # the node of a follower is the sandbox
    origin: str = ""  # why the command has chosen this state, for people
    planning_s: float = 0.0  # the time that the command needed for its plan; the result counts it
    is_exact: bool = False  # write the former records into etcd
    prefix: str = ""  # of keys that are not Kubernetes'
    deletion: int = 0  # the first revision of the entry of `quorate changes` that is undone
    states: tuple[FormerState, ...] = ()  # one for each deletion, the newest first; the last is that of `snapshot`
    may_fence: bool = False  # False in a request of 0.4.0, which is planned again with its own steps
    asked_at: float = 0.0  # every plan judges the clocks of Jobs by this time, so that its digest stays the same

    def list_states(self) -> tuple[FormerState, ...]:
        return self.states or (FormerState(self.snapshot, self.moment, self.selectors),)


@dataclass(frozen=True, slots=True, order=True)
class ObjectName:
    """The name of a Kubernetes object. It is printed as `kubectl get -o name` prints it."""

    api_version: str
    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{'.'.join(filter(None, (self.kind.lower(), self.group)))}/{self.name}"

    @property
    def group(self) -> str:
        return self.api_version.rpartition("/")[0]

    @property
    def arguments(self) -> tuple[str, ...]:
        """The words that name the object in a command."""
        return str(self), *(("--namespace", self.namespace) if self.namespace else ())

    def format_outside(self, namespace: str) -> str:
        """Format the name, with its namespace if that is another one."""
        return f"{self} in {self.namespace}" if self.namespace not in {"", namespace} else str(self)


@dataclass(frozen=True, slots=True)
class VolumeBinding:
    """A claim, and the retained volume that it gets again."""

    claim: ObjectName
    volume: str


@dataclass(frozen=True, slots=True)
class Omission:
    """An object, a kind or a part of an object that an undelete does not bring back, and the reason."""

    subject: str
    reason: str
    fields: tuple[str, ...] = ()  # that differ, if the subject exists
    next: str = ""  # the command that mends it

    def __str__(self) -> str:
        return f"{self.subject}: {self.reason}"

    def describe_with_command(self) -> str:
        return f"{self}: {self.next}" if self.next else str(self)


def name_claim_data(claim: ObjectName) -> str:
    """Return the subject of an omission that concerns the volume of a claim."""
    return f"the data of {claim}"


@dataclass(frozen=True, slots=True)
class Undeletion:
    """The approved part of an undelete. Its steps write nothing that is not named here."""

    namespace: str
    selectors: tuple[str, ...]
    moment: Moment | None
    creates: tuple[ObjectName, ...]
    binds: tuple[VolumeBinding, ...]
    completes: tuple[ObjectName, ...]  # they exist, and get their owners: orphans, or from an interrupted undelete
    is_exact: Added[bool] = False
    through_api: Added[tuple[ObjectName, ...]] = ()  # those of `creates` that the exact way does not write into etcd
    # Of the further states, if named objects were deleted at different times.
    later_revisions: Added[tuple[int, ...]] = ()
    prefix: Added[str] = ""
    keys: Added[tuple[str, ...]] = ()  # under `prefix`; they are written in place of objects
    restarts_controllers: Added[bool] = False  # behind an admission fence

    @property
    def is_empty(self) -> bool:
        return not (self.creates or self.completes or self.keys)


@dataclass(frozen=True, slots=True)
class Untouched:
    """What the plan of an undelete leaves as it is."""

    existing: tuple[ObjectName, ...] = ()
    left_out: tuple[Omission, ...] = ()  # nobody needs them again, or a controller creates them
    lost: tuple[Omission, ...] = ()
    effects: tuple[Omission, ...] = ()  # what an object sets off when it is back
    blockers: tuple[Omission, ...] = ()  # what keeps the deletion from ending


@dataclass(frozen=True, slots=True)
class UndeletedObjects:
    """What an undelete has done, as in the JSON output."""

    namespace: str = ""
    created: tuple[ObjectName, ...] = ()
    bound: tuple[VolumeBinding, ...] = ()
    existing: tuple[ObjectName, ...] = ()
    lost: tuple[Omission, ...] = ()
    failed: tuple[Omission, ...] = ()  # the plan named them, and the cluster did not accept them
    left_out: tuple[Omission, ...] = ()
    keys: tuple[str, ...] = ()  # that were written, with `--prefix`
    replaced: tuple[ObjectName, ...] = ()  # those of `existing` that the plan named, and somebody else created first


# The values of a revert that travel in its request, plan and result. They hold names, and never a value.


@dataclass(frozen=True, slots=True)
class RevertItem:
    """One object or key that gets a former version."""

    key: str  # in etcd
    revision: int  # at which it had that version
    fields: tuple[str, ...]  # that change


@dataclass(frozen=True, slots=True)
class Reversion:
    """The approved part of a revert. An item that has changed after `seen_revision` is left alone."""

    namespace: str
    prefix: str
    seen_revision: int
    items: tuple[RevertItem, ...] = ()
    left_alone: tuple[Omission, ...] = ()  # what was asked for, and cannot be reverted
    kept: NotApproved[tuple[Omission, ...]] = ()  # what the same action has created, and autoscaled fields


@dataclass(frozen=True, slots=True)
class RevertedItems:
    """The result of a revert, as in the JSON output."""

    items: tuple[RevertItem, ...] = ()
    left_alone: tuple[Omission, ...] = ()
    kept: tuple[Omission, ...] = ()
