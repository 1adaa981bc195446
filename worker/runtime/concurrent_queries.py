"""Query a server about every cluster, a few requests at a time, because each has a deadline of its own."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable

AT_ONCE = 16


async def query_few_at_once[Q, A](
    query: Callable[[Q], Awaitable[A]], arguments: Iterable[Q], at_once: int = AT_ONCE
) -> tuple[A, ...]:
    """Query with each argument, and return the answers in the same order."""
    semaphore = asyncio.Semaphore(at_once)

    async def wait_and_query(argument: Q) -> A:
        async with semaphore:
            return await query(argument)

    return tuple(await asyncio.gather(*(wait_and_query(each) for each in arguments)))
