"""Start a verification of a cluster with a change log if its schedule has started none for a day."""

import time
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from quorate.errors import Busy
from quorate.monitoring.metrics import RunOutcome
from quorate.runbook_table import get_abilities
from quorate.runbooks.verify import VERIFY_WORKFLOW
from quorate.schedule.due_runs import SCHEDULE_ACTOR
from worker.runtime.operations_client import OperationsClient
from worker.service.backups.requests import prepare_verification

PROOF_EVERY_S = 86400.0


def is_proof_due(runs: Iterable[RunOutcome], cluster: str, now: float) -> bool:
    """Whether a day has passed since the last verification, or since the first backup if there was none."""
    own = [run for run in runs if run.cluster == cluster]
    first_backup_at = min((run.began for run in own if get_abilities(run.kind).stores_backup), default=now)
    verified_at = (run.began for run in own if get_abilities(run.kind).verifies_backups)
    return now - max(verified_at, default=first_backup_at) > PROOF_EVERY_S


@dataclass(frozen=True, slots=True)
class DailyLogProof:
    operations: OperationsClient
    query_temporal: Callable[[Coroutine[Any, Any, Any]], Any]
    get_runs: Callable[[], Sequence[RunOutcome]]
    cluster: str

    def start_if_due(self) -> None:
        if is_proof_due(self.get_runs(), self.cluster, time.time()):
            request = prepare_verification(self.operations.settings, self.cluster, SCHEDULE_ACTOR)
            with suppress(Busy):  # the last one still runs
                self.query_temporal(self.operations.start_operation(VERIFY_WORKFLOW, request))
