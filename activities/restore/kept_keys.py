"""Read the names of the former keys from a database that a restore has kept on a node. The file is only read."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache

from activities.attempt import get_attempt
from activities.cluster.outage_survey import build_database_reader
from activities.cluster.queries import ask_all
from activities.continuous.fold_file import open_database_copy
from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from quorate.continuous.fold_index import KEY_BUCKET, TICK_STEPS
from quorate.database.bbolt import read_meta_page
from quorate.database.last_revision import START_BYTES, ReadAt, find_last_revision
from quorate.database.records import decode_record_name, read_key_traits
from quorate.database.tree_reader import TreeReader
from quorate.engine.step_input import ClusterStepInput
from quorate.errors import Corrupt, Failed, NoAnswer
from quorate.etcd.key_differences import KEYS_MAX
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.remote.command import Command, Node
from quorate.restore.estimates import USUAL_COMPRESSION
from quorate.text.quantities import format_size

SEARCH_S = 10.0  # to read the last revision of every kept database
TRANSFER_S = 10.0  # a transfer that is expected to take longer is not begun: the next backup needs the link
READ_S = 30.0  # for the transfer and the reading of its records together


@dataclass(frozen=True, slots=True)
class KeptDatabase:
    """A kept database. Its revision can be lower than that of its log, if its member was killed."""

    node: Node
    path: str
    revision: int
    size_bytes: int


def find_newest_database(services: Services, task: ClusterStepInput) -> KeptDatabase | None:
    """Find the kept database with the highest revision; None if the restored member's own data is the newest."""
    source = task.source.member if task.source and not task.source.operation else ""

    def inspect_database(name: str) -> KeptDatabase:
        node_plan = task.get_node_plan(name)
        kept = node_plan.get_data_dir(task.operation).kept
        path = f"{kept}/snap/db" if node_plan.mounted else f"{kept}/member/snap/db"
        read = cache(build_database_reader(services.hosts.hosts, node_plan.node, path))
        size_bytes = read_meta_page(read(0, START_BYTES)).db_bytes
        return KeptDatabase(node_plan.node, path, find_last_revision(read).revision, size_bytes)

    names = (each.member for each in task.shares if each.data_inode and each.member != source)
    answers = ask_all(names, inspect_database, services.links.extend_wait(SEARCH_S, SURVEY_ROUND_TRIPS))
    readable = (each for each in answers.values() if isinstance(each, KeptDatabase))
    newest = max(readable, key=lambda each: each.revision, default=None)
    if source:
        return newest if newest and newest.revision > task.snapshot.revision else None
    if newest is None:
        errors = "; ".join(f"{name}: {each.reason}" for name, each in answers.items() if isinstance(each, NoAnswer))
        raise Failed(
            f"no kept database can be read: {errors}" if errors else "no node had a database to compare with"
        )
    return newest


def read_kept_keys(services: Services, task: ClusterStepInput, database: KeptDatabase) -> dict[str, int]:
    """Return the revision of each key's last write. The database is copied into an encrypted temporary file."""
    node, snapshot = database.node, task.snapshot
    subject = f"the kept database of {node.name} ({format_size(database.size_bytes)})"
    link = services.links.get_link(node.host)
    compression = snapshot.stored_bytes / snapshot.size_bytes if snapshot.stored_bytes else USUAL_COMPRESSION
    sent_bytes = database.size_bytes * (compression if link.is_slower_than_gzip else 1)
    if (transfer_s := link.compute_transfer_s(sent_bytes)) > TRANSFER_S:
        raise Failed(f"{subject} was not read, because it would occupy the link for {transfer_s:.0f} s")
    deadline = start_deadline(services.clock, READ_S)

    def note_progress() -> None:
        services.tick(f"reading {subject}")
        if deadline.is_over:
            raise Failed(f"{subject} took longer than {READ_S:.0f} s to read")

    def fetch_database() -> Iterator[bytes]:
        for chunk in services.hosts.read(
            node, Command(("cat", "--", database.path), prints_much=True, is_secret=True)
        ):
            note_progress()
            yield chunk

    try:
        with open_database_copy(fetch_database(), services.fold_directory, services.tick) as copy:
            return list_key_revisions(copy.read, note_progress)
    except Corrupt as error:
        raise Corrupt(f"{subject} is damaged: {error}") from error


def list_key_revisions(read: ReadAt, note_progress: Callable[[], None]) -> dict[str, int]:
    reader, revisions = TreeReader(read), dict[str, int]()
    began = get_attempt().read_clock()
    for count, leaf in enumerate(reader.read_leaves(reader.read_buckets()[KEY_BUCKET])):
        if not count % TICK_STEPS:
            # The limit of the attempt would fail the restore, and that of `note_progress` does not.
            get_attempt().note_position("kept keys", count * reader.meta.page_bytes, began)
            note_progress()
        for name, record, _ in leaf:
            if not record:  # it has raised the revision in an earlier restore
                continue
            revision, _, is_tombstone = decode_record_name(name)
            key = read_key_traits(record)[0].decode(errors="backslashreplace")
            if is_tombstone:
                revisions.pop(key, None)
            else:
                revisions[key] = revision
        if len(revisions) > KEYS_MAX:
            raise Failed(f"more than {KEYS_MAX} keys are not listed")
    return revisions
