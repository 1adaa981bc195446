"""Read the state of a change log from its stores, within a time limit."""

import time
from dataclasses import replace
from functools import partial

from activities.cluster.queries import collect_answers, try_asking
from activities.continuous.moment_search import find_latest_moment
from activities.engine.store_group import StoreGroup
from quorate.cluster.state import ClusterState
from quorate.continuous.stored_log import StoredLog, summarize_stored_log
from quorate.errors import NoAnswer
from quorate.link import SURVEY_ROUND_TRIPS
from worker.runtime.wiring import Wiring
from worker.service.threads import start_detached

LISTING_S = 5.0
SUBJECT = "the listing of the change log"


def read_stored_log(wiring: Wiring, name: str, survey: ClusterState, newest_key: str) -> StoredLog | NoAnswer:
    """List the log. A late listing goes on in a thread that does not keep the command from ending."""
    if survey.store_error:
        return NoAnswer("the store cannot be read")
    cluster = wiring.settings.get_cluster(name)
    assert cluster.backup.continuous
    kept_since = time.time() - cluster.backup.continuous.keep

    def list_log() -> StoredLog:
        store = wiring.settings.get_store(name)
        openers = {
            key: partial(wiring.stores.open_without_spool, each) for key, each in wiring.list_stores(name).items()
        }
        stores = StoreGroup(lambda _key: openers, ignores_silent=True)
        log = replace(wiring.surveyor.open_change_log(name, cluster, store), store=stores)
        index = log.read_index()
        latest = find_latest_moment(log, index, survey.backups.foldable, survey.related())
        summary = summarize_stored_log(index, latest, kept_since=kept_since)
        return replace(summary, is_listed_late=log.is_unlisted(newest_key, index))

    answer = start_detached(lambda: try_asking(list_log))
    limit_s = wiring.links.extend_wait(max(LISTING_S, wiring.timeout_s), SURVEY_ROUND_TRIPS)
    return collect_answers({SUBJECT: answer}, time.monotonic(), limit_s)[SUBJECT]
