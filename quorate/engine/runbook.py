"""What a runbook is: one value that commands, reports, metrics and the daemon read."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Protocol

from quorate.engine.operation_lock import Lock, get_lock, moves_backups

if TYPE_CHECKING:  # every command reads this file, and most of them need nothing of these
    from quorate.cluster.state import ClusterState
    from quorate.engine.approved_plan import Step
    from quorate.engine.operation import OperationRequest
    from quorate.engine.plan import Plan


class Outcome(StrEnum):
    """Outcomes that the engine itself knows. The success of each other runbook is in its value RUNBOOK."""

    RESTORED = "restored"
    REFUSED = "refused"
    UNDONE = "undone"
    HELD = "held"


class RunbookResult(Protocol):
    """What the results of all runbooks have in common."""

    @property
    def operation(self) -> str: ...

    @property
    def outcome(self) -> str: ...


class Judgement(StrEnum):
    """The overall result for the reader; the operation's own outcome is shown beside it."""

    PASSED = "PASSED"
    FINDINGS = "PASSED WITH FINDINGS"
    FAILED = "FAILED"
    STOPPED = "STOPPED"
    NOTHING = "NOTHING WAS CHANGED"
    OPEN = "NOT FINISHED"


@dataclass(frozen=True, slots=True)
class Ending:
    """One way in which a runbook ends: the word in results, records and metrics, and what it means."""

    outcome: str
    exit_code: int
    judgement: Judgement
    sentence: str


# The endings of every runbook that changes nodes, beside its success.
PLANNED_ENDINGS = (
    Ending(Outcome.REFUSED, 4, Judgement.NOTHING, "It was refused before anything was changed."),
    Ending(Outcome.UNDONE, 9, Judgement.FAILED, "It did not succeed, and everything was undone."),
    Ending(
        Outcome.HELD,
        10,
        Judgement.FAILED,
        "It stopped halfway. Nodes stay barred and claimed, so that no other operation begins there.",
    ),
)
CLUSTER_SCOPE = "an operation on the cluster itself, not a drill"
FAILED_ENDING = Ending("failed", 10, Judgement.FAILED, "It failed and has no usable result.")


@dataclass(frozen=True, slots=True)
class Runbook:
    """Everything that is said about a runbook outside its own steps.

    A runbook that changes nodes is planned, approved and carried out by `workflows/planned_operation.py`. `plan`
    makes its plan from a survey; None if `activities/cluster/plan_activities.py` collects more for it.
    """

    name: str  # workflow type, first part of operation ids, value of the metric label `kind`
    title: str  # in reports, before "of CLUSTER"
    endings: tuple[Ending, ...]  # the success first
    fields: tuple[str, ...]  # of the JSON output, beside `operation` and `outcome`; always present
    result: type[Any]
    steps: tuple[Step, ...] = ()
    plan: Callable[[OperationRequest[Any], ClusterState], Plan] | None = None
    question: str = ""  # asked before the cluster's name; default: the runbook's name
    scope: str = CLUSTER_SCOPE  # in reports
    serves: bool = False  # the cluster serves all along, so scheduled backups go on while it is held
    gates: tuple[str, ...] = ()  # the ids that `--override-gate` knows
    changes_members: bool = False  # who is a member, or its address; the inventory changes with it
    cancellable: bool = True  # a cancel is followed by an undo or by a clean-up

    @property
    def success(self) -> str:
        return self.endings[0].outcome

    @property
    def changes_nodes(self) -> bool:
        return get_lock(self.name) is Lock.NODES

    @property
    def moves_backups(self) -> bool:
        return moves_backups(self.name)

    @property
    def json_fields(self) -> tuple[str, ...]:
        return ("operation", "outcome", *self.fields)

    def build_empty_result(self) -> dict[str, Any]:
        """Return the JSON fields without values, for a command that fails before there is a result."""
        lists = ("steps",) * ("steps" in self.fields) + ("worse", "starting", "not_compared") * self.changes_nodes
        return dict.fromkeys(self.json_fields) | {name: [] for name in lists}

    def get_ending(self, outcome: str) -> Ending:
        """Return the ending with this outcome; an unknown one of a later version counts as failed."""
        return next((each for each in self.endings if each.outcome == outcome), FAILED_ENDING)
