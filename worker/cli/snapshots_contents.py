"""The commands of `quorate snapshots` that read a whole backup: `browse`, `extract`, `pull` and `verify`."""

import os
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput
from worker.cli.common import options
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.follow import HOUR, OperationFollower, print_result
from worker.cli.common.interrupts import cleanup_on_interrupt, ctrl_c_for_child
from worker.cli.common.options import (
    ActorOption,
    AtOption,
    OnMemberOption,
    OutputOption,
    RevisionOption,
    SnapshotId,
    StoreName,
    WaitTimeoutOption,
    read_moment_choice,
)
from worker.cli.common.output import OutputForm, print_warning
from worker.cli.views.backups import REMOVING_NOTICE, render_pulled_files, render_sound_snapshot, render_steps_by_hand
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, parse_duration_option
from worker.service.json.backups import ProofAnswer, VerificationAnswer
lazy from activities.drill.sandbox_session import ServedBackup
lazy from worker.cli.common.local_progress import open_local_progress
lazy from worker.cli.views.extract import format_extract_heading, render_extract_result
lazy from worker.service.backup.browse import browse_backup, open_kubeconfig
lazy from worker.service.backup.extract import (
    EXTRACT_TITLES,
    ExtractAnswer,
    extract_objects,
    prepare_extraction,
    prepare_sandbox_session,
)
lazy from worker.service.backup.pull import (
    CheckedSnapshot,
    plan_steps_by_hand,
    prepare_pull,
    pull_backup,
    verify_moment,
    verify_snapshot,
)
lazy from worker.service.backup.requests import prepare_proof, prepare_verification

# `quorate snapshots browse`: run kubectl on the contents of a backup.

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
    with open_kubeconfig(backup) as variables, ctrl_c_for_child():
        code = subprocess.run(command, env={**os.environ, **variables}, check=False).returncode
    return code if code >= 0 else 128 - code


# `quorate snapshots extract`: write one namespace of a backup as files for `kubectl`.

NamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", metavar="NAME", help="Extract the objects of this namespace.")
]
ObjectsArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="KIND[/NAME]",
        help="Extract only these objects, such as `deployments` or `secret/db`. The default is all objects.",
    ),
]
DirectoryOption = Annotated[
    Path | None,
    typer.Option(
        "--to",
        metavar="DIRECTORY",
        help="Write into this new directory. Only its owner can read it. The default is ./NAMESPACE-TIME.",
    ),
]


def extract(
    ctx: typer.Context,
    snapshot: SnapshotId,
    objects: ObjectsArgument = None,
    *,
    namespace: NamespaceOption,
    to: DirectoryOption = None,
    at: AtOption = None,
    revision: RevisionOption = None,
    store: StoreName = "",
    on_member: OnMemberOption = False,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Get the objects of one namespace out of a backup or a moment.

    An API server in the sandbox reads the objects, and Quorate writes them as files for `kubectl`. The command
    changes nothing in the cluster and needs no daemon. The exit code is 3 if some objects could not be read.

    To let Quorate write into the cluster, use `quorate undelete` for deleted objects, or `quorate revert` for changed
    ones. To look at a backup with kubectl, use `quorate snapshots browse`. To get etcd's snapshot file, use `quorate
    snapshots pull`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(ExtractAnswer) as answer:
        choice = read_moment_choice(at, revision)
        wiring = cli.build_wiring()
        extraction = prepare_extraction(
            wiring,
            snapshot,
            get_actor(actor_option),
            namespace=namespace,
            selectors=tuple(objects or ()),
            directory=to,
            store=store,
            on_member=on_member,
            choice=choice,
            warn=print_warning,
        )
        heading, sandbox = format_extract_heading(extraction), extraction.request.place
        with (
            cleanup_on_interrupt(REMOVING_NOTICE),
            open_local_progress(cli, heading=heading, titles=EXTRACT_TITLES, place=sandbox) as progress,
        ):
            result = extract_objects(
                wiring, extraction, progress, answer=answer, advise_other_backup=partial(advise_same_command, cli)
            )
    cli.print_answer(answer, lambda: render_extract_result(result))
    return FINDINGS if result.findings else 0


def advise_same_command(cli: CliContext, snapshot: str) -> Advice:
    """Return the typed command for another backup."""
    return cli.rebuild_command(verb=f"snapshots extract {snapshot}", without=("snapshot", "output"))


# `quorate snapshots pull`: write the snapshot or the bundle of a backup into a file.

FileArgument = Annotated[
    Path | None, typer.Argument(metavar="[FILE]", help="Write into this new file. Only its owner can read it.")
]
BundleOption = Annotated[
    Path | None,
    typer.Option(
        "--bundle",
        metavar="FILE",
        help="Write the bundle of the backup into this tar file. It contains private keys in plain text.",
    ),
]


def pull(
    ctx: typer.Context,
    snapshot: SnapshotId,
    to: FileArgument = None,
    *,
    at: AtOption = None,
    revision: RevisionOption = None,
    bundle: BundleOption = None,
    store: StoreName = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Write the snapshot of a backup into a file.

    The file is verified and has the bytes that etcd sent, so that you can use it with `etcdutl snapshot restore`.
    With --bundle, you also get the files of the nodes: certificates, keys, units and settings. For a cluster
    without SSH, the command also prints the steps that restore the file.

    With --at or --revision, name only the cluster. The file is then the snapshot of that moment.

    To get Kubernetes objects as files, use `quorate snapshots extract`. To look at them with kubectl, use `quorate
    snapshots browse`.
    """
    cli = get_cli_context(ctx, output)
    snapshot_file, bundle_file = (path.absolute() if path else None for path in (to, bundle))
    with cli.open_answer(CheckedSnapshot) as answer:
        if not (to or bundle):
            raise BadInput("nothing to do: expected FILE, --bundle FILE or both")
        wiring = cli.build_wiring()
        request = prepare_pull(
            wiring,
            snapshot,
            snapshot_file=snapshot_file,
            bundle_file=bundle_file,
            store=store,
            answer=answer,
            warn=print_warning,
            choice=read_moment_choice(at, revision),
        )
        heading = f"PULL {request.manifest.id}"
        with open_local_progress(
            cli, heading=heading, titles=request.step_titles, place=request.store or "any store"
        ) as progress:
            manifest = pull_backup(wiring, request, progress, answer)
        if steps := snapshot_file and plan_steps_by_hand(wiring, manifest, snapshot_file):
            answer.by_hand = steps
    cli.print_answer(
        answer,
        lambda: render_pulled_files(manifest, request.moment, snapshot_file=snapshot_file, bundle_file=bundle_file),
    )
    if steps:
        cli.show_text(lambda: render_steps_by_hand(manifest.cluster, steps, cli.style))
    return 0


# `quorate snapshots verify`: check one backup here, or let the daemon verify or prove those of a cluster.

SnapshotOrCluster = Annotated[
    str,
    typer.Argument(
        metavar="SNAPSHOT|CLUSTER",
        help="This is an id from `quorate snapshots ls`, CLUSTER/latest, or the name of a cluster.",
        autocompletion=options.complete_clusters_and_snapshots,
    ),
]
AllOption = Annotated[
    bool, typer.Option("--all", help="If you name a cluster, also verify the backups that were verified recently.")
]
AcceptOption = Annotated[
    str,
    typer.Option(
        "--accept",
        metavar="WHY",
        help="If you name a cluster, accept the damage that no newer backup depends on. It is then only a note.",
    ),
]
RestoreOption = Annotated[
    bool, typer.Option("--restore", help="Start etcd from the backup in the sandbox, and compare its data.")
]


def verify(
    ctx: typer.Context,
    snapshot: SnapshotOrCluster,
    *,
    at: AtOption = None,
    revision: RevisionOption = None,
    store: StoreName = "",
    restore: RestoreOption = False,
    on_member: OnMemberOption = False,
    everything: AllOption = False,
    accept: AcceptOption = "",
    actor_option: ActorOption = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Check that a backup is not damaged.

    Quorate fetches and decrypts the backup, compares its hashes and its content, checks every page of the database,
    and records the result. The exit code is 7 if the backup is damaged.

    If you name a cluster, the daemon verifies every backup that was not verified within `backup.verify_within`. The
    exit code is then 3 if one is damaged, or if no backup counts.

    With --restore, the daemon starts an etcd from the backup in the sandbox. For a cluster, it takes the newest
    backup that counts.

    With --at or --revision, Quorate checks the snapshot of that moment in place of a backup.
    """
    if on_member and not restore:
        raise BadInput("--on-member says where a backup is restored, so it needs --restore")
    if everything and (restore or "/" in snapshot):
        raise BadInput("--all is for a whole cluster, and not with --restore, which takes the newest backup")
    has_moment = at is not None or revision is not None
    if everything and has_moment:
        raise BadInput("--all is for the backups of a cluster, and not for one moment")
    if accept and (restore or has_moment or "/" in snapshot):
        raise BadInput("--accept is for a whole cluster, and not with --restore, --at or --revision")
    cli, actor = get_cli_context(ctx, output), get_actor(actor_option)
    if ("/" in snapshot or has_moment) and not restore:
        return verify_in_this_process(cli, snapshot, actor, at=at, revision=revision, store=store)
    runbook, timeout_s = "prove" if restore else "verify", parse_duration_option(wait_timeout)
    with cli.open_answer(ProofAnswer if restore else VerificationAnswer, runbook=runbook):
        settings = cli.open_settings()
        request = (
            prepare_proof(
                cli.build_wiring(),
                snapshot,
                actor,
                store=store,
                on_member=on_member,
                choice=read_moment_choice(at, revision),
                warn=print_warning,
            )
            if restore
            else prepare_verification(
                settings, snapshot, actor, store=store, include_recent=everything, accepted=accept
            )
        )
        result = OperationFollower(cli, timeout_s).start_and_wait(settings, runbook, request)
    return print_result(result, cli)


def verify_in_this_process(
    cli: CliContext, snapshot: str, actor: str, *, at: str | None, revision: int | None, store: str
) -> int:
    with cli.open_answer(CheckedSnapshot) as answer:
        wiring, moment = cli.build_wiring(), None
        if choice := read_moment_choice(at, revision):
            manifest, moment = verify_moment(wiring, snapshot, choice, store=store, answer=answer, warn=print_warning)
        else:
            manifest = verify_snapshot(wiring, snapshot, actor, store=store, answer=answer, warn=print_warning)
    cli.print_answer(answer, lambda: render_sound_snapshot(manifest, moment))
    return 0
