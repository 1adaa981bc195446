"""Let the store examine an object of a backup that a reader could not use, so that proved damage is recorded."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from activities.streams.checksums import drain_stream
from quorate.errors import CommandFailed, Corrupt, Denied, QuorateError
from quorate.ports import Cipher, ObjectStore
from quorate.remote.command import Ticket


@runtime_checkable
class DamageRecorder(Protocol):
    """A store that can examine and mark the copies of a backup."""

    def record_damage(self, key: str, ticket: Ticket | None = None) -> str:
        """Describe the damage of a snapshot or a bundle, and mark it if possible; "" if none is proved."""


@dataclass(frozen=True, slots=True)
class DamageCheck:
    """Watches one reading of a snapshot or a bundle."""

    store: ObjectStore
    cipher: Cipher
    key: str
    recipients: tuple[str, ...]
    identities: tuple[str, ...]

    @contextmanager
    def watch_errors(self) -> Iterator[None]:
        """Raise Corrupt if damage explains an error. It can look like a wrong key, or like a failed `zstd`."""
        try:
            yield
        except (Corrupt, Denied, CommandFailed) as error:
            if not isinstance(self.store, DamageRecorder) or (isinstance(error, Denied) and not self._has_key()):
                raise
            if not (damage := self.store.record_damage(self.key)):
                raise
            raise Corrupt(f"{error}; {damage}", next=error.advice) from error

    def watch_chunks(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        with self.watch_errors():
            yield from chunks

    def _has_key(self) -> bool:
        """Tell whether an identity belongs to a recipient. A wrong key thus costs no further download."""
        try:
            sample = b"".join(self.cipher.encrypted((b"sample",), self.recipients))
            drain_stream(self.cipher.decrypted((sample,), self.identities, "a test text"))
        except QuorateError:
            return False
        return True
