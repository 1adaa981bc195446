#!/opt/quorate/bin/python -I
"""The health check of the container: exit 0 if its daemon works, else 1 with the reason.

It reads the state directory, so it needs no `metrics.listen`. As for `/healthz`, a standby is healthy, and so is a
daemon whose cluster or store is down: a restart would not help there.
"""

import sys

from quorate.common.errors import QuorateError
from worker.inventory_file import find_inventory_path, load_settings, salvage_settings
from worker.runtime.daemon_status import is_daemon_ready
from worker.runtime.health_file import read_daemon_obstacles


def find_problem() -> str:
    """Return why the daemon does not work; empty if it works."""
    try:
        path = find_inventory_path(None)
        # A daemon goes on with its previous inventory when an edit breaks the file. A restart would end that.
        settings = salvage_settings(path) or load_settings(path)
    except QuorateError as error:
        return str(error)
    if not is_daemon_ready(settings):
        return f"no daemon is ready on {settings.state}"
    return "; ".join(each.message for each in read_daemon_obstacles(settings) if each.restart_helps)


if __name__ == "__main__":
    problem = find_problem()
    print(problem or "ok")
    sys.exit(1 if problem else 0)
