"""age encryption with pyrage: equal to the results of `age -r` and `age -d -i`.

pyrage writes into a file, but a pipeline reads from an iterator. So pyrage runs in a thread of its own, connected by
a pipe.
"""

import fcntl
import io
import os
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import groupby
from typing import Any

import pyrage

from quorate.common.advice import Advice
from quorate.common.errors import BadInput, Corrupt, Denied
from quorate.common.input_files import find_pem_block
from quorate.ports import KeyPair, SecretResolver

READ_BYTES = 1 << 19
BUFFER_BYTES, PIPE_BYTES = 1 << 18, 1 << 20  # the largest pipe that an ordinary user may have
SSH = ("ssh-ed25519", "ssh-rsa")
IDENTITY_KINDS = {"AGE-SECRET-KEY-1": pyrage.x25519.Identity, "AGE-PLUGIN-": pyrage.plugin.Identity}
RECIPIENT_KINDS = (pyrage.x25519.Recipient, pyrage.tag.Recipient, pyrage.tagpq.Recipient)
NATIVE_PQ = "AGE-SECRET-KEY-PQ-1"


class SilentPluginCallbacks:
    """Refuses questions of an age plugin, because no person may be there to answer."""

    def display_message(self, message: str) -> None:
        del message

    def confirm(self, message: str, yes: str, no: str | None) -> None:
        del message, yes, no

    def request_public_string(self, description: str) -> None:
        del description

    def request_passphrase(self, description: str) -> None:
        del description


@dataclass(frozen=True, slots=True)
class PyrageCipher:
    secrets: SecretResolver

    def encrypted(self, chunks: Iterable[bytes], recipients: tuple[str, ...]) -> Iterator[bytes]:
        """Encrypt for every recipient. BadInput names an unusable one before the first byte."""
        keys = build_recipients(recipients)
        if isinstance(chunks, tuple) and len(chunks) == 1:
            return encrypt_at_once(chunks[0], keys)
        return stream_through(
            chunks, lambda source, sink: pyrage.encrypt_io(source, sink, keys), "the data for the store"
        )

    def decrypted(self, chunks: Iterable[bytes], identities: tuple[str, ...], what: str) -> Iterator[bytes]:
        """Decrypt with any identity that fits.

        Denied if none does, Corrupt if the bytes were changed or are incomplete.
        """
        keys = [key for each in identities for key in parse_identities(self.secrets.resolve(each), each)]
        if not keys:
            cause = f"there is no key in {', '.join(identities)}" if identities else "no identity is configured"
            raise Denied(f"{what} is encrypted, but {cause} to decrypt it")
        if isinstance(chunks, tuple) and len(chunks) == 1:
            return decrypt_at_once(chunks[0], keys, what)
        return stream_through(chunks, lambda source, sink: pyrage.decrypt_io(source, sink, keys), what)

    def pair(self) -> KeyPair:
        made = pyrage.x25519.Identity.generate()
        return KeyPair(str(made.to_public()), str(made))


def encrypt_at_once(data: bytes, keys: list[Any]) -> Iterator[bytes]:
    """Encrypt data that is in memory, without a thread."""
    try:
        encrypted = pyrage.encrypt(data, keys)
    except (pyrage.EncryptError, OSError) as error:
        raise map_age_error(error, "the data for the store") from error
    yield encrypted


def decrypt_at_once(data: bytes, keys: list[Any], what: str) -> Iterator[bytes]:
    """Decrypt data that is in memory. For a segment of the change log, a thread costs more than the decryption."""
    try:
        plain = pyrage.decrypt(data, keys)
    except (pyrage.DecryptError, OSError) as error:
        raise map_age_error(error, what) from error
    yield plain


def build_recipients(recipients: tuple[str, ...]) -> list[Any]:
    """Build the recipients; those of one plugin are passed to it together."""
    if not recipients:
        raise BadInput("there is no recipient to encrypt for")
    keys = [parse_recipient(each) for each in recipients]
    plain = [each for each in keys if not isinstance(each, pyrage.plugin.Recipient)]
    for name, group in group_by_plugin(each for each in keys if isinstance(each, pyrage.plugin.Recipient)):
        with map_key_errors(f"the recipients of age-plugin-{name}"):
            plain.append(pyrage.plugin.RecipientPluginV1(name, group, [], SilentPluginCallbacks()))
    return plain


def parse_recipient(text: str) -> Any:
    """Parse a recipient: age's own, an SSH key, or one of a plugin."""
    if text.startswith(SSH):
        with map_key_errors(f"the recipient {text[:40]}…"):
            return pyrage.ssh.Recipient.from_str(text)
    for kind in RECIPIENT_KINDS:
        with suppress(pyrage.RecipientError):
            return kind.from_str(text)
    with map_key_errors(f"the recipient {text}"):
        return pyrage.plugin.Recipient.from_str(text)


def parse_identities(text: bytes, reference: str) -> list[Any]:
    """Parse an identity file like age: one identity a line, or one SSH key."""
    with map_key_errors(f"the identity in {reference}"):
        if key := find_pem_block(text.decode("utf-8", "replace"), "PRIVATE KEY"):
            return [pyrage.ssh.Identity.from_buffer(key.encode())]
        lines = [line for each in text.decode("utf-8", "replace").splitlines() if (line := each.strip())]
        found = [parse_identity(line, reference) for line in lines if not line.startswith("#")]
        plain = [each for each in found if not isinstance(each, pyrage.plugin.Identity)]
        plugins = group_by_plugin(each for each in found if isinstance(each, pyrage.plugin.Identity))
        return [
            *plain,
            *(pyrage.plugin.IdentityPluginV1(name, group, SilentPluginCallbacks()) for name, group in plugins),
        ]


def list_native_recipients(text: bytes, reference: str) -> tuple[str, ...]:
    """List the public halves of the native age keys in an identity file."""
    keys = parse_identities(text, reference)
    return tuple(str(each.to_public()) for each in keys if isinstance(each, pyrage.x25519.Identity))


def parse_identity(line: str, reference: str) -> Any:
    """Parse one identity. BadInput quotes no part of it, because it may be a secret."""
    if line.startswith(NATIVE_PQ):
        raise BadInput(
            f"{reference} contains a post-quantum identity, which needs a plugin",
            next=Advice(
                "age-plugin-pq -identity -o NEW.key OLD.key",
                comment="and install age-plugin-pq in the PATH of the daemon",
            ),
        )
    for start, kind in IDENTITY_KINDS.items():
        if line.startswith(start):
            return kind.from_str(line)
    raise BadInput(f"{reference} contains something else than an age identity or an SSH key without a passphrase")


def group_by_plugin(keys: Iterable[Any]) -> list[tuple[str, list[Any]]]:
    ordered = sorted(keys, key=lambda each: each.plugin())
    return [(name, list(group)) for name, group in groupby(ordered, key=lambda each: each.plugin())]


@contextmanager
def map_key_errors(what: str) -> Iterator[None]:
    try:
        yield
    except (pyrage.RecipientError, pyrage.IdentityError) as error:
        raise BadInput(f"{what} cannot be used: {error}") from error
    except (pyrage.EncryptError, pyrage.DecryptError) as error:
        raise Denied(f"{what} cannot be used: {error}") from error


class ChunkSource(io.RawIOBase):
    """Chunks as a file. It keeps their error, because pyrage only reports that there was one."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks, self._held = chunks, memoryview(b"")
        self.error: BaseException | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not self._held:
            try:
                chunk = next(self._chunks, None)
            except BaseException as error:
                self.error = error
                raise
            if chunk is None:
                return 0
            self._held = memoryview(chunk)
        size = min(len(buffer), len(self._held))
        buffer[:size], self._held = self._held[:size], self._held[size:]
        return size


class PipeSink(io.RawIOBase):
    """The writing end of a pipe. It keeps its error, because pyrage does not always report one.

    Once it is `over` nothing is written any more: its descriptor may belong to another file by then.
    """

    def __init__(self, pipe: int) -> None:
        self._pipe, self.over = pipe, False
        self.error: OSError | None = None

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        if self.over:
            return len(data)
        try:
            return os.write(self._pipe, data)
        except OSError as error:
            self.error = error
            raise


def stream_through(chunks: Iterable[bytes], work: Callable[[Any, Any], None], what: str) -> Iterator[bytes]:
    """Yield the output of `work` at the speed of the consumer; without an error it is complete.

    pyrage reads 8 KiB and writes 64 KiB at a time. Buffers, and a pipe that holds more than those, halve the
    processor time (700 MiB: 1.3 s instead of 2.6 s).
    """
    reader, writer = os.pipe()
    with suppress(OSError):  # slower, if a user has too many large pipes
        fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
    source, sink, raised = ChunkSource(iter(chunks)), PipeSink(writer), list[BaseException]()

    def run() -> None:
        try:
            buffer = io.BufferedWriter(sink, BUFFER_BYTES)
            work(io.BufferedReader(source, READ_BYTES), buffer)
            buffer.flush()
        except BaseException as error:  # noqa: BLE001 - it is raised again by whoever takes
            raised.append(error)
        finally:
            sink.over = True
            os.close(writer)

    threading.Thread(target=run, name="age", daemon=True).start()
    with os.fdopen(reader, "rb", buffering=0) as pipe:
        while piece := pipe.read(READ_BYTES):
            yield piece
    if source.error:
        raise source.error
    for error in filter(None, (sink.error, *raised)):
        raise map_age_error(error, what) from error


def map_age_error(error: BaseException, what: str) -> BaseException:
    """Map any exception of pyrage to an error of Quorate."""
    if isinstance(error, pyrage.DecryptError) and "matching keys" in str(error):
        return Denied(f"{what}: none of the identities can decrypt it, or its header was changed")
    if isinstance(error, (pyrage.DecryptError, OSError)):
        return Corrupt(f"{what} cannot be decrypted: its content was changed ({error})")
    return Denied(f"{what} cannot be encrypted: {error}") if isinstance(error, pyrage.EncryptError) else error
