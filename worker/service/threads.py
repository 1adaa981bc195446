"""Run blocking work beside the event loop."""

from collections.abc import Callable
from concurrent.futures import Future
from threading import Thread
lazy import asyncio


def start_thread[T](work: Callable[[], T]) -> asyncio.Future[T]:
    """Start `work` at once in a thread of its own, and return the future of its result.

    Unlike `asyncio.to_thread`, any number of them run at the same time, and the end of the loop does not wait for
    them. So Ctrl-C ends a command although a node does not answer.
    """
    return asyncio.wrap_future(start_detached(work))


def start_detached[T](work: Callable[[], T]) -> Future[T]:
    """Start `work` in a thread that does not delay the end of the process."""
    result = Future[T]()

    def run() -> None:
        try:
            result.set_result(work())
        except BaseException as error:  # noqa: BLE001 - the caller gets it
            result.set_exception(error)

    result.set_running_or_notify_cancel()
    Thread(target=run, daemon=True).start()
    return result
