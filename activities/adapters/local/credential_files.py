"""Replace Quorate's own credentials in files of this machine."""

from collections.abc import Iterable, Mapping
from pathlib import Path

from activities.durable_files import (
    create_file,
    link_file,
    make_private_directory,
    remove_file,
    rename_file,
    replace_file_like,
)
from activities.path_checks import path_exists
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
                replace_file_like(name_staged(path, operation), data, model=path)
            for path in reals:
                remove_older(path)
                link_file(path, name_kept(path, operation))
            for path in reals:
                rename_file(name_staged(path, operation), path)
        except OSError as error:
            raise Denied(f"{error.filename}: {error.strerror}") from error

    def put_back(self, paths: Iterable[str], operation: str) -> None:
        try:
            for path in (Path(each).resolve() for each in paths):
                remove_file(name_staged(path, operation))
                if path_exists(name_kept(path, operation)):
                    rename_file(name_kept(path, operation), path)
        except OSError as error:
            raise Denied(f"{error.filename}: {error.strerror}") from error

    def write(self, path: str, data: bytes, *, like: str) -> None:
        try:
            replace_file_like(Path(path), data, model=Path(like))
        except OSError as error:
            raise Denied(f"{error.filename}: {error.strerror}") from error

    def create(self, files: Mapping[str, bytes]) -> None:
        created_paths: list[Path] = []
        try:
            for name, data in files.items():
                make_private_directory(Path(name).parent)
                create_file(Path(name), data)
                created_paths.append(Path(name))
        except OSError as error:
            for path in created_paths:
                remove_file(path)
            raise Denied(f"{name}: {error.strerror}") from error

    def remove(self, path: str) -> None:
        try:
            remove_file(Path(path))
        except OSError as error:
            raise Denied(f"{path}: {error.strerror}") from error

    def is_replaced(self, path: str, operation: str) -> bool:
        real = Path(path).resolve()
        return path_exists(name_kept(real, operation)) and not path_exists(name_staged(real, operation))


def name_staged(path: Path, operation: str) -> Path:
    return path.with_name(f"{path.name}.quorate-{operation}")


def name_kept(path: Path, operation: str) -> Path:
    return path.with_name(f"{path.name}.before-{operation}")


def remove_older(path: Path) -> None:
    """Remove what earlier rotations and renewals have kept: one generation is enough for an undo."""
    for each in path.parent.iterdir():
        if each.name.startswith((f"{path.name}.before-rotate-certificates-", f"{path.name}.before-renew-")):
            each.unlink()
