from worker.cli.common.local_progress import open_local_progress as open_local_progress
