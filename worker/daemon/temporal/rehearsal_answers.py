"""Run the checks of `quorate doctor` for one cluster, under the daemon's account and in its environment."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, replace

from temporalio import activity

from quorate.engine.plan_query import REHEARSAL_ACTIVITY, RehearsalQuery
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.temporal.plan_answers import REPORT_S
from worker.runtime.survey_wiring import open_survey_wiring
from worker.runtime.wiring import Wiring
from worker.service.doctor.daemon_rehearsal import CHECKS_ADAPTER, digest_cluster_settings
from worker.service.threads import start_thread


@dataclass(frozen=True)
class RehearsalActivity:
    """Answers `workflows/plan_query.py`."""

    inventory: InventoryInForce
    wiring: Wiring

    @activity.defn(name=REHEARSAL_ACTIVITY)
    async def answer_query(self, query: RehearsalQuery) -> str:
        rehearsal = start_thread(lambda: self.rehearse(query))
        with suppress(asyncio.CancelledError):  # the command has left; the thread still removes its samples
            while not rehearsal.done():
                activity.heartbeat(())
                await asyncio.wait([rehearsal], timeout=REPORT_S)
            return rehearsal.result()
        return ""

    def rehearse(self, query: RehearsalQuery) -> str:
        """Use new connections, because an open one does not show that a login still works."""
        from worker.service.doctor.run import check_cluster

        self.inventory.reload("request")
        settings, name = self.inventory.settings, query.cluster
        if name not in settings.inventory.clusters or digest_cluster_settings(settings, name) != query.digest:
            return ""
        with open_survey_wiring(self.wiring) as wiring:
            wiring.timeout_s = wiring.hosts.timeout_s = query.timeout_s
            wiring.stores = replace(wiring.stores, hung_at={})
            return CHECKS_ADAPTER.dump_json(asyncio.run(check_cluster(wiring, name))).decode()
