"""The state of an operation on the server, as values that can be read without Temporal's client."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.runbooks.row import Lock, Runbook
from quorate.runbooks.table import find_runbook, get_lock, moves_backups

if TYPE_CHECKING:  # it would delay the start of an operation
    from quorate.engine.operation import AwaitedApproval, Hold, OperationProgress


@dataclass(frozen=True, slots=True)
class ActivityStatus:
    """The state of one activity that runs or is being retried."""

    place: str
    text: str  # of the last heartbeat
    attempt: int
    heartbeat_at: float | None
    failure: str = ""  # why the last attempt failed
    error_kind: str = ""  # kind of that error
    next_attempt_at: float | None = None  # when the next attempt begins, if none runs
    started_at: float | None = None  # when the running attempt began


@dataclass(frozen=True, slots=True)
class OperationRun:
    """One run of an operation on the server."""

    operation: str
    cluster: str
    kind: str
    actor: str
    workflow_id: str
    run_id: str
    started_at: float
    state: str  # running | completed | failed | terminated | …
    version: str = ""  # of the Quorate that started it

    @property
    def is_open(self) -> bool:
        return self.state == "running"

    @property
    def runbook(self) -> Runbook | None:
        """The runbook; None for one of a later version, which is treated like one that changes nodes."""
        return find_runbook(self.kind)

    @property
    def changes_nodes(self) -> bool:
        return get_lock(self.kind) is Lock.NODES

    @property
    def is_cancellable(self) -> bool:
        """Whether the operation cleans up after a cancel."""
        return self.runbook is None or self.runbook.cancellable

    @property
    def has_step_history(self) -> bool:
        """Whether its steps add to its result after it has ended. For the others they only show the last step."""
        return not moves_backups(self.kind)


def build_operation_run(
    memo: Mapping[str, object], *, workflow_type: str, workflow_id: str, run_id: str, started_at: float, state: str
) -> OperationRun:
    return OperationRun(
        operation=str(memo.get("operation", "")),
        cluster=str(memo.get("cluster", "")),
        kind=str(memo.get("kind", workflow_type)),
        actor=str(memo.get("actor", "")),
        workflow_id=workflow_id,
        run_id=run_id,
        started_at=started_at,
        state=state,
        version=str(memo.get("version", "")),
    )


@dataclass(frozen=True, slots=True)
class OperationStatus:
    """The state of an operation at one moment; `note` says why details are missing."""

    run: OperationRun
    is_closed: bool = False
    progress: OperationProgress | None = None
    hold: Hold | None = None
    awaiting: AwaitedApproval | None = None
    activities: tuple[ActivityStatus, ...] = ()
    note: str = ""
    expected_s: dict[str, float] | None = None  # the usual duration of each step, from the recorded plan
    child: OperationStatus | None = None  # a running operation that the drill has started on the nodes
