"""The steps of an exact undelete behind an admission fence."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from activities.engine.services import Services
from activities.engine.step_context import Facts, StepContext, define_step
from activities.undelete.admission_fence import AdmissionFence, find_fence_revision, remove_fence_records
from activities.undelete.controller_restart import ControllerRestart
from activities.undelete.exact_activities import IN_USE, ExactActivities
from activities.undelete.former_records import FormerRecords
from activities.undelete.live_objects import LiveObjects
from quorate.common.converge import Heartbeat
from quorate.common.errors import Failed, Unreachable
from quorate.undelete.fence_choice import build_fence_scope, choose_watch_s
from quorate.undelete.runbook import UndeleteStepInput, encode_undeleted_objects

RENEWAL_S = 30.0


@dataclass
class FencedWork:
    """One attempt of a step, with its connections."""

    fence: AdmissionFence
    restart: ControllerRestart | None  # None if nothing was an owner
    past: FormerRecords
    servers: list[LiveObjects]  # those that answer
    tick: Heartbeat
    renewed_at: float = field(init=False)

    def __post_init__(self) -> None:
        self.renewed_at = self.fence.audit.clock.monotonic()

    def report_progress(self, text: str) -> None:
        self.tick(text)
        if self.fence.audit.clock.monotonic() - self.renewed_at > RENEWAL_S:
            self.renew_lease_and_timer()

    def renew_lease_and_timer(self) -> None:
        """Renew the lease before the timer, so that the timer is always due first. The leader may be another one."""
        self.renewed_at = self.fence.audit.clock.monotonic()
        self.fence.renew_lease()
        if self.restart:
            self.restart.arm_timers(self.servers[0].client)


@dataclass(frozen=True)
class FencedActivities:
    exact: ExactActivities

    @property
    def services(self) -> Services:
        return self.exact.services

    @define_step("fence.put-up")
    def put_up_fence(self, step: StepContext[UndeleteStepInput]) -> None:
        with self._open_work(step) as work:
            self._require_fence(step.task, work)

    @define_step("fence.write")
    def write_records(self, step: StepContext[UndeleteStepInput]) -> Facts:
        """Put the fence up again, because it may have ended while the daemon was down."""
        with self._open_work(step) as work:
            self._require_fence(step.task, work)
            work.renew_lease_and_timer()
            renewing = replace(step, tick=work.report_progress)
            write = self.exact.prepare_write(renewing, work.past, work.servers[0], work.fence.audit)
            done = write.write_objects(work.servers, is_repeated=step.ticket.attempt > 1, is_fenced=True)
            for left_s in range(choose_watch_s(step.task.undeletion), 0, -1):
                work.report_progress(f"the objects are written; {left_s} s are left for operators to see them")
                step.clock.sleep(1)
            work.renew_lease_and_timer()
        return encode_undeleted_objects(done)

    @define_step("fence.remove")
    def remove_records(self, step: StepContext[UndeleteStepInput]) -> None:
        """Remove the records, unless the fence has ended since their write. No API server has to be ready."""
        with self.exact.sources.open_for_writing(step) as past:
            write = self.exact.prepare_removal(step, past)
            first_revision = write.find_first_revision()
            if not first_revision or 0 < find_fence_revision(past.etcd) < first_revision:
                self.exact.remove_written(step.task, write)
                if restart := self._build_restart(step):
                    restart.disarm_timers()
                return
            self.exact.remove_unreadable(step.task, write)
        self.restart_controllers(step)
        self.lift_fence(step)
        raise Failed(IN_USE)

    @define_step("fence.restart")
    def restart_controllers(self, step: StepContext[UndeleteStepInput]) -> None:
        """If the daemon was down for long, the timer has restarted the process, and nothing is left to do."""
        if restart := self._build_restart(step):
            with self.exact.clusters.open_cluster(step.task.cluster, step.task.request.settings) as live:
                restart.restart_armed(live.client, partial(self.exact.planes.require_spare_member, step.task.request))

    @define_step("fence.lift")
    def lift_fence(self, step: StepContext[UndeleteStepInput]) -> None:
        """Lift it in etcd, so that an API server that is restarting delays nothing."""
        with self.exact.sources.open_for_writing(step) as past:
            remove_fence_records(past.etcd)

    def _require_fence(self, task: UndeleteStepInput, work: FencedWork) -> None:
        objects = self.exact.read_approved_records(task, work.past).objects
        work.fence.put_up(build_fence_scope(task.undeletion, objects))
        for server in work.servers:
            work.fence.require_enforcement(server, work.tick)

    def _build_restart(self, step: StepContext[UndeleteStepInput]) -> ControllerRestart | None:
        if not step.task.undeletion.restarts_controllers:
            return None
        nodes = self.exact.read_nodes(step.task.request, keeps_silence=step.ticket.attempt == 1)
        return ControllerRestart(self.services, step, nodes)

    @contextmanager
    def _open_work(self, step: StepContext[UndeleteStepInput]) -> Iterator[FencedWork]:
        task = step.task
        exact, settings = self.exact, task.request.settings
        with exact.sources.open_for_writing(step) as past, ExitStack() as stack:
            exact.read_approved_records(task, past)  # this may take long, so no fence waits for it
            servers = list[LiveObjects]()
            for url in task.api_urls:
                with suppress(Unreachable):
                    servers.append(stack.enter_context(exact.clusters.open_cluster(task.cluster, settings, url)))
            servers = servers or [stack.enter_context(exact.clusters.open_cluster(task.cluster, settings))]
            audit = self.services.open_audit(step.ticket, servers[0].url)
            fence = AdmissionFence(task.operation, servers[0].client, past.etcd, audit)
            yield FencedWork(fence, self._build_restart(step), past, servers, step.tick)
