"""A command's query for a plan, and the daemon's answer. A query holds no lock and leaves no record."""

from dataclasses import dataclass
from datetime import timedelta

from quorate.engine.operation import OperationError, OperationRequest
from quorate.engine.plan import Plan

QUERY_WORKFLOW, ANSWER_ACTIVITY = "plan-query", "plan-query.answer"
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
