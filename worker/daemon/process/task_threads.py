"""An executor whose threads end with their tasks, so that an idle daemon has the same threads after any load."""

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from concurrent.futures import wait as wait_for_futures
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


class ThreadPerTask(ThreadPoolExecutor):
    """Starts a thread for each task. The caller limits how many tasks it submits at once.

    Temporal and asyncio accept only a ThreadPoolExecutor, which keeps every thread that its highest load has needed.
    """

    def __init__(self, name: str, expected_tasks: int | None = None) -> None:
        super().__init__(expected_tasks)  # Temporal warns if this is below its number of slots
        self.name = name
        self.pending_futures: set[Future[Any]] = set()

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        pool = ThreadPoolExecutor(1, self.name)
        future = pool.submit(fn, *args, **kwargs)
        pool.shutdown(wait=False)
        self.pending_futures.add(future)
        future.add_done_callback(self.pending_futures.discard)
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:  # noqa: FBT001, FBT002, ARG002
        if wait:
            wait_for_futures(self.pending_futures.copy())
