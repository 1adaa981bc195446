"""Let a running daemon check a cluster, because its account and its environment count."""

import asyncio
import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, field

from pydantic import TypeAdapter

from quorate.engine.plan_query import RehearsalQuery
from worker.inventory_file import Settings
from worker.runtime.daemon_status import is_daemon_running
from worker.service.doctor.check import DoctorCheck, build_warning

QUERIES_MAX = 8  # at a time, so that the steps of a restore still find free slots
CHECKS_EDITION = "2"  # raise it with a check that an upgrade needs, so that an older daemon leaves it to the command


@dataclass(frozen=True, slots=True)
class ClusterChecks:
    checks: tuple[DoctorCheck, ...]
    cluster_id: str


CHECKS_ADAPTER = TypeAdapter(ClusterChecks)


def digest_cluster_settings(settings: Settings, name: str) -> str:
    cluster = settings.get_cluster(name)
    parts = (cluster, *(settings.get_store(name, each) for each in cluster.backup.stores))
    return hashlib.sha256("".join((CHECKS_EDITION, *(each.model_dump_json() for each in parts))).encode()).hexdigest()


@dataclass(slots=True)
class DaemonRehearsals:
    """The queries of one command."""

    settings: Settings
    timeout_s: float
    slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(QUERIES_MAX))
    answers: dict[str, str | None] = field(default_factory=dict)  # by cluster

    async def fetch_checks(self, name: str) -> ClusterChecks | None:
        """Return the daemon's checks; None if the command has to do them itself."""
        if not (self.settings.inventory.temporal.address or is_daemon_running(self.settings)):
            return None
        from worker.service.operations.daemon_query import fetch_daemon_rehearsal  # loads Temporal's client

        query = RehearsalQuery(name, digest_cluster_settings(self.settings, name), self.timeout_s)
        async with self.slots:
            is_silent = set(self.answers.values()) == {None}
            answer = self.answers[name] = None if is_silent else await fetch_daemon_rehearsal(self.settings, query)
        return CHECKS_ADAPTER.validate_json(answer) if answer else None

    def describe_rehearsal(self, name: str) -> Iterator[DoctorCheck]:
        """Say who has done the checks, if there may be a daemon."""
        if answer := self.answers.get(name):
            evidence = "the daemon has done the checks below, with its account and its environment"
            yield DoctorCheck("rehearsal", name, ok=True, evidence=evidence)
        elif name in self.answers:
            reason = (
                "no daemon has answered"
                if answer is None
                else "the daemon has another version, or other settings of this cluster"
            )
            yield build_warning("rehearsal", name, f"{reason}, so the checks below hold only for this command")
