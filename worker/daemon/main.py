"""The daemon of `quorate up`: one process for each state directory, which carries out operations."""

import asyncio
import ctypes
import gc
import secrets
import signal
import time
from collections.abc import AsyncIterator, Coroutine
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from datetime import UTC, datetime
from typing import Any

import structlog

from activities.durable_files import make_private_directory
from quorate.common.errors import Busy, Unreachable
from quorate.common.times import format_compact_time
from quorate.inventory.daemon_settings import Metrics
from worker.daemon.console_endpoint import ConsoleEndpoint
from worker.daemon.continuous import ChainBackups, SharedFollowers, run_followers
from worker.daemon.first_backup import FirstBackups
from worker.daemon.inventory_reload import InventoryInForce, InventoryWatch
from worker.daemon.monitoring import monitor
from worker.daemon.monitoring.backup_watches import keep_sending_objects
from worker.daemon.monitoring.metrics_server import MetricBoard, serve_metrics
from worker.daemon.process.health import DaemonReadiness, notify_systemd, watch_health
from worker.daemon.process.logging_setup import configure_logging, configure_temporal_logging
from worker.daemon.process.task_threads import ThreadPerTask
from worker.daemon.record_exchange import RecordExchange, make_heads_reader
from worker.daemon.state_guard import StateGuard
from worker.daemon.temporal.leadership import DaemonLeadership, DaemonLease, run_candidate
from worker.daemon.temporal.namespace import build_worker_identity, claim_names, is_shared, refuse_collisions
from worker.daemon.temporal.replay_check import refuse_incompatible_operations
from worker.daemon.temporal.schedules import ScheduleKeeper
from worker.daemon.temporal.server_connection import connect_to_server
from worker.daemon.temporal.task_queues import GRACE, build_workers
from worker.inventory_file import Settings
from worker.key_checks import list_trust_warnings
from worker.runtime import daemon_status, temporal_connection
from worker.runtime.namespace_ownership import NamespaceOwnership, prepare_ownership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import Wiring

M_ARENA_MAX = -8  # malloc.h
GC_OBJECTS = 700  # Python's default. The larger number of the commands would keep garbage with its buffers for long
log = structlog.get_logger("quorate.daemon")


def run_daemon(settings: Settings, *, standby: bool = False) -> None:
    """Run until SIGTERM or SIGINT. Busy names the daemon that already uses this state directory or inventory."""
    make_private_directory(settings.state)
    configure_logging()
    configure_temporal_logging()
    ctypes.CDLL(None).mallopt(M_ARENA_MAX, 2)  # otherwise every thread keeps an arena: 10 MiB more for a backup
    gc.set_threshold(GC_OBJECTS)
    with daemon_status.lock_state_directory(settings):
        inventory = InventoryInForce(settings)
        guard = StateGuard(lambda: inventory.settings)
        with guard.watch_directory():
            asyncio.run(serve_inventory(InventoryWatch(inventory), guard, standby=standby))


async def serve_inventory(inventory_watch: InventoryWatch, guard: StateGuard, *, standby: bool) -> None:
    """Connect to Temporal, check that this daemon may work there, and work until it is stopped."""
    stop, settings = asyncio.Event(), inventory_watch.inventory.settings
    handle_signals(stop, inventory_watch, guard)
    asyncio.get_running_loop().set_default_executor(ThreadPerTask("asyncio"))
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(inventory_watch.run_in_background())
        previous_ownership = prepare_ownership(settings)
        for warning in list_trust_warnings(settings):
            log.warning("untrusted signing key", warning=warning)
        client = await connect_to_server(settings, stack, guard)
        operations = OperationsClient(settings, client)
        stack.enter_context(inventory_watch.inventory.keep_current(operations))
        await refuse_incompatible_operations(operations)
        await refuse_collisions(settings, operations, previous_ownership)
        ownership = await claim_names(settings, operations, previous_ownership)
        readiness = stack.enter_context(
            watch_health(settings, lambda: temporal_connection.read_retention_s(settings, client))
        )
        readiness.stop_if_state_replaced = guard.stop_if_replaced
        console = ConsoleEndpoint(Wiring(settings, make_chain_name()), operations, readiness)
        stack.enter_context(inventory_watch.inventory.keep_current(console.wiring))
        await stack.enter_async_context(console.run_in_background())
        if is_shared(settings):
            identity = build_worker_identity(settings, ownership)
            leadership = await stack.enter_async_context(run_candidate(client, ownership.names, identity))
            followers = await stack.enter_async_context(
                SharedFollowers(inventory_watch.inventory, operations, Wiring(settings, make_chain_name()), identity)
            )
            await work_while_active(
                inventory_watch,
                operations,
                ownership,
                leadership,
                stop,
                followers=followers,
                readiness=readiness,
                console=console,
                standby=standby,
            )
        else:
            wiring = Wiring(settings, make_chain_name())
            async with (
                run_followers(wiring, ChainBackups(operations).take_backup),
                run_active_daemon(wiring, inventory_watch, operations, ownership, readiness, console),
            ):
                await stop.wait()
                announce_stop(settings)


def handle_signals(stop: asyncio.Event, inventory_watch: InventoryWatch, guard: StateGuard) -> None:
    """Stop at SIGTERM and SIGINT, and reload at SIGHUP.

    A daemon that was asked to stop dies of SIGHUP, which `quorate down` relies on. These handlers also run while the
    event loop hangs.
    """
    loop = asyncio.get_running_loop()

    def request_stop(*_: object) -> None:
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        if not loop.is_closed():
            loop.call_soon_threadsafe(guard.stop_if_replaced)
            loop.call_soon_threadsafe(stop.set)

    signal.signal(signal.SIGHUP, lambda *_: inventory_watch.note_signal())
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(signal_number, request_stop)


async def work_while_active(
    inventory_watch: InventoryWatch,
    operations: OperationsClient,
    ownership: NamespaceOwnership,
    leadership: DaemonLeadership,
    stop: asyncio.Event,
    *,
    followers: SharedFollowers,
    readiness: DaemonReadiness,
    console: ConsoleEndpoint,
    standby: bool,
) -> None:
    """Work whenever this daemon is the active one. Busy if another one is active and `standby` is not set."""
    settings = inventory_watch.inventory.settings
    exchange = RecordExchange(Wiring(settings, make_chain_name()), operations)
    try:
        lease = None if standby else await wait_unless_stopped(leadership.wait_for_lease(standby=False), stop)
    except Busy as error:
        advice = settings.advise("up --standby --detach", comment="takes over when the other one ends")
        raise Busy(str(error), next=advice) from None
    while not stop.is_set():
        if lease is None:
            async with exchange.run_in_background(), AsyncExitStack() as stack:
                http = stack.enter_context(HttpEndpoint(operations, MetricBoard(), readiness))
                await stack.enter_async_context(inventory_watch.keep_applied(http.follow_inventory))
                await stack.enter_async_context(followers.stop_after_takeover(leadership))
                lease = await wait_as_standby(settings, leadership, stop)
            continue
        await refuse_incompatible_operations(operations)
        wiring = Wiring(
            settings,
            make_chain_name(),
            require_active_daemon=lease.require_valid,
            active_since=time.time(),
            read_remote_heads=make_heads_reader(operations.client),
            follower_states=followers.wiring.follower_states,
            restored_states=followers.wiring.restored_states,
        )
        await followers.start()
        async with (
            run_active_daemon(wiring, inventory_watch, operations, ownership, readiness, console),
            exchange.run_in_background(),
        ):
            await wait_unless_stopped(lease.end_event.wait(), stop)
            announce_stop(settings)
        lease = None


async def wait_as_standby(
    settings: Settings, leadership: DaemonLeadership, stop: asyncio.Event
) -> DaemonLease | None:
    """Wait until this daemon is the active one; None if it is stopped before."""
    daemon_status.write_status(settings, ready=True, standby=True)
    notify_systemd("READY=1")
    log.info("standing by", active=(await leadership.read_holder()).name)
    lease = await wait_unless_stopped(leadership.wait_for_lease(), stop)
    daemon_status.write_status(settings, standby=False)
    return lease


async def wait_unless_stopped[T](coroutine: Coroutine[Any, Any, T], stop: asyncio.Event) -> T | None:
    """Wait for the result; None if the daemon is stopped before."""
    result_task, stop_task = asyncio.create_task(coroutine), asyncio.create_task(stop.wait())
    await asyncio.wait({result_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
    stop_task.cancel()
    if result_task.done() and not stop.is_set():
        return result_task.result()
    result_task.cancel()
    return None


@asynccontextmanager
async def run_active_daemon(
    wiring: Wiring,
    inventory_watch: InventoryWatch,
    operations: OperationsClient,
    ownership: NamespaceOwnership,
    readiness: DaemonReadiness,
    console: ConsoleEndpoint,
) -> AsyncIterator[None]:
    """Run everything that only the active daemon does. A reload leaves the workers and their operations alone."""
    async with AsyncExitStack() as stack:
        stack.enter_context(inventory_watch.inventory.keep_current(wiring))
        stack.callback(wiring.hosts.close)
        stack.enter_context(keep_sending_objects(wiring))
        for worker in build_workers(operations.client, wiring, inventory_watch.inventory, ownership, stack):
            await stack.enter_async_context(worker)
        background = stack.enter_context(BackgroundWork(wiring, operations, readiness))
        stack.enter_context(console.show_fleet(background.monitor.fleet))
        await stack.enter_async_context(inventory_watch.keep_applied(background.follow_inventory))
        settings = wiring.settings
        daemon_status.write_ready(settings)
        notify_systemd("READY=1")
        log.info("ready", state_dir=str(settings.state), clusters=sorted(settings.inventory.clusters))
        yield


def announce_stop(settings: Settings) -> None:
    daemon_status.write_status(settings, ready=False)
    notify_systemd("STOPPING=1")
    log.info("stopping", grace_s=GRACE.total_seconds())


class BackgroundWork(ExitStack):
    """The parts of the active daemon that follow its inventory: schedules, monitor, remedies, webhooks and HTTP."""

    def __init__(self, wiring: Wiring, operations: OperationsClient, readiness: DaemonReadiness) -> None:
        super().__init__()
        self.schedules = self.enter_context(ScheduleKeeper(operations))
        self.first_backups = self.enter_context(FirstBackups(wiring, operations))
        self.monitor = self.enter_context(monitor.start_monitor(wiring, operations, readiness))
        self.http = self.enter_context(HttpEndpoint(operations, self.monitor.board, readiness))

    async def follow_inventory(self) -> None:
        """Bring everything up to date with the inventory in force."""
        await self.schedules.follow_inventory()
        self.first_backups.follow_inventory()
        self.monitor.follow_inventory()
        await self.http.follow_inventory()


class HttpEndpoint(ExitStack):
    """Serves metrics and health at the address of the inventory in force."""

    def __init__(self, operations: OperationsClient, board: MetricBoard, readiness: DaemonReadiness) -> None:
        super().__init__()
        self.operations, self.board, self.readiness = operations, board, readiness
        self.metrics_in_force: Metrics | None = None

    async def follow_inventory(self) -> None:
        """Serve at the present address. If it is taken, log that and work without it until the next reload."""
        settings = self.operations.settings
        if (metrics := settings.inventory.metrics) == self.metrics_in_force:
            return
        self.close()
        self.metrics_in_force = None
        if metrics is None:
            return
        try:
            port = self.enter_context(serve_metrics(self.board, metrics.host, metrics.port, self.readiness))
        except Unreachable as error:
            log.error("no metrics", error=str(error))  # noqa: TRY400 - the reason, not our stack
            return
        self.metrics_in_force = metrics
        daemon_status.write_status(settings, metrics=f"{metrics.listen.rpartition(':')[0]}:{port}")


def make_chain_name() -> str:
    """Name the audit chain of this start of the daemon: sortable by time, and unique."""
    return f"{format_compact_time(datetime.now(UTC))}-{secrets.token_hex(3)}"
