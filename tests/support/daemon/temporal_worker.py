"""A worker of Temporal with the daemon's sandbox.

The SDK's own sandbox imports every workflow for each worker, and again for each run. `test_replay.py` uses it.
"""

from functools import partial

from temporalio.worker import Worker

from worker.runtime.workflow_sandbox import WORKFLOW_SANDBOX

build_worker = partial(Worker, workflow_runner=WORKFLOW_SANDBOX)
