"""Replace Quorate's own credentials in files of this machine."""

import os
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path

from activities.user_files import read_user_file
from quorate.errors import Denied


class LocalCredentialFiles:
    """Implements the port CredentialFiles. The old file stays beside the new one, as `FILE.before-OPERATION`."""

    def read(self, path: str) -> bytes:
        try:
            return read_user_file(Path(path))
        except OSError as error:
            raise Denied(f"{path}: {error.strerror}") from error

    def replace(self, files: Mapping[str, bytes], operation: str) -> None:
        self.put_back(files, operation)  # a half of an earlier attempt would not fit
        reals = {Path(path).resolve(): data for path, data in files.items()}
        try:
            for path, data in reals.items():
                write_like(path, name_staged(path, operation), data)
            for path in reals:
                remove_older(path)
                os.link(path, name_kept(path, operation))
            for path in reals:
                name_staged(path, operation).replace(path)
        except OSError as error:
            raise Denied(f"{error.filename}: {error.strerror}") from error

    def put_back(self, paths: Iterable[str], operation: str) -> None:
        try:
            for path in (Path(each).resolve() for each in paths):
                remove_if_present(name_staged(path, operation))
                if name_kept(path, operation).exists():
                    name_kept(path, operation).replace(path)
        except OSError as error:
            raise Denied(f"{error.filename}: {error.strerror}") from error

    def write(self, path: str, data: bytes, *, like: str) -> None:
        try:
            write_like(Path(like), Path(path), data)
        except OSError as error:
            raise Denied(f"{error.filename}: {error.strerror}") from error

    def create(self, files: Mapping[str, bytes]) -> None:
        created_paths: list[Path] = []
        try:
            for name, data in files.items():
                Path(name).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                with os.fdopen(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                    created_paths.append(Path(name))
                    file.write(data)
                    file.flush()
                    os.fsync(file.fileno())
        except OSError as error:
            for path in created_paths:
                remove_if_present(path)
            raise Denied(f"{error.filename or ', '.join(files)}: {error.strerror}") from error

    def remove(self, path: str) -> None:
        try:
            remove_if_present(Path(path))
        except OSError as error:
            raise Denied(f"{path}: {error.strerror}") from error

    def is_replaced(self, path: str, operation: str) -> bool:
        real = Path(path).resolve()
        return name_kept(real, operation).exists() and not name_staged(real, operation).exists()


def name_staged(path: Path, operation: str) -> Path:
    return path.with_name(f"{path.name}.quorate-{operation}")


def name_kept(path: Path, operation: str) -> Path:
    return path.with_name(f"{path.name}.before-{operation}")


def write_like(path: Path, target: Path, data: bytes) -> None:
    """Write a file with owner and mode of another one. It is never readable by more people, not even for a moment."""
    target.unlink(missing_ok=True)
    with os.fdopen(os.open(target, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
    there = path.stat()
    if (there.st_uid, there.st_gid) != (os.geteuid(), os.getegid()):
        os.chown(target, there.st_uid, there.st_gid)
    shutil.copymode(path, target)


def remove_older(path: Path) -> None:
    """Remove what earlier rotations and renewals have kept: one generation is enough for an undo."""
    for each in path.parent.iterdir():
        if each.name.startswith((f"{path.name}.before-rotate-certificates-", f"{path.name}.before-renew-")):
            each.unlink()


def remove_if_present(path: Path) -> None:
    """Remove a file. A read-only file system refuses even to unlink a missing one, which would fail an undo."""
    if path.exists():
        path.unlink()
