"""Whether a daemon runs is judged by the process, not by what it has left behind."""

import os
import signal
import subprocess
import sys

from worker.runtime.daemon_status import is_process_ending


def test_killed_process_counts_as_ending_until_it_is_gone() -> None:
    with subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"]) as process:
        assert not is_process_ending(process.pid)
        process.send_signal(signal.SIGKILL)
        assert is_process_ending(process.pid)
        process.wait(20)
        assert is_process_ending(process.pid)
    assert not is_process_ending(os.getpid())
