"""Pass the objects that a command has read to the daemon of the same state directory, in an encrypted file.

The daemon has the key only in its memory, so a file that a killed process leaves behind is of no use to anybody.
Whoever can write the state directory controls the daemon anyway, so the daemon trusts these files. If any part of a
handover fails, the daemon reads the backup itself.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from quorate.engine.operation import OperationRequest
from quorate.engine.operation_records import get_type_adapter
from quorate.errors import QuorateError
from quorate.kubernetes.recreation import Recreation
from quorate.ports import Cipher
from quorate.runbooks.undelete import get_choice

RECIPIENT_FILE = "daemon.recipient"  # the public key of the running daemon
OBJECTS_FILE = "daemon.{operation}.age"
FAILURES = (OSError, ValueError, LookupError, QuorateError)


@dataclass
class ObjectHandover:
    """Both ends of the handover. `decrypt` takes the encrypted bytes and an age identity."""

    state: Path
    cipher: Cipher
    decrypt: Callable[[bytes, str], bytes]
    identity: str = field(default="", repr=False)  # only the daemon has one

    @contextmanager
    def accept_objects(self) -> Iterator[None]:
        """Publish a new key for the time that this daemon works, and remove the files for earlier keys."""
        key = self.cipher.pair()
        self.identity = key.identity
        with suppress(OSError):
            for path in self.state.glob(OBJECTS_FILE.format(operation="*")):
                path.unlink()
        with keep_file(self.state / RECIPIENT_FILE, key.recipient.encode):
            yield

    @contextmanager
    def offer_objects(self, request: OperationRequest, recreation: Recreation) -> Iterator[None]:
        """Leave the objects for the daemon until it takes them, or until the block ends."""

        def encrypt_objects() -> bytes:
            recipient = (self.state / RECIPIENT_FILE).read_text()
            return b"".join(self.cipher.encrypted((encode_objects(request, recreation),), (recipient,)))

        with keep_file(self._build_path(request), encrypt_objects):
            yield

    def take_objects(self, request: OperationRequest) -> Recreation | None:
        """Return the objects that were read for exactly this request; None if there are none."""
        path = self._build_path(request)
        with suppress(*FAILURES):
            encrypted = path.read_bytes()
            path.unlink()
            offered = json.loads(self.decrypt(encrypted, self.identity))
            recreation: Recreation = get_type_adapter(Recreation).validate_python(offered["objects"])
            if json.loads(encode_objects(request, recreation)) == offered:  # another version may have other fields
                return recreation
        return None

    def _build_path(self, request: OperationRequest) -> Path:
        return self.state / OBJECTS_FILE.format(operation=request.operation)


def encode_objects(request: OperationRequest, recreation: Recreation) -> bytes:
    """Encode the objects with all that decides what the daemon would read itself."""
    source = (request.cluster, request.store.place, request.settings.trust, asdict(get_choice(request)))
    return json.dumps({"source": source, "objects": asdict(recreation)}).encode()


@contextmanager
def keep_file(path: Path, build_content: Callable[[], bytes]) -> Iterator[None]:
    """Write a file if that is possible, and remove it at the end of the block."""
    try:
        with suppress(*FAILURES):
            path.write_bytes(build_content())
        yield
    finally:
        with suppress(OSError):
            path.unlink()
