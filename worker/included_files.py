"""Find and read the files that the `include` of an inventory names."""

import fnmatch
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from activities.path_checks import is_regular_file, path_exists
from activities.user_files import FILE_BYTES_MAX, read_user_file
from quorate.errors import BadInput

WILDCARD = re.compile(r"[*?[]")


def read_included(main: Path, pattern: str) -> dict[str, bytes]:
    """Read the files of one pattern, by their paths. BadInput if one of them, or a directory, cannot be read."""
    contents, size_bytes = {}, 0
    try:
        for path in list_included(main, pattern):
            if not is_regular_file(path) and path_exists(path):  # reading a pipe could block for ever
                raise BadInput(f"{path} is not a file; for a directory, write a pattern such as clusters/*.yaml")
            contents[str(path)] = data = read_user_file(path)
            if (size_bytes := size_bytes + len(data)) > FILE_BYTES_MAX:
                raise BadInput(f"these files are together larger than the limit of {FILE_BYTES_MAX >> 20} MiB")
    except OSError as error:
        raise BadInput(f"{error.filename}: {error.strerror}") from error
    return contents


def list_included(main: Path, pattern: str) -> list[Path]:
    """List the matches of a pattern, without the main file. A relative one begins where that file really is."""
    real = Path(os.path.realpath(main))
    paths = match_parts(real.parent, Path(pattern).parts)
    return [path for path in paths if path.name != real.name or Path(os.path.realpath(path)) != real]


def match_parts(path: Path, parts: Sequence[str], *, is_required: bool = True) -> Iterator[Path]:
    """Match as a shell does, but raise OSError where `glob` would silently leave out the clusters of a directory.

    What a pattern names before its first wildcard is required to exist.
    """
    if not parts:
        yield path
        return
    part, *rest = parts
    if not WILDCARD.search(part):
        if is_required or (path / part).is_symlink() or path_exists(path / part):
            yield from match_parts(path / part, rest, is_required=is_required)
        return
    with os.scandir(path) as listing:
        entries = {each.name: each for each in listing if not each.name.startswith(".")}
    if part == "**":
        yield from match_parts(path, rest, is_required=False)
    for name in sorted(fnmatch.filter(entries, part)):
        if not rest:
            yield path / name
        elif entries[name].is_dir(follow_symlinks=part != "**"):
            yield from match_parts(path / name, parts if part == "**" else rest, is_required=False)
