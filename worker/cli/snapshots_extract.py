"""`quorate snapshots extract`: write one namespace of a backup as files for `kubectl apply`."""

import os
import re
import shutil
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.interrupts import cleanup_on_interrupt
from worker.cli.common.options import ActorOption, OutputOption, StoreName
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.snapshots_verify import map_file_errors
from worker.service.inputs import get_actor, make_operation_id
from worker.service.json.values import to_json_value
from worker.service.snapshot_lookup import SnapshotId

if TYPE_CHECKING:
    from quorate.backup.catalogue import BackupIndex
    from quorate.runbooks.extract import NamespaceExtract, ObjectRemark
    from quorate.runbooks.prove import ProveRequest
    from worker.runtime.wiring import Wiring

FIELDS = (
    "operation",
    "cluster",
    "outcome",
    "snapshot",
    "namespace",
    "directory",
    "files",
    "objects",
    "secrets",
    "changed",
    "left_out",
    "findings",
    "next",
)
DONE, FINDINGS = "extracted", 3
REMOVING_NOTICE = "removing the backup from the sandbox; if this is interrupted, the sandbox does it by itself"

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
    store: StoreName = "",
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Get the objects of one namespace out of a backup.

    An API server in the sandbox reads the objects, and Quorate writes them as files for `kubectl apply`. The command
    changes nothing in the cluster and needs no daemon. The exit code is 3 if some objects could not be read.
    """
    from activities.drill.sandbox_objects import NamespaceObjects
    from quorate.runbooks import extract as extraction
    from worker.cli.views.local_progress import open_local_progress
    from worker.service.record_lookup import record_outcome
    from worker.service.snapshot_lookup import read_backup_index

    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(FIELDS)) as fields:
        wiring = here.wiring()
        asked = build_session_request(
            wiring, snapshot, store, make_operation_id(extraction.EXTRACT_VERB), get_actor(who)
        )
        directory = (to or Path(f"{namespace}-{asked.snapshot.partition('/')[2]}")).absolute()
        if directory.exists():
            raise BadInput(f"{directory} already exists; nothing was read")
        fields.update(operation=asked.operation, cluster=asked.cluster, snapshot=asked.snapshot, namespace=namespace)
        heading, words = f"EXTRACT {namespace} from {asked.snapshot}", tuple(objects or ())
        with (
            record_outcome(wiring, asked.operation, DONE, fields),
            cleanup_on_interrupt(REMOVING_NOTICE),
            open_local_progress(
                output, heading=heading, titles=list_step_titles(), place=asked.node.name
            ) as progress,
        ):
            session = wiring.sandbox_session(
                say=progress.show_note, track_step=progress.track_step, tick=progress.report_activity
            )
            with session.served(asked) as backup, progress.track_step("read"):
                shelf = read_backup_index(wiring, asked.cluster, store)
                there = NamespaceObjects(backup, format_older_backup_command(here, shelf, asked.snapshot))
                found = extraction.extract_namespace(*there.read(namespace, words))
                files = found.files()
                taken = (f"secret/{namespace}/{name}" for name in found.secrets)
                backup.record(str(directory), ("write", *files, *taken), lambda: write_files(directory, files))
            findings = [*format_remarks(found.unread), *([session.left] if session.left else [])]
            fields.update(
                outcome=DONE,
                directory=str(directory),
                files=sorted(files),
                objects=found.kinds,
                secrets=list(found.secrets),
                changed=to_json_value(found.changed),
                left_out=to_json_value(found.left_out),
                findings=findings,
                next=format_apply_command(found, directory),
            )
    if output is OutputForm.JSON:
        print_json({**fields, "error": None})
    else:
        print_text(format_result(found, directory, findings))
    return FINDINGS if findings else 0


def list_step_titles() -> dict[str, str]:
    """Return the steps of a session in the sandbox, with the reading before the last one."""
    from activities.drill.sandbox_session import SESSION_TITLES

    titles = {key: title for key, title in SESSION_TITLES.items() if key != "remove"}
    return {**titles, "read": "Read the objects and write the files", "remove": SESSION_TITLES["remove"]}


def build_session_request(wiring: "Wiring", snapshot: str, store: str, operation: str, who: str) -> "ProveRequest":
    """Look up the snapshot, and return the request for a session in the sandbox."""
    from quorate.runbooks.extract import build_extract_request as requested
    from worker.service.snapshot_lookup import find_snapshot

    cluster = snapshot.partition("/")[0]
    asked = requested(wiring.settings.inventory, cluster, operation, who)
    return replace(
        asked, store=wiring.settings.store(cluster, store), snapshot=find_snapshot(wiring, snapshot, store).id
    )


def format_older_backup_command(here: CliContext, shelf: "BackupIndex", snapshot: str) -> str:
    """Return the typed command for the previous backup, which may contain what is missing here."""
    ids = [each.id for each in shelf.manifests]
    before = ids[: ids.index(snapshot)]
    return str(here.typed(verb=f"snapshots extract {before[-1]}", without=("snapshot", "output"))) if before else ""


def write_files(directory: Path, files: dict[str, str]) -> int:
    """Write all files, readable only by their owner, or leave no directory. Returns the number of files."""
    with remove_if_interrupted(directory):
        for name, text in files.items():
            path = directory / name
            path.parent.mkdir(mode=0o700, exist_ok=True)
            with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w", encoding="utf-8") as file:
                file.write(text)
    return len(files)


@contextmanager
def remove_if_interrupted(directory: Path) -> Iterator[None]:
    with map_file_errors(directory):
        directory.mkdir(mode=0o700)
        try:
            yield
        except BaseException:
            shutil.rmtree(directory, ignore_errors=True)
            raise


def format_apply_command(found: "NamespaceExtract", directory: Path) -> str:
    import shlex

    return f"kubectl apply {'--server-side ' * found.large}-f {shlex.quote(str(directory))}"


def format_result(found: "NamespaceExtract", directory: Path, findings: list[str]) -> str:
    """Describe what was written, what was changed, what is missing, and the next command."""
    from quorate.runbooks.extract import DEFINITIONS_FOLDER

    lines = [f"wrote {format_counts(found.kinds)} to {directory}"]
    if found.secrets:
        lines.append(
            "  2-secrets.yaml has the values of the Secrets in plain text: delete it after you have applied it"
        )
    if found.changed:
        lines += ["changed:", *(f"  {each}" for each in format_remarks(found.changed))]
    if found.left_out:
        lines += ["left out:", *(f"  {each}" for each in group_remarks(found.left_out))]
    lines += [f"finding: {each}" for each in findings]
    if found.definitions:
        create = f"kubectl create -f {directory / DEFINITIONS_FOLDER}"
        lines.append(f"first, if the cluster has also lost the definitions of custom resources: {create}")
    return "\n".join([*lines, f"next: {format_apply_command(found, directory)}"])


def format_counts(kinds: dict[str, int]) -> str:
    return ", ".join(count_kind(kind, count) for kind, count in kinds.items()) or "nothing"


def count_kind(kind: str, count: int) -> str:
    """`1 Pod`, `2 Pods`, `2 Ingresses`, `2 NetworkPolicies`."""
    if count == 1 or (kind.endswith("s") and not kind.endswith("ss")):
        return f"{count} {kind}"
    if re.search("[^aeiou]y$", kind):
        return f"{count} {kind[:-1]}ies"
    return f"{count} {kind}{'es' if kind.endswith(('ss', 'x', 'ch', 'sh')) else 's'}"


def format_remarks(about: "Iterable[ObjectRemark]") -> list[str]:
    return [f"{'/'.join(filter(None, (each.kind, each.name)))}: {each.reason}" for each in about]


def group_remarks(about: "Iterable[ObjectRemark]") -> list[str]:
    """Group remarks by their reason; kinds that were not read at all come last. `-o json` has the names."""
    kinds = defaultdict[str, Counter[str]](Counter)
    for each in sorted(about, key=lambda each: not each.name):
        kinds[each.reason][each.kind] += bool(each.name)
    return [
        f"{', '.join(count_kind(kind, count) if count else kind for kind, count in of.items())}: {reason}"
        for reason, of in kinds.items()
    ]
