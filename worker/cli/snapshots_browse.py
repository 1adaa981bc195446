"""`quorate snapshots browse`: run kubectl on the contents of a backup."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common.context import cli_context
from worker.cli.common.interrupts import cleanup_on_interrupt, ctrl_c_for_child
from worker.cli.common.options import ActorOption, StoreName
from worker.cli.common.output import print_warning
from worker.cli.snapshots_extract import REMOVING_NOTICE, build_session_request
from worker.service.inputs import get_actor, make_operation_id
from worker.service.snapshot_lookup import SnapshotId

if TYPE_CHECKING:
    from activities.drill.sandbox_session import ServedBackup
    from quorate.sandbox.api_server import ApiAnswer

VERB = "browse"
EXAMPLE = "quorate snapshots browse SNAPSHOT -- kubectl get all -n NAMESPACE"

CommandWords = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="-- COMMAND",
        help="Run this command with KUBECONFIG set to the backup's API server. The default is a shell.",
    ),
]


def browse(
    ctx: typer.Context,
    snapshot: SnapshotId,
    command: CommandWords = None,
    *,
    store: StoreName = "",
    who: ActorOption = "",
) -> int:
    """Read a backup with kubectl.

    Quorate starts an API server on the backup in the sandbox. That server accepts no writes. The command needs no
    daemon, and its exit code is that of your command.
    """
    import shutil

    from activities.drill.sandbox_session import ignore_progress
    from worker.service.record_lookup import record_outcome

    here = cli_context(ctx)
    typed = command or find_shell()
    if shutil.which(typed[0]) is None:
        raise BadInput(f"{typed[0]} is not installed here; nothing was started")
    wiring = here.wiring()
    asked = build_session_request(wiring, snapshot, store, make_operation_id(VERB), get_actor(who))
    fields = dict[str, str | int](operation=asked.operation, cluster=asked.cluster, snapshot=asked.snapshot)
    session = wiring.sandbox_session(say=print_warning, track_step=announce_step, tick=ignore_progress)
    with (
        record_outcome(wiring, asked.operation, "browsed", fields),
        cleanup_on_interrupt(REMOVING_NOTICE),
        session.served(asked) as backup,
    ):
        if not command:
            print_warning("type `kubectl get …`, and `exit` to end")
        fields["exit"] = code = run_with_kubeconfig(typed, backup)
    if session.left:
        print_warning(f"finding: {session.left}")
    return code


@contextmanager
def announce_step(key: str) -> Iterator[None]:
    """Name each step on standard error, because standard output belongs to the user's command."""
    from activities.drill.sandbox_session import SESSION_TITLES

    print_warning(f"running  {SESSION_TITLES[key]}")
    yield


def find_shell() -> list[str]:
    """Return the user's own shell. BadInput if there is no terminal."""
    if not sys.stdin.isatty():
        raise BadInput("there is no terminal for a shell: add a command", next=EXAMPLE)
    return [os.environ.get("SHELL") or "sh"]


def run_with_kubeconfig(command: list[str], backup: "ServedBackup") -> int:
    """Run the command with a temporary kubeconfig and cache.

    Returns its exit code as a shell does: 128 plus the number of the signal that ended it.
    """
    import yaml

    from worker.cli.common.read_only_api import serve_read_only_api

    def get(path: str, accept: str) -> "ApiAnswer":
        answer = backup.get(path, accept)
        backup.note_secrets(answer)
        return answer

    with tempfile.TemporaryDirectory(prefix="quorate-browse-") as folder, serve_read_only_api(get) as url:
        config = Path(folder) / "kubeconfig"
        config.write_text(
            yaml.safe_dump(
                {
                    "apiVersion": "v1",
                    "kind": "Config",
                    "clusters": [{"name": "backup", "cluster": {"server": url}}],
                    "contexts": [{"name": "backup", "context": {"cluster": "backup", "user": ""}}],
                    "current-context": "backup",
                }
            )
        )
        env = {**os.environ, "KUBECONFIG": str(config), "KUBECACHEDIR": folder}
        with ctrl_c_for_child():
            code = subprocess.run(command, env=env, check=False).returncode
        return code if code >= 0 else 128 - code
