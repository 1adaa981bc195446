"""Find and load the inventory file and the files that it includes, and tell whether they have changed."""

import fnmatch
import hashlib
import os
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from activities.path_checks import is_regular_file, path_exists
from activities.user_files import FILE_BYTES_MAX, read_user_file
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput
from quorate.common.input_files import decode_file_text
from quorate.inventory.fields import join_some
lazy from quorate.inventory.assembly import read_main_file
lazy from quorate.inventory.parser import FindMistakes, parse_files, parse_inventory
lazy from quorate.inventory.stores import Store

if TYPE_CHECKING:
    from quorate.inventory.models import Cluster, Inventory


CONFIG_PLACES = ("quorate.yaml", "/etc/quorate/quorate.yaml")
STATE_DIR_LINE = re.compile(r"""^state_dir:[ \t]*(["']?)(/.*?)\1[ \t]*(?:[ \t]#.*)?$""", re.MULTILINE)


class HasState(Protocol):
    """Names a state directory. That is enough to read the files of its daemon."""

    @property
    def state(self) -> Path: ...


@dataclass(frozen=True, slots=True)
class UnparsedSettings:
    """An inventory file of which only `state_dir` has been read."""

    path: Path
    state: Path

    @property
    def operations(self) -> Path:
        return self.state / "operations"


@dataclass(frozen=True, slots=True)
class Settings:
    """An inventory, and the files that it was read from."""

    path: Path
    inventory: Inventory
    list_warnings: Callable[[], tuple[str, ...]] = field(default=tuple, compare=False)
    source: Path | None = None  # the path as it was given: a symbolic link may later lead to another file
    include: tuple[str, ...] = ()
    cluster_files: Mapping[str, str] = field(default_factory=dict)  # of the clusters that are not in the main file

    @property
    def warnings(self) -> tuple[str, ...]:
        """The settings that are valid but probably not meant, each as `FILE:LINE: field: what`."""
        return self.list_warnings()

    @property
    def state(self) -> Path:
        return Path(self.inventory.state_dir)

    @property
    def operations(self) -> Path:
        return self.state / "operations"

    @property
    def console_url(self) -> str:
        """The address with which links to the console begin; "" without a console."""
        return self.inventory.console.link_base if self.inventory.console else ""

    def get_cluster(self, name: str) -> Cluster:
        """Return a cluster. BadInput lists the existing ones, the most similar first."""
        if name not in self.inventory.clusters:
            existing = sorted(self.inventory.clusters)
            names = join_some(list(dict.fromkeys([*get_close_matches(name, existing, 1), *existing])))
            raise BadInput(f"there is no cluster {name!r} in {self.path}; clusters: {names}")
        return self.inventory.clusters[name]

    def get_cluster_file(self, name: str) -> Path:
        """Return the file in which a cluster is written."""
        return Path(self.cluster_files.get(name, self.path))

    def get_store(self, cluster: str, name: str = "") -> Store:
        """Return the primary store, or the copy of this name. BadInput lists the stores of the cluster."""
        stores = self.get_cluster(cluster).backup.stores
        if name and name not in stores:
            raise BadInput(f"{cluster} has no store {name!r}; its stores: {', '.join(stores)}")
        return self.inventory.stores[name or stores[0]]

    def advise(self, command: str, *, comment: str = "") -> Advice:
        """Advise a command of Quorate that names this inventory with `--config`."""
        return advise(f"--config {shlex.quote(str(self.path))} {command}", comment=comment)


def find_inventory_path(config_option: Path | None) -> Path:
    """Return the first that exists of --config, QUORATE_CONFIG, ./quorate.yaml and /etc/quorate/quorate.yaml."""
    given_path = config_option or (Path(value) if (value := os.environ.get("QUORATE_CONFIG")) else None)
    try:
        path = given_path or next((Path(place) for place in CONFIG_PLACES if is_regular_file(Path(place))), None)
    except OSError as error:  # the next place could have the inventory of other clusters
        raise BadInput(
            f"cannot look for the inventory at {error.filename}: {error.strerror}. Run the command as root, or name "
            "an inventory with --config FILE or QUORATE_CONFIG"
        ) from error
    if path is None:
        raise BadInput(
            f"no inventory found: neither {' nor '.join(CONFIG_PLACES)} exists. If you have one in another place, "
            "name it with --config FILE or QUORATE_CONFIG",
            next=advise("init", "USER@HOST", "--store", "s3://BUCKET/PREFIX", comment="or a directory as the store"),
        )
    return path


def load_settings(config_option: Path | None, find_more: FindMistakes | None = None) -> Settings:
    path = find_inventory_path(config_option)
    data = read_main_bytes(path)
    parsed = parse_files(decode_file_text(data, str(path)), str(path), partial(read_included, path), find_more)
    return Settings(
        path.resolve(), parsed.inventory, parsed.list_warnings, path.absolute(), parsed.include, parsed.cluster_files
    )


def parse_edited_inventory(main: Path, edits: Mapping[Path, bytes]) -> Inventory:
    """Parse the inventory as it would be if some of its files had these contents."""
    included = {str(path): data for path, data in edits.items() if path != main}
    text = decode_file_text(edits.get(main) or read_main_bytes(main), str(main))
    return parse_inventory(text, str(main), lambda pattern: read_included(main, pattern) | included)


def read_main_bytes(path: Path) -> bytes:
    try:
        return read_user_file(path)
    except OSError as error:
        raise BadInput(f"{path}: {error.strerror}") from error


def read_unparsed_settings(path: Path) -> UnparsedSettings | None:
    """Read only `state_dir` to find the daemon; the rest may be invalid. None unless a daemon has run there."""
    try:
        match = STATE_DIR_LINE.search(read_user_file(path).decode(errors="replace"))
    except OSError:
        return None
    if not match or not os.path.lexists(f"{match[2]}/daemon.lock"):
        return None
    return UnparsedSettings(path.resolve(), Path(match[2]))


def salvage_settings(path: Path) -> Settings | None:
    """Return settings with the state directory of an inventory that may be invalid, and without any cluster."""
    from quorate.inventory.models import Inventory

    if not (unparsed := read_unparsed_settings(path)):
        return None
    inventory = Inventory.model_construct(
        apiVersion="quorate/v1", state_dir=str(unparsed.state), stores={}, clusters={}
    )
    return Settings(unparsed.path, inventory)


# Find and read the files that the `include` of an inventory names.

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


# Tell whether the files of an inventory have changed, without parsing them.

FileVersions = tuple[tuple[int, ...], ...]


@dataclass(frozen=True, slots=True)
class WatchedFiles:
    """The main file, and whatever the patterns of its `include` match at the moment."""

    main: Path
    include: tuple[str, ...]

    def follow_include(self) -> WatchedFiles:
        """Take the patterns that the main file has now. The old ones stay while it cannot be read."""
        try:
            text = decode_file_text(read_user_file(self.main), "") if is_regular_file(self.main) else ""
            return replace(self, include=read_main_file(text, "")[1] if "include" in text else ())
        except OSError, BadInput:
            return self

    def read_versions(self) -> FileVersions:
        """Return what changes with every write, rename, removal or change of permissions."""
        try:
            return tuple(map(read_file_version, self._list_paths()))
        except OSError as error:
            return read_file_version(self.main), (error.errno or 0,)

    def hash_contents(self) -> str:
        """Return the SHA-256 of a single file, or that of the hashes of several; "" if one cannot be read."""
        try:
            paths = self._list_paths()
            if not all(is_regular_file(path) for path in paths):
                return ""
            hashes = [hashlib.sha256(read_user_file(path)).hexdigest() for path in paths]
        except OSError:
            return ""
        return hashlib.sha256("".join(hashes).encode()).hexdigest() if self.include else hashes[0]

    def read_texts(self) -> list[str]:
        """Read all files, the main one first; none if one of them cannot be read."""
        try:
            paths = self._list_paths()
            are_files = all(is_regular_file(path) for path in paths)
            return [decode_file_text(read_user_file(path), "") for path in paths] if are_files else []
        except OSError, BadInput:
            return []

    def _list_paths(self) -> list[Path]:
        return [self.main, *(path for pattern in self.include for path in list_included(self.main, pattern))]


def read_file_version(path: Path) -> tuple[int, ...]:
    try:
        stat = path.stat()
    except OSError:
        return ()
    return stat.st_dev, stat.st_ino, stat.st_size, stat.st_ctime_ns
