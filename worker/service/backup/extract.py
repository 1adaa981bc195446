"""Write one namespace of a backup as files for `kubectl`. An API server in the sandbox reads the objects."""

import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from activities.drill.sandbox_objects import NamespaceObjects
from activities.drill.sandbox_session import SESSION_TITLES
from activities.durable_files import create_file, make_private_directory, sync_directory
from activities.path_checks import path_exists
from quorate.backup.catalogue import BackupIndex
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.drill.prove import ProveRequest, build_reading_request
from quorate.kubernetes.recreation import Recreation, plan_recreation
from quorate.kubernetes.skipped_objects import ObjectRemark
from quorate.undelete.extract import EXTRACT_VERB, ApplyCommands, advise_apply, build_files
from worker.runtime.wiring import Wiring
from worker.service.answer import Answer, ErrorAnswer
from worker.service.backup.lookup import find_snapshot_at, read_backup_index
from worker.service.backup.pull import Progress, map_write_errors
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome
from worker.service.shared_answers import MomentAnswer, build_moment_answer

EXTRACTED = "extracted"
EXTRACT_TITLES = {
    **{key: title for key, title in SESSION_TITLES.items() if key != "remove"},
    "read": "Read the objects and write the files",
    "remove": SESSION_TITLES["remove"],
}


@dataclass(frozen=True, slots=True)
class Extraction:
    """What to take out of which backup, and the new directory for it."""

    request: ProveRequest
    store: str
    namespace: str
    selectors: tuple[str, ...]  # `KIND` or `KIND/NAME`; none selects the whole namespace
    directory: Path


@dataclass(frozen=True, slots=True)
class ExtractResult:
    """The objects that were written. `commands` apply them."""

    objects: Recreation
    directory: Path
    findings: tuple[str, ...]
    moment: Moment | None = None

    @property
    def commands(self) -> ApplyCommands:
        return advise_apply(self.objects, self.directory)


class ExtractAnswer(Answer, heading="quorate snapshots extract"):
    operation: str
    cluster: str
    outcome: str
    """The word `extracted`."""
    snapshot: str
    moment: MomentAnswer | None
    """The [moment](#a-moment) that was read, with `--at` or `--revision`."""
    namespace: str
    """The namespace that was extracted."""
    directory: Path
    """The directory that holds the files."""
    files: Sequence[str]
    """The names of the files that were written."""
    objects: Mapping[str, int]
    """The number of objects of each kind."""
    secrets: Sequence[str]
    """The names of the Secrets that are now in those files."""
    changed: Sequence[Mapping[str, str]]
    """Objects that do not come back exactly as they were. Each has its `kind`, its `name` and the `reason`."""
    left_out: Sequence[Mapping[str, str]]
    """Objects that were not written, in the same form."""
    findings: Sequence[str]
    """Sentences that say what could not be read or cleaned up."""
    first: Sequence[str]
    """The commands to run before `next`, in their order. Each ends with a comment that says why or when."""
    next: str
    """The `kubectl` command that applies the files. It is empty if no object was written."""
    then: str
    """The command to run after `next`. It restores what [the next
    deployment](runbooks/guides/extract.md#the-next-deployment) depends on."""
    error: ErrorAnswer | None = None


def prepare_sandbox_session(
    wiring: Wiring,
    snapshot: str,
    actor: str,
    *,
    kind: str,
    store: str,
    on_member: bool = False,
    choice: MomentChoice | None = None,
    warn: Callable[[str], None],
) -> ProveRequest:
    """Find the snapshot, and prepare a session in which the sandbox serves it. `kind` begins the operation's id."""
    cluster = snapshot.partition("/")[0]
    settings, operation = wiring.settings, make_operation_id(kind)
    request = build_reading_request(
        settings.inventory, cluster, operation, actor, store=settings.get_store(cluster, store), on_member=on_member
    )
    backup, moment = find_snapshot_at(wiring, snapshot, choice, store, warn=warn)
    return replace(request, snapshot=backup.id, moment=moment)


def prepare_extraction(
    wiring: Wiring,
    snapshot: str,
    actor: str,
    *,
    namespace: str,
    selectors: tuple[str, ...],
    directory: Path | None,
    store: str,
    on_member: bool,
    choice: MomentChoice | None,
    warn: Callable[[str], None],
) -> Extraction:
    """Find the snapshot. BadInput if the directory exists; its default is ./NAMESPACE-TIME or -REVISION."""
    request = prepare_sandbox_session(
        wiring, snapshot, actor, kind=EXTRACT_VERB, store=store, on_member=on_member, choice=choice, warn=warn
    )
    suffix = f"revision-{request.moment.revision}" if request.moment else request.snapshot.partition("/")[2]
    directory = (directory or Path(f"{namespace}-{suffix}")).absolute()
    if path_exists(directory):
        raise BadInput(f"{directory} already exists; nothing was read")
    return Extraction(request, store, namespace, selectors, directory)


def extract_objects(
    wiring: Wiring,
    extraction: Extraction,
    progress: Progress,
    *,
    answer: ExtractAnswer,
    advise_other_backup: Callable[[str], Advice],
) -> ExtractResult:
    """Run the steps of `EXTRACT_TITLES`. `advise_other_backup` repeats the extraction for the id that it gets."""
    request, namespace, directory = extraction.request, extraction.namespace, extraction.directory
    answer.update(operation=request.operation, cluster=request.cluster, snapshot=request.snapshot)
    answer.update(namespace=namespace, moment=build_moment_answer(request.moment))
    with record_outcome(wiring, request.operation, EXTRACTED, answer):
        session = wiring.open_sandbox_session(
            warn=progress.show_note, track_step=progress.track_step, tick=progress.report_activity
        )
        with session.served(request) as backup, progress.track_step("read"):
            reader = NamespaceObjects(backup, advise_earlier_data(wiring, extraction, advise_other_backup))
            objects = plan_recreation(*reader.read(namespace, extraction.selectors))
            files = build_files(objects)
            secrets = (f"secret/{namespace}/{name}" for name in objects.secrets)
            backup.record(str(directory), ("write", *files, *secrets), lambda: write_files(directory, files))
        findings = (*format_remarks(objects.unread), *filter(None, (session.left,)))
        result = ExtractResult(objects, directory, findings, request.moment)
        answer.update(
            outcome=EXTRACTED,
            directory=directory,
            files=sorted(files),
            objects=objects.kinds,
            secrets=objects.secrets,
            changed=[asdict(each) for each in objects.changed],
            left_out=[asdict(each) for each in objects.left_out],
            findings=findings,
            first=[str(each) for each in result.commands.first],
            next=str(result.commands.apply),
            then=str(result.commands.then),
        )
    return result


def advise_earlier_data(
    wiring: Wiring, extraction: Extraction, advise_other_backup: Callable[[str], Advice]
) -> Advice:
    """Advise where to look for an object that this backup or moment does not have."""
    request = extraction.request
    if request.moment:
        return advise("changes", request.cluster, comment="find the deletion, and choose a moment before it")
    index = read_backup_index(wiring, request.cluster, extraction.store)
    return advise_older_backup(index, request.snapshot, advise_other_backup)


def advise_older_backup(index: BackupIndex, snapshot: str, advise_other_backup: Callable[[str], Advice]) -> Advice:
    """Advise the previous backup, which may contain what is missing in this one."""
    ids = [each.id for each in index.manifests]
    position = ids.index(snapshot)
    return advise_other_backup(ids[position - 1]) if position else NO_ADVICE


def write_files(directory: Path, files: dict[str, str]) -> int:
    """Write all files, readable only by their owner, or leave no directory. Returns the number of files."""
    with map_write_errors(directory):
        directory.mkdir(mode=0o700)
        try:
            for name, text in files.items():
                make_private_directory((directory / name).parent)
                create_file(directory / name, text.encode())
            sync_directory(directory.parent)
        except BaseException:
            shutil.rmtree(directory, ignore_errors=True)
            raise
    return len(files)


def format_remarks(remarks: Iterable[ObjectRemark]) -> list[str]:
    """Format one line for each remark. The name of a Role or of an owner may have any character."""
    return [show_on_one_line(f"{'/'.join(filter(None, (each.kind, each.name)))}: {each.reason}") for each in remarks]
