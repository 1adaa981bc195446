"""Make the changes of commands on a node survive a power cut.

`format_durable` knows the programs that change files, and adds their syncs. Every act passes through it, so each is
on the disk before the next begins. A power cut then leaves a state that a broken connection could leave too.

A file is safe once it and the directory that names it are synced. Every `sync` has `-d` or `-f`: otherwise, that of
uutils waits for all file systems, also for a dead volume, and reports no failed write.
"""

import shlex
from collections.abc import Iterable, Iterator
from itertools import pairwise
from pathlib import PurePosixPath

from quorate.common.converge import ActRun
from quorate.remote.command import Command

SYNC_PROGRAM = "sync"
EMPTY_FILE, STANDARD_INPUT = "/dev/null", "/dev/stdin"
REMOVING_PROGRAMS = ("rm", "rmdir")
OPTIONS_WITH_VALUE = ("-m", "-o", "-g")

# The kernel reports a failed write only to the first sync after it. So a failed sync here has to fail the command.
_SYNC_WHILE_RUNNING = (
    '"$@" & p=$!; f=0; while kill -0 $p 2>/dev/null; do [ ! -e "$0" ] || sync -d "$0" || f=1; sleep 0.1; done; '
    "wait $p && exit $f"
)
# The temporary name begins with a dot, because a kubelet runs every other file beside a manifest.
_REPLACE = (
    'set -e; f=$1; p="${f%/*}/.${f##*/}.quorate"; rm -f "$p"; FILL; [ -L "$p" ] || sync -d "$p"; mv -T "$p" "$f"; '
    'sync -d "${f%/*}/"'
)


def get_parent(path: str) -> str:
    return str(PurePosixPath(path).parent)


def list_changed_paths(argv: tuple[str, ...]) -> tuple[str, ...]:
    """List what has to be synced after a command. A script syncs its own changes."""
    paths = tuple(_list_operands(argv))
    match argv[0]:
        case "mv" | "rm" | "rmdir":
            changed = [*map(get_parent, paths)]
        case "ln":
            changed = [get_parent(paths[-1])]
        case "cp" | "install" | "mkdir" | "touch" if "-c" not in argv:  # `touch -c` changes only a time
            made = paths if argv[0] in {"mkdir", "touch"} or "-d" in argv else paths[-1:]
            folders = [*map(get_parent, made)]
            has_new_folders = argv[0] != "cp" and {"-D", "-d", "-p"} & set(argv)
            above = [each for each in map(get_parent, folders) if has_new_folders and each != "/"]
            changed = [*made, *folders, *above]
        case _:
            changed = []
    return tuple(dict.fromkeys(changed))


def format_durable(command: Command) -> str:
    """Format a command with its syncs. It succeeds only if its change is on the disk."""
    argv, changed = command.argv, list_changed_paths(command.argv)
    if argv[:2] in {("systemctl", "enable"), ("systemctl", "disable")}:  # it changes links in these directories
        return f"{command} && find /etc/systemd/system -maxdepth 1 -type d -exec sync -d {{}} +"
    if not changed:
        return str(command)
    if argv[0] in REMOVING_PROGRAMS:  # the directory of a missing file may be missing too
        syncs = (f"{{ [ ! -d {folder} ] || sync -d {folder}; }}" for folder in map(shlex.quote, changed))
        return " && ".join((str(command), *syncs))
    if argv[0] == "cp":
        return (
            f"{command} && find {shlex.quote(argv[-1])} ! -type l -exec sync -d {{}} + && {_format_sync(changed[1:])}"
        )
    if argv[0] == "install" and "-d" not in argv and argv[-2] != EMPTY_FILE:
        return f"{_format_atomic_install(command)} && {_format_sync(changed[1:])}"
    return f"{command} && {_format_sync(changed)}"


def build_write_command(path: str, text: str, given: tuple[str, ...] = ()) -> Command:
    """Write a small file for root alone; without `given` it replaces an existing file."""
    return Command(("install", "-m", "0600", STANDARD_INPUT, path), given, text)


def build_rename_command(source: str, target: str) -> Command:
    """Build a rename that cannot overwrite anything: its preconditions forbid an existing target."""
    return Command(("mv", "-T", source, target), given=(source, f"!{target}"))


def format_replacement(fill: str) -> str:
    """Format a script that replaces the file `$1` by the file `$p`, which the script `fill` has to make."""
    return _REPLACE.replace("FILL", fill)


def build_file_sync(*paths: str) -> Command:
    """Sync files that another program has written, their directories, and the directories above."""
    folders = [get_parent(path) for path in paths]
    return Command((SYNC_PROGRAM, "-d", *dict.fromkeys((*paths, *folders, *map(get_parent, folders)))))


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

    An attempt may find all names in place because an earlier one was killed between a rename and its sync.
    """
    synced = {path for each in ran if each.exit == 0 for path in list_changed_paths(tuple(shlex.split(each.act)))}
    left = tuple(dict.fromkeys(folder for folder in folders if folder not in synced))
    return (Command((SYNC_PROGRAM, "-d", *left)),) if left else ()


def _format_sync(paths: Iterable[str]) -> str:
    return shlex.join((SYNC_PROGRAM, "-d", *paths))


def _format_atomic_install(command: Command) -> str:
    """Write under a hidden name, and rename only a whole file: a broken connection ends the input early.

    The `install` of uutils fails if it reads from a pipe and its target exists, so that is removed first.
    """
    *options, source, target = command.argv
    part = shlex.quote(f"{get_parent(target)}/.{PurePosixPath(target).name}.quorate")
    size_test = (f'[ "$(stat -c %s {part})" = {len(command.stdin.encode())} ]',) if source == STANDARD_INPUT else ()
    write = f"{shlex.join((*options, source))} {part}"
    return " && ".join((f"rm -f {part}", write, *size_test, f"sync -d {part}", f"mv -T {part} {shlex.quote(target)}"))


def _list_operands(argv: tuple[str, ...]) -> Iterator[str]:
    for before, word in pairwise(argv):
        if not word.startswith("-") and before not in OPTIONS_WITH_VALUE:
            yield word
