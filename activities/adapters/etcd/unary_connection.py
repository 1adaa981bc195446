"""A gRPC connection for small unary calls, cheap enough to keep one to each of thousands of members.

It speaks only the part of HTTP/2 (RFC 9113) that a successful call needs. It does not decode headers, so it knows
that a call has failed, but not why. The caller asks again with the gRPC library to learn the reason.
"""

import asyncio
import ssl
import struct
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from typing import cast

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEADER = struct.Struct(">3sBBI")  # length, type, flags, stream
MESSAGE_HEADER = struct.Struct(">?I")  # is compressed, length
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
FRAME_MAX_BYTES, WINDOW_BYTES = 16_384, 65_535  # the defaults of HTTP/2
LENGTH_MASK, LENGTH_CONTINUES = 0x7F, 0x80  # of a string in HPACK


class UnexplainedError(Exception):
    """The peer has accepted the connection, but has not answered with a message."""


class UnaryConnection(asyncio.BufferedProtocol):
    """One connection, for one caller at a time. asyncio's own TLS would take 256 KiB for its buffer."""

    def __init__(self, *, authority: str, hostname: str, context: ssl.SSLContext | None) -> None:
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname=hostname) if context else None
        self.common_headers = encode_headers(
            {
                ":method": "POST",
                ":scheme": "https" if context else "http",
                ":authority": authority,
                "content-type": "application/grpc",
                "te": "trailers",
            }
        )
        self.unsent = PREFACE + encode_frame(SETTINGS)
        self.unparsed = b""
        self.next_stream = 1
        self.used_window_bytes = 0
        self.bodies: dict[int, bytes] = {}  # by stream, of the present calls
        self.open_streams: set[int] = set()
        self.calls_ended: asyncio.Future[None] | None = None
        self.has_answered = False
        self.close_reason = ""

    async def call(self, requests: Mapping[str, bytes], token: str = "") -> list[bytes]:
        """Send a message to each path at once, and return the answers in the same order."""
        if self.close_reason:
            raise UnexplainedError(self.close_reason)
        if self.used_window_bytes:
            self.unsent += encode_frame(WINDOW_UPDATE, self.used_window_bytes.to_bytes(4))
        self.bodies, self.used_window_bytes = {}, 0
        for path, message in requests.items():
            self._open_stream(path, message, token)
        self.calls_ended = asyncio.get_running_loop().create_future()
        self._flush()
        await self.calls_ended
        if self.open_streams:
            raise UnexplainedError(self.close_reason)
        self.has_answered = True
        return [parse_message(body) for body in self.bodies.values()]

    def close(self, reason: str = "the connection is closed") -> None:
        if not self.close_reason:
            self.close_reason = reason
            self.transport.abort()
            self._end_calls()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self.descriptor: int = transport.get_extra_info("socket").fileno()

    def connection_lost(self, _error: Exception | None) -> None:
        self.close()

    def get_buffer(self, _size_hint: int) -> bytearray:
        """Lend a buffer for one read. asyncio's own is so large that the kernel would map memory for each read."""
        self.read_buffer = bytearray(FRAME_MAX_BYTES)
        return self.read_buffer

    def buffer_updated(self, size_bytes: int) -> None:
        data, is_in_call = bytes(self.read_buffer[:size_bytes]), bool(self.open_streams)
        del self.read_buffer
        try:
            self.unparsed += self._decrypt(data)
            self._parse_frames()
            # etcd sends a ping with each answer, to measure the line. That one is acknowledged with the next call.
            if not (self.has_answered and is_in_call):
                self._flush()
        except (ssl.SSLError, UnexplainedError) as error:
            self.close(str(error))

    def _open_stream(self, path: str, message: bytes, token: str) -> None:
        stream, self.next_stream = self.next_stream, self.next_stream + 2
        headers = encode_path(path) + self.common_headers
        if token:
            headers += encode_headers({"token": token})
        self.unsent += encode_frame(HEADERS, headers, flags=END_HEADERS, stream=stream)
        body = MESSAGE_HEADER.pack(0, len(message)) + message
        self.unsent += encode_frame(DATA, body, flags=END_STREAM, stream=stream)
        self.bodies[stream] = b""
        self.open_streams.add(stream)

    def _flush(self) -> None:
        if self.tls is None:
            self.transport.write(self.unsent)
            self.unsent = b""
            return
        if self.unsent:
            with suppress(ssl.SSLWantReadError):  # the handshake, which verifies the peer, has not ended
                self.unsent = self.unsent[self.tls.write(self.unsent) :]
        self.transport.write(self.outgoing.read())

    def _decrypt(self, data: bytes) -> bytes:
        if self.tls is None:
            return data
        self.incoming.write(data)
        plain = b""
        with suppress(ssl.SSLWantReadError):
            while self.incoming.pending and (record := self.tls.read(FRAME_MAX_BYTES)):
                plain += record
        return plain

    def _parse_frames(self) -> None:
        while len(self.unparsed) >= FRAME_HEADER.size:
            length, kind, flags, stream = FRAME_HEADER.unpack_from(self.unparsed)
            if int.from_bytes(length) > FRAME_MAX_BYTES:
                raise UnexplainedError("the answer is not HTTP/2")
            if len(self.unparsed) < (end := FRAME_HEADER.size + int.from_bytes(length)):
                return
            payload, self.unparsed = self.unparsed[FRAME_HEADER.size : end], self.unparsed[end:]
            self._handle_frame(kind, payload, flags=flags, stream=stream)

    def _handle_frame(self, kind: int, payload: bytes, *, flags: int, stream: int) -> None:
        if kind == GOAWAY:  # etcd waits for its clients before it stops
            raise UnexplainedError("the peer closes the connection")
        if kind in {SETTINGS, PING} and not flags & ACK:
            self.unsent += encode_frame(kind, payload if kind == PING else b"", flags=ACK)
        if stream not in self.open_streams:
            return
        if kind == DATA:
            self.bodies[stream] += payload
            self.used_window_bytes += len(payload)
            if self.used_window_bytes >= WINDOW_BYTES:
                raise UnexplainedError("the answer is too large")
        if kind == RST_STREAM or (kind in {DATA, HEADERS} and flags & END_STREAM):
            self.open_streams.remove(stream)
            if not self.open_streams:
                self._end_calls()

    def _end_calls(self) -> None:
        if self.calls_ended and not self.calls_ended.done():
            self.calls_ended.set_result(None)


def encode_frame(kind: int, payload: bytes = b"", *, flags: int = 0, stream: int = 0) -> bytes:
    return FRAME_HEADER.pack(len(payload).to_bytes(3), kind, flags, stream) + payload


def encode_headers(headers: Mapping[str, str]) -> bytes:
    """Encode each header as a literal without indexing (RFC 7541, 6.2.2), which needs no table."""
    return b"".join(b"\0" + encode_string(name) + encode_string(value) for name, value in headers.items())


@cache
def encode_path(path: str) -> bytes:
    return encode_headers({":path": path})


def encode_string(text: str) -> bytes:
    data = text.encode()
    if len(data) < LENGTH_MASK:
        return bytes([len(data)]) + data
    length, rest = [LENGTH_MASK], len(data) - LENGTH_MASK
    while rest > LENGTH_MASK:
        length.append(rest & LENGTH_MASK | LENGTH_CONTINUES)
        rest >>= 7
    return bytes([*length, rest]) + data


def parse_message(body: bytes) -> bytes:
    message = body[MESSAGE_HEADER.size :]
    if not body.startswith(MESSAGE_HEADER.pack(0, len(message))):
        raise UnexplainedError("the call has ended without a message")
    return message
