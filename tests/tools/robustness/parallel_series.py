"""Runs several series side by side, each on a lab of its own."""

import threading
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence


def merge_series[T](series: Sequence[Generator[T]]) -> Iterator[T]:
    """Yield the results as they come, and then raise the first error. After an interruption, each ends its run."""
    if len(series) == 1:
        yield from series[0]
        return
    results: SimpleQueue[T | None] = SimpleQueue()
    is_over = threading.Event()

    def drain_series(one: Generator[T]) -> None:
        try:
            for result in one:
                results.put(result)
                if is_over.is_set():
                    one.close()
        finally:
            results.put(None)

    with ThreadPoolExecutor(len(series)) as pool:
        futures = [pool.submit(drain_series, each) for each in series]
        try:
            for _ in futures:
                while (result := results.get()) is not None:
                    yield result
        finally:
            is_over.set()
    for future in futures:
        future.result()
