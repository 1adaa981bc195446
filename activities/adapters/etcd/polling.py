"""Poll the status of members on an event loop, over connections that are kept. A silent member takes no thread."""

import asyncio
import math
import os
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Protocol

from google.protobuf.message import DecodeError

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.etcd.client import LOOK_S, build_members, build_status
from activities.adapters.etcd.connection import find_member_link
from activities.adapters.etcd.status_probe import ProbeAddress, StatusProbe, TlsContexts
from activities.adapters.etcd.unary_connection import UnexplainedError
from activities.cluster.queries import try_asking
from activities.links import MeasuredLinks
from quorate.common.errors import LoginRefused, NoAnswer, Unreachable
from quorate.etcd.members import EtcdStatus, EtcdTarget, ListedMember, identify_member
from quorate.ports import EtcdClients

EXPLANATIONS_AT_ONCE = 4
EXPLAIN_EVERY_S = 60.0  # for a member that keeps failing in the same way


class MemberProbe(Protocol):
    """A StatusProbe, in this process or in another."""

    async def read_answers(self) -> list[bytes]: ...

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class PollingClients:
    """The clients that the polls of all members share. `etcds` passes tunnels, and explains failures."""

    contexts: TlsContexts
    etcds: EtcdClients
    timeout_s: float = LOOK_S
    links: MeasuredLinks = field(default_factory=MeasuredLinks)
    explanation_slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(EXPLANATIONS_AT_ONCE))

    def open_member(
        self, target: EtcdTarget, open_probe: Callable[[ProbeAddress], MemberProbe] | None = None
    ) -> PolledMember:
        """Prepare the polls of a member. Without `open_probe`, its probe runs on the caller's event loop."""
        address = ProbeAddress(
            target.url, target.ca, target.cert, target.key, target.user, target.password, self.timeout_s
        )
        return PolledMember(self, target, open_probe(address) if open_probe else StatusProbe(self.contexts, address))

    def read_status(self, target: EtcdTarget) -> EtcdStatus:
        """Ask with the gRPC library, without a login if possible: every login is a proposal to the whole cluster."""
        try:
            with self.etcds.at(replace(target, user="", password="")) as etcd:
                return etcd.look()
        except LoginRefused:
            if not target.user:
                raise
        with self.etcds.at(target) as etcd:
            return etcd.look()


@dataclass(eq=False, slots=True)
class PolledMember:
    """One member. Its probe asks first, and the gRPC library explains what the probe cannot."""

    clients: PollingClients
    target: EtcdTarget
    probe: MemberProbe
    encoded_members: bytes = b""  # the list seldom changes, so it is decoded only then
    members: tuple[ListedMember, ...] = ()
    explanation: tuple[str, NoAnswer] | None = None  # the last unexplained failure, and its reason
    explained_at: float = -math.inf  # by `time.monotonic()`

    async def poll_status(self) -> EtcdStatus | NoAnswer:
        if self.target.through:
            return await self._ask_in_thread()
        try:
            status, members = await self.probe.read_answers()
            if members != self.encoded_members:
                self.members = build_members(rpc.MemberListResponse.FromString(members), self.target)
            self.encoded_members, self.explanation = members, None
            return try_asking(
                identify_member, build_status(rpc.StatusResponse.FromString(status), self.members), self.target
            )
        except (UnexplainedError, DecodeError) as error:
            return await self._explain_failure(str(error))
        except OSError as error:
            if isinstance(error, TimeoutError) and find_member_link(self.clients.links, self.target).is_distant:
                return await self._explain_failure(str(error))  # that client allows for the round trip
            return self._build_silence(describe_socket_error(error), late=isinstance(error, TimeoutError))

    def _build_silence(self, reason: str, *, late: bool = False) -> NoAnswer:
        request = f"Status of {self.target.name} ({self.target.url})"
        return NoAnswer(f"{request}: {reason}", Unreachable.kind, late=late, problem=reason)

    def close(self) -> None:
        self.probe.close()

    async def _explain_failure(self, failure: str) -> EtcdStatus | NoAnswer:
        """Ask again with the client that operations use. Its answer counts, unless too many wait for one."""
        is_recent = time.monotonic() - self.explained_at < EXPLAIN_EVERY_S
        if self.explanation and self.explanation[0] == failure and is_recent:
            return self.explanation[1]
        try:
            async with asyncio.timeout(self.clients.timeout_s):
                await self.clients.explanation_slots.acquire()
        except TimeoutError:
            return self.explanation[1] if self.explanation else self._build_silence(failure)
        try:
            answer = await self._ask_in_thread()
        finally:
            self.clients.explanation_slots.release()
        self.explanation = (failure, answer) if isinstance(answer, NoAnswer) else None
        self.explained_at = time.monotonic()
        return answer

    async def _ask_in_thread(self) -> EtcdStatus | NoAnswer:
        return await asyncio.to_thread(lambda: try_asking(self.clients.read_status, self.target))


def describe_socket_error(error: OSError) -> str:
    """Return the system's words. The resolver's errors have negative numbers, and a text of their own."""
    return os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)
