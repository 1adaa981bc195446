"""Run the status probes of a large fleet in a child process.

A Python thread gives up the interpreter at each system call, and then waits for every thread that computes. The
probes make thousands of such calls a second, so they would fall behind whenever the daemon is busy.

This module is also the child's program, and imports little. The child ends when the daemon ends.
"""

import asyncio
import gc
import itertools
import os
import pickle
import resource
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from activities.adapters.etcd.status_probe import ProbeAddress, StatusProbe, TlsContexts
from activities.adapters.etcd.unary_connection import UnexplainedError
from activities.adapters.local.local_secrets import LocalSecrets
from worker.daemon.process.task_threads import ThreadPerTask

BATCH_S = 0.02
RESTART_S = 1.0
SILENT_S = 30.0  # a child that sends nothing for so long is replaced
LENGTH_BYTES = 4
GC_OBJECTS = 20_000  # more than the polls of a group allocate, so that only real garbage starts a collection


class ChildEndedError(UnexplainedError):
    """The child has ended before it answered."""


@dataclass(slots=True)
class MessageStream:
    """One end of the socket. A message is the number of a probe and a value; they are sent in batches."""

    writer: asyncio.StreamWriter | None = None
    unsent: list[tuple[int, Any]] = field(default_factory=list)

    def send_message(self, number: int, value: object) -> None:
        if not self.unsent:
            asyncio.get_running_loop().call_later(BATCH_S, self._send_batch)
        self.unsent.append((number, value))

    def _send_batch(self) -> None:
        if self.writer and not self.writer.is_closing():
            data, self.unsent = pickle.dumps(self.unsent), []
            self.writer.write(len(data).to_bytes(LENGTH_BYTES) + data)

    async def read_messages(
        self, connection: socket.socket, silent_s: float | None = None
    ) -> AsyncIterator[tuple[int, Any]]:
        """Yield messages until the other process is gone, or has been silent for so long."""
        reader, self.writer = await asyncio.open_connection(sock=connection)
        self._send_batch()
        try:
            with suppress(EOFError, OSError):
                while True:
                    async with asyncio.timeout(silent_s):
                        data = await reader.readexactly(int.from_bytes(await reader.readexactly(LENGTH_BYTES)))
                    for message in pickle.loads(data):  # noqa: S301 - only these two processes have the socket
                        yield message
        finally:
            self.writer.close()


class ProbeProcess:
    """The daemon's side. The first question starts the child, and so does the first after its end."""

    def __init__(self, silent_s: float = SILENT_S) -> None:
        self.silent_s = silent_s
        self.stream, self.numbers = MessageStream(), itertools.count()
        self.answers: dict[int, asyncio.Future[list[bytes] | Exception]] = {}  # by probe
        self.task: asyncio.Task[None] | None = None
        self.pid = 0

    def open_probe(self, address: ProbeAddress) -> RemoteProbe:
        return RemoteProbe(self, next(self.numbers), address)

    async def ask_probe(self, number: int, address: ProbeAddress) -> list[bytes] | Exception:
        self.task = self.task or asyncio.create_task(self._run_child())
        self.answers[number] = asyncio.get_running_loop().create_future()
        self.stream.send_message(number, address)
        return await self.answers[number]

    async def _run_child(self) -> None:
        with suppress(OSError):  # without a child, the gRPC library asks the members
            await self._receive_answers()
        await asyncio.sleep(RESTART_S)
        self.stream, self.task = MessageStream(), None
        for number in tuple(self.answers):
            self._deliver_answer(number, ChildEndedError("the process of the probes has ended"))

    async def _receive_answers(self) -> None:
        own_end, child_end = socket.socketpair()
        with child_end:
            child = start_child(child_end)
        self.pid = child.pid
        try:
            async for number, answer in self.stream.read_messages(own_end, self.silent_s):
                self._deliver_answer(number, answer)
        finally:
            child.kill()
            with suppress(subprocess.TimeoutExpired):  # it may hang in a file system
                child.wait(RESTART_S)

    def _deliver_answer(self, number: int, answer: list[bytes] | Exception) -> None:
        if (future := self.answers.pop(number, None)) and not future.done():
            future.set_result(answer)


@dataclass(frozen=True, slots=True)
class RemoteProbe:
    """A StatusProbe in the child process."""

    process: ProbeProcess
    number: int
    address: ProbeAddress

    async def read_answers(self) -> list[bytes]:
        answer = await self.process.ask_probe(self.number, self.address)
        if isinstance(answer, ChildEndedError):
            answer = await self.process.ask_probe(self.number, self.address)
        if isinstance(answer, Exception):
            raise answer
        return answer

    def close(self) -> None:
        self.process.stream.send_message(self.number, None)


def start_child(connection: socket.socket) -> subprocess.Popen[bytes]:
    """Start the child with the daemon's modules. In a process group of its own, Ctrl-C does not reach it."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.Popen(
        [sys.executable, "-P", "-m", __name__], stdin=connection.fileno(), env=environment, process_group=0
    )


async def serve_probes(connection: socket.socket) -> None:
    """Answer each address with what its probe returns or raises. None closes the probe."""
    asyncio.get_running_loop().set_default_executor(ThreadPerTask("resolver"))
    stream, contexts = MessageStream(), TlsContexts(LocalSecrets(os.environ))
    probes: dict[int, StatusProbe] = {}

    async def answer_question(number: int, probe: StatusProbe) -> None:
        try:
            stream.send_message(number, await probe.read_answers())
        except (OSError, UnexplainedError) as error:
            stream.send_message(number, error)
        if number not in probes:
            probe.close()

    async with asyncio.TaskGroup() as tasks:
        async for number, address in stream.read_messages(connection):
            if address:
                tasks.create_task(answer_question(number, probes.setdefault(number, StatusProbe(contexts, address))))
            elif probe := probes.pop(number, None):
                probe.close()


if __name__ == "__main__":
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    gc.set_threshold(GC_OBJECTS)
    asyncio.run(serve_probes(socket.socket(fileno=sys.stdin.fileno())))
