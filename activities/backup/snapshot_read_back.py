"""Read a stored snapshot back, and compare it with the bytes that etcd sent.

To read back means to decrypt and to decompress. Only that finds a typing error in a recipient, or a store that
returns other bytes.
"""

from collections.abc import Iterator

from activities.streams.checksums import StreamChecksum, drain_stream
from activities.streams.compression import decompress_zstd
from activities.streams.encryption import decrypt_stream
from activities.streams.pipeline import prefetch_chunks
from quorate.backup.request import BackupRequest
from quorate.converge import Heartbeat
from quorate.errors import Corrupt
from quorate.ports import Cipher
from quorate.runbooks.backup import ReadBackResult, StreamedSnapshot

CHUNKS_AHEAD = 1  # buffered chunk between the threads that read, check and compress; a second one gains nothing


def read_back_snapshot(
    download: Iterator[bytes], wanted: StreamedSnapshot, request: BackupRequest, cipher: Cipher, tick: Heartbeat
) -> ReadBackResult:
    """Fetch, decompress and hash in threads of their own. Without an identity, only the stored bytes are compared."""
    stored, sent = StreamChecksum(), StreamChecksum()
    with prefetch_chunks(download, CHUNKS_AHEAD, tick) as chunks:
        if request.recipients and not request.identities:
            drain_stream(stored.of(chunks))
            found = ReadBackResult(wanted.size_bytes, wanted.sha256, stored.sha256, decrypted=False)
        else:
            clear = decrypt_stream(cipher, stored.of(chunks), request.recipients, request.identities, wanted.key)
            with prefetch_chunks(decompress_zstd(clear, wanted.key), CHUNKS_AHEAD, tick) as pieces:
                drain_stream(sent.of(pieces))
            found = ReadBackResult(sent.size_bytes, sent.sha256, stored.sha256)
    return require_same_bytes(found, wanted)


def require_same_bytes(found: ReadBackResult, wanted: StreamedSnapshot) -> ReadBackResult:
    if (found.size_bytes, found.sha256, found.stored_sha256) != (
        wanted.size_bytes,
        wanted.sha256,
        wanted.stored_sha256,
    ):
        raise Corrupt(
            f"the store returned other data than was written to {wanted.key}: {found.size_bytes} bytes with "
            f"sha256 {found.sha256[:12]}…, etcd sent {wanted.size_bytes} with {wanted.sha256[:12]}…; no "
            "manifest was written"
        )
    return found
