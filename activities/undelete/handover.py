"""Pass what the command of an undelete has read to the daemon of the same state directory, in an encrypted file.

The daemon has the key only in its memory, so a file that a killed process leaves behind is of no use to anybody.
Both ends trust these files, so they use them only if no other account can write the state directory. If any part of a
handover fails, the daemon reads the backup itself.

The fold and the sandbox take most of the time, so the daemon should not repeat them. But payloads hold only names,
and the daemon trusts nothing that comes through Temporal. It uses the objects only if the cluster, the store, the
trusted keys and the chosen state fit its own request, and it still makes the plan itself.
"""

import json
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path

from pydantic import ConfigDict, with_config

from activities.undelete.former_records import SelectedRecords
from quorate.common.errors import QuorateError
from quorate.engine.operation import OperationRequest
from quorate.engine.operation_records import get_type_adapter
from quorate.kubernetes.recreation import Recreation
from quorate.ports import Cipher
from quorate.undelete.runbook import get_choice

RECIPIENT_FILE = "daemon.recipient"  # the public key of the running daemon
OBJECTS_FILE = "daemon.{operation}.age"
FAILURES = (OSError, ValueError, LookupError, QuorateError)


@with_config(ConfigDict(ser_json_bytes="base64", val_json_bytes="base64"))
@dataclass(frozen=True, slots=True)
class FormerContent:
    """The content of a handover: objects for the way through the API, or else the records of each state."""

    recreation: Recreation | None = field(default=None, repr=False)
    states: tuple[SelectedRecords, ...] = ()


@dataclass
class ObjectHandover:
    """Both ends of the handover. `build_cipher` takes the variables that references with `env:` may name."""

    state: Path
    cipher: Cipher
    build_cipher: Callable[[dict[str, str]], Cipher]
    identity: str = field(default="", repr=False)  # only the daemon has one

    @contextmanager
    def accept_content(self) -> Iterator[None]:
        """Publish a new key for the time that this daemon works, and remove the files for earlier keys."""
        key = self.cipher.pair()
        self.identity = key.identity
        with suppress(OSError):
            for path in self.state.glob(OBJECTS_FILE.format(operation="*")):
                path.unlink()
        with keep_file(self.state / RECIPIENT_FILE, key.recipient.encode):
            yield

    @contextmanager
    def offer_content(self, request: OperationRequest, content: FormerContent) -> Iterator[None]:
        """Leave the objects for the daemon until it takes them, or until the block ends."""

        def encrypt_objects() -> bytes:
            recipient = read_own_file(self.state / RECIPIENT_FILE).decode()
            return b"".join(self.cipher.encrypted((encode_content(request, content),), (recipient,)))

        with keep_file(self._build_path(request), encrypt_objects):
            yield

    def take_content(self, request: OperationRequest) -> FormerContent:
        """Return what was read for exactly this request. It is empty if nothing was."""
        path = self._build_path(request)
        with suppress(*FAILURES):
            encrypted = read_own_file(path)
            path.unlink()
            offered = self._decrypt(encrypted)
            content: FormerContent = get_type_adapter(FormerContent).validate_json(offered.partition(b"\n")[2])
            if encode_content(request, content) == offered:  # another version may have other fields
                return content
        return FormerContent()

    def _decrypt(self, data: bytes) -> bytes:
        cipher = self.build_cipher({"IDENTITY": self.identity})
        return b"".join(cipher.decrypted((data,), ("env:IDENTITY",), "the objects of an undelete"))

    def _build_path(self, request: OperationRequest) -> Path:
        return self.state / OBJECTS_FILE.format(operation=request.operation)


def encode_content(request: OperationRequest, content: FormerContent) -> bytes:
    """Encode the content, after a line with all that decides what the daemon would read itself."""
    source = (request.cluster, request.store.place, request.settings.trust, asdict(get_choice(request)))
    return b"\n".join((json.dumps(source).encode(), get_type_adapter(FormerContent).dump_json(content)))


def read_own_file(path: Path) -> bytes:
    """Read a file of the state directory. PermissionError if another account could have written it."""
    directory, file = path.parent.stat(), path.lstat()
    if (directory.st_mode | file.st_mode) & (stat.S_IWGRP | stat.S_IWOTH) or file.st_uid not in {0, directory.st_uid}:
        raise PermissionError(f"another account can write {path}")
    return path.read_bytes()


@contextmanager
def keep_file(path: Path, build_content: Callable[[], bytes]) -> Iterator[None]:
    """Write a private file if that is possible, and remove it at the end of the block."""
    try:
        with suppress(*FAILURES):
            content = build_content()
            path.unlink(missing_ok=True)
            with open(path, "xb", opener=partial(os.open, mode=0o600)) as file:
                file.write(content)
        yield
    finally:
        with suppress(OSError):
            path.unlink()
