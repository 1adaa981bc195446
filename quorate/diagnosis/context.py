"""The context of a diagnosis: a cluster's settings, its observed state, and values derived from both."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from quorate.backup.catalogue import Manifest, find_newest_backup
from quorate.cluster.lost_data import find_mount_causes
from quorate.cluster.outage_causes import OutageCause, find_outage_causes
from quorate.cluster.state import NOT_ASKED, ClusterState, get_failure
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import NoAnswer, Unreachable
from quorate.engine.recovery_option import RecoveryOption
from quorate.inventory.models import WITHOUT_SSH_PAGE, Cluster
from quorate.inventory.stores import Store
from quorate.kubernetes.api_health import ApiHealth
from quorate.node.controllers import SCRIPT as RESUME_SCRIPT
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.firewall.client_firewall import CLIENT_TABLE
from quorate.node.supervision.log_errors import find_exit_reason
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_etcd_process, get_process
from quorate.remote.command import format_root_shell
from quorate.restore.freeze import find_frozen_processes, find_parked_manifests, list_held_servers
from quorate.restore.lay import (
    advise_new_address,
    find_foreign_address,
    find_fullest_backup,
    find_lost_files,
    list_files_in_backup,
)

# Use what was just tried: a member whose data could not be restored is not advised again and again.

ATTEMPTS_MAX = 2  # one failure may come from the network or from the store


@dataclass(frozen=True, slots=True)
class FailedRestore:
    """A recent restore that has failed while it read the data of a member."""

    operation: str
    member: str
    is_damage: bool  # the error says that the data is damaged


def list_damaged_members(failures: Sequence[FailedRestore]) -> frozenset[str]:
    return frozenset(each.member for each in failures if each.is_damage)


def choose_untried_option(ways: Sequence[RecoveryOption], failures: Sequence[FailedRestore]) -> RecoveryOption | None:
    """Choose the option with the least loss, but no member that has failed too often."""
    members = [each.member for each in failures]
    given_up = {member for member in members if members.count(member) >= ATTEMPTS_MAX}
    return next((way for way in ways if not (way.id == "from-member" and way.member in given_up)), None)


# The value that every rule of a diagnosis reads.


@dataclass(frozen=True, slots=True)
class DiagnosisContext:
    """A cluster's settings, its observed state, and the time of the observation."""

    name: str
    settings: Cluster
    seen: ClusterState
    now: datetime
    waited: bool = False  # starting processes have had their time, so waiting is no longer advised
    apis: dict[str, ApiHealth | NoAnswer] = field(default_factory=dict)  # by URL; empty if none was asked
    failed_restores: tuple[FailedRestore, ...] = ()  # the newest first
    is_claim_aborted: bool = False  # by this machine's record of the operation; read only without a quorum
    store: Store | None = None  # only the gates of a replacement need it

    @property
    def process(self) -> SupervisedProcess:
        """The process of etcd."""
        return get_etcd_process(self.settings)

    @property
    def newest(self) -> Manifest | None:
        """The newest backup that counts of this cluster, including cluster ids linked by restores.

        Without one, it is the newest under the cluster's name: a restore by hand changes the id and leaves no link.
        """
        return find_newest_backup(self.seen.counting, self.seen.related()) or find_newest_backup(
            self.seen.counting, ()
        )

    @property
    def is_newest_unlinked(self) -> bool:
        """Tell whether the newest backup has a cluster id that no restore on record links with the present one."""
        return self.newest is not None and self.newest.cluster_id not in self.seen.related()

    @property
    def awaits_site_restore(self) -> bool:
        """Tell whether the cluster replaces a lost one, is still blank, and has no backup of its own."""
        seen = self.seen
        if (
            not self.settings.backup.restore_from
            or seen.answering
            or seen.manifests
            or seen.store_error
            or self.claim
        ):
            return False
        return all(self.wiped(member.name) for member in self.settings.members)

    @property
    def gone(self) -> dict[str, str]:
        """Members whose etcd does not answer, with a description of what was observed instead."""
        return {
            name: self.instead(name) for name, etcd in sorted(self.seen.etcd.items()) if isinstance(etcd, NoAnswer)
        }

    @property
    def unstarted_voters(self) -> tuple[str, ...]:
        """The peer URLs of voters that were added and never started. etcd lists them without a name."""
        return tuple(",".join(row.peer_urls) or row.id for row in self.seen.listed_voters if not row.name)

    @property
    def claim(self) -> str:
        """The operation that claims the nodes, or ""."""
        return next((node.holder for node in self.seen.reachable.values() if node.holder), "")

    @property
    def closed_members(self) -> tuple[str, ...]:
        """The members whose etcd runs behind the firewall of an open restore."""
        return tuple(
            name
            for name, node in sorted(self.seen.reachable.items())
            if node.holder and CLIENT_TABLE in node.tables and self.unit(node).pid
        )

    @property
    def causes(self) -> tuple[OutageCause, ...]:
        """All causes of the outage. A missing mount or file hides the other causes of its member."""
        files = find_lost_file_causes(self.name, self.settings, self.seen)
        lost = (*self.mount_causes, *(each for each in files if not self.seen.reachable[each.member].unmounted))
        found = find_outage_causes(self.settings, self.seen, self.name)
        return (*lost, *(each for each in found if each.member not in {one.member for one in lost}))

    @property
    def mount_causes(self) -> tuple[OutageCause, ...]:
        return tuple(find_mount_causes(self.name, self.settings, self.seen))

    @property
    def frozen(self) -> dict[str, tuple[str, ...]]:
        """The processes that a freeze keeps from running, by member."""
        aside = find_parked_manifests(self.settings, self.seen)
        return {
            name: units
            for name, units in find_frozen_processes(self.settings, self.seen).items()
            if name not in aside and not (name in self.paused_nodes and name in self.seen.answering)
        }

    @property
    def paused_nodes(self) -> tuple[str, ...]:
        """The nodes on which an undelete has stopped the controller manager."""
        return tuple(name for name, node in sorted(self.seen.reachable.items()) if RESUME_SCRIPT in node.paths)

    @property
    def expects_api(self) -> bool:
        """Tell whether Kubernetes should work: etcd serves, and Quorate has stopped nothing."""
        is_stopped = self.claim or self.frozen or self.paused_nodes or list_held_servers(self.settings, self.seen)
        return bool(self.settings.kubernetes) and self.seen.has_quorum and not is_stopped

    def instead(self, name: str) -> str:
        node = self.seen.nodes.get(name)
        if not isinstance(node, NodeState):
            return f"{name}: {node or get_failure(self.seen.etcd.get(name, NOT_ASKED)) or 'its node was not asked'}"
        unit = self.unit(node)
        state = get_process(unit.unit).describe_bar() if unit.assert_failed and unit.gone else unit.state
        data = "its data exists" if self.has_data(node) else f"no database in {self.settings.etcd.data_dir}"
        data = "its database is empty" if name in self.seen.outage.blank_members else data
        data = f"its data cannot be seen: {node.unmounted[0].describe()}" if node.unmounted else data
        reason = find_exit_reason(node.signs.words) if unit.state in {"failed", "activating"} else ""
        verb = "has" if state == "failed" else "is"
        return f"{name}: {unit.unit} {verb} {state}, {data}" + (f"; last log line: {reason}" if reason else "")

    def stopped(self, name: str) -> bool:
        """Tell whether a member is only stopped, with its data and log present.

        A log that could not be read in time does not count as lost.
        """
        node, disk = self.seen.nodes.get(name), self.seen.log_positions.get(name)
        stopped = isinstance(node, NodeState) and self.unit(node).gone and not self.wiped(name)
        if isinstance(disk, NoAnswer) and disk.kind != Unreachable.kind:
            return False  # etcd does not serve a database without its log
        return stopped and name not in self.frozen  # the bar would refuse a start

    def wiped(self, name: str) -> bool:
        node = self.seen.nodes.get(name)
        return isinstance(node, NodeState) and (not self.has_data(node) or name in self.seen.outage.blank_members)

    def unit(self, node: NodeState) -> UnitState:
        return self.process.seen(node)

    def has_data(self, node: NodeState) -> bool:
        return node.has_database(self.settings.etcd.data_dir)

    def advise_on_silent_node(self, name: str) -> Advice:
        if self.seen.unreachable[name].has_untrusted_host_key:
            return advise("hosts ls", self.name, comment=f"shows how to trust the host key of {name}")
        return advise("doctor", self.name)

    def advise_on_node(self, name: str, command: str, *, comment: str = "", terminal: bool = False) -> Advice:
        """Advise a command that runs as root on a member's node. An editor needs a terminal."""
        if not self.settings.has_nodes:
            return WITHOUT_SSH_PAGE.with_comment(f"says what to do on the machine of {name}")
        return Advice(f"{format_root_shell(self.settings, name, terminal=terminal)} {command}", comment=comment)


# Find files that a node has lost and needs to start, and backups whose bundle contains them.


def find_lost_file_causes(cluster: str, settings: Cluster, seen: ClusterState) -> Iterator[OutageCause]:
    """Report each silent member whose etcd has lost its unit, its manifest or its certificates."""
    for name, node in sorted(seen.reachable.items()):
        lost = find_lost_files(settings, node)
        if not isinstance(seen.etcd.get(name), NoAnswer) or not {settings.etcd.process, *node.signs.absent} & {*lost}:
            continue
        gone = f"{', '.join(lost)} {'are' if len(lost) > 1 else 'is'} missing"
        if advice := advise_lay(cluster, settings, seen, name):
            yield OutageCause(name, "files", f"{gone}; a backup contains the files", advice)
        elif settings.etcd.process in lost:
            yield OutageCause(
                name, "files", f"{gone}, and no backup contains the files", advise("page", "replace-member")
            )


def advise_lay(cluster: str, settings: Cluster, seen: ClusterState, name: str) -> Advice:
    """Advise to lay a node's missing files; no advice if none are missing or no backup has them."""
    lost = find_lost_files(settings, seen.reachable[name])
    backup = find_fullest_backup(seen.manifests, seen, name, lost) if lost else None
    if not (backup and list_files_in_backup(backup, name, lost)):
        return NO_ADVICE
    is_replaced_without_lay = settings.is_managed("replace-member") and not settings.is_managed("lay")
    if seen.has_quorum and settings.etcd.process in lost and is_replaced_without_lay:
        return advise("page", "replace-member", comment=f"prepare {name} as a new machine")
    if find_foreign_address(backup, settings.member(name, cluster), seen.reachable[name]):
        return advise_new_address(cluster, seen, name)
    return advise("lay", cluster, "--node", name)
