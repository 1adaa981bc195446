"""A server with a hundred clusters is not asked about all of them in one moment."""

import asyncio

from worker.runtime.temporal_connection import AT_ONCE, query_few_at_once


async def test_many_requests_run_in_limited_parallel_and_keep_order() -> None:
    waiting, most = 0, 0

    async def ask(number: int) -> int:
        nonlocal waiting, most
        waiting += 1
        most = max(most, waiting)
        await asyncio.sleep(0)
        waiting -= 1
        return number * 2

    assert await query_few_at_once(ask, range(200)) == tuple(range(0, 400, 2))
    assert most == AT_ONCE
