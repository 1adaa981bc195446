"""Resolve references to secrets from files and the environment of this process."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from activities.user_files import read_user_file
from quorate.common.errors import BadInput, Denied
from quorate.common.input_files import KEEP_BYTES, clean_pem_file, decode_file_text, is_pem_file


@dataclass(frozen=True, slots=True)
class LocalSecrets:
    environment: Mapping[str, str]

    def resolve(self, reference: str) -> bytes:
        """Return the value without a trailing newline. Denied names the reference, never the value."""
        kind, _, name = reference.partition(":")
        if kind == "env":
            if name not in self.environment:
                raise Denied(f"{reference}: this variable is not set in the environment of the daemon")
            return self.environment[name].encode()
        try:
            # No library reads a key in UTF-16, or after the byte-order mark that editors on Windows write.
            data = decode_file_text(read_user_file(Path(name)), reference, KEEP_BYTES).encode(errors=KEEP_BYTES)
        except OSError as error:
            raise Denied(f"{reference}: {error.strerror}") from error
        except BadInput as error:
            raise Denied(str(error)) from error
        data = clean_pem_file(data) if is_pem_file(data) else check_text(data, reference)
        return data.removesuffix(b"\n").removesuffix(b"\r")


def check_text(data: bytes, reference: str) -> bytes:
    """Raise Denied unless the file is UTF-8; a comment may have any encoding."""
    lines = (line for line in data.decode(errors="replace").splitlines() if not line.startswith("#"))
    if any("\0" in line or "\ufffd" in line for line in lines):
        raise Denied(f"{reference} is not text in UTF-8: save it as UTF-8, and a certificate or a key as PEM")
    return data
