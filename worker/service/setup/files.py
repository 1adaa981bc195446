"""The files that `quorate init` writes. Each is written completely or not at all, and none is overwritten."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from activities.durable_files import (
    append_to_file,
    create_file,
    lock_directory,
    make_private_directory,
    replace_file_like,
)
from activities.path_checks import is_regular_file, path_exists
from quorate.common.errors import BadInput
from worker.service.setup.dialog import advise_repeat


@dataclass(slots=True)
class SecretFiles:
    """Writes files that only their owner can read, and remembers which of them are new."""

    new_paths: list[Path] = field(default_factory=list)
    inventory: tuple[Path, bytes] | None = None  # the path and the content of the file that will refer to them

    def write(self, path: Path, content: bytes) -> None:
        """Create the file. A file that has this content already is kept, so that `init` can run again."""
        with map_file_errors(path):
            if is_regular_file(path) and path.read_bytes() == content:
                return
            if path_exists(path):
                raise BadInput(
                    f"{path} exists with other content, and init does not overwrite files; no inventory was written",
                    next=advise_repeat(comment="after you moved that file away"),
                )
            make_private_directory(path.parent)
            create_file(path, content)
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


def create_readable_file(path: Path, content: bytes) -> None:
    with map_file_errors(path):
        create_file(path, content, 0o644)


def replace_inventory(path: Path, before: bytes, after: bytes) -> None:
    """Replace the file and keep its mode and owner, unless somebody has changed it in the meantime."""
    with map_file_errors(path), lock_directory(path.parent):
        if path.read_bytes() != before:
            raise BadInput(f"{path} was changed while init ran, so the cluster was not added", next=advise_repeat())
        replace_file_like(path, after, model=path)


def append_line(path: Path, line: str) -> None:
    """Append a line, also if the last line of the file has no newline."""
    with map_file_errors(path):
        content = path.read_bytes() if path_exists(path) else b""
        if b"\0" in content[:4]:
            raise BadInput(f"{path} is not UTF-8, so no key can be added: save it as UTF-8")
        separator = "\n" if content and not content.endswith(b"\n") else ""
        append_to_file(path, f"{separator}{line}\n".encode())
