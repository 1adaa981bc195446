"""Restore the files that a node has lost from a bundle, one by one; no existing file is changed.

Each file arrives under a second name beside the first and gets its own name by a hard link, which cannot overwrite
anything. While both names are one file, it is known to be Quorate's: a file that something else has put there is
never removed.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorate.common.converge import RemainingActs
from quorate.common.errors import CommandFailed
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.facts.static_pods import get_parked_path
from quorate.node.supervision.systemd import RELOAD_COMMAND
from quorate.node.tar_archive import TAR_END, PackedFile, write_tar_member
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_file_sync, get_parent
from quorate.remote.output import contain_bad_output

UNIT_DIRECTORIES = ("/etc/systemd/system/", "/usr/lib/systemd/system/", "/lib/systemd/system/")


@dataclass(frozen=True, slots=True)
class MissingFiles:
    """The lost files.

    `files`: (path on the node, path in the bundle); `folders`: directories that are missing too.
    """

    files: tuple[tuple[str, str], ...]
    folders: tuple[str, ...]
    operation: str

    @property
    def paths(self) -> tuple[str, ...]:
        return tuple(path for path, _ in self.files)

    @property
    def manifests(self) -> tuple[str, ...]:
        """Paths in the kubelet's directory of the parked manifests; a start moves each of them there."""
        return tuple(of for path, of in self.files if path == get_parked_path(of))

    def second(self, path: str) -> str:
        return f"{path}.quorate-{self.operation}"

    def look(self, others: Iterable[str] = ()) -> Probe:
        names = (*self.paths, *map(self.second, self.paths), *self.manifests)
        return Probe(paths=(*names, *self.folders, *others))

    def others(self, held: Mapping[str, PackedFile]) -> tuple[str, ...]:
        """List the files of the bundle that were not missing: they are compared and stay as they are."""
        laid = {of for _, of in self.files}
        return tuple(sorted(path for path, each in held.items() if each.data is not None and path not in laid))

    def absent(self, seen: NodeState) -> tuple[str, ...]:
        """List the files to send.

        Files without a link are sent again, because an earlier attempt may have been cut off.
        """
        return tuple(path for path in self.paths if path not in seen.paths)

    def tar(self, absent: Iterable[str], held: Mapping[str, PackedFile], seen: NodeState) -> Iterator[bytes]:
        """Build a tar: directories first, then each file by its second name, with owner and mode from the bundle."""
        for folder in (each for each in self.folders if each not in seen.paths and each in held):
            yield from write_tar_member(folder.lstrip("/"), None, held[folder])
        of = dict(self.files)
        for path in absent:
            yield from write_tar_member(self.second(path).lstrip("/"), held[of[path]].data, held[of[path]])
        yield TAR_END

    def receive(self) -> Command:
        """Unpack the tar; an existing directory keeps its owner and mode."""
        return Command(("tar", "-C", "/", "-x", "-p", "--no-overwrite-dir", "-f", "-"))

    def place(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Link each file to its name once all of them are synced to the disk."""
        arrived = tuple(path for path in self.absent(seen) if self.second(path) in seen.paths)
        if not arrived:
            return ()
        links = (
            Command(("ln", "-T", self.second(path), path), given=(self.second(path), f"!{path}")) for path in arrived
        )
        return (
            build_file_sync(*map(self.second, arrived)),
            *links,
            *self.reload(arrived),
        )

    def take_back(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove both names of each file that was laid, then the directories if they are empty again.

        Of a file that something else has replaced, only the second name is removed.
        """
        ours = (*(path for path in self.paths if self.laid(path, seen)), *self.moved(seen))
        seconds = tuple(path for path in map(self.second, self.paths) if path in seen.paths)
        if not seconds:
            return ()
        folders = sorted((each for each in self.folders if each in seen.paths), reverse=True)
        return (
            *((Command(("rm", "-f", *ours)),) if ours else ()),
            Command(("rm", "-f", *seconds)),
            *(Command(("rmdir", "--ignore-fail-on-non-empty", each)) for each in folders),
            *self.reload(ours),
        )

    def settle(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove the second names; the files stay."""
        seconds = tuple(path for path in map(self.second, self.paths) if path in seen.paths)
        return (Command(("rm", "-f", *seconds)),) if seconds else ()

    def moved(self, seen: NodeState) -> tuple[str, ...]:
        """List the laid manifests that a start has moved into the kubelet's directory."""
        return tuple(each for each in self.manifests if self.laid(get_parked_path(each), seen, each))

    def laid(self, path: str, seen: NodeState, name: str = "") -> bool:
        """Whether the file at `name`, by default at `path`, is the one that was laid as `path`."""
        there, second = seen.paths.get(name or path), seen.paths.get(self.second(path))
        return bool(there and second and (there.device, there.inode) == (second.device, second.inode))

    def reload(self, paths: Iterable[str]) -> tuple[Command, ...]:
        return (RELOAD_COMMAND,) if any(each.startswith(UNIT_DIRECTORIES) for each in paths) else ()

    def check(self, held: Mapping[str, PackedFile], seen: NodeState, sums: Mapping[str, str]) -> None:
        """Raise CommandFailed with each file that is missing or differs from the bundle in owner, mode or content."""
        wrong = [f"{path}: {why}" for path, of in self.files if (why := compare_file(held[of], path, seen, sums))]
        if wrong:
            raise CommandFailed(f"these files differ from the bundle: {'; '.join(wrong)}")


def compare_file(wanted: PackedFile, path: str, seen: NodeState, sums: Mapping[str, str]) -> str:
    """Describe the difference; "" if there is none."""
    there = seen.paths.get(path)
    if there is None:
        return "missing"
    owner = f"{wanted.owner or wanted.uid}:{wanted.group or wanted.gid}"
    if (there.owner, there.mode) != (owner, f"{wanted.mode:o}"):
        return f"{there.owner} {there.mode}, in the bundle {owner} {wanted.mode:o}"
    return "" if sums.get(path) == wanted.sha256 else "other content"


def compare_files(
    paths: Iterable[str], held: Mapping[str, PackedFile], seen: NodeState, sums: Mapping[str, str]
) -> str:
    """Describe each file that differs from the bundle, never its content.

    Links are left out: a bundle contains the file that a link led to, and a kubelet changes its own links by design.
    """
    files = (path for path in paths if seen.paths[path].kind.startswith("regular"))
    return "; ".join(f"{path}: {why}" for path in files if (why := compare_file(held[path], path, seen, sums)))


def get_lay_path(path: str, pods: Iterable[str]) -> str:
    """Return the path to lay a file at.

    A manifest goes beside the kubelet's directory, since a kubelet starts what it reads.
    """
    folders = {get_parent(each) for each in pods}
    return get_parked_path(path) if get_parent(path) in folders else path


def list_parent_directories(paths: Iterable[str]) -> tuple[str, ...]:
    """List every directory above these paths, the outer ones first."""
    return tuple(sorted({str(each) for path in paths for each in PurePosixPath(path).parents} - {"/"}))


def build_checksum_command(paths: Iterable[str]) -> Command:
    return Command(("sha256sum", "--", *paths))


@contain_bad_output
def parse_checksums(printed: str) -> dict[str, str]:
    """Parse the output of sha256sum(1) by path. Names with a backslash or a newline do not occur in bundles."""
    rows = (line.partition("  ") for line in printed.splitlines())
    return {path: digest for digest, _, path in rows if path}
