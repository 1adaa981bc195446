"""Serve a backup from the sandbox, so that `kubectl` on this machine can read it."""

import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import yaml

from activities.drill.sandbox_session import SESSION_TITLES, ServedBackup
from activities.engine.deadlines import ignore_progress
from quorate.continuous.moment_text import describe_moment
from quorate.runbooks.prove import ProveRequest
from quorate.sandbox.api_server import ApiAnswer
from worker.runtime.wiring import Wiring
from worker.service.backups.read_only_api import serve_read_only_api
from worker.service.records.record_lookup import record_outcome


def browse_backup(
    wiring: Wiring, request: ProveRequest, read_backup: Callable[[ServedBackup], int], report: Callable[[str], None]
) -> int:
    """Serve the backup while `read_backup` runs, and record and return its exit code.

    `report` receives a line for each step, for each reason to wait, and for what is left in the sandbox.
    """

    @contextmanager
    def announce_step(key: str) -> Iterator[None]:
        report(f"running  {SESSION_TITLES[key]}")
        yield

    fields = dict[str, str | int](operation=request.operation, cluster=request.cluster, snapshot=request.snapshot)
    if request.moment:
        fields["revision"] = request.moment.revision
        report(f"moment   {describe_moment(request.moment)}")
    session = wiring.open_sandbox_session(warn=report, track_step=announce_step, tick=ignore_progress)
    with record_outcome(wiring, request.operation, "browsed", fields), session.served(request) as backup:
        fields["exit"] = exit_code = read_backup(backup)
        backup.raise_if_ended()
    if session.left:
        report(f"finding: {session.left}")
    return exit_code


@contextmanager
def open_kubeconfig(backup: ServedBackup) -> Iterator[dict[str, str]]:
    """Yield the environment variables that give `kubectl` a temporary kubeconfig and cache for the backup."""

    def fetch_answer(path: str, accept: str) -> ApiAnswer:
        answer = backup.get(path, accept)
        backup.note_secrets(answer)
        return answer

    with tempfile.TemporaryDirectory(prefix="quorate-browse-") as folder, serve_read_only_api(fetch_answer) as url:
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "backup", "cluster": {"server": url}}],
            "contexts": [{"name": "backup", "context": {"cluster": "backup", "user": ""}}],
            "current-context": "backup",
        }
        path = Path(folder) / "kubeconfig"
        path.write_text(yaml.safe_dump(kubeconfig))
        yield {"KUBECONFIG": str(path), "KUBECACHEDIR": folder}
