"""Sync files and names to the disk, so that they survive a power cut.

A file is safe once it and the directory that names it are synced. Every `sync` has `-d` or `-f`: otherwise, that of
uutils waits for all file systems, also for a dead volume, and reports no failed write.
"""

import shlex
from collections.abc import Iterable
from pathlib import PurePosixPath

from quorate.converge import ActRun
from quorate.remote.command import Command

SYNC_PROGRAM = "sync"

# The kernel reports a failed write only to the first sync after it. So a failed sync here has to fail the command.
_SYNC_WHILE_RUNNING = (
    '"$@" & p=$!; f=0; while kill -0 $p 2>/dev/null; do [ ! -e "$0" ] || sync -d "$0" || f=1; sleep 0.1; done; '
    "wait $p && exit $f"
)


def get_parent(path: str) -> str:
    return str(PurePosixPath(path).parent)


def build_file_sync(*paths: str) -> Command:
    """Sync new files, their directories, and the directories above: a directory may be as new as its file."""
    folders = [get_parent(path) for path in paths]
    return Command((SYNC_PROGRAM, "-d", *dict.fromkeys((*paths, *folders, *map(get_parent, folders)))))


def build_synced_removal(*paths: str) -> tuple[Command, ...]:
    """Remove files durably: a bar that reappeared after a power cut would keep etcd from starting."""
    return Command(("rm", "-f", *paths)), Command((SYNC_PROGRAM, "-d", *dict.fromkeys(map(get_parent, paths))))


def build_tree_sync(*paths: str) -> Command:
    """Sync each path with everything below it. `dd` also syncs the owners of the first one's files."""
    owners = 'find "$1" -type f -print0 | xargs -0 -I{} dd if=/dev/null of={} conv=notrunc,fsync status=none'
    return Command(("sh", "-c", owners + ' && find "$@" -exec sync -d {} +', "durable", *paths), given=paths[:1])


def add_early_sync(argv: tuple[str, ...], path: str) -> tuple[str, ...]:
    """Sync a large file again and again while `argv` writes it, so that disk and processor work at the same time.

    This does not replace the sync afterwards, but leaves little for it.
    """
    return ("sh", "-c", _SYNC_WHILE_RUNNING, path, *argv)


def list_missing_syncs(folders: Iterable[str], ran: tuple[ActRun, ...]) -> tuple[Command, ...]:
    """Sync directories that no command in `ran` has synced.

    An attempt may find all names in place because an earlier one was cut off between its renames and its sync.
    """
    synced = {word for each in ran if each.act.startswith(f"{SYNC_PROGRAM} ") for word in shlex.split(each.act)}
    left = tuple(dict.fromkeys(folder for folder in folders if folder not in synced))
    return (Command((SYNC_PROGRAM, "-d", *left)),) if left else ()
