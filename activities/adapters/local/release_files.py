"""Read the programs of a release of etcd on this machine: from the archive as it is published, or a directory."""

import errno
import hashlib
import lzma
import re
import tarfile
import zlib
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from types import MappingProxyType
from typing import Any

from activities.durable_files import open_part
from activities.path_checks import is_directory, is_regular_file
from activities.user_files import read_user_file
from quorate.common.errors import BadInput, Denied
from quorate.common.input_files import describe_excess
from quorate.etcd.members import get_minor_version
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.programs.etcd_release import RELEASE_PROGRAMS, ReleaseProgram

CHUNK_BYTES = 1 << 20
PROGRAM_BYTES_MAX = 256 << 20  # ten times etcd
ARCHIVE_BYTES_MAX, ARCHIVE_ENTRIES_MAX, HEADER_BYTES_MAX = 1 << 30, 2000, 64 << 10
ELF_MACHINES = {b"\x3e\0": "x86_64", b"\xb7\0": "aarch64", b"\x15\0": "ppc64le", b"\0\x16": "s390x"}
GO_MODULE_VERSION = re.compile(rb"\tgo\.etcd\.io/etcd/api/v3\tv(3\.[1-9]\d*\.\d+)\s")


class OversizedArchiveError(Exception):
    """It is no TarError, which the library would take for another compression, or for the end of the archive."""


class LimitedEntry(tarfile.TarInfo):
    """An entry whose size is checked at once, because the library reads an extended header as a whole."""

    def _proc_member(self, archive: tarfile.TarFile) -> Any:
        """Check each header. The library names this method as the one that a subclass extends."""
        check_entry_size(self)
        return super()._proc_member(archive)  # type: ignore[misc]


class ReleaseArchive(tarfile.TarFile):
    """An archive without zstd, which no release of etcd uses and some builds of Python lack."""

    OPEN_METH = MappingProxyType({name: each for name, each in tarfile.TarFile.OPEN_METH.items() if name != "zst"})
    tarinfo = LimitedEntry


def check_entry_size(entry: tarfile.TarInfo) -> None:
    limit_bytes = PROGRAM_BYTES_MAX if entry.isfile() else HEADER_BYTES_MAX
    if entry.size > limit_bytes:
        raise OversizedArchiveError(describe_excess("one of its entries", limit_bytes))


class LocalReleases:
    """Implements the port ReleaseFiles."""

    def list_programs(self, source: str) -> tuple[ReleaseProgram, ...]:
        found = {
            name: ReleaseProgram(name, len(data), hashlib.sha256(data).hexdigest())
            for name, data in read_programs(source)
        }
        if "etcd" not in found:
            raise BadInput(f"{source} has no program `etcd`")
        return tuple(found[name] for name in RELEASE_PROGRAMS if name in found)

    def find_program(self, source: str, name: str) -> ReleaseProgram:
        for _, data in read_programs(source, (name,)):
            return ReleaseProgram(name, len(data), hashlib.sha256(data).hexdigest())
        raise BadInput(f"{source} has no program `{name}`")

    def describe_program(self, source: str, name: str, version: str, architecture: str) -> StoredTool:
        """Read what the file tells of itself. A restore runs the program on each node before it stops anything."""
        for _, data in read_programs(source, (name,)):
            own_version = found[1].decode() if (found := GO_MODULE_VERSION.search(data)) else version
            machine = ELF_MACHINES.get(data[18:20], architecture)
            if (get_minor_version(own_version), machine) != (get_minor_version(version), architecture):
                raise BadInput(f"{source} has {name} {own_version} for {machine}, not {version} for {architecture}")
            return StoredTool(source, name, own_version, len(data), hashlib.sha256(data).hexdigest(), "")
        raise BadInput(f"{source} has no program `{name}`")

    def hash_archive(self, source: str) -> str:
        if is_directory(Path(source)):
            return ""
        try:
            with Path(source).open("rb") as archive:
                return hashlib.file_digest(archive, "sha256").hexdigest()
        except OSError as error:
            raise BadInput(f"{source}: {error.strerror or error}") from error

    def read_program(self, source: str, program: ReleaseProgram) -> Iterator[bytes]:
        for _, data in read_programs(source, (program.name,)):
            if hashlib.sha256(data).hexdigest() == program.sha256:
                return (data[at : at + CHUNK_BYTES] for at in range(0, len(data), CHUNK_BYTES))
        raise BadInput(f"{source} no longer has the {program.name} that was approved")


def read_programs(source: str, names: tuple[str, ...] = RELEASE_PROGRAMS) -> Iterator[tuple[str, bytes]]:
    """Yield one program after another. Nothing of an archive is written to a disk."""
    path = Path(source)
    try:
        if is_directory(path):
            yield from (
                (name, read_user_file(path / name, PROGRAM_BYTES_MAX))
                for name in names
                if is_regular_file(path / name)
            )
            return
        with ReleaseArchive.open(path) as archive:
            for number, entry in enumerate(archive, 1):
                check_entry_size(entry)  # an extended header may have changed it
                if number > ARCHIVE_ENTRIES_MAX:
                    raise OversizedArchiveError(f"it has more than the limit of {ARCHIVE_ENTRIES_MAX:,} entries")
                if entry.offset_data + entry.size > ARCHIVE_BYTES_MAX:
                    raise OversizedArchiveError(describe_excess("its content", ARCHIVE_BYTES_MAX))
                name = PurePosixPath(entry.name).name
                if name in names and entry.isfile() and (file := archive.extractfile(entry)):
                    yield name, file.read()
    except OversizedArchiveError as error:
        raise BadInput(f"{source} is no release of etcd: {error}") from None
    except (tarfile.TarError, EOFError, zlib.error, lzma.LZMAError, RecursionError) as error:
        raise BadInput(f"{source} is neither a directory nor a complete tar archive of etcd for Linux") from error
    except OSError as error:
        hint = "; the daemon reads it too, and under systemd it sees neither /tmp nor home directories"
        raise BadInput(f"{source}: {error.strerror or error}{hint * (error.errno != errno.EFBIG)}") from error


def unpack_programs(archive: str, directory: str) -> None:
    """Write the programs of an archive into a directory. Other files there stay."""
    try:
        Path(directory).mkdir(parents=True, exist_ok=True)
        for name, data in read_programs(archive):
            with open_part(Path(directory) / name) as part:
                part.write_content(data)
                part.path.chmod(0o755)
                part.replace_target()
    except OSError as error:
        raise Denied(f"{directory} is no directory that can be written: {error.strerror}") from error
