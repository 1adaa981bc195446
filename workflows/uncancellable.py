"""Run cleanup that a cancel does not interrupt, such as the removal of temporary data."""

import asyncio
import sys
from collections.abc import Coroutine
from typing import Any


async def finish_despite_cancel[T](work: Coroutine[Any, Any, T]) -> T:
    """Return the result of `work`, however often the caller is cancelled meanwhile."""
    task = asyncio.create_task(work)
    while not task.done():
        try:
            await asyncio.shield(task)
        except asyncio.CancelledError:
            continue
    return task.result()


def is_abandoned() -> bool:
    """Tell a `finally` that Python is closing a run which a stopped worker has left in its cache.

    That can happen in the thread of another workflow, which would get the commands of the cleanup. The next worker
    continues the run from its history.
    """
    return isinstance(sys.exception(), GeneratorExit)
