"""A sandbox on the node of a follower: choose the member, set the limits, and end it if it harms the cluster."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from activities.backup.member_stream import read_disk
from activities.cluster.queries import ask_all
from activities.engine.services import Services
from quorate.common.advice import advise
from quorate.common.errors import QuorateError, Refusal
from quorate.common.quantities import MIB
from quorate.drill.prove import ProveRequest
from quorate.drill.sandbox.cleanup_watch import ALIVE_SIGN_S, CleanupWatch
from quorate.drill.sandbox.etcd_server import MemberLimits, build_stop_command, compute_memory_bytes
from quorate.drill.sandbox.member_choice import (
    MemberPlacement,
    MemberReadings,
    MemberSandbox,
    MemberSurvey,
    NodeRoom,
    build_member_refusal,
    build_room_query,
    choose_sandbox_member,
    list_member_gates,
    parse_node_room,
)
from quorate.etcd.latencies import NO_FSYNCS, WINDOW_S, DiskStats, compute_mean_fsync_s, has_enough_fsyncs
from quorate.etcd.members import EtcdStatus, MemberStatuses
from quorate.remote.command import Ticket


@dataclass(frozen=True)
class SandboxMembers:
    """Examines the members for one operation, and changes nothing."""

    services: Services
    request: ProveRequest
    ticket: Ticket

    @property
    def settings(self) -> MemberSandbox:
        assert self.request.on_member, "only a request with `on_member` has members"
        return self.request.on_member

    def choose_placement(self, snapshot_bytes: int) -> MemberPlacement:
        """Choose the member and the limits. Refusal if no member passes the gates."""
        limits = self.build_limits(snapshot_bytes)
        survey = self.survey_members()
        name = choose_sandbox_member(survey, limits, snapshot_bytes)
        room = survey.rooms[name]
        disk = self.read_disk_stats(name)
        usual_s = compute_mean_fsync_s(NO_FSYNCS, disk) if disk and has_enough_fsyncs(NO_FSYNCS, disk) else None
        assert isinstance(room, NodeRoom), "a node that does not answer is not chosen"
        return MemberPlacement(name, limits, snapshot_bytes, usual_s, room.has_cgroups, room.write_limit)

    def find_own_placement(self) -> MemberPlacement | None:
        """Find the node whose sandbox this operation has claimed. One that does not answer cleans up by itself."""
        for name, room in self.survey_members().rooms.items():
            if isinstance(room, NodeRoom) and room.sandbox_holder == self.request.operation:
                return MemberPlacement(name, self.build_limits(0), 0)
        return None

    def build_limits(self, snapshot_bytes: int) -> MemberLimits:
        settings = self.settings
        default_bytes = compute_memory_bytes(snapshot_bytes, with_api_server=bool(self.request.api_server))
        return MemberLimits(
            settings.memory_mib * MIB or default_bytes, settings.cpu_percent, settings.write_mib_s * MIB
        )

    def check_gates(self, placement: MemberPlacement) -> None:
        """Check the chosen member again: the operation may have waited for the sandbox."""
        survey = self.survey_members()
        if gates := tuple(list_member_gates(placement.member, survey, placement.limits, placement.snapshot_bytes)):
            raise build_member_refusal(gates)

    def survey_members(self) -> MemberSurvey:
        request, settings = self.request, self.settings
        query = build_room_query(
            request.data_dir, member_claim=settings.claim_file, sandbox_claim=request.trial.claim.file
        )

        def read_room(name: str) -> NodeRoom:
            output = b"".join(self.services.hosts.read(settings.get_member(name).node, query))
            return parse_node_room(output.decode(errors="replace"))

        statuses = self.read_statuses()
        return MemberSurvey(request.operation, statuses, ask_all(statuses, read_room))

    def read_statuses(self) -> MemberStatuses:
        def read_status(name: str) -> EtcdStatus:
            with self.services.etcds.at(self.settings.get_member(name).target, self.ticket) as etcd:
                return etcd.look()

        return ask_all((each.node.name for each in self.settings.members), read_status)

    def read_disk_stats(self, name: str) -> DiskStats | None:
        stats = read_disk(self.services.disks, self.settings.get_member(name).target)
        return stats if isinstance(stats, DiskStats) else None


@dataclass
class MemberGuard:
    """Watches the member while the sandbox runs on its node. It does nothing for a sandbox machine.

    It also sends the signs of life. So if this process dies, and nobody watches, the node removes the sandbox.
    """

    members: SandboxMembers
    reason: str = ""  # why the sandbox was ended

    @contextmanager
    def guard_member(self) -> Iterator[None]:
        """Watch during the block. If the sandbox was ended, that replaces any error that it has caused."""
        placement, is_over = self.members.request.placement, threading.Event()
        if placement:
            watcher = threading.Thread(
                target=self._watch, args=(placement, is_over), name="member guard", daemon=True
            )
            watcher.start()
            threading.Thread(target=self._send_signs, args=(watcher,), name="signs of life", daemon=True).start()
        try:
            yield
        except QuorateError:
            self.raise_if_ended()
            raise
        finally:
            is_over.set()

    def raise_if_ended(self) -> None:
        if self.reason:
            request = self.members.request
            raise Refusal(
                f"the sandbox on {request.node.name} was ended to protect the cluster: {self.reason}. "
                "If a slow disk ends it each time, lower `sandbox.write_mib_s`, or set `sandbox.data_dir` to a "
                "directory on another disk",
                next=advise("inspect", request.cluster, comment="if it shows no fault, run your command again"),
            )

    def _send_signs(self, watcher: threading.Thread) -> None:
        """Send signs of life while the member is watched. A sign may wait for the disk; the watch must not."""
        services, request = self.members.services, self.members.request
        while watcher.is_alive() and not self.reason:
            pause_s = WINDOW_S
            with suppress(QuorateError):
                list(services.hosts.read(request.node, CleanupWatch(request.trial).sign()))
                pause_s = ALIVE_SIGN_S
            watcher.join(pause_s)

    def _watch(self, placement: MemberPlacement, is_over: threading.Event) -> None:
        services, request = self.members.services, self.members.request
        watch = MemberReadings(placement)
        while not is_over.is_set():
            self.reason = self.reason or watch.judge_reading(
                self.members.read_disk_stats(placement.member), self.members.read_statuses()
            )
            # The stop takes no lock, because a restore may hold it. It is repeated for a process that starts later.
            if self.reason and not is_over.is_set():
                with suppress(QuorateError):
                    services.hosts.read_output(
                        request.node, build_stop_command(request.trial.claim), self.members.ticket
                    )
            is_over.wait(ALIVE_SIGN_S if self.reason else WINDOW_S)
