"""A cluster as a value: its machines, its members and its backups, and what a survey would see of them."""

from copy import copy
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import cache

from quorate.backup.catalogue import Manifest, ManifestMember
from quorate.cluster.data_source import needs_hashes
from quorate.cluster.outage_causes import list_dial_targets
from quorate.cluster.state import ClusterState, Lineage
from quorate.common.errors import Corrupt, HostKeyUnknown, NoAnswer
from quorate.diagnosis.context import DiagnosisContext, FailedRestore
from quorate.etcd.consistency_checks import compare_with_first
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.latencies import ClusterVitals, DatabaseFigures, MemberLatencies
from quorate.etcd.members import EtcdStatus, HashKV, ListedMember, compute_quorum
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store
from quorate.node.facts.certificates import YEAR_S, Certificate
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.flags.unknown_flags import record_flags
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.mounts import MissingMount
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.rolling.rolling_states import ETCD_UNIT, etcd_node, row, settings, url
from tests.support.state_changes import build_state, change_state

BACKUP_REVISION, REVISION = 5000, 5040
MIB = 1 << 20
CORRUPT_CONTENTS = (3, 4)  # etcd has raised the alarm for such data
STORE = Store(directory="/store")
CERTIFICATE_FILE = "/etc/etcd/pki/server.crt"
build_settings = cache(settings)
DAMAGE_WORDS = ('{"level":"panic","msg":"failed to open database","error":"invalid database"}',)


@dataclass(frozen=True)
class Data:
    """The data directory of one member. Two with the same `content` have the same hash."""

    member_id: str
    cluster_id: str = "c1"
    revision: int = REVISION
    content: int = 1
    is_damaged: bool = False
    has_log: bool = True


@dataclass
class Machine:
    data: Data | None = None
    is_started: bool = False
    is_on: bool = True
    has_ssh: bool = True
    is_trusted: bool = True
    is_expired: bool = False
    is_disk_full: bool = False
    is_frozen: bool = False
    unmounted_data: Data | None = None
    is_mounted: bool = True
    quota_mib: int = 64

    @property
    def runs(self) -> bool:
        is_sound = self.data is not None and self.data.has_log and not self.data.is_damaged
        return self.is_on and self.is_started and is_sound and not (self.is_disk_full or self.is_frozen)

    @property
    def is_reachable(self) -> bool:
        return self.is_on and self.has_ssh and self.is_trusted


@dataclass
class World:
    machines: dict[str, Machine]
    inventory: list[str]
    rows: list[ListedMember]
    cluster_id: str = "c1"
    alarms: set[tuple[str, str]] = field(default_factory=set)
    db_mib: int = 8
    live_mib: int = 8  # what a compaction and a defragmentation leave
    has_store: bool = True
    backups: list[Manifest] = field(default_factory=list)
    lineages: list[Lineage] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    failed_restores: list[FailedRestore] = field(default_factory=list)
    now: datetime = BACKUP_TIME
    id_count: int = 0

    @property
    def settings(self) -> Cluster:
        return build_settings("".join(self.inventory))

    @property
    def voters(self) -> list[ListedMember]:
        return [each for each in self.rows if not each.learner]

    def list_peers(self) -> list[str]:
        """List the members that run in this cluster and can talk to the others."""
        ids = {each.id for each in self.rows}
        running = {name: each.data for name, each in self.machines.items() if each.runs and not each.is_expired}
        return [
            name for name, data in running.items() if data.member_id in ids and data.cluster_id == self.cluster_id
        ]

    @property
    def has_leader(self) -> bool:
        return len(self.list_peers()) >= compute_quorum(len(self.voters))

    def copy(self) -> World:
        containers = {name: copy(value) for name, value in vars(self).items()}
        return World(**containers | {"machines": {name: copy(each) for name, each in self.machines.items()}})

    def find_best_revision(self) -> int:
        """Return the highest revision that a backup or a readable database of this cluster has."""
        disks = (each.data or each.unmounted_data for each in self.machines.values() if each.is_on)
        revisions = (
            each.revision for each in disks if each and not each.is_damaged and each.content not in CORRUPT_CONTENTS
        )
        return max(*revisions, *(each.revision for each in self.backups), 0)

    def list_intact_data(self) -> list[Data]:
        disks = (each.data or each.unmounted_data for each in self.machines.values() if each.is_on)
        return [each for each in disks if each and each.content == 1 and each.has_log and not each.is_damaged]

    def has_intact_majority(self) -> bool:
        """Tell whether a majority of the voters can serve the same data again without a restore."""
        return len(self.list_intact_data()) >= compute_quorum(len(self.voters))

    def make_id(self) -> str:
        self.id_count += 1
        return f"e{self.id_count}"

    def get_hashes(self) -> dict[str, HashKV]:
        data = {name: self.machines[name].data for name in self.list_peers()}
        return {name: HashKV(each.content, each.revision, 0) for name, each in data.items()}

    def take_backup(self) -> None:
        """Back up the first member, and compare the others with it."""
        self.now += timedelta(seconds=10)
        if not (self.has_store and self.has_leader):
            return
        source = self.list_peers()[0]
        findings, base = compare_with_first(self.get_hashes()).findings, manifest()
        changes = {
            "id": f"demo/{self.now:%H%M%S}",
            "cluster_id": self.cluster_id,
            "created_at": self.now,
            "revision": self.machines[source].data.revision,
            "size_bytes": self.db_mib * MIB,
            "source": base.source.model_copy(update={"name": source}),
            "members": tuple(
                ManifestMember(name=each.name, id=each.id, peer_urls=each.peer_urls, learner=each.learner)
                for each in self.rows
            ),
            "flags": {name: record_flags(self.see_node(name).units[ETCD_UNIT]) for name in self.list_peers()},
            "findings": findings,
            "outcome": "degraded" if findings else "verified",
        }
        self.backups.append(base.model_copy(update=changes))
        self.now += timedelta(seconds=10)

    def see_node(self, name: str) -> NodeState:
        machine, unit = self.machines[name], SystemdUnit("etcd", ETCD_UNIT)
        state = "active" if machine.runs else "failed" if machine.is_started and not machine.is_frozen else "inactive"
        node = etcd_node(
            name,
            state,
            data=machine.data is not None,
            flags=(f"--quota-backend-bytes={machine.quota_mib * MIB}",),
            drop_ins=(unit.drop_in,) if machine.is_frozen else (),
            assert_failed=machine.is_frozen,
        )
        bars = dict.fromkeys((unit.drop_in, unit.flag), PathState("regular file", "root:root", "644", "1", 0))
        is_broken = state == "failed" and machine.data is not None and machine.data.is_damaged
        return replace(
            node,
            now=self.now.timestamp(),
            paths={**node.paths, **(bars if machine.is_frozen else {})},
            spaces={LIVE: 0 if machine.is_disk_full else 10**12},
            tools={"/usr/local/bin/etcdutl": "3.6.14"},
            signs=NodeDiagnostics(words=DAMAGE_WORDS if is_broken else ()),
            unmounted=() if machine.is_mounted else (MissingMount("/var/lib/etcd"),),
        )

    def see_certificate(self, name: str) -> Certificate:
        left_s = -100_000 if self.machines[name].is_expired else YEAR_S
        return Certificate("CN=etcd", 0, self.now.timestamp() + left_s, serial="0A", public_key="ff")

    def see_member(self, name: str) -> EtcdStatus | NoAnswer:
        machine = self.machines.get(name)
        if machine is None or not machine.runs or machine.is_expired:
            return NoAnswer("connection refused")
        data, peers = machine.data, self.list_peers()
        is_stray = data.cluster_id != self.cluster_id
        leader = data.member_id if is_stray else self.machines[peers[0]].data.member_id if self.has_leader else ""
        return etcd_status(
            data.member_id,
            cluster_id=data.cluster_id,
            revision=data.revision,
            raft_index=data.revision + 100,
            raft_applied=data.revision + 100,
            leader=leader,
            db_bytes=self.db_mib * MIB,
            db_in_use_bytes=self.db_mib * MIB,
            quota_bytes=machine.quota_mib * MIB,
            alarms=() if is_stray else tuple(sorted(self.alarms)),
            members=(replace(row(name), id=data.member_id),) if is_stray else tuple(self.rows),
        )

    def see_log(self, name: str) -> LogPosition | NoAnswer:
        data = self.machines[name].data
        if not data.has_log:
            return NoAnswer("the log is damaged", Corrupt.kind)
        index, revision = data.revision + 100, 0 if data.is_damaged else data.revision
        return LogPosition(data.cluster_id, data.member_id, 2, index, index, revision, revision)

    def survey(self, cluster: Cluster | None = None) -> ClusterState:
        """See what `ClusterSurveyor` sees."""
        cluster = cluster or self.settings
        names = [each.name for each in cluster.members]
        machines = {name: self.machines.get(name, Machine(is_on=False)) for name in names}
        reachable = [name for name, each in machines.items() if each.is_reachable]
        silence = {False: NoAnswer("no route"), True: NoAnswer("no key is pinned", HostKeyUnknown.kind)}
        etcd = {name: self.see_member(name) for name in names}
        answering = {name: each for name, each in etcd.items() if isinstance(each, EtcdStatus)}
        is_corrupt = any(kind == "CORRUPT" for _, kind in self.alarms)
        reads = {
            name: each.revision
            for name, each in answering.items()
            if each.leader and not (is_corrupt and each.alarms)
        }
        stored = [name for name in reachable if machines[name].data and not (reads and name in answering)]
        open_ports = {url(name, port)[8:] for name, each in machines.items() if each.runs for port in (2379, 2380)}
        figures = DatabaseFigures(compact_revision=REVISION if self.live_mib == self.db_mib else 1)
        seen = build_state(
            nodes={
                name: self.see_node(name) if name in reachable else silence[each.is_on and not each.is_trusted]
                for name, each in machines.items()
            },
            etcd=etcd,
            reads=reads,
            certificates={name: {CERTIFICATE_FILE: (self.see_certificate(name),)} for name in reachable},
            asked_at=self.now.timestamp(),
            manifests=tuple(self.backups),
            lineages=tuple(self.lineages) if self.has_store else (),
            left_out_by={name: "restore-1" for name in self.left_out if name in names},
            disks={name: self.see_log(name) for name in stored},
            bare_revisions={
                name: data.revision
                for name in stored
                if not ((data := machines[name].data).has_log or data.is_damaged)
            },
            dials={
                each.name: {at: "open" if at in open_ports else "refused" for at in list_dial_targets(cluster, each)}
                for each in cluster.members
                if each.name in reachable
            },
            vitals=ClusterVitals(members={name: MemberLatencies(database=figures) for name in answering}),
            store_error="" if self.has_store else "the store does not answer",
        )
        return change_state(seen, hashes=self.get_hashes()) if needs_hashes(seen) else seen

    def examine(self) -> DiagnosisContext:
        failures = tuple(self.failed_restores)
        return DiagnosisContext("demo", self.settings, self.survey(), self.now, failed_restores=failures, store=STORE)


def build_world(size: int) -> World:
    """Build a healthy cluster that has taken some writes since its backup."""
    names = list("abcde"[:size])
    machines = {name: Machine(Data(f"{name}0", revision=BACKUP_REVISION), is_started=True) for name in names}
    world = World(machines, names, [replace(row(name), id=f"{name}0") for name in names])
    world.take_backup()
    for machine in machines.values():
        machine.data = replace(machine.data, revision=REVISION)
    return world
