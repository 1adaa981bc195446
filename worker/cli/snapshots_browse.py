"""`quorate snapshots browse`: run kubectl on the contents of a backup."""

import os
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.advice import advise
from quorate.errors import BadInput
from worker.cli.common.context import get_cli_context
from worker.cli.common.interrupts import cleanup_on_interrupt, ctrl_c_for_child
from worker.cli.common.moment_options import AtOption, RevisionOption, read_moment_choice
from worker.cli.common.options import (
    ActorOption,
    SnapshotId,
    StoreName,
)
from worker.cli.common.output import print_warning
from worker.cli.common.sandbox_options import OnMemberOption
from worker.cli.views.backups import REMOVING_NOTICE
from worker.service.inputs import get_actor

if TYPE_CHECKING:
    from activities.drill.sandbox_session import ServedBackup

EXAMPLE = advise("snapshots browse", "SNAPSHOT", "--", "kubectl", "get", "all", "-n", "NAMESPACE")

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
    at: AtOption = None,
    revision: RevisionOption = None,
    store: StoreName = "",
    on_member: OnMemberOption = False,
    actor_option: ActorOption = "",
) -> int:
    """Read a backup with kubectl.

    Quorate starts an API server on the backup in the sandbox. That server accepts no writes. The command needs no
    daemon, and its exit code is that of your command.

    With --at or --revision, name a cluster in place of the snapshot, and read that moment of its change log.

    To get a namespace as files for `kubectl`, use `quorate snapshots extract`. To get etcd's snapshot file, use
    `quorate snapshots pull`.
    """
    from worker.service.backups.browse import browse_backup
    from worker.service.backups.extract import prepare_sandbox_session

    choice = read_moment_choice(at, revision)
    words = command or find_shell()
    if shutil.which(words[0]) is None:
        raise BadInput(f"{words[0]} is not installed here; nothing was started")
    wiring = get_cli_context(ctx).build_wiring()
    request = prepare_sandbox_session(
        wiring,
        snapshot,
        get_actor(actor_option),
        kind="browse",
        store=store,
        on_member=on_member,
        choice=choice,
        warn=print_warning,
    )

    def read_backup(backup: ServedBackup) -> int:
        if not command:
            print_warning("type `kubectl get …`, and `exit` to end")
        return run_with_kubeconfig(words, backup)

    with cleanup_on_interrupt(REMOVING_NOTICE):
        return browse_backup(wiring, request, read_backup, print_warning)


def find_shell() -> list[str]:
    """Return the user's own shell. BadInput if there is no terminal."""
    if not sys.stdin.isatty():
        raise BadInput("there is no terminal for a shell: add a command", next=EXAMPLE)
    return [os.environ.get("SHELL") or "sh"]


def run_with_kubeconfig(command: list[str], backup: ServedBackup) -> int:
    """Run the command with a temporary kubeconfig and cache.

    Returns its exit code as a shell does: 128 plus the number of the signal that ended it.
    """
    from worker.service.backups.browse import open_kubeconfig

    with open_kubeconfig(backup) as variables, ctrl_c_for_child():
        code = subprocess.run(command, env={**os.environ, **variables}, check=False).returncode
    return code if code >= 0 else 128 - code
