"""The plans that the daemon has just made for commands. The operation of such a command needs no second survey.

The daemon never takes a plan from a client. The operation surveys again if a person was asked, if the plan is older
than `FRESH_S`, if the request differs, or if another operation has planned on the cluster since the survey began.
"""

import math
import time
from concurrent.futures import Future
from dataclasses import dataclass, field, replace
from threading import Lock

from quorate.cluster.comparison.observations import Look
from quorate.common.converge import Clock
from quorate.engine.before_and_after import LookInput
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Plan

FRESH_S = 10.0  # for a command to print the plan and to start the operation


@dataclass(slots=True)
class FreshPlan:
    """A plan, and the look that began with its survey. Each is None until it is kept, and after it was taken."""

    request: OperationRequest
    plan: Plan | None = None
    look: Future[Look] | None = None
    expires_at: float = math.inf


@dataclass
class FreshPlans:
    """Gives out each plan and each look once, and only for the request that they were made for."""

    clock: Clock = time
    by_operation: dict[str, FreshPlan] = field(default_factory=dict)
    lock: Lock = field(default_factory=Lock)

    def begin_survey(self, request: OperationRequest) -> None:
        """Note a survey. If an operation on its cluster plans from now on, the result is outdated."""
        with self.lock:
            self._drop_expired()
            self.by_operation[request.operation] = FreshPlan(request)

    def keep_plan(self, approved: OperationRequest, plan: Plan, look: Future[Look]) -> None:
        """Keep the result of a survey for the request that approves it, unless it is outdated."""
        with self.lock:
            if approved.operation in self.by_operation:
                expires_at = self.clock.monotonic() + FRESH_S
                self.by_operation[approved.operation] = FreshPlan(approved, plan, look, expires_at)

    def end_survey(self, request: OperationRequest) -> None:
        """Forget a survey whose plan was not kept."""
        with self.lock:
            if (fresh := self.by_operation.get(request.operation)) and not fresh.plan:
                del self.by_operation[request.operation]

    def take_plan(self, request: OperationRequest) -> Plan | None:
        """Take the plan for this request. Drop all others of its cluster, because the operation will change it."""
        with self.lock:
            self._drop_expired()
            fresh = self.by_operation.get(request.operation)
            self.by_operation = {
                name: each for name, each in self.by_operation.items() if each.request.cluster != request.cluster
            }
            # The digest in `approved` stands for `shown`.
            if not (fresh and fresh.plan) or replace(fresh.request, shown=None) != replace(request, shown=None):
                return None
            # The look must not expire just after its plan was taken: a new one would see the first steps.
            expires_at = self.clock.monotonic() + FRESH_S
            self.by_operation[request.operation] = replace(fresh, plan=None, expires_at=expires_at)
            return fresh.plan

    def take_look(self, task: LookInput) -> Future[Look] | None:
        """Take the look for this operation. It may still run."""
        with self.lock:
            self._drop_expired()
            fresh = self.by_operation.get(task.for_operation)
            if not fresh or fresh.request.settings != task.settings:
                return None
            look, fresh.look = fresh.look, None
            return look

    def _drop_expired(self) -> None:
        now = self.clock.monotonic()
        self.by_operation = {name: each for name, each in self.by_operation.items() if now < each.expires_at}
