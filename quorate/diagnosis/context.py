"""The context of a diagnosis: a cluster's settings, its observed state, and values derived from both."""

from dataclasses import dataclass, field
from datetime import datetime

from quorate.advice import Advice, advise
from quorate.backup.catalogue import Manifest, find_newest_backup
from quorate.cluster.answers import NOT_ASKED, get_failure
from quorate.cluster.missing_mounts import find_mount_causes
from quorate.cluster.outage_causes import OutageCause, find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.diagnosis.failed_restores import FailedRestore
from quorate.diagnosis.lost_files import find_lost_file_causes
from quorate.errors import NoAnswer, Unreachable
from quorate.inventory.models import WITHOUT_SSH_PAGE, Cluster
from quorate.inventory.stores import Store
from quorate.kubernetes.api_health import ApiHealth
from quorate.node.controllers.controller_pause import SCRIPT as RESUME_SCRIPT
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.firewall.client_firewall import CLIENT_TABLE
from quorate.node.supervision.log_errors import find_exit_reason
from quorate.node.supervision.supervised_processes import SupervisedProcess, get_etcd_process, get_process
from quorate.remote.command import format_root_shell
from quorate.runbooks.freeze import find_frozen_processes, find_parked_manifests, list_held_servers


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
