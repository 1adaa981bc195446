"""The steps of an exact undelete behind an admission fence."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial

from temporalio import activity

from activities.engine.step_ticket import build_ticket
from activities.undelete.admission_fence import AdmissionFence, find_fence_revision, remove_fence_records
from activities.undelete.controller_restart import ControllerRestart
from activities.undelete.exact_activities import IN_USE, ExactActivities
from activities.undelete.former_records import FormerRecords
from activities.undelete.live_objects import LiveObjects
from activities.undelete.undelete_activities import open_audit, run_step
from quorate.converge import Heartbeat, Receipt
from quorate.errors import Failed, Unreachable
from quorate.remote.command import Ticket
from quorate.runbooks.undelete import UndeleteStepInput, encode_undeleted_objects
from quorate.undelete.exact_way import build_fence_scope, choose_watch_s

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

    @activity.defn(name="fence.put-up", no_thread_cancel_exception=True)
    def put_up_fence(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.exact.services, partial(self._put_up_fence, task, build_ticket(task)))

    @activity.defn(name="fence.write", no_thread_cancel_exception=True)
    def write_records(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.exact.services, partial(self._write_records, task, build_ticket(task)))

    @activity.defn(name="fence.remove", no_thread_cancel_exception=True)
    def remove_records(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.exact.services, partial(self._remove_records, task, build_ticket(task)))

    @activity.defn(name="fence.restart", no_thread_cancel_exception=True)
    def restart_controllers(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.exact.services, partial(self._restart_controllers, task, build_ticket(task)))

    @activity.defn(name="fence.lift", no_thread_cancel_exception=True)
    def lift_fence(self, task: UndeleteStepInput) -> Receipt:
        return run_step(self.exact.services, partial(self._lift_fence, task, build_ticket(task)))

    def _put_up_fence(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        with self._open_work(task, ticket, tick) as work:
            self._require_fence(task, work)

    def _write_records(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> dict[str, str]:
        """Put the fence up again, because it may have ended while the daemon was down."""
        with self._open_work(task, ticket, tick) as work:
            self._require_fence(task, work)
            work.renew_lease_and_timer()
            write = self.exact.prepare_write(task, work.past, work.servers[0], work.fence.audit, work.report_progress)
            done = write.write_objects(work.servers, is_repeated=ticket.attempt > 1, is_fenced=True)
            for left_s in range(choose_watch_s(task.undeletion), 0, -1):
                work.report_progress(f"the objects are written; {left_s} s are left for operators to see them")
                self.exact.services.clock.sleep(1)
            work.renew_lease_and_timer()
        return encode_undeleted_objects(done)

    def _remove_records(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        """Remove the records, unless the fence has ended since their write. No API server has to be ready."""
        with self.exact.sources.open_records(task.request, tick, ticket) as past:
            write = self.exact.prepare_removal(task, past, ticket, tick)
            first_revision = write.find_first_revision()
            if not first_revision or 0 < find_fence_revision(past.etcd) < first_revision:
                self.exact.remove_written(task, write)
                if restart := self._build_restart(task, ticket, tick):
                    restart.disarm_timers()
                return
            self.exact.remove_unreadable(task, write)
        self._restart_controllers(task, ticket, tick)
        self._lift_fence(task, ticket, tick)
        raise Failed(IN_USE)

    def _restart_controllers(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        """If the daemon was down for long, the timer has restarted the process, and nothing is left to do."""
        if restart := self._build_restart(task, ticket, tick):
            with self.exact.clusters.open_cluster(task.cluster, task.request.settings) as live:
                restart.restart_armed(live.client, partial(self.exact.planes.require_spare_member, task.request))

    def _lift_fence(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> None:
        """Lift it in etcd, so that an API server that is restarting delays nothing."""
        with self.exact.sources.open_records(task.request, tick, ticket) as past:
            remove_fence_records(past.etcd)

    def _require_fence(self, task: UndeleteStepInput, work: FencedWork) -> None:
        objects = self.exact.read_approved_records(task, work.past).objects
        work.fence.put_up(build_fence_scope(task.undeletion, objects))
        for server in work.servers:
            work.fence.require_enforcement(server, work.tick)

    def _build_restart(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> ControllerRestart | None:
        if not task.undeletion.restarts_controllers:
            return None
        nodes = self.exact.read_nodes(task.request, keeps_silence=ticket.attempt == 1)
        return ControllerRestart(self.exact.services, task.request, nodes, ticket, tick)

    @contextmanager
    def _open_work(self, task: UndeleteStepInput, ticket: Ticket, tick: Heartbeat) -> Iterator[FencedWork]:
        exact, settings = self.exact, task.request.settings
        with exact.sources.open_records(task.request, tick, ticket) as past, ExitStack() as stack:
            exact.read_approved_records(task, past)  # this may take long, so no fence waits for it
            servers = list[LiveObjects]()
            for url in task.api_urls:
                with suppress(Unreachable):
                    servers.append(stack.enter_context(exact.clusters.open_cluster(task.cluster, settings, url)))
            servers = servers or [stack.enter_context(exact.clusters.open_cluster(task.cluster, settings))]
            audit = open_audit(exact.services, ticket, servers[0].url)
            fence = AdmissionFence(task.operation, servers[0].client, past.etcd, audit)
            yield FencedWork(fence, self._build_restart(task, ticket, tick), past, servers, tick)
