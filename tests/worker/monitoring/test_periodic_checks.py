"""Periodic checks never get in the way of one another, nor of the daemon's end."""

import threading
import time
from collections.abc import Callable
from functools import partial

from quorate.common.errors import Unreachable
from tests.support.waiting import wait_until
from worker.daemon.monitoring.periodic_checks import PER_TARGET, THREADS, CheckPool, PeriodicCheck, start_thread

SOON_S = 20.0


def begun(run: Callable[[], None], closed: threading.Event) -> threading.Thread:
    return start_thread(PeriodicCheck("a check", run, 0.0), closed)


def test_failed_periodic_check_is_repeated() -> None:
    closed, well = threading.Event(), threading.Event()
    errors = iter((Unreachable("away"), ValueError("a defect"), KeyError("another")))

    def run() -> None:
        if error := next(errors, None):
            raise error
        well.set()

    thread = begun(run, closed)
    assert well.wait(SOON_S)
    closed.set()
    thread.join(SOON_S)
    assert not thread.is_alive()


def test_hanging_periodic_check_blocks_neither_others_nor_shutdown() -> None:
    closed, hangs, ran = threading.Event(), threading.Event(), threading.Event()
    stuck = begun(lambda: hangs.wait() and None, closed)
    begun(ran.set, closed)
    assert ran.wait(SOON_S)
    closed.set()
    assert stuck.daemon
    hangs.set()
    stuck.join(SOON_S)
    assert not stuck.is_alive()


def test_periodic_checks_of_many_clusters_share_few_threads() -> None:
    ran: dict[int, list[str]] = {number: [] for number in range(10 * THREADS)}
    pool = CheckPool(
        tuple(
            PeriodicCheck(
                "one", lambda number=number: ran[number].append(threading.current_thread().name), 0.0, str(number)
            )
            for number in ran
        )
    )
    pool.start()
    wait_until(lambda: all(len(each) > 2 for each in ran.values()), SOON_S)
    pool.close()
    assert len({name for each in ran.values() for name in each}) <= THREADS


def test_hanging_store_does_not_delay_other_checks() -> None:
    hangs, ran, stuck = threading.Event(), threading.Event(), []

    def hang() -> None:
        stuck.append(threading.current_thread().name)
        hangs.wait()

    pool = CheckPool(
        (
            *(PeriodicCheck("hung", hang, 0.0, "store") for _ in range(2 * THREADS)),
            PeriodicCheck("other", ran.set, 0.0),
        )
    )
    pool.start()
    assert ran.wait(SOON_S)
    wait_until(lambda: len(stuck) == PER_TARGET, SOON_S)
    assert all(each.daemon for each in threading.enumerate() if each.name in stuck)
    pool.close()
    hangs.set()


def test_periodic_check_waits_for_its_interval() -> None:
    ran: list[str] = []
    first = threading.Event()
    pool = CheckPool(
        (PeriodicCheck("hourly", lambda: ran.append("hourly"), 3600.0), PeriodicCheck("often", first.set, 0.0))
    )
    pool.start()
    assert first.wait(SOON_S)
    wait_until(lambda: bool(ran), SOON_S)
    pool.close()
    assert ran == ["hourly"]


def test_replaced_check_stops_and_new_one_starts_at_once() -> None:
    ran: list[str] = []
    old, new = (PeriodicCheck(name, partial(ran.append, name), 0.001) for name in ("old", "new"))
    pool = CheckPool((old,))
    pool.start()
    wait_until(lambda: "old" in ran, SOON_S)
    pool.replace_checks((new,))
    wait_until(lambda: ran[-20:] == ["new"] * 20, SOON_S)
    pool.close()
    assert ran[-10:] == ["new"] * 10


def test_check_that_is_requested_during_its_run_is_repeated_out_of_turn() -> None:
    started, may_end = threading.Semaphore(0), threading.Event()
    check = PeriodicCheck("one", lambda: (started.release(), may_end.wait()), 3600.0, due_at=time.monotonic() + 3600)
    pool = CheckPool((check,))
    pool.start()
    pool.request_runs([check])
    assert started.acquire(timeout=SOON_S)
    pool.request_runs([check])
    may_end.set()
    assert started.acquire(timeout=SOON_S)
    pool.close()
