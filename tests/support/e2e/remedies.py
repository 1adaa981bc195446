"""The daemon's watch for faults that it can mend, on a lab and with a clock that the test sets."""

import asyncio
import time

from tests.support.cluster.cluster_states import NO_ANSWER
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from worker.daemon.monitoring.remedy_watch import RemedyWatch, ServerOperations
from worker.inventory_file import load_settings
from worker.runtime.operations_client import OperationsClient, connect_client
from worker.runtime.wiring import Wiring


def watch_for_an_hour(quorate: QuorateCli, **policy: str) -> RemedyWatch:
    """Let a watch in this process survey three times in the hour up to now. The daemon carries out what it starts."""
    with work.temporary_inventory(quorate):
        with work.edit_cluster(quorate) as cluster:
            cluster["remedies"] = {"default": "act", "data_lost": "act", **policy}
        wiring = Wiring(load_settings(quorate.config), "test")
    loop = asyncio.new_event_loop()
    try:
        client = OperationsClient(wiring.settings, loop.run_until_complete(connect_client(wiring.settings)))
        watch = RemedyWatch(
            wiring, ServerOperations(client, loop.run_until_complete, tuple), quorate.cluster, lambda: {"": NO_ANSWER}
        )
        for ago_s in (3600, 1800, 0):
            watch.now = lambda ago_s=ago_s: time.time() - ago_s
            watch.survey_if_due()
    finally:
        wiring.hosts.close()
        loop.close()
    return watch


def assert_mended(quorate: QuorateCli, fault: str, outcome: str, **policy: str) -> None:
    watch = watch_for_an_hour(quorate, **policy)
    assert len(watch.start_notices) == 1, watch.notices
    work.assert_whole(quorate, quorate.json("watch", watch.start_notices[0].operation), outcome)
    assert {
        each["actor"] for each in quorate.trail(watch.start_notices[0].operation) if each["event"] == "intent"
    } == {f"remedy:{fault}"}
