"""The plan of a restore names the keys with a lease that have changed since its source."""

from dataclasses import replace

import pytest

from activities.continuous.moment_search import warn_of_leased_keys
from quorate.backup.catalogue import LiveKeyCounts
from quorate.continuous.changes import Change
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import manifest
from tests.support.continuous.change_log import build_change_log, write_log
from tests.support.continuous.kubernetes_changes import WrittenLog
from tests.support.rolling.rolling_states import observe, settings
from tests.support.state_changes import change_state

LEADER = b"/service/db/leader"
WITH_LEASES = {"/service/db": LiveKeyCounts(keys=5, leased=3), "/app": LiveKeyCounts(keys=9, leased=0)}


def warn(*changes, source=41, live=WITH_LEASES, continuous=True, unlogged=0, has_quorum=True):
    backup, written, log = manifest().model_copy(update={"live": live}), WrittenLog(), build_change_log(MemoryStore())
    for change in changes:
        written.commit(change)
    write_log(log, backup, written.transactions)
    seen = change_state(observe(revision=written.revision + unlogged), manifests=(backup,))
    cluster = settings(backup={"store": "here", "continuous": continuous})
    return " ".join(
        warn_of_leased_keys(cluster, seen if has_quorum else replace(seen, reads={}), source, lambda: log)
    )


def put(key, version=2, lease=0):
    return Change(key, b"value", 2, version, lease)


def test_lock_with_a_new_holder_is_named_with_the_page():
    warning = warn(Change(LEADER), put(LEADER, 1, lease=7), put(b"/app/plain"), Change(b"/app/gone"))
    assert warning.startswith("keys with a lease have changed since the source: /service/db/leader. ")
    assert warning.endswith("read `quorate page locks` first")


def test_released_lock_is_named_but_one_that_came_and_went_is_not():
    assert warn(Change(LEADER)).startswith("deleted keys may have had a lease: /service/db/leader. ")
    assert warn(put(b"/app/lock", 1, lease=7), Change(b"/app/lock")) == ""


def test_moment_knows_the_leases_between_its_backup_and_itself():
    changes = put(b"/app/lock", 1, lease=7), put(LEADER, lease=8), Change(b"/app/lock")
    assert "the source: /app/lock. " in warn(*changes, source=43)
    assert warn(*changes, source=44) == ""


@pytest.mark.parametrize(
    ("state", "after"),
    [({"continuous": False}, 41), ({"unlogged": 5}, 42), ({"has_quorum": False}, 42), ({"source": 7}, 7)],
)
def test_what_the_log_does_not_have_is_unknown(state, after):
    assert warn(put(b"/app/plain"), **state).startswith(
        f"it is unknown which keys with a lease have changed after revision {after}. "
    )


def test_kubernetes_is_warned_only_of_the_leases_of_other_clients():
    live = {"/registry/events": LiveKeyCounts(keys=5, leased=5)}
    changes = put(b"/registry/events/a", lease=7), put(LEADER, lease=8)
    assert warn(*changes, live=live, continuous=False) == ""
    assert "the source: /service/db/leader. " in warn(*changes, live=live | WITH_LEASES)
