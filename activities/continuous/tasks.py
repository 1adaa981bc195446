"""Run coroutines that belong together."""

import asyncio
from collections.abc import Coroutine
from typing import Any


async def run_until_first_ends[T](*coroutines: Coroutine[Any, Any, T]) -> T:
    """Return the result of the first that ends, or raise its error. The others are cancelled and awaited."""
    tasks = [asyncio.create_task(each) for each in coroutines]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(each for each in tasks if each.done()).result()
    finally:
        await cancel_tasks(tasks)


async def cancel_tasks[T](tasks: list[asyncio.Task[T]]) -> None:
    """Cancel and forget the tasks.

    A task's error refers to its caller's list. That cycle would keep a grpc call, and with it the connection, open.
    """
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    tasks.clear()
