"""Take a snapshot of one member during a restore, or log in to the temporary etcd on a copy of the data."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from urllib.parse import urlsplit

from activities.backup.snapshot_upload import SnapshotActivities
from activities.cluster.tunnels import Tunnels, tunnel_or_connect, tunnel_to_member
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.engine.unsent_objects import UnsentSender
from activities.restore.early_staging import send_while_read
from quorate.advice import advise
from quorate.backup.catalogue import MANIFEST_FILE, join_key
from quorate.cluster.unreadable_members import LOGIN_REMEDY
from quorate.engine.approved_plan import NodePlan
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import Delivery, TakenSnapshot
from quorate.errors import LoginRefused, QuorateError, Refusal
from quorate.etcd.members import EtcdTarget
from quorate.runbooks.restore import build_snapshot_ref
from quorate.runbooks.restore_from_member import build_member_backup_input


@dataclass(frozen=True)
class MemberSnapshotActivities:
    services: Services
    tunnels: Tunnels
    snapshots: SnapshotActivities
    unsent: UnsentSender = field(default_factory=lambda: UnsentSender(lambda _store: 0))

    @define_step("members.take")
    def take(self, step: ClusterStep) -> Facts:
        """Store the snapshot like any backup and read it back, so that it is available for a second restore too."""
        task = step.task
        hosts = [each.node.host for each in task.shares]
        with self._member(task) as target:
            try:
                with self.services.etcds.at(target, step.ticket) as etcd:
                    status = etcd.look()
            except LoginRefused as error:
                raise LoginRefused(f"{error}; {LOGIN_REMEDY}") from error
            wanted = build_member_backup_input(task, target, status)

            def take_snapshot(services: Services) -> Facts:
                with send_while_read(services, task.shares, step.ticket, status.db_bytes) as copy_to_nodes:
                    steps = replace(self.snapshots, services=services, copy_compressed=copy_to_nodes)
                    manifest = steps.taken(step.with_task(wanted))
                return TakenSnapshot(build_snapshot_ref(manifest, task.snapshot.identities)).encode()

            is_distant = self.services.links.find_farthest(hosts).is_distant
            with self.unsent.pause_for_restore() if is_distant else nullcontext():
                return self.services.store_nearby(take_snapshot, hosts)

    @define_step("members.upload")
    def upload(self, step: ClusterStep) -> Facts:
        """Move the snapshot from the state directory into the store. After a failure, the daemon does that later."""
        task = step.task
        assert task.store, "a restore always has one"
        directory = task.snapshot.key.rpartition("/")[0]
        try:
            self.unsent.send_now(task.store)
            # The snapshot may wait on the machine of another daemon.
            stored = self.services.stores.at(task.store, step.ticket).ls(f"{directory}/")
            delivery = Delivery(uploaded=any(each.key == join_key(directory, MANIFEST_FILE) for each in stored))
        except QuorateError as error:
            delivery = Delivery(unsent=str(error))
        return delivery.encode()

    @define_step("members.log_in")
    def log_in(self, step: ClusterStep) -> None:
        """Log in as root to a temporary etcd on a copy of the staged data.

        It has the snapshot's users and passwords.
        """
        try:
            with self._member(step.task) as target, self.services.etcds.at(target, step.ticket) as etcd:
                etcd.look()
                etcd.hash_kv(0)  # the only request of a verification that requires root
        except LoginRefused as error:
            if step.task.source:
                raise LoginRefused(f"{error}; {LOGIN_REMEDY}") from error
            raise Refusal(
                f"the snapshot of {step.task.snapshot.created_at} refuses our login, so the restored cluster could "
                f"not be verified: {error}; nothing was stopped",
                next=advise(
                    "config validate", comment="after you set the user and password of that time in etcd.auth"
                ),
            ) from error

    @contextmanager
    def _member(self, task: ClusterStepInput) -> Iterator[EtcdTarget]:
        """Yield the member's address through its own node."""
        source = task.source or task.rehearsal
        assert source, "this step exists only in a plan with a source or a rehearsal"
        node_plan = next(node_plan for node_plan in task.shares if node_plan.member == source.member)
        if scratch := source.scratch:
            copy = target_temporary_etcd(node_plan, scratch.port, tls=bool(scratch.tls))
            reached = tunnel_to_member(self.tunnels, node_plan.node, copy, "127.0.0.1")
        else:
            reached = tunnel_or_connect(self.tunnels, node_plan.node, node_plan.target)
        with reached as dialled:
            yield dialled


def target_temporary_etcd(node_plan: NodePlan, port: int, *, tls: bool) -> EtcdTarget:
    """Return the address of the temporary etcd. It keeps the member's name, which its certificate requires."""
    host = urlsplit(node_plan.target.url).netloc.rpartition(":")[0]
    return replace(node_plan.target, url=f"{'https' if tls else 'http'}://{host}:{port}")
