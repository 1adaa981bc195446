"""The files that `quorate init` writes. Each is written completely or not at all, and none is overwritten."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from activities.adapters.ssh.known_hosts_files import lock_folder, sync_folder
from activities.private_directory import make_private_directory
from quorate.errors import BadInput
from worker.service.setup.dialog import advise_repeat

SECRET_MODE = 0o600


@dataclass(slots=True)
class SecretFiles:
    """Writes files that only their owner can read, and remembers which of them are new."""

    new_paths: list[Path] = field(default_factory=list)
    inventory: tuple[Path, bytes] | None = None  # the path and the content of the file that will refer to them

    def write(self, path: Path, content: bytes) -> None:
        """Create the file. A file that has this content already is kept, so that `init` can run again."""
        with map_file_errors(path):
            if path.is_file() and path.read_bytes() == content:
                return
            if path.exists():
                raise BadInput(
                    f"{path} exists with other content, and init does not overwrite files; no inventory was written",
                    next=advise_repeat(comment="after you moved that file away"),
                )
            make_private_directory(path.parent)
        create_file(path, content, SECRET_MODE)
        self.new_paths.append(path)

    def keep_with(self, path: Path, content: bytes) -> None:
        """Keep the files once this inventory is in place, even if an error or Ctrl-C follows."""
        self.inventory = path, content

    def remove_unless_needed(self) -> None:
        with suppress(OSError):
            if self.inventory and self.inventory[0].read_bytes() == self.inventory[1]:
                return
        for path in self.new_paths:
            with suppress(OSError):
                path.unlink()


@contextmanager
def write_secret_files() -> Iterator[SecretFiles]:
    """Remove the new files after an error: without an inventory nothing refers to them."""
    files = SecretFiles()
    try:
        yield files
    except BaseException:
        files.remove_unless_needed()
        raise


def expand_path(text: str) -> Path:
    """Make a path absolute. No shell has expanded the `~` in an answer or in a file."""
    try:
        return Path(text).expanduser().resolve()
    except RuntimeError as error:
        raise BadInput(f"{text}: {error}") from error


@contextmanager
def map_file_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BadInput(f"{path}: {error.strerror}") from error


@contextmanager
def write_part(path: Path, content: bytes, mode: int) -> Iterator[Path]:
    """Write the content to disk beside `path`, under a name that is removed afterwards."""
    part = path.with_name(f".{path.name}.{os.getpid()}.part")
    with map_file_errors(path):
        try:
            with os.fdopen(os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
                file.write(content)
                file.flush()
                os.fsync(file.fileno())
            yield part
            sync_folder(path.parent)
        finally:
            part.unlink(missing_ok=True)


def create_file(path: Path, content: bytes, mode: int) -> None:
    """Create the file. A hard link, unlike a rename, never overwrites a file."""
    with write_part(path, content, mode) as part:
        path.hardlink_to(part)


def replace_inventory(path: Path, before: bytes, after: bytes) -> None:
    """Replace the file and keep its mode and owner, unless somebody has changed it in the meantime."""
    with write_part(path, after, SECRET_MODE) as part, lock_folder(path.parent):
        if path.read_bytes() != before:
            raise BadInput(f"{path} was changed while init ran, so the cluster was not added", next=advise_repeat())
        old, new = path.stat(), part.stat()
        if (old.st_uid, old.st_gid) != (new.st_uid, new.st_gid):
            os.chown(part, old.st_uid, old.st_gid)
        part.chmod(old.st_mode)
        part.replace(path)


def append_line(path: Path, line: str) -> None:
    """Append a line, also if the last line of the file has no newline."""
    with map_file_errors(path):
        content = path.read_bytes() if path.exists() else b""
        if b"\0" in content[:4]:
            raise BadInput(f"{path} is not UTF-8, so no key can be added: save it as UTF-8")
        with path.open("a") as file:
            file.write("\n" if content and not content.endswith(b"\n") else "")
            file.write(f"{line}\n")
