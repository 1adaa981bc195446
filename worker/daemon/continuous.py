"""Run a follower for each cluster with `backup.continuous`, on one event loop in a thread of its own.

A follower is no workflow: it has no steps, and must continue while Temporal is unavailable. The loop has its own
thread, so that a burst of writes does not delay Temporal's workers.
"""

import asyncio
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cache
from threading import Event

import structlog
from temporalio.service import RPCError

from activities.continuous.chain_recorder import Outbox
from activities.continuous.change_log import ChangeLog
from activities.continuous.event_loop import PacedLoop, run_until_first_ends
from activities.continuous.follower import Follower
from activities.continuous.spool import SPOOL_FOLDER, Spool
from quorate.admission.scheduled_runs import FOLLOWER_ACTOR
from quorate.backup.encryption_consent import refuse_first_unencrypted
from quorate.backup.request import list_etcd_targets
from quorate.common.errors import QuorateError, Unreachable
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.pacing import LoopPace, choose_loop_pause_s
from quorate.inventory.models import Inventory
from worker.daemon.extra_backup import start_extra_backup
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.process.task_threads import ThreadPerTask, poll_in_thread
from worker.daemon.temporal.leadership import HEARTBEAT_S, DaemonLeadership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import Wiring
from worker.state.daemon_notes import forget_follower_states, read_follower_states, write_follower_states

TICK_S = 0.25  # how soon a stop is noticed
PUBLISH_S = 1.0
CLOSING_S = 1.0
RESTART_S = 10.0
UPKEEP_S = 60.0
UPKEEPS_AT_ONCE = 2
log = structlog.get_logger("quorate.daemon")


@dataclass(slots=True)
class RunningFollower:
    """A follower and its task. `settings` are the parts of the inventory with which it was built."""

    settings: object
    follower: Follower
    task: asyncio.Task[None]


@dataclass(slots=True)
class Followers:
    """The followers for the inventory of `wiring`. `take_backup` takes a full backup of a cluster."""

    wiring: Wiring
    take_backup: Callable[[str], Awaitable[None]]
    stop: Event = field(default_factory=Event)
    running: dict[str, RunningFollower] = field(default_factory=dict)
    loop_pace: LoopPace = field(default_factory=LoopPace)
    upkeep_places: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(UPKEEPS_AT_ONCE))

    async def follow_clusters(self) -> None:
        """Run until `stop` is set. Then every follower stores what it has."""
        applied: Inventory | None = None
        published_at = 0.0
        try:
            while not self.stop.is_set():
                if (inventory := self.wiring.settings.inventory) is not applied or self._has_ended_follower():
                    self._apply_inventory(applied := inventory)
                if not self.running or time.monotonic() - published_at >= PUBLISH_S:
                    published_at = time.monotonic()
                    self._publish_states()
                await (asyncio.sleep(TICK_S) if self.running else self._wait_for_reload_or_stop(inventory))
        finally:
            for each in self.running.values():
                cancel_once(each.task)
            await asyncio.gather(*(each.task for each in self.running.values()), return_exceptions=True)
            self._publish_states()
            if closing := asyncio.all_tasks() - {asyncio.current_task()}:  # those of grpc, for cancelled calls
                await asyncio.wait(closing, timeout=CLOSING_S)

    async def _wait_for_reload_or_stop(self, applied: Inventory) -> None:
        await poll_in_thread(lambda: self.stop.is_set() or self.wiring.settings.inventory is not applied, TICK_S)

    def _has_ended_follower(self) -> bool:
        return any(each.task.done() for each in self.running.values())

    def _apply_inventory(self, inventory: Inventory) -> None:
        """Stop the followers whose settings have changed. Each is started again when it has stored what it has."""
        wanted = {
            name: (
                list_etcd_targets(cluster),
                cluster.backup,
                cluster.trust,
                [inventory.stores[each] for each in cluster.backup.stores],
            )
            for name, cluster in inventory.clusters.items()
            if cluster.backup.continuous
        }
        earlier_states = read_follower_states(self.wiring.settings.state)
        for name, each in tuple(self.running.items()):
            if each.task.done():
                earlier_states[name] = self.running.pop(name).follower.read_state()
            elif each.settings != wanted.get(name):
                cancel_once(each.task)
        for name in wanted.keys() - self.running.keys():
            follower = self._build_follower(inventory, earlier_states.get(name, FollowerState(name)))
            task = asyncio.create_task(self._run_follower(name, follower))
            self.running[name] = RunningFollower(wanted[name], follower, task)
        self.loop_pace.pause_s = choose_loop_pause_s([each.follower.every_s for each in self.running.values()])

    def _build_follower(self, inventory: Inventory, state: FollowerState) -> Follower:
        name, wiring = state.cluster, self.wiring
        cluster = inventory.clusters[name]
        policy = cluster.backup.continuous
        assert policy

        async def take_backup(reason: str) -> None:
            log.info("the change log needs a full backup", cluster=name, reason=reason)
            await self.take_backup(name)

        @cache
        def open_first_log() -> ChangeLog:
            _ = wiring.signing_key  # a log that is opened before the key exists does not trust its own chain
            return wiring.change_logs.open_for_follower(name)

        spool_bytes = (
            policy.spool_mib << 20 if cluster.backup.recipients else 0
        )  # no value reaches a disk unencrypted
        outbox = Outbox(
            lambda: wiring.change_logs.open_for_follower(name, open_first_log()),  # keys may be new
            Spool(wiring.settings.state / SPOOL_FOLDER / name, spool_bytes),
            lambda warning: log.warning("change log", cluster=name, warning=warning),
            wiring.links,
        )
        targets = list_etcd_targets(cluster)
        return Follower(
            targets,
            wiring.watched_members,
            outbox,
            policy.every,
            take_backup,
            time,
            state,
            lambda: wiring.restored_states.get(name),
            wiring.fold_directory,
            self.loop_pace,
        )

    async def _run_follower(self, name: str, follower: Follower) -> None:
        try:
            await self._wait_for_encryption_choice(name, follower)
            await run_until_first_ends(follower.follow(), self._maintain_log(name, follower))
        except Exception as error:
            log.exception("the follower has failed, and is started again", cluster=name)
            follower.problem = f"the follower has failed: {type(error).__name__}; the daemon's log has the details"
            await asyncio.sleep(RESTART_S)

    async def _wait_for_encryption_choice(self, name: str, follower: Follower) -> None:
        """Store no unencrypted write of a cluster whose backups are refused. A choice starts a new follower."""
        settings = self.wiring.settings
        while settings.get_cluster(name).backup.is_encryption_undecided:
            try:
                index = await asyncio.to_thread(self.wiring.read_joined_index, settings.get_store(name), name)
                refuse_first_unencrypted(name, index.manifests, self.wiring.find_signers(name))
            except QuorateError as error:
                follower.problem = str(error)
                await asyncio.sleep(RESTART_S)
            else:
                follower.problem = ""
                return

    async def _maintain_log(self, name: str, follower: Follower) -> None:
        await asyncio.sleep(UPKEEP_S * random.random())  # noqa: S311 - only spreads the clusters
        reported: tuple[str, ...] = ()
        while True:
            try:
                async with self.upkeep_places:
                    findings = (await asyncio.to_thread(self.wiring.maintain_change_log, name)).findings
            except Exception:
                log.exception("the upkeep of the change log has failed", cluster=name)
            else:
                for finding in set(findings) - set(reported):
                    log.warning("change log", cluster=name, warning=finding)
                reported = findings
                follower.state = replace(follower.state, upkeep_findings=findings)
            await asyncio.sleep(UPKEEP_S)

    def _publish_states(self) -> None:
        published, directory = self.wiring.follower_states, self.wiring.settings.state
        for name in published.keys() - self.running.keys():
            del published[name]
        for name, each in self.running.items():
            before = published.get(name, each.follower.state)
            published[name] = each.follower.read_state()
            log_state_change(before, published[name])
        with suppress(OSError):  # a full state disk has its own finding, and must not stop the log
            if published:
                write_follower_states(directory, published.values())
            else:
                forget_follower_states(directory)


def cancel_once(task: asyncio.Task[None]) -> None:
    """Cancel a task. A second cancellation would interrupt it while it stores what it has."""
    if not task.cancelling():
        task.cancel()


def log_state_change(before: FollowerState, now: FollowerState) -> None:
    if now.gaps and (not before.gaps or before.gaps[-1].chain != now.gaps[-1].chain):
        log.warning("the change log has a gap", cluster=now.cluster, reason=now.gaps[-1].reason)
    if now.stuck_reason and not before.stuck_reason:
        log.warning("the change log does not advance", cluster=now.cluster, reason=now.stuck_reason)
    elif now.member and not now.stuck_reason and (before.stuck_reason or before.member != now.member):
        log.info("following", cluster=now.cluster, member=now.member, chain=now.chain)


@asynccontextmanager
async def run_followers(wiring: Wiring, take_backup: Callable[[str], Awaitable[None]]) -> AsyncIterator[None]:
    """Run the followers beside the caller's event loop, until the block ends."""
    followers = Followers(wiring, take_backup)

    def run_loop() -> None:
        loop = PacedLoop(followers.loop_pace)  # `asyncio.run` would wait at its end for a store that hangs
        loop.set_default_executor(ThreadPerTask("follower"))
        try:
            loop.run_until_complete(followers.follow_clusters())
        finally:
            loop.close()

    thread = asyncio.create_task(asyncio.to_thread(run_loop))
    try:
        yield
    finally:
        followers.stop.set()
        await thread


# The followers of a daemon that shares its inventory with others.


class SharedFollowers(AsyncExitStack):
    """Followers that outlast the daemon's lease.

    The lease also ends when Temporal is only away, and a second writer does no harm.
    """

    def __init__(
        self, inventory: InventoryInForce, operations: OperationsClient, wiring: Wiring, identity: str
    ) -> None:
        super().__init__()
        self.inventory, self.operations, self.wiring = inventory, operations, wiring
        self.own_name = identity.partition(" ")[0]
        self.is_running = False

    async def start(self) -> None:
        if not self.is_running:
            self.is_running = True
            self.enter_context(self.inventory.keep_current(self.wiring))
            self.callback(self.wiring.hosts.close)
            await self.enter_async_context(run_followers(self.wiring, ChainBackups(self.operations).take_backup))

    @asynccontextmanager
    async def stop_after_takeover(self, leadership: DaemonLeadership) -> AsyncIterator[None]:
        """Stop the followers if the server names another active daemon while the block runs."""
        is_over = asyncio.Event()

        async def watch_holder() -> None:
            while self.is_running and not is_over.is_set():
                if (await leadership.read_holder()).name not in {"", self.own_name}:
                    await self.aclose()
                    forget_follower_states(self.wiring.settings.state)  # they would look like those of a dead daemon
                    self.wiring.follower_states.clear()
                    self.is_running = False
                await asyncio.wait({block_end}, timeout=HEARTBEAT_S)

        block_end, watching = asyncio.create_task(is_over.wait()), asyncio.create_task(watch_holder())
        try:
            yield
        finally:
            is_over.set()
            await watching  # not cancelled, so that followers which are stopping have stopped


# Take the full backups that the followers ask for, as ordinary operations.

AT_ONCE = 2  # when many clusters begin a chain together


@dataclass(slots=True)
class ChainBackups:
    """It is made on the event loop of Temporal's client, and called from that of the followers."""

    operations: OperationsClient
    loop: asyncio.AbstractEventLoop = field(default_factory=asyncio.get_running_loop)
    places: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(AT_ONCE))

    async def take_backup(self, cluster: str) -> None:
        """Take a backup and wait for its end. Busy if another operation is in the way."""
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self._run_backup(cluster), self.loop))

    async def _run_backup(self, cluster: str) -> None:
        try:
            async with self.places:
                await self.operations.read_result(await start_extra_backup(self.operations, cluster, FOLLOWER_ACTOR))
        except RPCError as error:
            raise Unreachable(f"the Temporal server does not answer: {error.message}") from error
