"""Send data to a node, such as a restore tool from the store."""

from collections.abc import Iterable

from activities.streams.checksums import verify_sha256
from activities.streams.compression import decompress_zstd
from quorate.converge import ActRun, Heartbeat, require_success
from quorate.errors import CommandFailed
from quorate.node.programs.restore_tool import UploadedTool
from quorate.ports import ObjectStore, RemoteNode
from quorate.remote.command import Command, Ticket


def send_to_node(host: RemoteNode, command: Command, chunks: Iterable[bytes], key: str, tick: Heartbeat) -> None:
    sent = host.send(command, chunks, tick)
    if sent.exit:
        raise CommandFailed(f"receiving {key} exited {sent.exit}: {sent.tail}")


def send_restore_tool(
    host: RemoteNode, pushed: UploadedTool, store: ObjectStore, ticket: Ticket, tick: Heartbeat
) -> tuple[ActRun, ...]:
    """Send the tool unless it is there. It is verified while it is read from the store, and again on the node."""
    if pushed.path in host.look().paths:
        return ()
    key, arriving = pushed.tool.key, pushed.arriving(ticket.turn, ticket.attempt)
    stored = verify_sha256(store.get(key), pushed.tool.stored_sha256, key)
    send_to_node(host, pushed.receive(arriving), decompress_zstd(stored, key), key, tick)
    return require_success(host.do(pushed.place(arriving), tick)).ran


def send_release_program(
    host: RemoteNode, upload: UploadedTool, chunks: Iterable[bytes], ticket: Ticket, tick: Heartbeat
) -> None:
    """Send a program of this machine unless it is there. Its checksum is verified on the node."""
    if upload.path not in host.look().paths:
        arriving = upload.arriving(*ticket.order)
        send_to_node(host, upload.receive(arriving), chunks, upload.tool.program, tick)
        require_success(host.do(upload.place(arriving), tick))
