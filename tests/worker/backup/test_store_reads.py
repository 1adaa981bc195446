"""Reads from a store that hangs, is slow, or fails."""

import threading
import time
from itertools import count

import pytest

from quorate.common.errors import Unreachable
from worker.service.store_reads import GROUP_THREADS_MAX, LATE_ANSWER, RESULTS_MAX, StoreReads


@pytest.fixture
def answers():
    event = threading.Event()
    yield event
    event.set()


async def ask(reads, read, *, store="a", key=0, wait_s=60, max_age_s=600):
    return await reads.read_value(store, key, read, max_age_s=max_age_s, deadline=time.monotonic() + wait_s)


async def test_late_read_goes_on_and_serves_later_callers(answers):
    reads, numbers = StoreReads(), count(1)
    assert await ask(reads, lambda: answers.wait() and next(numbers), wait_s=0) is LATE_ANSWER
    answers.set()
    assert [await ask(reads, lambda: next(numbers)) for _ in range(2)] == [1, 1]


async def test_store_that_hangs_takes_few_threads_and_delays_no_other(answers):
    reads = StoreReads()
    for key in range(50):
        await ask(reads, answers.wait, key=key, wait_s=0)
    assert await ask(reads, lambda: "listing", store="b") == "listing"
    assert len(reads.running) == GROUP_THREADS_MAX


async def test_old_result_stands_in_for_a_late_read_but_not_for_a_failed_one(answers):
    def fail_late():
        answers.wait()
        raise Unreachable("the store is away")

    reads = StoreReads()
    await ask(reads, lambda: "old", max_age_s=0)
    assert await ask(reads, fail_late, wait_s=0) == "old"
    answers.set()
    assert (await ask(reads, fail_late)).reason == "the store is away"


async def test_number_of_kept_results_is_limited():
    reads = StoreReads()
    for key in range(RESULTS_MAX + 2):
        await ask(reads, str, key=key)
    assert len(reads.results) == RESULTS_MAX
