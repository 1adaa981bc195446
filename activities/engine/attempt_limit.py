"""End an attempt that hangs, and stop its threads after that or after a cancel.

An attempt hangs if it has moved no bytes for its time. Temporal's own limit would also end a large transfer.
"""

import asyncio
from collections.abc import Awaitable, Callable

from temporalio import activity
from temporalio.exceptions import CancelledError

from activities.attempt import CURRENT_ATTEMPT, Attempt

CHECK_S = 0.5


class AttemptTimeoutError(Exception):
    """The attempt has used its time. Its thread is not waited for."""


async def run_attempt[T](attempt: Attempt, limit_s: float, work: Callable[[], Awaitable[T]]) -> T:
    """Run the work until it has spent `limit_s` without moving bytes."""
    began, timeout = attempt.read_clock(), asyncio.timeout(None)

    async def watch_attempt() -> None:
        while attempt.read_clock() - began - attempt.moving_s < limit_s:
            await asyncio.sleep(CHECK_S)
            if activity.is_cancelled():  # also if the server has given the attempt up
                attempt.build_stop_error = CancelledError
        attempt.build_stop_error = CancelledError
        timeout.reschedule(0)

    CURRENT_ATTEMPT.set(attempt)
    watch = asyncio.create_task(watch_attempt())
    try:
        async with timeout:
            return await work()
    except TimeoutError:
        if not timeout.expired():
            raise
        report = attempt.transfer_text or attempt.text
        detail = f"; its last report: {report}" if report else ""
        raise AttemptTimeoutError(f"the step did not end within {limit_s:.0f} s{detail}") from None
    finally:
        watch.cancel()
