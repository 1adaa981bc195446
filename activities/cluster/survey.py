"""Survey a whole cluster: query every node and member at the same time, and change nothing."""

import math
import socket
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from threading import Lock, Timer
from typing import Any, Protocol, Self
from urllib.parse import urlsplit

from activities.cluster.cached_backup_index import CachedBackupIndex, ComparedIndex
from activities.cluster.node_details import add_image_problems, add_unread_certificates
from activities.cluster.outage_survey import OutageSurveyor
from activities.cluster.queries import PARALLEL, ask_all, collect_answers, try_asking
from activities.continuous.change_log import ChangeLog
from activities.continuous.moment_search import find_latest_moment, find_suspect_moment
from activities.continuous.moment_snapshot import open_log_for_reading
from activities.engine.store_group import ask_stores
from activities.links import MeasuredLinks
from activities.streams.pipeline import run_both
from quorate.backup.catalogue import BackupIndex
from quorate.backup.programs import choose_stored_etcd, choose_stored_tool, read_program_records
from quorate.backup.signatures import find_signature_problem
from quorate.backup.signers import TrustedSigners
from quorate.backup.store_listing import StoreGap, merge_distrust, merge_indexes
from quorate.cluster.data_source import choose_hash_revisions, has_revision_split, is_data_disputed, needs_hashes
from quorate.cluster.history import find_impostor_evidence
from quorate.cluster.late_answers import (
    LONGER_LOOK_S,
    is_quorum_doubtful,
    list_doubtful_members,
    list_undecided,
    select_exited_members,
)
from quorate.cluster.outside_members import LeftOutMember, drop_returned_members
from quorate.cluster.records import get_clock_start
from quorate.cluster.revision_loss import find_write_stop
from quorate.cluster.state import (
    NOT_ASKED,
    Answer,
    BackupListing,
    ClusterState,
    LastWrites,
    Lineage,
    NotAsked,
    NotedSetback,
    WriteStop,
)
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput, LoginRefused, NoAnswer, QuorateError, Unreachable
from quorate.common.link import SURVEY_ROUND_TRIPS, Link
from quorate.continuous.changes import Moment
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.moment_survey import MomentSurvey
from quorate.drill.prove import get_last_proof_time
from quorate.engine.operation_records import load_lineages
from quorate.etcd.members import EtcdStatus, EtcdTarget, HashKV, build_etcd_target, compute_quorum
from quorate.etcd.membership import get_member_list
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.controllers import SCRIPT as RESUME_SCRIPT
from quorate.node.facts.certificates import Certificate, normalize_address
from quorate.node.facts.etcd_settings import build_config_probe
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.programs.etcd_release import build_version_query, get_image_version, parse_etcd_version
from quorate.node.programs.restore_tool import IMAGE_ETCD, RestoreTool, find_restore_tool, lacks_restore_tool
from quorate.node.programs.temporary_etcd import can_use_sent_etcd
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
from quorate.remote.command import Node, build_node, list_member_nodes
from quorate.restore.node_plans import list_url_ports
from quorate.restore.runbook import build_survey_probe

ELECTION_S = 5.0  # an election timeout of one to two seconds, and a second vote after a split one
POLL_S = 0.2
LATE_S = 10.0  # after that a waiting user is told which part is slow
STORE_NAME = "the store"
RECORD_READERS = 8


def no_revision_clock(_cluster: str, _since: float) -> dict[str, int]:
    """Return no samples: there is no revision clock."""
    return {}


def ignore_message(_text: str) -> None:
    """Drop the message: no user waits."""


def no_left_out_members(_cluster: str) -> Mapping[str, LeftOutMember]:
    """Return none: there are no records of operations."""
    return {}


def assume_no_login(_probe_node: Node) -> bool:
    """Report no login: the connections are not known."""
    return False


MANIFESTS_READ = 200  # backups; of thousands a survey needs only the newest that count


@dataclass(frozen=True, slots=True)
class SurveyTimeouts:
    """The longest waits of an interactive survey; None means no limit."""

    read_s: float | None = None  # a read, if no member knows a leader
    node_s: float | None = None  # the complete answer of a node or member, not the time to connect
    store_s: float | None = None  # the store, if the cache already has its older contents
    outage_s: float | None = None  # the second survey for details
    settle_s: float = 30.0  # wait for members and kubelets that are starting, before a restore is planned
    timeout_s: float = 0.0  # of a longer look; its connections wait as long for each answer
    log_s: float = 10.0  # the newest moment of the change log; a long log takes minutes to list

    def extend(self, timeout_s: float) -> SurveyTimeouts:
        """Return the limits of a longer look. A read without a leader keeps its limit, since it waits in vain."""
        node_s, store_s, outage_s = (
            each and max(each, timeout_s) for each in (self.node_s, self.store_s, self.outage_s)
        )
        return replace(self, node_s=node_s, store_s=store_s, outage_s=outage_s, timeout_s=timeout_s)

    def add_round_trips(self, link: Link) -> SurveyTimeouts:
        node_s, store_s, outage_s = (
            each and link.extend_wait(each, SURVEY_ROUND_TRIPS) for each in (self.node_s, self.store_s, self.outage_s)
        )
        read_s, log_s = (
            self.read_s and link.extend_wait(self.read_s),
            link.extend_wait(self.log_s, SURVEY_ROUND_TRIPS),
        )
        return replace(self, read_s=read_s, node_s=node_s, store_s=store_s, outage_s=outage_s, log_s=log_s)


@dataclass(frozen=True, slots=True)
class PatientClients:
    """Connections that wait longer than usual for each answer."""

    hosts: RemoteNodes
    etcds: EtcdClients


class SeparateStores(Protocol):
    def list_stores(self, cluster: str, settings: Store) -> Mapping[str, Store]: ...

    def open_alone(self, settings: Store) -> ObjectStore: ...


@dataclass(frozen=True, slots=True)
class StoreContents:
    """What one store has of a cluster."""

    compared: ComparedIndex
    untrusted: Mapping[str, str]
    lineages: tuple[Lineage, ...]


@dataclass(frozen=True)
class ClusterSurveyor:
    hosts: RemoteNodes
    etcds: EtcdClients
    stores: ObjectStores
    certificates: Certificates
    cipher: Cipher
    signatures: SignatureVerifier
    open_backup_index: Callable[[Store, str], CachedBackupIndex]
    read_clock: Callable[[str, float], dict[str, int]] = no_revision_clock  # highest revision of each cluster id
    left_out: Callable[[str], Mapping[str, LeftOutMember]] = (
        no_left_out_members  # members that restores have left out
    )
    within_s: float = 0.0  # highest age of cached store contents; 0 always reads the store
    timeouts: SurveyTimeouts = SurveyTimeouts()
    report_progress: Callable[[str], None] = ignore_message  # receives messages about slow parts and damaged records
    read_own_key: Callable[[], str] = str  # the public key with which this machine signs; "" if it has none
    patient: PatientClients | None = None  # to take a longer look by itself after a time-out
    is_logged_in: Callable[[Node], bool] = assume_no_login
    read_samples: Callable[[str, float], tuple[RevisionSample, ...]] = lambda _cluster, _since: ()
    read_follower: Callable[[str], FollowerState | None] = lambda _cluster: None
    read_setback: Callable[[str], NotedSetback | None] = lambda _cluster: None
    read_write_stop: Callable[[str], WriteStop | None] = lambda _cluster: None
    keep_write_stop: Callable[[str, WriteStop | None], None] = lambda _cluster, _stop: None
    releases: ReleaseFiles | None = None
    log_listing_locks: dict[str, Lock] = field(default_factory=dict, repr=False, compare=False)  # by cluster
    links: MeasuredLinks = field(default_factory=MeasuredLinks)
    separate_stores: SeparateStores | None = None  # if `stores` joins the copies of a cluster with its first store
    read_store_gaps: Callable[[str], tuple[StoreGap, ...]] = lambda _cluster: ()
    is_own_restore: Callable[[Lineage], bool] = lambda _link: True
    named_signature: str = ""  # of an untrusted backup that a person has named; its signer's log and tool count

    @property
    def limits(self) -> SurveyTimeouts:
        """The time-outs with the round trip, which the first survey of a machine measures while it runs."""
        return self.timeouts.add_round_trips(self.links.find_farthest())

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
        return replace(self, hosts=clients.hosts, etcds=clients.etcds, timeouts=self.timeouts.extend(timeout_s))

    def _omit_awaited_nodes(self, seen: ClusterState, asked: Mapping[str, Future[Any]]) -> ClusterState:
        """Omit the nodes whose inspection has had the time of a longer look. A second one would slow them further."""
        if (self.timeouts.node_s or 0.0) < LONGER_LOOK_S:
            return seen
        return replace(seen, nodes={name: each for name, each in seen.nodes.items() if asked[name].done()})

    def _survey(self, name: str, cluster: Cluster, store: Store, asked: dict[str, Future[Any]]) -> ClusterState:
        """Run the queries, and add each pending one to `asked`."""
        began, asked_at = time.monotonic(), time.time()
        follower = self.read_follower(name) if cluster.backup.continuous else None  # before the members are asked
        # Separate threads, because reads block without a leader.
        readers, pool = ThreadPoolExecutor(PARALLEL), ThreadPoolExecutor(PARALLEL)
        reads = {
            m.name: readers.submit(try_asking, self._read_revision, build_etcd_target(cluster, m))
            for m in cluster.members
        }
        nodes = {
            m.name: pool.submit(try_asking, self._probe_node, name, cluster, m) for m in cluster.members if m.host
        }
        etcd = {
            m.name: pool.submit(try_asking, self._read_status, build_etcd_target(cluster, m)) for m in cluster.members
        }
        stored = pool.submit(try_asking, self._read_stores, name, cluster, store)
        asked |= nodes | {f"etcd on {member}": each for member, each in etcd.items()} | {STORE_NAME: stored}
        wait(etcd.values(), self.limits.node_s)  # the first logins measure the link, which extends the limits
        statuses = collect_answers(etcd, began, self.limits.node_s)
        node_states = self._note_logins(name, cluster, collect_answers(nodes, began, self.limits.node_s))
        read = self._collect_reads(cluster, node_states, statuses, reads, began)
        is_cached = not stored.done() and self.open_backup_index(store, name).recalls
        store_s = self.limits.store_s if is_cached else None
        contents = collect_answers({STORE_NAME: stored}, began, store_s)[STORE_NAME]
        listing, lineages = (contents, ()) if isinstance(contents, NoAnswer) else contents
        for each in (readers, pool):
            each.shutdown(wait=False)
        seen = ClusterState(
            nodes=node_states,
            etcd=statuses,
            certificates={member: self._read_certificates(each) for member, each in node_states.items()},
            asked_at=asked_at,
            timeout_s=self.timeouts.timeout_s,
            listing=listing,
            lineages=lineages,
            clock=try_asking(self.read_clock, name, 0.0),
            writes=LastWrites(
                follower=follower if follower and follower.wipes else NOT_ASKED,
                log_head=follower.head if follower else None,
                noted_setback=self.read_setback(name),
            ),
            own_addresses=find_own_addresses(cluster)
            if is_relayed(cluster) and not cluster.is_forwarded
            else NOT_ASKED,
            left_out_by={
                member: each.operation
                for member, each in drop_returned_members(self.left_out(name), cluster, statuses).items()
            },
        )
        recent_clock = try_asking(self.read_clock, name, get_clock_start(seen.counting, asked_at))
        seen = replace_reads(replace(seen, recent_clock=recent_clock), read)
        if may_be_electing(seen, read):
            seen = self._wait_for_election(cluster, seen)
        elif seen.corrupt_ids:
            seen = self._wait_for_common_leader(cluster, seen)
        seen = self._compare_members(cluster, self._renew_outdated_answers(cluster, seen))
        link = self.links.find_farthest(each.host for each in cluster.members if each.host)
        outage, early = run_both(
            partial(OutageSurveyor(self.hosts, name, cluster, self.limits.outage_s, link.is_distant).survey, seen),
            lambda: seen if seen.has_quorum else self.add_stored_moment(name, cluster, store, seen),
        )
        seen = self.add_restore_tools(
            name, cluster, store, replace(seen, outage=replace(outage, hashes=seen.outage.hashes))
        )
        if seen.has_quorum and not (find_impostor_evidence(seen) or is_data_disputed(seen)):
            self.keep_write_stop(name, None)
            return seen
        if early.related() == seen.related():  # the disks may name another cluster, which has other moments
            seen = replace(seen, writes=early.writes)
        # Also without continuous backup: `init` leaves that off for a cluster that has lost its data.
        return self.add_write_times(name, self.add_stored_moment(name, cluster, store, seen))

    def _collect_reads(
        self,
        cluster: Cluster,
        nodes: Mapping[str, NodeState | NoAnswer],
        statuses: Mapping[str, EtcdStatus | NoAnswer],
        reads: Mapping[str, Future[int | NoAnswer]],
        began: float,
    ) -> dict[str, int | NoAnswer]:
        """Wait for the reads as long as one may succeed."""
        if has_too_few_running(cluster, nodes, statuses):
            return collect_answers(reads, began, 0.0, "too few members run for a quorum")
        return collect_answers(reads, began, self.limits.node_s if has_leader(statuses) else self.limits.read_s)

    def _renew_outdated_answers(self, cluster: Cluster, seen: ClusterState) -> ClusterState:
        """Ask members again whose nodes contradict them. If too few are left, only a new read shows a quorum."""
        targets = {member.name: build_etcd_target(cluster, member) for member in cluster.members}
        doubtful = list_doubtful_members(cluster, seen)
        statuses = ask_all(doubtful, lambda name: self._read_status(targets[name]), self.limits.node_s)
        exited = select_exited_members(statuses)
        seen = replace_reads(replace(seen, etcd={**seen.etcd, **exited}), exited)
        if not is_quorum_doubtful(cluster, seen):
            return seen
        readers = ThreadPoolExecutor(PARALLEL)
        reads = {name: readers.submit(try_asking, self._read_revision, targets[name]) for name in seen.reads}
        readers.shutdown(wait=False)
        return replace_reads(seen, self._collect_reads(cluster, seen.nodes, seen.etcd, reads, time.monotonic()))

    def _compare_members(self, cluster: Cluster, seen: ClusterState) -> ClusterState:
        """Ask again if the revisions differ, since a write can fall into one answer. Under CORRUPT, add hashes."""
        targets = {member.name: build_etcd_target(cluster, member) for member in cluster.members}
        if has_revision_split(seen):
            statuses = ask_all(seen.answering, lambda name: self._read_status(targets[name]), self.limits.node_s)
            seen = replace(seen, etcd={**seen.etcd, **statuses})
        revisions = choose_hash_revisions(seen) if needs_hashes(seen) else {}

        def read_hash(name: str) -> HashKV:
            with self.etcds.at(targets[name]) as etcd:
                return etcd.hash_kv(revisions[name])

        return replace(seen, outage=replace(seen.outage, hashes=ask_all(revisions, read_hash, self.limits.node_s)))

    def add_write_times(self, name: str, seen: ClusterState) -> ClusterState:
        """Add what this machine knows about the times of the last writes."""
        since = seen.counting[-1].created_at.timestamp() if seen.counting else seen.asked_at
        samples = try_asking(self.read_samples, name, since)
        follower, earlier_stop = self.read_follower(name), self.read_write_stop(name)
        seen = replace(
            seen, writes=replace(seen.writes, samples=samples, follower=follower, earlier_stop=earlier_stop)
        )
        self.keep_write_stop(name, find_write_stop(seen, earlier_stop))
        return seen

    def add_latest_moment(self, name: str, cluster: Cluster, store: Store, seen: ClusterState) -> ClusterState:
        """Add the newest moment of the change log, if the cluster has continuous backup."""
        return self.add_stored_moment(name, cluster, store, seen) if cluster.backup.continuous else seen

    def add_stored_moment(self, name: str, cluster: Cluster, store: Store, seen: ClusterState) -> ClusterState:
        """Add the newest moment in the store. A log that cannot be listed prevents no restore of a backup.

        A late listing goes on in its thread. So a cluster has one at a time, or a daemon would pile them up.
        """
        if seen.writes.latest_moment is not NOT_ASKED or seen.store_error or not seen.counting:
            return seen
        limit_s = min(self.limits.store_s or math.inf, max(self.limits.log_s, self.timeouts.timeout_s))
        lock, counting_lock = (self.log_listing_locks.setdefault(key, Lock()) for key in (name, f"{name}/keys"))
        moments: list[Moment | None] = []  # it counts also if the look at its keys is late or fails
        untrusted_ends: list[object] = []

        def read_log(_: str) -> MomentSurvey | NotAsked | None:
            if not lock.acquire(timeout=limit_s):
                raise Unreachable("an earlier listing has not ended")
            try:
                log = self.open_change_log(name, cluster, store)
                index = log.read_index()
                untrusted_ends.extend(index.untrusted_ends)
                moments.append(find_latest_moment(log, index, seen.backups.foldable, seen.related()))
            finally:
                lock.release()
            if seen.has_quorum or not moments[0] or not counting_lock.acquire(blocking=False):
                return NOT_ASKED
            try:
                found = log.resolve_moment(MomentChoice(), seen.backups.foldable, seen.related(), index)
                return find_suspect_moment(log, found, cluster.backup.shrink_percent)
            finally:
                counting_lock.release()

        suspect = ask_all((STORE_NAME,), read_log, limit_s)[STORE_NAME]
        latest: Answer[Moment | None]
        if isinstance(suspect, NoAnswer) and not moments:
            self.report_progress(f"the change log cannot be listed: {show_on_one_line(suspect.reason)}")
            latest = suspect
        else:
            latest = moments[0]
        writes = replace(
            seen.writes, latest_moment=latest, suspect_moment=suspect, has_untrusted_log=bool(untrusted_ends)
        )
        return replace(seen, writes=writes)

    def find_signers(self, cluster: Cluster) -> TrustedSigners:
        return TrustedSigners(self.signatures, cluster.trust, self.read_own_key())

    def open_change_log(self, name: str, cluster: Cluster, store: Store) -> ChangeLog:
        signers = self.find_signers(cluster).add_signer(self.named_signature)
        return open_log_for_reading(self.stores.at(store), name, self.cipher, signers, cluster.backup.identities)

    def _note_logins(
        self, name: str, cluster: Cluster, nodes: dict[str, NodeState | NoAnswer]
    ) -> dict[str, NodeState | NoAnswer]:
        """Add to a time-out that the login has succeeded, which shows that the machine runs."""
        return nodes | {
            member.name: replace(answer, reason=f"{answer.reason} (logged in, but the inspection did not end)")
            for member in cluster.members
            if isinstance(answer := nodes.get(member.name), NoAnswer)
            and answer.late
            and self.is_logged_in(build_node(name, cluster, member))
        }

    def read_etcd_version(self, name: str, cluster: Cluster, seen: ClusterState) -> str:
        """Return the version that runs or was backed up, else the one that the nodes would start; "" if unknown."""
        if version := get_running_version(seen):
            return version
        for member, state in seen.reachable.items():
            version = get_image_version(cluster, state)
            if not version and (query := build_version_query(cluster, state)):
                with suppress(QuorateError):
                    output = self.hosts.read(build_node(name, cluster, cluster.member(member, name)), query)
                    version = parse_etcd_version(b"".join(output).decode(errors="replace"))
            if version:
                return version
        return ""

    def _choose_tool_version(self, name: str, cluster: Cluster, seen: ClusterState) -> str:
        """Ask the nodes only if one needs a tool. The machines of a lost site get the version of its backups."""
        needs_tool = lacks_restore_tool(cluster.etcd, seen.reachable.values()) and not cluster.backup.restore_from
        return self.read_etcd_version(name, cluster, seen) if needs_tool else get_running_version(seen)

    def add_restore_tools(self, name: str, cluster: Cluster, store: Store, seen: ClusterState) -> ClusterState:
        """Give each node without a restore tool that of the store, or else that of `etcd.programs`; likewise etcd."""
        version = self._choose_tool_version(name, cluster, seen)
        with_tools, etcds = run_both(
            partial(self._add_stored_tools, cluster, store, seen, version),
            partial(self._find_sent_etcds, name, cluster, store, seen, version=version),
        )
        with_etcd = {name: replace(node, stored_etcd=etcds.get(name)) for name, node in with_tools.reachable.items()}
        seen = replace(with_tools, nodes={**seen.nodes, **with_etcd})
        source, releases = cluster.etcd.programs, self.releases
        if not (source and version and releases):
            return seen
        nodes_without_tool = {
            name: node
            for name, node in seen.reachable.items()
            if not find_restore_tool(cluster.etcd, node).version or (node.stored and node.stored.unsigned)
        }
        architectures = {node.architecture for node in nodes_without_tool.values()}
        tool_name = RestoreTool("", version).program
        tools = ask_all(architectures, lambda each: releases.describe_program(source, tool_name, version, each))
        found = {
            name: replace(node, release_problem=tool.reason)
            if isinstance(tool := tools[node.architecture], NoAnswer)
            else replace(node, stored=tool)
            for name, node in nodes_without_tool.items()
        }
        return replace(seen, nodes={**seen.nodes, **found})

    def try_image_tools(
        self, name: str, cluster: Cluster, store: Store, seen: ClusterState, only: Collection[str] | None = None
    ) -> ClusterState:
        """Give each node whose image yields no program those of the store or of `etcd.programs`."""
        tried = {member: node for member, node in seen.reachable.items() if only is None or member in only}
        seen = add_image_problems(self.hosts, name, cluster, seen, tried)
        has_problem = any(node.image_problem for node in seen.reachable.values())
        return self.add_restore_tools(name, cluster, store, seen) if has_problem else seen

    def _find_sent_etcds(
        self, name: str, cluster: Cluster, store: Store, seen: ClusterState, *, version: str
    ) -> dict[str, StoredTool]:
        """Find an etcd for each node that needs one, in the version of its image, or else in that of the cluster."""
        if cluster.distribution and cluster.etcd.programs:
            return {}  # the step that reads a server's data sends it
        wanted = {
            member: (own_version, node.architecture)
            for member, node in seen.reachable.items()
            if can_use_sent_etcd(cluster, node) and (own_version := get_image_version(cluster, node) or version)
        }

        def find_etcd(version: str, architecture: str) -> StoredTool | None:
            if cluster.etcd.programs and self.releases:
                with suppress(BadInput):
                    return self.releases.describe_program(cluster.etcd.programs, IMAGE_ETCD, version, architecture)
            if seen.store_error:
                return None
            signers = self.find_signers(cluster).add_signer(self.named_signature)
            return choose_stored_etcd(
                read_program_records(self.stores.at(store), name, signers), version, architecture
            )

        kinds = {" ".join(each): each for each in wanted.values()}
        found = ask_all(kinds, lambda each: find_etcd(*kinds[each]))
        return {
            member: etcd for member, each in wanted.items() if isinstance(etcd := found[" ".join(each)], StoredTool)
        }

    def _add_stored_tools(self, cluster: Cluster, store: Store, seen: ClusterState, version: str) -> ClusterState:
        """Add the store's restore tools for nodes that have none."""
        nodes_without_tool = {
            name: node for name, node in seen.reachable.items() if not find_restore_tool(cluster.etcd, node).version
        }
        if not nodes_without_tool or not version or seen.store_error:
            return seen
        objects, signers = self.stores.at(store), self.find_signers(cluster).add_signer(self.named_signature)
        architectures = {node.architecture for node in nodes_without_tool.values()}
        tools = ask_all(architectures, lambda each: choose_stored_tool(objects, version, each, signers))
        found = {
            name: replace(node, stored_problem=tool.reason)
            if isinstance(tool, NoAnswer)
            else replace(node, stored=tool)
            for name, node in nodes_without_tool.items()
            if (tool := tools[node.architecture]) is not None
        }
        return replace(seen, nodes={**seen.nodes, **found})

    def _wait_for_election(self, cluster: Cluster, seen: ClusterState) -> ClusterState:
        """Repeat reads until one succeeds, because an election is over in a moment."""
        asked = {
            member.name: build_etcd_target(cluster, member)
            for member in cluster.members
            if member.name in seen.answering
        }
        until, read = (
            time.monotonic() + self.links.extend_wait(self.timeouts.outage_s or ELECTION_S),
            dict[str, int](),
        )
        while not read and (left_s := until - time.monotonic()) > 0:
            found = ask_all(asked, lambda name: self._read_revision(asked[name]), left_s)
            read = {name: each for name, each in found.items() if isinstance(each, int)}
            if not read and (refused := select_refused(found)):
                return replace_reads(seen, refused)
            time.sleep(0 if read else POLL_S)  # a member may refuse at once
        if not read:
            return seen
        statuses = ask_all(asked, lambda name: self._read_status(asked[name]), self.limits.node_s)
        read_errors = {name: why for name, why in seen.read_errors.items() if name not in read}
        return replace(seen, etcd={**seen.etcd, **statuses}, reads=read, read_errors=read_errors)

    def _wait_for_common_leader(self, cluster: Cluster, seen: ClusterState) -> ClusterState:
        """Wait for an election under the alarm CORRUPT. No read succeeds then, so only the statuses show its end."""
        targets = {member.name: build_etcd_target(cluster, member) for member in cluster.members}
        until = time.monotonic() + self.links.extend_wait(self.timeouts.outage_s or ELECTION_S)
        while not seen.has_majority and len(seen.answering) >= seen.quorum and time.monotonic() < until:
            time.sleep(POLL_S)
            statuses = ask_all(seen.answering, lambda name: self._read_status(targets[name]), self.limits.node_s)
            seen = replace(seen, etcd={**seen.etcd, **statuses})
        return seen

    def _read_certificates(self, node: NodeState | NoAnswer) -> dict[str, tuple[Certificate, ...]]:
        pems = {} if isinstance(node, NoAnswer) else node.signs.pems
        return {path: tuple(filter(None, map(self.certificates.read, each))) for path, each in pems.items()}

    def _probe_node(self, name: str, cluster: Cluster, member: Member) -> NodeState:
        node = build_node(name, cluster, member)
        pause = Probe(texts=(RESUME_SCRIPT,) if cluster.kubernetes else ())
        seen = self.hosts.survey(node, build_survey_probe(cluster) | build_config_probe(cluster) | pause)
        return add_unread_certificates(self.hosts, node, cluster, seen)

    def _read_status(self, member: EtcdTarget) -> EtcdStatus:
        """Read the status. A member without a leader cannot check a password, but may answer without one."""
        with self.etcds.at(member) as etcd:
            if member.user:
                with suppress(LoginRefused), self.etcds.at(replace(member, user="", password="")) as anonymous:
                    if not (status := anonymous.look()).leader:
                        return status
            return etcd.look()

    def _read_revision(self, member: EtcdTarget) -> int:
        with self.etcds.at(member) as etcd:
            return etcd.linearizable_revision()

    def _read_stores(self, name: str, cluster: Cluster, first: Store) -> tuple[BackupListing, tuple[Lineage, ...]]:
        """Read all stores of the cluster, or only the copy that a request names. Raise if none answers."""
        stores = self.separate_stores.list_stores(name, first) if self.separate_stores else {"": first}
        open_store = self.separate_stores.open_alone if self.separate_stores and len(stores) > 1 else self.stores.at
        answers, errors = ask_stores(stores, lambda each: self._read_store(name, cluster, each, open_store))
        found = list(answers.values())
        index = merge_indexes([each.compared.index for each in found])
        listing = replace(
            build_listing(index, merge_distrust([(each.compared.index, each.untrusted) for each in found])),
            compared_at=min(filter(None, (each.compared.compared_at for each in found)), default=0.0),
            older_count=max(each.compared.older for each in found),
            unread_stores={store: str(error) for store, error in errors.items()},
            gaps=self.read_store_gaps(name),
            trusted_keys=self.find_signers(cluster).backup_keys,
        )
        links = dict.fromkeys(link for each in found for link in each.lineages)
        return listing, tuple(replace(each, is_own=self.is_own_restore(each)) for each in links)

    def _read_store(
        self, name: str, cluster: Cluster, settings: Store, open_store: Callable[[Store], ObjectStore]
    ) -> StoreContents:
        cache = self.open_backup_index(settings, name)
        if self.within_s and (cached := cache.read_cached_index(self.within_s, MANIFESTS_READ)):
            untrusted = self._find_untrusted(cache, cached.index, cluster)
            if any(each.counts for each in cached.index.sound(untrusted)):
                lineages = self._read_lineages(open_store(settings), name) if cached.restores else ()
                return StoreContents(cached, untrusted, lineages)
        store = open_store(settings)
        index, lineages = run_both(
            partial(cache.compare_with_store, store), partial(self._read_lineages, store, name)
        )
        return StoreContents(ComparedIndex(index, 0.0), self._find_untrusted(cache, index, cluster), lineages)

    def _read_lineages(self, store: ObjectStore, name: str) -> tuple[Lineage, ...]:
        def name_record(key: str) -> None:
            self.report_progress(f"the record {show_on_one_line(key)} in the store is damaged and is ignored")

        with ThreadPoolExecutor(RECORD_READERS, "records") as pool:
            return load_lineages(store, name, name_record, pool.map)

    def _find_untrusted(self, cache: CachedBackupIndex, index: BackupIndex, cluster: Cluster) -> Mapping[str, str]:
        trust = self.find_signers(cluster).backup_keys
        return cache.find_distrust_reasons(
            index, trust, lambda each: find_signature_problem(each, trust, self.signatures)
        )


def build_listing(index: BackupIndex, untrusted: Mapping[str, str]) -> BackupListing:
    return BackupListing(
        index.manifests,
        untrusted=dict(untrusted),
        quarantined=dict(index.quarantined),
        damaged_bundles=index.damaged_bundles,
        proved_at=get_last_proof_time(index),
        listed_at=time.time(),
    )


def list_late(answers: Mapping[str, object]) -> frozenset[str]:
    return frozenset(name for name, each in answers.items() if isinstance(each, NoAnswer) and each.late)


def select_refused(reads: Mapping[str, int | NoAnswer]) -> dict[str, NoAnswer]:
    return {
        name: each for name, each in reads.items() if isinstance(each, NoAnswer) and each.kind == LoginRefused.kind
    }


def replace_reads(seen: ClusterState, newer: Mapping[str, int | NoAnswer]) -> ClusterState:
    """Add newer reads. If none succeeds, a member that has refused its read becomes unreadable: it may well serve."""
    errors = {name: each.reason for name, each in newer.items() if isinstance(each, NoAnswer)}
    reads = {name: each for name, each in {**seen.reads, **newer}.items() if isinstance(each, int)}
    return replace(
        seen,
        etcd=seen.etcd if reads else {**seen.etcd, **select_refused(newer)},
        reads=reads,
        read_errors={**seen.read_errors, **errors},
        late_reads=seen.late_reads.difference(newer) | list_late(newer),
    )


def has_too_few_running(
    cluster: Cluster, nodes: Mapping[str, NodeState | NoAnswer], statuses: Mapping[str, EtcdStatus | NoAnswer]
) -> bool:
    """Whether no read can succeed, because fewer members than a quorum may be running."""
    maybe_running = [
        m for m in cluster.members if isinstance(statuses[m.name], EtcdStatus) or not is_stopped(m, cluster, nodes)
    ]
    rows = get_member_list({name: each for name, each in statuses.items() if isinstance(each, EtcdStatus)})
    voters = sum(not row.learner for row in rows) or len(cluster.members)  # the inventory may list future members
    return len(maybe_running) < compute_quorum(min(voters, len(cluster.members)))


def may_be_electing(seen: ClusterState, read: Mapping[str, int | NoAnswer]) -> bool:
    """Whether a majority answers and only a leader is missing: no read was refused for another reason."""
    voters = {name: each for name, each in seen.answering.items() if not each.learner}
    refused = any(isinstance(each, NoAnswer) and each.kind != Unreachable.kind for each in read.values())
    return not (seen.has_quorum or seen.corrupt_ids or refused) and len(voters) >= seen.quorum


def has_leader(statuses: Mapping[str, EtcdStatus | NoAnswer]) -> bool:
    """Whether any member knows a leader. Without one a read waits for an election, possibly in vain."""
    return any(isinstance(each, EtcdStatus) and each.leader for each in statuses.values())


def is_stopped(member: Member, cluster: Cluster, nodes: Mapping[str, NodeState | NoAnswer]) -> bool:
    """Whether the node reports that its etcd unit has ended, and that no process listens on the client port."""
    node = nodes.get(member.name)
    if not isinstance(node, NodeState) or node.listening & set(list_url_ports(member.client_urls)):
        return False
    unit = node.units.get(cluster.etcd.process)
    return unit is not None and unit.load == "loaded" and unit.gone


def get_running_version(seen: ClusterState) -> str:
    """Return the running version of etcd, else that of the newest backup."""
    known = [each.version for each in seen.answering.values()]
    return known[0] if known else seen.manifests[-1].source.version if seen.manifests else ""


@contextmanager
def report_late_answers(asked: Mapping[str, Future[Any]], report_progress: Callable[[str], None]) -> Iterator[None]:
    """Report once which answers are late."""
    if report_progress is ignore_message:
        yield
        return

    def report_late_names() -> None:
        late = ", ".join(name for name, each in asked.items() if not each.done())
        report_progress(f"still waiting for {late}" if late else "still inspecting the cluster")

    timer = Timer(LATE_S, report_late_names)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


def is_relayed(cluster: Cluster) -> bool:
    """Whether SSH reaches a member through a jump host or a proxy command."""
    return not all(node.ssh.is_direct for node in list_member_nodes("", cluster))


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
        kind, *_, address = socket.getaddrinfo(parts.hostname, parts.port, type=socket.SOCK_DGRAM)[0]
        with socket.socket(kind, socket.SOCK_DGRAM) as connection:
            connection.connect(address)
            return normalize_address(str(connection.getsockname()[0]))
    except OSError:
        return ""
