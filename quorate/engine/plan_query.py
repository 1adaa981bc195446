"""A command's query for a plan or a rehearsal, and its answer. A query holds no lock and leaves no record."""

from dataclasses import dataclass
from datetime import timedelta

from quorate.engine.operation import OperationError, OperationRequest
from quorate.engine.plan import Plan

QUERY_WORKFLOW, ANSWER_ACTIVITY = "plan-query", "plan-query.answer"
REHEARSAL_WORKFLOW, REHEARSAL_ACTIVITY = "rehearsal-query", "rehearsal-query.answer"
QUERY_TIMEOUT = timedelta(hours=1)  # ends the query of a killed command; a survey has its own time limits


@dataclass(frozen=True, slots=True)
class PlanQuery:
    runbook: str
    request: OperationRequest
    starts_at_once: bool = False  # the command asks no person before it starts the operation


@dataclass(frozen=True, slots=True)
class PlanAnswer:
    """The plan, or the planner's error. With neither, the daemon leaves the planning to the command."""

    plan: Plan | None = None
    error: OperationError | None = None
    messages: tuple[str, ...] = ()  # about slow nodes and damaged records; heartbeats carry them earlier


@dataclass(frozen=True, slots=True)
class RehearsalQuery:
    """The query of `quorate doctor`. The daemon answers only if its own settings of the cluster have this digest."""

    cluster: str
    digest: str
    timeout_s: float = 0.0
