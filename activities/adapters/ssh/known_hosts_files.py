"""Files of pinned host keys. Each is replaced completely or not at all."""

from collections.abc import Callable
from pathlib import Path

from activities.durable_files import lock_directory, replace_file, replace_file_like
from activities.path_checks import path_exists
from activities.user_files import read_user_file
from quorate.common.errors import BadInput, Denied
from quorate.common.input_files import KEEP_BYTES, decode_file_text


class LocalKnownHosts:
    """Reads and writes known_hosts files. A missing file counts as empty."""

    def read(self, path: str) -> str:
        try:
            return read_known_hosts(Path(path))
        except (OSError, BadInput) as error:
            raise Denied(f"{path} cannot be read as known_hosts: {error}") from error

    def rewrite(self, path: str, change: Callable[[str], str], keep: str) -> str:
        """Replace the file, and keep the old one under the returned name. Readers see the old or the new file."""
        file = Path(path).resolve()  # keep a symbolic link, and replace its target
        kept = file.with_name(f"{file.name}.before-{keep}")
        try:
            with lock_directory(file.parent):
                content = change(self.read(str(file))).encode(errors=KEEP_BYTES)
                if path_exists(file):
                    replace_file_like(kept, file.read_bytes(), model=file)
                    replace_file_like(file, content, model=file)
                else:
                    replace_file(file, content)
        except OSError as error:
            raise Denied(f"{path} cannot be written and was not changed: {error}") from error
        return str(kept) if path_exists(kept) else ""


def read_known_hosts(path: Path) -> str:
    """Return the text. A file in UTF-16, as PowerShell writes it, is decoded, and is UTF-8 after a change."""
    return decode_file_text(read_user_file(path), str(path), KEEP_BYTES) if path_exists(path) else ""
