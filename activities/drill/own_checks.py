"""Run the checks of the inventory for a drill: once, all the time, or on the data in the sandbox.

A request has only the names of checks. Their definitions come from the daemon's own inventory at each try.
"""

import math
import threading
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from functools import partial

from temporalio import activity

from activities.attempt import AttemptThreads
from activities.drill.availability_probe import BEAT_S, is_attempt_over, record_measurement
from activities.drill.sandbox_programs import ProveStep
from activities.drill.sandbox_restore import guard_sandbox_member
from activities.drill.sandbox_session import ServedBackup
from activities.engine.deadlines import Deadline
from activities.engine.services import Services
from activities.engine.step_context import StepContext, define_step
from quorate.drill.outage import ProbeLog, continue_probe_log, resume_probe_log
from quorate.drill.own_checks import PASSES, CheckTry, OwnChecks, find_stop_reason, name_check
from quorate.drill.runbook import CheckWatchInput, CheckWatchResult, DrillStepInput
from quorate.engine.recovery_times import CHECK_VERB, Check, ProbeResult
from quorate.inventory.drill_policy import OwnCheck
from quorate.remote.command import Ticket

POLL_S = 0.05
RETRY_S = 1.0  # the longest pause after a failure, because it lengthens the measured gap
GAPS_WITH_OUTPUT = 20  # the result passes through Temporal, which limits its size
NOT_DEFINED = CheckTry("the daemon's inventory does not define it", has_run=False)

type Variables = Mapping[str, str]
type TryCheck = Callable[[OwnCheck, Variables, Callable[[], bool]], CheckTry | None]  # None: the third has ended it


@dataclass(frozen=True)
class OwnCheckActivities:
    """`open_sandbox` yields the variables with which a command reads the sandbox, with or without an API server."""

    services: Services
    find_check: Callable[[str, str], OwnCheck | None]  # by cluster and name
    try_check: TryCheck
    open_sandbox: Callable[[ServedBackup, bool], AbstractContextManager[Variables]]
    beat: Callable[..., None] = activity.heartbeat
    locks: dict[tuple[str, str], threading.Lock] = field(default_factory=dict)  # a check never runs beside itself

    @define_step("drill.check", has_receipt=False)
    def check(self, step: StepContext[DrillStepInput]) -> tuple[Check, ...]:
        """Try each check until it passes, or until the time is over."""
        task, deadline = step.task, step.start_deadline(step.task.patience_s)
        return tuple(
            self.run_check(step.ticket, task.request.cluster, name, task.when, {}, deadline) for name in task.wanted
        )

    @define_step("sandbox.check", has_receipt=False)
    def check_sandbox(self, step: ProveStep) -> tuple[Check, ...]:
        task, backup = step.task, ServedBackup(self.services, step.task, ticket=step.ticket)
        with guard_sandbox_member(self.services, step):
            return self.check_backup(backup, task.request.checks, step.ticket, has_api_server=task.unserved == "")

    def check_backup(
        self, backup: ServedBackup, names: Iterable[str], ticket: Ticket, *, has_api_server: bool
    ) -> tuple[Check, ...]:
        """Try each check once on the data in the sandbox."""
        with self.open_sandbox(backup, has_api_server) as variables:
            return tuple(self.run_check(ticket, backup.task.request.cluster, each, "", variables) for each in names)

    def run_check(
        self,
        ticket: Ticket,
        cluster: str,
        name: str,
        when: str,
        variables: Variables,
        deadline: Deadline | None = None,
    ) -> Check:
        """Run a check with one record in the audit trail. That record never has the output."""
        tries = list[CheckTry]()

        def try_until_passed() -> tuple[int, str]:
            while True:
                self.services.tick(f"the check {name} runs")
                if (result := self.try_once(cluster, name, variables, is_attempt_over)) is None:
                    continue
                tries.append(last := result[1])
                if not (last.failure and last.has_run) or deadline is None or deadline.is_over:
                    return int(bool(last.failure)), last.failure
                self.services.clock.sleep(min(self.get_pause_s(cluster, name), RETRY_S))

        audit = self.services.open_audit(ticket, "daemon")
        audit.record_run(("check", name, *self._describe(cluster, name)), try_until_passed)
        earlier = f" (try {len(tries)})" if len(tries) > 1 else ""
        return Check(name_check(name, when), PASSES, tries[-1].describe() + earlier, not tries[-1].failure)

    @define_step("drill.watch_checks", has_receipt=False)
    def watch_checks(self, step: StepContext[CheckWatchInput]) -> CheckWatchResult:
        """Run the checks until the step is cancelled. A reason to stop ends it once."""
        task = step.task
        clock, request, details = step.clock, task.request, activity.info().heartbeat_details
        log = continue_probe_log(task.earlier, clock.time()) if task.earlier else ProbeLog(clock.time())
        log = resume_probe_log(details[1], clock.time()) if len(details) > 1 else log
        log.slow_s = math.inf  # a check has a time limit of its own
        watch = CheckWatch(self, request.cluster, log)
        names = OwnChecks(request.scenario, request.settings).list_watched()
        find_stop = (lambda _: "") if task.has_stopped else partial(find_stop_reason, request.scenario)
        audit = self.services.open_audit(step.ticket, "daemon")
        record_measurement(audit, ("check", "repeatedly", *names), log, partial(watch.run_checks, names, find_stop))
        return CheckWatchResult(log.probed(clock.time()), watch.stopped)

    def try_once(
        self, cluster: str, name: str, variables: Variables, is_over: Callable[[], bool]
    ) -> tuple[float, CheckTry] | None:
        """Return when the try began, and its result; None if it was ended before."""
        with self.locks.setdefault((cluster, name), threading.Lock()):
            since, check = self.services.clock.time(), self.find_check(cluster, name)
            if check is None:
                return since, NOT_DEFINED
            result = self.try_check(check, {"QUORATE_CLUSTER": cluster, **variables}, is_over)
        return None if result is None else (since, result if check.report_output else replace(result, output=""))

    def get_pause_s(self, cluster: str, name: str) -> float:
        check = self.find_check(cluster, name)
        return check.every if check else RETRY_S

    def _describe(self, cluster: str, name: str) -> tuple[str, ...]:
        """Name what the check runs. The query of a URL is left out, because it may have a token."""
        check = self.find_check(cluster, name)
        return (check.command or ("GET", (check.http or "").partition("?")[0])) if check else ()


@dataclass
class CheckWatch:
    """One thread for each check. A try that has begun ends by itself, so that a check that hangs is noticed."""

    checks: OwnCheckActivities
    cluster: str
    log: ProbeLog
    stopped: str = ""
    over: threading.Event = field(default_factory=threading.Event)
    lock: threading.Lock = field(default_factory=threading.Lock)

    def run_checks(self, names: tuple[str, ...], find_stop: Callable[[ProbeResult], str]) -> None:
        clock, beaten_at = self.checks.services.clock, -math.inf
        threads = AttemptThreads(len(names))
        runs = [threads.submit(self._repeat_check, name) for name in names]
        try:
            while not (self.stopped or is_attempt_over() or any(each.done() for each in runs)):
                with self.lock:
                    self.stopped = find_stop(self.log.probed(clock.time())) if self.log.open else ""
                    if clock.monotonic() - beaten_at >= BEAT_S:
                        beaten_at = clock.monotonic()
                        self.checks.beat(f"{sum(self.log.made.values())} tries", self.log.note(clock.time()))
                self.over.wait(POLL_S)
        finally:
            self.over.set()
            threads.shutdown(wait=False)
        for each in () if self.stopped else runs:  # a stop waits for no check
            each.result()

    def _repeat_check(self, name: str) -> None:
        """A check that fails at the end gets one more try, because it may have recovered during its pause."""
        while not self.over.is_set():
            self._record_try(name)
            pause_s = self.checks.get_pause_s(self.cluster, name)
            self.over.wait(min(pause_s, RETRY_S) if (name, CHECK_VERB) in self.log.open else pause_s)
        if (name, CHECK_VERB) in self.log.open and not self.stopped:
            self._record_try(name)

    def _record_try(self, name: str) -> None:
        if tried := self.checks.try_once(self.cluster, name, {}, lambda: bool(self.stopped)):
            since, result = tried
            result = result if len(self.log.gaps) < GAPS_WITH_OUTPUT else replace(result, output="")
            why = result.describe() if result.failure else ""
            with self.lock:
                if self.stopped:
                    return
                self.log.tried((name, CHECK_VERB), since, self.checks.services.clock.time(), why)
                if not result.has_run:
                    self.log.unrun.setdefault(name, why)
