"""Measure the rate at which nodes receive data over SSH (paramiko), all at the same time as in a restore."""

import os
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial

import paramiko

from activities.adapters.ssh.connections import SshConnections, map_ssh_errors
from activities.adapters.ssh.sessions import start_command
from quorate.common.errors import CommandFailed
from quorate.remote.command import Node

# The node reads a size, then so many bytes, and answers with a byte that no login script prints.
RECEIVER, RECEIPT = "sh -c 'while read n; do head -c $n >/dev/null || exit; printf \"\\036\"; done'", b"\x1e"
BLOCK_BYTES, DOUBLINGS = 16 << 10, 9  # the last round has 4 MiB for each node
ROUND_S_MIN = 0.25
STALL_S = 30.0


def measure_rate(connections: SshConnections, nodes: Sequence[Node]) -> float:
    """Send twice as much in each round, as TCP's window grows, until a round takes three round trips."""
    with ThreadPoolExecutor(len(nodes), "rate") as pool, ExitStack() as stack:
        channels = list(pool.map(partial(start_receiver, connections, stack), nodes))
        round_trip_s = connections.links.find_farthest(each.host for each in nodes).round_trip_s
        bytes_s = 0.0
        for blocks in (1 << each for each in range(DOUBLINGS)):
            began = time.monotonic()
            list(pool.map(partial(send_blocks, blocks), nodes, channels))
            sending_s = time.monotonic() - began - round_trip_s
            bytes_s = max(bytes_s, len(nodes) * blocks * BLOCK_BYTES / max(sending_s, round_trip_s))
            if sending_s >= max(2 * round_trip_s, ROUND_S_MIN):
                break
    return bytes_s


def start_receiver(connections: SshConnections, stack: ExitStack, node: Node) -> paramiko.Channel:
    with map_ssh_errors(node):
        channel = connections.open_session(node, "bulk")
        stack.enter_context(map_ssh_errors(node))
        stack.enter_context(closing(channel)).settimeout(STALL_S)
        start_command(channel, RECEIVER)
    send_blocks(1, node, channel)
    return channel


def send_blocks(blocks: int, node: Node, channel: paramiko.Channel) -> None:
    block = os.urandom(BLOCK_BYTES)
    with map_ssh_errors(node):
        channel.sendall(b"%d\n" % (blocks * BLOCK_BYTES))
        for _ in range(blocks):
            channel.sendall(block)
        while RECEIPT not in (output := channel.recv(BLOCK_BYTES)):
            if not output:
                raise CommandFailed(f"{node.name} has not read the test data")
