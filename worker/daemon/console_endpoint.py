"""Serve the console for as long as the daemon lives.

It does not end with the daemon's lease, because a lease also ends when Temporal is down, and the runbooks are needed
most then.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field, replace

import structlog

from quorate.common.errors import QuorateError
from quorate.inventory.console_settings import Console
from worker.daemon.process import health
from worker.runtime import daemon_status
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.cluster_summary import ClusterSummary
from worker.service.diagnosis.fleet import Fleet, FleetSource
lazy from worker.console.request import ConsoleBackend
lazy from worker.console.server import serve_console

FOLLOW_S = 1.0
STANDBY_REASON = "this daemon is not the active one, so it does not watch the cluster"
log = structlog.get_logger("quorate.console")


@dataclass(frozen=True, slots=True)
class UnwatchedFleet:
    """The fleet of a daemon that is not active. While Temporal is silent, it has the last figures that were known."""

    operations: OperationsClient
    readiness: health.DaemonReadiness
    last_fleet: Fleet = field(default_factory=Fleet)

    def get_fleet(self) -> Fleet:
        silent_s = time.monotonic() - self.readiness.temporal_answered_at
        is_silent = silent_s > 2 * health.POLL_S
        fleet = self.last_fleet if is_silent else Fleet()
        summaries = (
            fleet.clusters.get(name) or ClusterSummary(name, cluster.environment, cluster.labels)
            for name, cluster in self.operations.settings.inventory.clusters.items()
        )
        return replace(
            fleet,
            clusters={each.name: replace(each, unknown_reasons=(STANDBY_REASON,)) for each in summaries},
            open_operations=(),
            temporal_silent_since=time.time() - silent_s if is_silent else None,
        )

    def get_version(self, cluster: str = "") -> int:  # noqa: ARG002
        return -1

    def request_survey(self, cluster: str) -> None:
        """Only the active daemon surveys."""

    def request_server_query(self, cluster: str = "") -> None:
        """Only the active daemon asks for operations and schedules."""


class ConsoleEndpoint(ExitStack):
    """Serves the console at the address of the inventory in force."""

    def __init__(self, wiring: Wiring, operations: OperationsClient, readiness: health.DaemonReadiness) -> None:
        super().__init__()
        self.wiring, self.operations, self.readiness = wiring, operations, readiness
        self.fleet_source: FleetSource = UnwatchedFleet(operations, readiness)
        self.backend: ConsoleBackend | None = None
        self.served: object = None  # the settings of the listener that is open
        self.status = "", ""  # the address and the error that are published

    @asynccontextmanager
    async def run_in_background(self) -> AsyncIterator[None]:
        async def follow_forever() -> None:
            while True:
                await asyncio.sleep(FOLLOW_S)
                self.follow_inventory()

        with self:
            self.follow_inventory()
            task = asyncio.create_task(follow_forever())
            try:
                yield
            finally:
                task.cancel()
                self._publish_status("", "")

    @contextmanager
    def show_fleet(self, source: FleetSource) -> Iterator[None]:
        """Show the fleet of the active daemon until the block ends."""
        self._set_fleet_source(source)
        try:
            yield
        finally:
            self._set_fleet_source(UnwatchedFleet(self.operations, self.readiness, source.get_fleet()))

    def follow_inventory(self) -> None:
        """Open, move or close the listener. If it cannot be opened, the daemon works without it and tries again."""
        console = self.operations.settings.inventory.console
        if (wanted := console and (console.listen, console.tls)) == self.served:
            return
        if self.served:  # closing takes a moment, in which no command may get a link to the closed port
            self._publish_status("", "")
        self.close()
        self.served = None
        try:
            self._publish_status(self._start_server(console) if console else "", "")
            self.served = wanted
        except QuorateError as error:
            self._publish_status("", str(error))

    def _start_server(self, console: Console) -> str:
        self.backend = self.backend or ConsoleBackend(self.wiring, self.operations, self.fleet_source)
        self._set_fleet_source(self.fleet_source)
        address = self.enter_context(serve_console(self.backend, console))
        log.info("console", listen=console.listen, local_address=address)
        return address

    def _set_fleet_source(self, source: FleetSource) -> None:
        self.fleet_source = source
        if self.backend:
            self.backend.fleet_source, self.backend.is_standby = source, isinstance(source, UnwatchedFleet)

    def _publish_status(self, address: str, error: str) -> None:
        if self.status == (address, error):
            return
        self.status = address, error
        if error:
            log.error("no console", error=error)
        with suppress(OSError):  # a full disk does not end the console
            daemon_status.write_status(self.operations.settings, console=address, console_error=error)
