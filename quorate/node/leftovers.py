"""Data that earlier operations keep beside a data directory. Only Quorate's own exact names are recognised."""

import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorate.common.converge import RemainingActs
from quorate.common.errors import Refusal
from quorate.common.operation_ids import ULID_LETTERS, parse_operation_time
from quorate.node.data.bootstrap_files import KEPT_BOOTSTRAP_NAME
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.tls.leaf_renewal import KEPT_PAIR_NAME
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

CERTIFICATE = "certificate"  # kind of a leftover
LEFTOVER_NAME = re.compile(
    rf"\.(before-|quorate-)((?:restore|replace-member|scale|migrate)-[0-7][{ULID_LETTERS}]{{25}})(-g[0-9]+)?"
)


@dataclass(frozen=True, slots=True)
class Leftover:
    """One copy on one node.

    `kind` tells data kept from before a restore, restored data that was rolled back, and replaced certificates apart.
    """

    node: str
    path: str
    kind: str
    operation: str
    size_bytes: int

    @property
    def began(self) -> float:
        """Start time of its operation, from the ULID: a rename leaves no time on a directory."""
        return parse_operation_time(self.operation)


def parse_leftover_name(path: str, live: str) -> tuple[str, str] | None:
    """Return kind and operation of a copy of `live`; None for every name that is not exactly one of Quorate's."""
    found = LEFTOVER_NAME.fullmatch(path.removeprefix(live)) if path.startswith(live) else None
    if found is None or bool(found[3]) != (found[1] == "quorate-"):
        return None
    return found[1].rstrip("-"), found[2]


def build_leftover_listing(lives: Iterable[str]) -> Command:
    """List size and path of possible copies; a missing directory is no failure."""
    finds = [
        f"[ ! -d {folder} ] || find {folder} -mindepth 1 -maxdepth 1 -name {name} -exec du -sB1 -- {{}} +"
        for live in map(PurePosixPath, lives)
        for folder, name in [(shlex.quote(str(live.parent)), shlex.quote(f"{live.name}.*"))]
    ]
    return Command(("sh", "-c", "; ".join(finds)))


@contain_bad_output
def parse_leftovers(node: str, printed: str, lives: tuple[str, ...]) -> tuple[Leftover, ...]:
    rows = [line.partition("\t") for line in printed.splitlines()]
    return tuple(
        Leftover(node, path, *found, size_bytes=int(size))
        for size, _, path in rows
        for live in lives
        if size.isdigit() and (found := parse_leftover_name(path, live))
    )


def build_kept_pair_listing(paths: Iterable[str]) -> Command:
    """List size and path of replaced certificates and keys. They lie beside the real files, wherever links lead."""
    script = r"""readlink -f -- "$@" | sed 's,[^/]*$,,' | sort -u | while read -r d; do
  for k in "$d"*.before-*; do [ ! -f "$k" ] || du -B1 -- "$k"; done
done"""
    return Command(("sh", "-c", script, "list", *paths))


def match_kept_file(path: str) -> re.Match[str] | None:
    """Match the name of a certificate or key that an operation has kept. The first group is the operation."""
    return KEPT_PAIR_NAME.fullmatch(path) or KEPT_BOOTSTRAP_NAME.fullmatch(path)


@contain_bad_output
def parse_kept_pairs(node: str, printed: str) -> tuple[Leftover, ...]:
    rows = [line.partition("\t") for line in printed.splitlines()]
    return tuple(
        Leftover(node, path, CERTIFICATE, found[1], int(size))
        for size, _, path in dict.fromkeys(rows)
        if size.isdigit() and (found := match_kept_file(path))
    )


@dataclass(frozen=True, slots=True)
class LeftoverRemoval:
    """Removal of exactly the approved paths; a path with any other name is refused."""

    lives: tuple[str, ...]
    paths: tuple[str, ...]

    def look(self) -> Probe:
        return Probe(paths=self.paths)

    def remove(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        if foreign := [path for path in self.paths if not self._is_ours(path)]:
            raise Refusal(f"will not remove {', '.join(foreign)}: these names are not from Quorate")
        return tuple(Command(("rm", "-rf", path), given=(path,)) for path in self.paths if path in seen.paths)

    def _is_ours(self, path: str) -> bool:
        return bool(match_kept_file(path)) or any(parse_leftover_name(path, live) for live in self.lives)


def list_live_paths(data_dir: str) -> tuple[str, ...]:
    """Paths that an operation renames: the data directory, or `member` in it if it is a mount point."""
    return data_dir, f"{data_dir}/member"


def list_real_live_paths(node: NodeState, directories: Iterable[str]) -> tuple[str, ...]:
    """List those of the data and of a separate log, wherever links lead."""
    return tuple(live for each in directories for live in list_live_paths(node.get_directory_state(each).real))
