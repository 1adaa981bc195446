"""Read the programs of a release of etcd on this machine: from the archive as it is published, or a directory."""

import hashlib
import lzma
import tarfile
import zlib
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

from quorate.errors import BadInput
from quorate.node.etcd_release import RELEASE_PROGRAMS, ReleaseProgram

CHUNK_BYTES = 1 << 20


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

    def hash_archive(self, source: str) -> str:
        if Path(source).is_dir():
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
        if path.is_dir():
            yield from ((name, (path / name).read_bytes()) for name in names if (path / name).is_file())
            return
        with tarfile.open(path) as archive:
            for entry in archive:
                name = PurePosixPath(entry.name).name
                if name in names and entry.isfile() and (file := archive.extractfile(entry)):
                    yield name, file.read()
    except (tarfile.TarError, EOFError, zlib.error, lzma.LZMAError) as error:
        raise BadInput(f"{source} is neither a directory nor a complete tar archive of etcd for Linux") from error
    except OSError as error:
        hint = "the daemon reads it too, and under systemd it sees neither /tmp nor home directories"
        raise BadInput(f"{source}: {error.strerror or error}; {hint}") from error
