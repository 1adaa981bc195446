"""Connect the checks of a drill with the daemon's inventory, its secrets, and the data in the sandbox."""

import ssl
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from activities.adapters.etcd.range_server import serve_ranges
from activities.adapters.http import request_status
from activities.adapters.local.check_commands import run_check_command
from activities.adapters.tls import build_tls_context
from activities.drill.own_checks import OwnCheckActivities
from activities.drill.sandbox_session import ServedBackup
from quorate.common.errors import BadInput, Denied, Unreachable
from quorate.drill.own_checks import CheckTry
from quorate.inventory.drill_policy import OwnCheck
from worker.runtime.proxies import find_proxy
from worker.runtime.wiring import Wiring
from worker.service.backup.browse import open_kubeconfig


def build_check_activities(wiring: Wiring) -> OwnCheckActivities:
    def find_check(cluster: str, name: str) -> OwnCheck | None:
        settings = wiring.settings.inventory.clusters.get(cluster)
        return settings.drills.checks.get(name) if settings and settings.drills else None

    return OwnCheckActivities(wiring.recovery_services, find_check, partial(try_check, wiring), open_sandbox)


def try_check(
    wiring: Wiring, check: OwnCheck, variables: Mapping[str, str], is_over: Callable[[], bool]
) -> CheckTry | None:
    if not check.http:
        return run_check_command(check.command, wiring.settings.path.parent, variables, check.timeout, is_over)
    try:
        headers = {name: wiring.secrets.resolve(each).decode("latin-1") for name, each in check.headers.items()}
        context = build_tls_context(wiring.secrets.resolve(check.ca).decode() if check.ca else None)
        status = request_status(check.http, headers, context, find_proxy(check.http), check.timeout)
    except (Denied, BadInput) as error:
        return CheckTry(str(error), has_run=False)
    except Unreachable as error:
        return CheckTry(str(error))
    except ssl.SSLError, ValueError, TypeError:
        return CheckTry(f"{check.ca} has no certificate in PEM", has_run=False)
    return CheckTry("" if status == check.status else f"status {status} in place of {check.status}")


@contextmanager
def open_sandbox(backup: ServedBackup, has_api_server: bool) -> Iterator[dict[str, str]]:  # noqa: FBT001 - a callback
    """Yield the variables for `etcdctl` and `kubectl`. Only this account can enter the folder of the socket."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-")))
        endpoint = stack.enter_context(serve_ranges(folder / "etcd", backup.read_range))
        kubeconfig = stack.enter_context(open_kubeconfig(backup)) if has_api_server else {}
        yield {"ETCDCTL_ENDPOINTS": endpoint, **kubeconfig}
