"""The daemon's executor keeps no thread after a load."""

import threading

from deploy.lab.process import poll_until
from worker.daemon.process.task_threads import ThreadPerTask


def count_threads(name: str) -> int:
    return sum(each.name.startswith(name) for each in threading.enumerate())


def test_tasks_run_at_once_and_their_threads_end_with_them() -> None:
    executor, together = ThreadPerTask("burst"), threading.Barrier(20)
    futures = [executor.submit(together.wait, timeout=30) for _ in range(20)]
    assert sorted(each.result() for each in futures) == list(range(20))
    assert poll_until(lambda: count_threads("burst") == 0, 30)


def test_shutdown_waits_for_a_running_task() -> None:
    release = threading.Event()
    with ThreadPerTask("last") as executor:
        future = executor.submit(release.wait, 30)
        threading.Timer(0.05, release.set).start()
    assert future.done()
