"""Read and replace the files of this machine that hold Quorate's own credentials."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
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
from quorate.common.errors import Denied
from quorate.common.input_files import clean_pem_file
from quorate.kubernetes.kubeconfig import Kubeconfig, KubeconfigValue, parse_kubeconfig
from quorate.ports import SecretResolver

# Replace Quorate's own credentials in files of this machine.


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


# Read a kubeconfig together with the files that it names.


def read_kubeconfig(secrets: SecretResolver, reference: str) -> Kubeconfig:
    """Read the kubeconfig with the contents of its files. Denied if it has no server or no credential."""
    text, folder = secrets.resolve(reference), Path(reference.removeprefix("file:")).parent

    def content(part: KubeconfigValue) -> KubeconfigValue:
        return KubeconfigValue(data=read_user_file(folder / part.path)) if part.path else part

    try:
        found = parse_kubeconfig(text)
        return replace(
            found,
            authority=KubeconfigValue(data=clean_pem_file(content(found.authority).data)),
            certificate=content(found.certificate),
            key=content(found.key),
            token=content(found.token),
        )
    except (ValueError, OSError) as error:
        raise Denied(f"{reference} cannot be used as a kubeconfig: {error}") from error
