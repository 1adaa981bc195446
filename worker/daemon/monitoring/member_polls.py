"""Poll the members of all clusters on one thread. Each cluster has a task, so one that hangs delays no other."""

import asyncio
import math
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field

import structlog

from activities.adapters.etcd.polling import PolledMember, PollingClients
from quorate.diagnosis.polled_outages import CONFIRM_S
from quorate.etcd.members import build_etcd_target
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor
from worker.daemon.monitoring.pacing import get_pacing
from worker.daemon.monitoring.probe_process import ProbeProcess
from worker.daemon.process.task_threads import ThreadPerTask

ELECTION_S = 2.5  # after a member has fallen silent, the others need this time to drop or replace their leader
GROUP_SIZE, GROUP_EVERY_S = 20, 0.6  # clusters begin in groups, which spreads their handshakes and later polls
log = structlog.get_logger("quorate.monitoring")


@dataclass(slots=True)
class MemberPolls:
    """Gives each monitor the status of its members at every interval."""

    clients: PollingClients
    every_s: float
    monitors: Collection[ClusterMonitor] = ()
    process: ProbeProcess = field(default_factory=ProbeProcess)
    loop: asyncio.AbstractEventLoop | None = None
    has_changed: asyncio.Event = field(default_factory=asyncio.Event)
    is_closed: bool = False

    def replace_monitors(self, monitors: Collection[ClusterMonitor]) -> None:
        """Poll these clusters from now on. Those that were polled before keep their connections and their times."""
        self.monitors = monitors
        if self.loop is None:
            self.loop = asyncio.new_event_loop()
            threading.Thread(target=self._run_loop, args=(self.loop,), name="member polls", daemon=True).start()
        self.loop.call_soon_threadsafe(self.has_changed.set)

    def close(self) -> None:
        self.is_closed = True
        if self.loop:
            with suppress(RuntimeError):  # the loop has already ended
                self.loop.call_soon_threadsafe(self.has_changed.set)

    def _run_loop(self, loop: asyncio.AbstractEventLoop) -> None:
        loop.set_default_executor(ThreadPerTask("poll"))
        with suppress(RuntimeError), asyncio.Runner(loop_factory=lambda: loop) as runner:  # the process may be ending
            runner.run(self._follow_monitors())

    async def _follow_monitors(self) -> None:
        tasks: dict[ClusterMonitor, asyncio.Task[None]] = {}
        while not self.is_closed:
            for monitor in tasks.keys() - self.monitors:
                tasks.pop(monitor).cancel()
            if group := [each for each in self.monitors if each not in tasks][:GROUP_SIZE]:
                due_at = time.monotonic()
                tasks |= {each: asyncio.create_task(self._poll_cluster(each, due_at)) for each in group}
                await asyncio.sleep(GROUP_EVERY_S)
            else:
                await self.has_changed.wait()
                self.has_changed.clear()

    async def _poll_cluster(self, monitor: ClusterMonitor, began_at: float) -> None:
        cluster, pacing = monitor.cluster, get_pacing(monitor.wiring.settings.inventory)
        open_probe = self.process.open_probe if pacing.polls_in_child_process else None
        members = {
            each.name: self.clients.open_member(build_etcd_target(cluster, each), open_probe)
            for each in cluster.members
        }
        step_s, is_sample = self.every_s / pacing.polls_per_sample, True
        try:
            while True:
                answering, outages = monitor.answering_members, monitor.outages
                await poll_members(monitor, members, is_sample=is_sample)
                if outages.is_undecided or answering - monitor.answering_members:
                    left_s = outages.seen_since + CONFIRM_S - time.time() if outages.is_undecided else math.inf
                    await asyncio.sleep(min(ELECTION_S, self.every_s, left_s))
                    is_sample = True
                    continue
                steps = math.ceil((time.monotonic() - began_at) / step_s)
                is_sample = steps % pacing.polls_per_sample == 0
                await asyncio.sleep(began_at + steps * step_s - time.monotonic())
        finally:
            for member in members.values():
                member.close()


async def poll_members(monitor: ClusterMonitor, members: dict[str, PolledMember], *, is_sample: bool) -> None:
    asked_at = time.time()
    try:
        answers = await asyncio.gather(*(each.poll_status() for each in members.values()))
        statuses = dict(zip(members, answers, strict=True))
        monitor.record_poll(statuses, asked_at=asked_at, heard_at=time.time(), is_sample=is_sample)
    except Exception:
        log.exception("a defect of ours; the members are polled again", cluster=monitor.name)
