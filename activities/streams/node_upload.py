"""Send data to a node, such as a snapshot or a restore tool from the store."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import chain

from activities.attempt import show_transfer
from activities.streams.checksums import verify_sha256
from activities.streams.compression import compress_gzip, compress_zstd, decompress_zstd
from activities.streams.pipeline import skip_bytes
from quorate.converge import ActRun, Heartbeat, require_success
from quorate.errors import CommandFailed, Unreachable
from quorate.node.data.incoming_file import GZIP, UNPACK_GZIP, UNPACK_ZSTD, UNPACKED, ZSTD, IncomingFile
from quorate.node.facts.probe import NodeState
from quorate.node.programs.restore_tool import UploadedTool
from quorate.ports import ObjectStore, RemoteNode
from quorate.remote.command import Command


@dataclass(frozen=True, slots=True)
class FileSource:
    """The content of a file. `read_chunks` is called once, if at all."""

    name: str
    read_chunks: Callable[[], Iterator[bytes]]
    check: Command | None = None  # tests on the node a file that has arrived in several transfers
    is_zstd: bool = False  # the chunks are compressed
    zstd_bytes: int = 0  # about their size; 0 if unknown


def send_to_node(host: RemoteNode, command: Command, chunks: Iterable[bytes], key: str, tick: Heartbeat) -> None:
    sent = host.send(command, chunks, tick)
    if sent.exit:
        raise CommandFailed(f"receiving {key} exited {sent.exit}: {sent.tail}")


def send_file(host: RemoteNode, seen: NodeState, file: IncomingFile, source: FileSource, tick: Heartbeat) -> None:
    """Send what the node lacks of a file. `seen` has the answer to `file.look()`."""
    kept_bytes = file.count_received_bytes(seen)
    if not kept_bytes or kept_bytes < file.size_bytes:
        chunks = source.read_chunks()
        if source.is_zstd and ZSTD in seen.paths and not kept_bytes:
            unpack: tuple[str, ...] = UNPACK_ZSTD
            chunks = show_transfer("sent", chunks, source.zstd_bytes)
        else:
            rest = skip_bytes(kept_bytes, decompress_zstd(chunks, source.name) if source.is_zstd else chunks)
            unpack, chunks = pack_for_node(show_transfer("written", rest, file.size_bytes, kept_bytes), host, seen)
        if kept_bytes:  # the node would wait while the beginning is skipped
            chunks = chain((next(chunks, b""),), chunks)
        send_to_node(host, file.receive(unpack, kept_bytes), chunks, source.name, tick)
    if kept_bytes and source.check and host.do((source.check,), tick).ran[0].exit:
        require_success(host.do((Command(("rm", "-f", file.path)),), tick))
        raise Unreachable(f"the node had a wrong beginning of {source.name}, which was removed")


def pack_for_node(
    chunks: Iterator[bytes], host: RemoteNode, seen: NodeState
) -> tuple[tuple[str, ...], Iterator[bytes]]:
    """Return the command with which the node unpacks the chunks, and what is sent."""
    if ZSTD in seen.paths:
        return UNPACK_ZSTD, compress_zstd(chunks)
    if GZIP in seen.paths and host.link.is_slower_than_gzip:
        return UNPACK_GZIP, compress_gzip(chunks)
    return UNPACKED, chunks


def send_restore_tool(
    host: RemoteNode, pushed: UploadedTool, store: ObjectStore, tick: Heartbeat
) -> tuple[ActRun, ...]:
    """Send the tool unless it is there. It is verified while it is read from the store, and again on the node."""
    key = pushed.tool.key

    def read_program() -> Iterator[bytes]:
        yield from decompress_zstd(verify_sha256(store.get(key), pushed.tool.stored_sha256, key), key)

    return send_program(host, pushed, read_program(), tick)


def send_program(
    host: RemoteNode, upload: UploadedTool, chunks: Iterable[bytes], tick: Heartbeat
) -> tuple[ActRun, ...]:
    """Send a program unless it is there. Its checksum is verified on the node."""
    if upload.path in (seen := host.look()).paths:
        return ()
    file = upload.incoming
    source = FileSource(upload.tool.program, lambda: iter(chunks), file.check_sha256(upload.tool.sha256))
    send_file(host, seen, file, source, tick)
    return require_success(host.do(upload.place(), tick)).ran
