"""Examine a cluster whose members are silent: their logs, their connections, and the snapshots on their nodes."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache

from activities.attempt import AttemptThreads
from activities.cluster.queries import ask_all, try_asking
from activities.engine.audited import AuditedHosts
from activities.streams.codecs import decompress_any
from quorate.backup.snapshot_file import FoundSnapshot, build_snapshot_search, parse_found_snapshots
from quorate.cluster.history import find_impostor_evidence
from quorate.cluster.outage_causes import (
    find_refusing_listeners,
    find_silent_targets,
    list_dial_targets,
    needs_connection_tests,
)
from quorate.cluster.state import NOT_ASKED, ClusterState, OutageDetails
from quorate.common.errors import NoAnswer, Refusal, Unreachable
from quorate.etcd.database.last_revision import (
    LastRevision,
    ReadAt,
    build_file_part_command,
    build_prefetch_command,
    find_file_part,
    find_last_revision,
    is_database_empty,
    parse_file_parts,
)
from quorate.etcd.database.wal import (
    LogPosition,
    build_last_segment_command,
    build_log_ends_command,
    build_log_listing,
    lists_log_file,
    read_log_ends,
    read_log_position,
)
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import Probe
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.ports import RemoteNodes
from quorate.remote.command import Node, build_node
from quorate.restore.runbook import get_wal_directory


@dataclass(frozen=True, slots=True)
class MemberDisk:
    position: LogPosition | NoAnswer
    is_blank: bool = False  # it has only what a failed start of etcd has created
    bare_revision: int = 0  # of its database, if its log cannot be read


@dataclass(frozen=True, slots=True)
class OutageSurveyor:
    hosts: RemoteNodes
    name: str
    cluster: Cluster
    timeout_s: float | None
    is_distant: bool = False  # a whole log has up to 64 MB, so its transfer then ends only if it stalls

    def survey(self, seen: ClusterState) -> OutageDetails:
        """Ask what the first answers leave open. A healthy cluster is not asked, so it gets no load from surveys."""
        is_any_silent = any(isinstance(each, NoAnswer) for each in seen.etcd.values())
        needs_restore = not seen.has_quorum or find_impostor_evidence(seen)
        with AttemptThreads(3) as pool:
            reading = pool.submit(self._read_disks, seen) if is_any_silent or not seen.has_quorum else None
            dials = pool.submit(self._test_connections, seen) if needs_connection_tests(seen) else None
            files = pool.submit(self._find_snapshots, seen) if needs_restore else None
        disks = reading.result() if reading else {}
        positions = {name: each.position if isinstance(each, MemberDisk) else each for name, each in disks.items()}
        read = {name: each for name, each in disks.items() if isinstance(each, MemberDisk)}
        blank = (name for name, each in read.items() if each.is_blank)
        return OutageDetails(
            disks=positions if reading else NOT_ASKED,
            dials=dials.result() if dials else NOT_ASKED,
            snapshot_files=files.result() if files else NOT_ASKED,
            blank_members=tuple(sorted(blank)),
            bare_revisions={name: each.bare_revision for name, each in read.items() if each.bare_revision},
        )

    def _build_node(self, member: str) -> Node:
        return build_node(self.name, self.cluster, self.cluster.member(member, self.name))

    def _read_disks(self, seen: ClusterState) -> dict[str, MemberDisk | NoAnswer]:
        """Read the logs of silent members, or of all without a quorum.

        They show which member has the most data, and its cluster id.
        """
        logs = {
            name: log
            for name, node in seen.reachable.items()
            if (name not in seen.answering or not seen.has_quorum) and (log := get_wal_directory(self.cluster, node))
        }
        return ask_all(
            logs, lambda name: self._read_disk(seen, name, logs[name]), None if self.is_distant else self.timeout_s
        )

    def _read_disk(self, seen: ClusterState, name: str, log: str) -> MemberDisk:
        node, data_dir = self._build_node(name), self.cluster.etcd.data_dir
        database = build_database_reader(self.hosts, node, f"{data_dir}/member/snap/db")
        position = try_asking(lambda: read_data_position(self.hosts, node, log=log, database=database))
        may_be_blank = (
            not seen.has_quorum and name not in seen.answering and seen.reachable[name].has_database(data_dir)
        )
        if not (may_be_blank and try_asking(is_database_empty, database) is True):
            is_bare = position.kind != Unreachable.kind if isinstance(position, NoAnswer) else not position.cluster_id
            last = try_asking(find_last_revision, database) if is_bare else None
            return MemberDisk(position, bare_revision=last.revision if isinstance(last, LastRevision) else 0)
        if isinstance(position, LogPosition) and not position.may_have_writes:
            return MemberDisk(position, is_blank=True)
        listing = try_asking(lambda: b"".join(self.hosts.read(node, build_log_listing(log))))
        return MemberDisk(position, is_blank=isinstance(listing, bytes) and not lists_log_file(listing))

    def _find_snapshots(self, seen: ClusterState) -> dict[str, tuple[FoundSnapshot, ...] | NoAnswer]:
        def search_node(name: str) -> tuple[FoundSnapshot, ...]:
            output = self.hosts.read(self._build_node(name), build_snapshot_search(self.cluster))
            return parse_found_snapshots(name, b"".join(output))

        return ask_all(seen.reachable, search_node, self.timeout_s)

    def _test_connections(self, seen: ClusterState) -> dict[str, dict[str, str] | NoAnswer]:
        members = {each.name: each for each in self.cluster.members if each.name in seen.reachable}

        def dial_all(targets: Mapping[str, tuple[str, ...]]) -> dict[str, dict[str, str] | NoAnswer]:
            def dial(name: str) -> dict[str, str]:
                return self.hosts.survey(self._build_node(name), Probe(dials=targets[name])).dials

            return ask_all(targets, dial, self.timeout_s)

        def list_closed_targets(name: str) -> set[str]:
            now = self.hosts.survey(self._build_node(name), get_etcd_process(self.cluster).look())
            return {target for target, port in doubtful[name].items() if port not in now.listening}

        dials = dial_all({name: list_dial_targets(self.cluster, each) for name, each in members.items()})
        # A busy node may pause in the middle of a test. A firewall is silent the second time too.
        for name, again in dial_all(find_silent_targets(members.values(), dials)).items():
            if isinstance(again, dict) and isinstance(first := dials[name], dict):
                dials[name] = {**first, **again}
        # An etcd that has ended since the first look refuses too, and no firewall is the cause.
        doubtful = find_refusing_listeners(seen, members.values(), dials)
        answers = ask_all(doubtful, list_closed_targets, self.timeout_s).values()
        closed = {target for each in answers if isinstance(each, set) for target in each}
        return {
            name: found
            if isinstance(found, NoAnswer)
            else {key: how for key, how in found.items() if key not in closed}
            for name, found in dials.items()
        }


def build_database_reader(hosts: RemoteNodes, node: Node, path: str) -> ReadAt:
    """Read parts of a database on a node. The first read also fetches the pages that usually follow."""

    @cache
    def fetch_parts() -> dict[int, bytes]:
        return parse_file_parts(b"".join(hosts.read(node, build_prefetch_command(path))))

    @cache
    def read_part(offset: int, size_bytes: int) -> bytes:
        if (part := find_file_part(fetch_parts(), offset, size_bytes)) is not None:
            return part
        return b"".join(hosts.read(node, replace(build_file_part_command(path, offset, size_bytes), is_secret=True)))

    return read_part


def read_log_end(hosts: RemoteNodes | AuditedHosts, node: Node, log: str) -> LogPosition:
    """Read the position from the two ends of the last segment. If they do not tell it, read the whole segment."""
    return read_log_ends(b"".join(hosts.read(node, build_log_ends_command(log)))) or read_log_position(
        decompress_any(hosts.read(node, build_last_segment_command(log)), f"the log of {node.name}")
    )


def read_data_position(hosts: RemoteNodes, node: Node, *, log: str, database: ReadAt) -> LogPosition:
    """Read the end of a log, with the highest possible revision: the database's plus one for each later entry."""
    with AttemptThreads(1) as pool:
        search = pool.submit(try_asking, find_last_revision, database)
        try:
            position = read_log_end(hosts, node, log)
        except Refusal as error:  # a log that may not be read is unknown, and not lost
            raise Unreachable(str(error), next=error.advice) from error
    if isinstance(last := search.result(), NoAnswer):
        return position  # the member's own etcd will report the defect
    unapplied_count = max(0, position.index - last.index)
    return replace(position, revision=last.revision + unapplied_count, applied_revision=last.revision)
