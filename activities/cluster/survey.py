"""Survey a whole cluster: query every node and member at the same time, and change nothing."""

import math
import socket
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from threading import Lock, Timer
from typing import Any, Self
from urllib.parse import urlsplit

from activities.cluster.cached_backup_index import CachedBackupIndex
from activities.cluster.queries import PARALLEL, ask_all, collect_answers, try_asking
from activities.cluster.unread_certificates import add_unread_certificates
from activities.continuous.change_log import ChangeLog
from activities.continuous.moment_search import find_latest_moment, find_suspect_moment
from activities.continuous.moment_snapshot import open_log_for_reading
from activities.streams.compression import decompress_any
from quorate.backup.catalogue import BackupIndex
from quorate.backup.manifest_signature import find_signature_problem
from quorate.backup.restore_tools import choose_stored_tool
from quorate.backup.signers import TrustedSigners
from quorate.cluster.connectivity import list_dial_targets, needs_connection_tests
from quorate.cluster.history import find_impostor_evidence
from quorate.cluster.late_answers import LONGER_LOOK_S, list_undecided
from quorate.cluster.left_out_members import LeftOutMember, drop_returned_members
from quorate.cluster.state import ClusterState, Lineage
from quorate.continuous.changes import Moment
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.moment_survey import MomentSurvey
from quorate.database.last_revision import build_file_part_command, find_last_revision
from quorate.database.wal import LogPosition, build_last_segment_command, read_log_position
from quorate.engine.operation_records import load_lineages
from quorate.errors import NoAnswer, QuorateError, Unreachable
from quorate.etcd.members import EtcdStatus, EtcdTarget, build_etcd_target, compute_quorum
from quorate.etcd.membership import get_member_list
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.facts.certificates import Certificate, normalize_address
from quorate.node.facts.etcd_config import build_config_probe
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.programs.restore_tool import find_restore_tool
from quorate.ports import (
    Certificates,
    Cipher,
    EtcdClients,
    ObjectStore,
    ObjectStores,
    ReleaseFiles,
    RemoteNodes,
    SignatureVerifier,
)
from quorate.remote.command import Node, build_node
from quorate.restore.node_plans import list_url_ports
from quorate.runbooks.prove import get_last_proof_time
from quorate.runbooks.restore import build_survey_probe, get_wal_directory
from quorate.text.control_characters import show_on_one_line

ELECTION_S = 5.0  # an election timeout of one to two seconds, and a second vote after a split one
POLL_S = 0.2
LATE_S = 10.0  # after that a waiting user is told which part is slow
STORE_NAME = "the store"


def no_revision_clock(_cluster: str) -> dict[str, int]:
    """Return no samples: there is no revision clock."""
    return {}


def ignore_message(_text: str) -> None:
    """Drop the message: no user waits."""


def no_left_out_members(_cluster: str) -> Mapping[str, LeftOutMember]:
    """Return none: there are no records of operations."""
    return {}


def assume_no_login(_node: Node) -> bool:
    """Report no login: the connections are not known."""
    return False


MANIFESTS_READ = 200  # backups; of thousands a survey needs only the newest that count


@dataclass(frozen=True, slots=True)
class StoreContents:
    """The backups of a cluster in a store. `compared` is the time of the comparison; 0 means just now."""

    shelf: BackupIndex = field(default_factory=lambda: BackupIndex((), {}))
    links: tuple[Lineage, ...] = ()
    doubted: Mapping[str, str] = field(default_factory=dict)
    compared: float = 0.0
    older: int = 0  # number of older backups that were left out


@dataclass(frozen=True, slots=True)
class SurveyTimeouts:
    """The longest waits of an interactive survey; None means no limit."""

    read_s: float | None = None  # a read, if no member knows a leader
    node_s: float | None = None  # the complete answer of a node or member, not the time to connect
    store_s: float | None = None  # the store, if the cache already has its older contents
    closer_s: float | None = None  # the second survey for details
    settle_s: float = 30.0  # wait for members and kubelets that are starting, before a restore is planned
    timeout_s: float = 0.0  # of a longer look; its connections wait as long for each answer
    log_s: float = 10.0  # the newest moment of the change log; a long log takes minutes to list

    def extend(self, timeout_s: float) -> "SurveyTimeouts":
        """Return the limits of a longer look. A read without a leader keeps its limit, since it waits in vain."""
        node_s, store_s, closer_s = (
            each and max(each, timeout_s) for each in (self.node_s, self.store_s, self.closer_s)
        )
        return replace(self, node_s=node_s, store_s=store_s, closer_s=closer_s, timeout_s=timeout_s)


@dataclass(frozen=True, slots=True)
class PatientClients:
    """Connections that wait longer than usual for each answer."""

    hosts: RemoteNodes
    etcds: EtcdClients


@dataclass(frozen=True)
class ClusterSurveyor:
    hosts: RemoteNodes
    etcds: EtcdClients
    stores: ObjectStores
    certificates: Certificates
    cipher: Cipher
    signatures: SignatureVerifier
    catalogued: Callable[[Store, str], CachedBackupIndex]
    clocked: Callable[[str], dict[str, int]] = no_revision_clock  # highest revision of each cluster id
    left_out: Callable[[str], Mapping[str, LeftOutMember]] = (
        no_left_out_members  # members that restores have left out
    )
    within_s: float = 0.0  # highest age of cached store contents; 0 always reads the store
    patience: SurveyTimeouts = SurveyTimeouts()
    report_progress: Callable[[str], None] = ignore_message  # receives messages about slow parts and damaged records
    read_own_key: Callable[[], str] = str  # the public key with which this machine signs; "" if it has none
    patient: PatientClients | None = None  # to take a longer look by itself after a time-out
    is_logged_in: Callable[[Node], bool] = assume_no_login
    read_samples: Callable[[str, float], tuple[RevisionSample, ...]] = lambda _cluster, _since: ()
    read_follower: Callable[[str], FollowerState | None] = lambda _cluster: None
    releases: ReleaseFiles | None = None
    log_listing_locks: dict[str, Lock] = field(default_factory=dict, repr=False, compare=False)  # by cluster

    def survey(self, name: str, cluster: Cluster, store: Store, gone: Collection[str] = ()) -> ClusterState:
        """Query everything in parallel. A part that does not answer hides no other answer.

        No longer look is taken for the nodes in `gone`, which a person has given up.
        """
        asked: dict[str, Future[Any]] = {}
        with report_late_answers(asked, self.report_progress):
            seen = self._survey(name, cluster, store, asked)
        if self.patient is None:
            return seen
        undecided = list_undecided(cluster, self._omit_awaited_nodes(seen, asked))
        if not (late := [each for each in undecided if each not in {*gone, *seen.left_out_by}]):
            return seen
        self.report_progress(
            f"{', '.join(late)} did not answer in time; asking again and waiting up to {LONGER_LOOK_S:g} s"
        )
        return self.extend_timeouts(self.patient, LONGER_LOOK_S).survey(name, cluster, store)

    def extend_timeouts(self, clients: PatientClients, timeout_s: float) -> Self:
        """Return a surveyor that waits this long for each answer, as the clients do."""
        return replace(self, hosts=clients.hosts, etcds=clients.etcds, patience=self.patience.extend(timeout_s))

    def _omit_awaited_nodes(self, seen: ClusterState, asked: Mapping[str, "Future[Any]"]) -> ClusterState:
        """Omit the nodes whose inspection has had the time of a longer look. A second one would slow them further."""
        if (self.patience.node_s or 0.0) < LONGER_LOOK_S:
            return seen
        return replace(seen, nodes={name: each for name, each in seen.nodes.items() if asked[name].done()})

    def _survey(self, name: str, cluster: Cluster, store: Store, asked: dict[str, "Future[Any]"]) -> ClusterState:
        """Run the queries, and add each pending one to `asked`."""
        began, asked_at = time.monotonic(), time.time()
        # Separate threads, because reads block without a leader.
        readers, pool = ThreadPoolExecutor(PARALLEL), ThreadPoolExecutor(PARALLEL)
        reads = {
            m.name: readers.submit(try_asking, self._read, build_etcd_target(cluster, m)) for m in cluster.members
        }
        nodes = {m.name: pool.submit(try_asking, self._node, name, cluster, m) for m in cluster.members}
        etcd = {m.name: pool.submit(try_asking, self._etcd, build_etcd_target(cluster, m)) for m in cluster.members}
        stored = pool.submit(try_asking, self._stored, name, cluster, store)
        asked |= nodes | {f"etcd on {member}": each for member, each in etcd.items()} | {STORE_NAME: stored}
        heard = collect_answers(etcd, began, self.patience.node_s)
        seen = self._note_logins(name, cluster, collect_answers(nodes, began, self.patience.node_s))
        if has_too_few_running(cluster, seen, heard):
            read = collect_answers(reads, began, 0.0, "too few members run for a quorum")
        else:
            read = collect_answers(reads, began, self.patience.node_s if has_leader(heard) else self.patience.read_s)
        read_before = not stored.done() and self.catalogued(store, name).recalls
        known = collect_answers({STORE_NAME: stored}, began, self.patience.store_s if read_before else None)[
            STORE_NAME
        ]
        clocked = try_asking(self.clocked, name)
        stock = StoreContents() if isinstance(known, NoAnswer) else known
        for each in (readers, pool):
            each.shutdown(wait=False)
        # A damaged revision clock must not prevent a restore.
        clock = {} if isinstance(clocked, NoAnswer) else clocked
        whole = ClusterState(
            nodes=seen,
            etcd=heard,
            reads={member: each for member, each in read.items() if isinstance(each, int)},
            unread={member: each.reason for member, each in read.items() if isinstance(each, NoAnswer)},
            late_reads=list_late(read),
            timeout_s=self.patience.timeout_s,
            manifests=stock.shelf.manifests,
            doubted=dict(stock.doubted),
            quarantined=dict(stock.shelf.quarantined),
            proved=get_last_proof_time(stock.shelf),
            lineages=stock.links,
            compared=stock.compared,
            older=stock.older,
            clocked=max(clock.values(), default=0),
            clock=clock,
            asked_at=asked_at,
            store=known.reason if isinstance(known, NoAnswer) else "",
            us=find_own_addresses(cluster) if is_relayed(cluster) and not cluster.ssh.forward else frozenset(),
            certificates={member: self._read_certificates(each) for member, each in seen.items()},
            left_out_by={
                member: each.operation
                for member, each in drop_returned_members(self.left_out(name), cluster, heard).items()
            },
        )
        if may_be_electing(whole, read):
            whole = self._elected(cluster, whole)
        whole = self._add_restore_tools(cluster, store, self._closer(name, cluster, whole))
        may_need_restore = not whole.has_quorum or find_impostor_evidence(whole)
        return (
            self.add_write_times(name, self.add_latest_moment(name, cluster, store, whole))
            if may_need_restore
            else whole
        )

    def add_write_times(self, name: str, seen: ClusterState) -> ClusterState:
        """Add what this machine knows about the times of the last writes."""
        since = seen.counting[-1].created_at.timestamp() if seen.counting else seen.asked_at
        samples = try_asking(self.read_samples, name, since)
        return replace(
            seen, samples=() if isinstance(samples, NoAnswer) else samples, follower=self.read_follower(name)
        )

    def add_latest_moment(self, name: str, cluster: Cluster, store: Store, seen: ClusterState) -> ClusterState:
        """Add the newest moment of the change log, if the cluster has continuous backup."""
        return self.add_stored_moment(name, cluster, store, seen) if cluster.backup.continuous else seen

    def add_stored_moment(self, name: str, cluster: Cluster, store: Store, seen: ClusterState) -> ClusterState:
        """Add the newest moment in the store. A log that cannot be listed prevents no restore of a backup.

        A late listing goes on in its thread. So a cluster has one at a time, or a daemon would pile them up.
        """
        if seen.is_log_asked or seen.store or not seen.counting:
            return seen
        limit_s = min(self.patience.store_s or math.inf, max(self.patience.log_s, self.patience.timeout_s))
        lock, counting_lock = (self.log_listing_locks.setdefault(key, Lock()) for key in (name, f"{name}/keys"))
        moments: list[Moment | None] = []  # it counts also if the look at its keys is late or fails

        def read_log(_: str) -> MomentSurvey | None:
            if not lock.acquire(timeout=limit_s):
                raise Unreachable("an earlier listing has not ended")
            try:
                log = self.open_change_log(name, cluster, store)
                index = log.read_index()
                moments.append(find_latest_moment(log, index, seen.foldable, seen.related()))
            finally:
                lock.release()
            if seen.has_quorum or not moments[0] or not counting_lock.acquire(blocking=False):
                return None
            try:
                found = log.resolve_moment(MomentChoice(), seen.foldable, seen.related(), index)
                return find_suspect_moment(log, found, cluster.backup.shrink_percent)
            finally:
                counting_lock.release()

        suspect = ask_all((STORE_NAME,), read_log, limit_s)[STORE_NAME]
        if isinstance(suspect, NoAnswer):
            if not moments:
                self.report_progress(f"the change log cannot be listed: {show_on_one_line(suspect.reason)}")
            suspect = None
        return replace(seen, latest_moment=next(iter(moments), None), suspect_moment=suspect, is_log_asked=True)

    def open_change_log(self, name: str, cluster: Cluster, store: Store) -> ChangeLog:
        signers = TrustedSigners(self.signatures, cluster.trust, self.read_own_key())
        return open_log_for_reading(self.stores.at(store), name, self.cipher, signers, cluster.backup.identities)

    def _note_logins(
        self, name: str, cluster: Cluster, nodes: dict[str, NodeState | NoAnswer]
    ) -> dict[str, NodeState | NoAnswer]:
        """Add to a time-out that the login has succeeded, which shows that the machine runs."""
        return nodes | {
            member.name: replace(answer, reason=f"{answer.reason} (logged in, but the inspection did not end)")
            for member in cluster.members
            if isinstance(answer := nodes[member.name], NoAnswer)
            and answer.late
            and self.is_logged_in(build_node(name, cluster, member))
        }

    def _add_restore_tools(self, cluster: Cluster, store: Store, seen: ClusterState) -> ClusterState:
        """Give each node without a restore tool that of the store, or else that of `etcd.programs`."""
        seen = self._add_stored_tools(cluster, store, seen)
        source, version, releases = cluster.etcd.programs, get_running_version(seen), self.releases
        if not (source and version and releases):
            return seen
        bare = {
            name: node
            for name, node in seen.reachable.items()
            if not find_restore_tool(cluster.etcd, node).version or (node.stored and node.stored.unsigned)
        }
        architectures = {node.architecture for node in bare.values()}
        tools = ask_all(architectures, lambda each: releases.find_restore_tool(source, version, each))
        found = {
            name: replace(node, release_problem=tool.reason)
            if isinstance(tool := tools[node.architecture], NoAnswer)
            else replace(node, stored=tool)
            for name, node in bare.items()
        }
        return replace(seen, nodes={**seen.nodes, **found})

    def _add_stored_tools(self, cluster: Cluster, store: Store, seen: ClusterState) -> ClusterState:
        """Add the store's restore tools for nodes that have none."""
        bare = {
            name: node for name, node in seen.reachable.items() if not find_restore_tool(cluster.etcd, node).version
        }
        version = get_running_version(seen)
        if not bare or not version or seen.store:
            return seen
        shelf, signers = self.stores.at(store), TrustedSigners(self.signatures, cluster.trust, self.read_own_key())
        architectures = {node.architecture for node in bare.values()}
        kept = ask_all(architectures, lambda each: choose_stored_tool(shelf, version, each, signers))
        found = {
            name: replace(node, stored_problem=tool.reason)
            if isinstance(tool, NoAnswer)
            else replace(node, stored=tool)
            for name, node in bare.items()
            if (tool := kept[node.architecture]) is not None
        }
        return replace(seen, nodes={**seen.nodes, **found})

    def _elected(self, cluster: Cluster, seen: ClusterState) -> ClusterState:
        """Repeat reads until one succeeds, because an election is over in a moment."""
        asked = {
            member.name: build_etcd_target(cluster, member)
            for member in cluster.members
            if member.name in seen.answering
        }
        until, read = time.monotonic() + (self.patience.closer_s or ELECTION_S), dict[str, int]()
        while not read and (left_s := until - time.monotonic()) > 0:
            found = ask_all(asked, lambda name: self._read(asked[name]), left_s)
            read = {name: each for name, each in found.items() if isinstance(each, int)}
            time.sleep(0 if read else POLL_S)  # a member may refuse at once
        if not read:
            return seen
        heard = ask_all(asked, lambda name: self._etcd(asked[name]), self.patience.node_s)
        unread = {name: why for name, why in seen.unread.items() if name not in read}
        return replace(seen, etcd={**seen.etcd, **heard}, reads=read, unread=unread)

    def _closer(self, name: str, cluster: Cluster, seen: ClusterState) -> ClusterState:
        """Collect details if the first survey leaves questions.

        They are the positions of the logs, and which nodes reach each other.
        """
        silent = any(isinstance(each, NoAnswer) for each in seen.etcd.values())
        with ThreadPoolExecutor(2) as pool:
            disks = pool.submit(self._disks, name, cluster, seen) if silent or not seen.has_quorum else None
            dials = pool.submit(self._dialled, name, cluster, seen) if needs_connection_tests(seen) else None
        return replace(seen, disks=disks.result() if disks else {}, dials=dials.result() if dials else {})

    def _disks(self, name: str, cluster: Cluster, seen: ClusterState) -> dict[str, LogPosition | NoAnswer]:
        """Read the logs of silent members, or of all without a quorum.

        They show which member has the most data, and its cluster id.
        """
        nodes = {m.name: build_node(name, cluster, m) for m in cluster.members}
        asked = {each: node for each, node in seen.reachable.items() if each not in seen.answering or not seen.reads}
        logs = {member: log for member, node in asked.items() if (log := get_wal_directory(cluster, node))}
        db = f"{cluster.etcd.data_dir}/member/snap/db"
        return ask_all(logs, lambda member: self._reach(nodes[member], logs[member], db), self.patience.closer_s)

    def _reach(self, node: Node, log: str, db: str) -> LogPosition:
        """Add the highest possible revision: that of the database plus one for each later log entry."""
        found = read_log_position(
            decompress_any(self.hosts.read(node, build_last_segment_command(log)), f"the log of {node.name}")
        )
        try:
            last = find_last_revision(
                lambda offset, size: b"".join(self.hosts.read(node, build_file_part_command(db, offset, size)))
            )
        except QuorateError:
            return found  # the member's own etcd will report the defect
        return replace(found, revision=last.revision + max(0, found.index - last.index))

    def _dialled(self, name: str, cluster: Cluster, seen: ClusterState) -> dict[str, dict[str, str]]:
        """Test connections between the nodes.

        A healthy cluster is not tested, so that surveys cause no load there.
        """
        members = {member.name: member for member in cluster.members if member.name in seen.reachable}
        found = ask_all(members, lambda each: self._dial(name, cluster, members[each]), self.patience.closer_s)
        return {member: each for member, each in found.items() if isinstance(each, dict)}

    def _dial(self, name: str, cluster: Cluster, member: Member) -> dict[str, str]:
        return self.hosts.survey(
            build_node(name, cluster, member), Probe(dials=list_dial_targets(cluster, member))
        ).dials

    def _read_certificates(self, node: NodeState | NoAnswer) -> dict[str, tuple[Certificate, ...]]:
        pems = {} if isinstance(node, NoAnswer) else node.signs.pems
        return {path: tuple(filter(None, map(self.certificates.read, each))) for path, each in pems.items()}

    def _node(self, name: str, cluster: Cluster, member: Member) -> NodeState:
        node = build_node(name, cluster, member)
        seen = self.hosts.survey(node, build_survey_probe(cluster) | build_config_probe(cluster))
        return add_unread_certificates(self.hosts, node, cluster, seen)

    def _etcd(self, member: EtcdTarget) -> EtcdStatus:
        with self.etcds.at(member) as etcd:
            return etcd.look()

    def _read(self, member: EtcdTarget) -> int:
        with self.etcds.at(member) as etcd:
            return etcd.linearizable_revision()

    def _stored(self, name: str, cluster: Cluster, settings: Store) -> StoreContents:
        catalogued = self.catalogued(settings, name)
        known = catalogued.read_cached_index(self.within_s, MANIFESTS_READ) if self.within_s else None
        if known:
            doubts = self._doubted(catalogued, known.index, cluster)
            if any(each.counts for each in known.index.sound(doubts)):
                links = self._read_lineages(self.stores.at(settings), name) if known.restores else ()
                return StoreContents(known.index, links, doubts, known.compared_at, known.older)
        store = self.stores.at(settings)
        shelf = catalogued.compare_with_store(store)
        return StoreContents(shelf, self._read_lineages(store, name), self._doubted(catalogued, shelf, cluster))

    def _read_lineages(self, store: ObjectStore, name: str) -> tuple[Lineage, ...]:
        def name_record(key: str) -> None:
            self.report_progress(f"the record {show_on_one_line(key)} in the store is damaged and is ignored")

        return load_lineages(store, name, name_record)

    def _doubted(self, catalogued: CachedBackupIndex, shelf: BackupIndex, cluster: Cluster) -> Mapping[str, str]:
        trust = cluster.trust
        return catalogued.find_distrust_reasons(
            shelf, trust, lambda each: find_signature_problem(each, trust, self.signatures)
        )


def list_late(answers: Mapping[str, object]) -> frozenset[str]:
    return frozenset(name for name, each in answers.items() if isinstance(each, NoAnswer) and each.late)


def has_too_few_running(
    cluster: Cluster, nodes: Mapping[str, NodeState | NoAnswer], heard: Mapping[str, EtcdStatus | NoAnswer]
) -> bool:
    """Whether no read can succeed, because fewer members than a quorum may be running."""
    perhaps = [
        m for m in cluster.members if isinstance(heard[m.name], EtcdStatus) or not is_stopped(m, cluster, nodes)
    ]
    rows = get_member_list({name: each for name, each in heard.items() if isinstance(each, EtcdStatus)})
    voters = sum(not row.learner for row in rows) or len(cluster.members)  # the inventory may list future members
    return len(perhaps) < compute_quorum(min(voters, len(cluster.members)))


def may_be_electing(seen: ClusterState, read: Mapping[str, int | NoAnswer]) -> bool:
    """Whether a majority answers and only a leader is missing: no read was refused for another reason."""
    voters = {name: each for name, each in seen.answering.items() if not each.learner}
    corrupt = any(kind == "CORRUPT" for each in voters.values() for _, kind in each.alarms)
    refused = any(isinstance(each, NoAnswer) and each.kind != Unreachable.kind for each in read.values())
    return not (seen.has_quorum or corrupt or refused) and len(voters) >= seen.quorum


def has_leader(heard: Mapping[str, EtcdStatus | NoAnswer]) -> bool:
    """Whether any member knows a leader. Without one a read waits for an election, possibly in vain."""
    return any(isinstance(each, EtcdStatus) and each.leader for each in heard.values())


def is_stopped(member: Member, cluster: Cluster, nodes: Mapping[str, NodeState | NoAnswer]) -> bool:
    """Whether the node reports that its etcd unit has ended, and that no process listens on the client port."""
    node = nodes[member.name]
    if not isinstance(node, NodeState) or node.listening & set(list_url_ports(member.client_urls)):
        return False
    unit = node.units.get(cluster.etcd.process)
    return unit is not None and unit.load == "loaded" and unit.gone


def get_running_version(seen: ClusterState) -> str:
    """Return the running version of etcd, else that of the newest backup."""
    known = [each.version for each in seen.answering.values()]
    return known[0] if known else seen.manifests[-1].source.version if seen.manifests else ""


@contextmanager
def report_late_answers(asked: Mapping[str, "Future[Any]"], report_progress: Callable[[str], None]) -> Iterator[None]:
    """Report once which answers are late."""
    if report_progress is ignore_message:
        yield
        return

    def name_them() -> None:
        late = ", ".join(name for name, each in asked.items() if not each.done())
        report_progress(f"still waiting for {late}" if late else "still inspecting the cluster")

    timer = Timer(LATE_S, name_them)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


def is_relayed(cluster: Cluster) -> bool:
    """Whether SSH reaches a member through a jump host or a proxy command."""
    return not all(cluster.ssh.apply_own(member.ssh).is_direct for member in cluster.members)


def find_own_addresses(cluster: Cluster) -> frozenset[str]:
    """Return this machine's addresses towards the members.

    Behind a jump host nodes see only its address. Nothing is sent.
    """
    return frozenset(
        filter(None, (find_own_address(url) for member in cluster.members for url in member.client_urls[:1]))
    )


def find_own_address(url: str) -> str:
    parts = urlsplit(url)
    try:
        kind, *_, there = socket.getaddrinfo(parts.hostname, parts.port, type=socket.SOCK_DGRAM)[0]
        with socket.socket(kind, socket.SOCK_DGRAM) as way:
            way.connect(there)
            return normalize_address(str(way.getsockname()[0]))
    except OSError:
        return ""
