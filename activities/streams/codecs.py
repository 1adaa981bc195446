"""Compress and encrypt streams. A frame of zstd has a checksum, so that `zstd` finds damage too."""

import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain
from typing import IO, cast

import zstandard

from activities.streams.pipeline import drain_stream
from quorate.common.errors import Corrupt
from quorate.etcd.database.snapshot_check import PIECE_BYTES
from quorate.ports import Cipher

# Compress streams with zstd and a checksum in the frame, so that `zstd -d` can decompress them.

ZSTD_LEVEL = 1  # level 3 takes a sixth longer, and saves hardly any space


def compress_zstd(chunks: Iterable[bytes], level: int = ZSTD_LEVEL) -> Iterator[bytes]:
    compressor = zstandard.ZstdCompressor(level=level, write_checksum=True).compressobj()
    for chunk in chunks:
        if out := compressor.compress(chunk):
            yield out
    yield compressor.flush()


def compress_gzip(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Compress for a node that has no zstd."""
    compressor = zlib.compressobj(1, wbits=zlib.MAX_WBITS | 16)
    yield from map(compressor.compress, chunks)
    yield compressor.flush()


def decompress_zstd(chunks: Iterator[bytes], what: str) -> Iterator[bytes]:
    """Decompress into small chunks at any ratio. Only a hash tells whether the data is complete.

    Read to the end, also after the compressed data, so that a checksum of the input covers all chunks.
    """
    reader = zstandard.ZstdDecompressor().stream_reader(cast("IO[bytes]", _ChunkReader(chunks)))
    try:
        while piece := reader.read(PIECE_BYTES):
            yield piece
    except zstandard.ZstdError as error:
        raise Corrupt(f"{what} cannot be decompressed: {error}") from error
    drain_stream(chunks)


def decompress_any(chunks: Iterator[bytes], what: str) -> Iterator[bytes]:
    """Decompress zstd or gzip, which every node has. Their first bytes differ."""
    filled = filter(None, chunks)
    first = next(filled, b"")
    whole = chain((first,), filled)
    return decompress_zstd(whole, what) if first[:1] == zstandard.FRAME_HEADER[:1] else decompress_gzip(whole)


def decompress_gzip(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Decompress the output of `gzip -c`. Its own checksum tells whether the data is complete."""
    unpacker = zlib.decompressobj(zlib.MAX_WBITS | 16)
    try:
        for chunk in chunks:
            yield unpacker.decompress(chunk, PIECE_BYTES)
            while unpacker.unconsumed_tail and not unpacker.eof:
                yield unpacker.decompress(unpacker.unconsumed_tail, PIECE_BYTES)
        yield unpacker.flush()
    except zlib.error as error:
        raise Corrupt(f"the data from a node cannot be decompressed: {error}") from error


@dataclass(frozen=True, slots=True)
class _ChunkReader:
    chunks: Iterator[bytes]

    def read(self, _size: int = -1) -> bytes:
        return next(self.chunks, b"")


# Encrypt and decrypt streams if there are recipients.


def decrypt_stream(
    cipher: Cipher, chunks: Iterator[bytes], recipients: tuple[str, ...], identities: tuple[str, ...], what: str
) -> Iterator[bytes]:
    return cipher.decrypted(chunks, identities, what) if recipients else chunks


def encrypt_stream(cipher: Cipher, chunks: Iterable[bytes], recipients: tuple[str, ...]) -> Iterator[bytes]:
    return cipher.encrypted(chunks, recipients) if recipients else iter(chunks)
