"""The workflows of the daemon, and the activities of each queue."""

import importlib
import inspect
from collections.abc import Callable
from typing import Any

from activities.backup.bundle_upload import BundleActivities
from activities.backup.preflight import PreflightActivities
from activities.backup.snapshot_copy import CopyActivities
from activities.backup.snapshot_upload import SnapshotActivities
from activities.cluster.before_and_after import ComparisonActivities
from activities.cluster.cluster_observer import ClusterObserver
from activities.cluster.tunnels import ForwardedApis, ForwardedDisks
from activities.drill.availability_probe import ProbeActivities
from activities.drill.damaged_backup import DamagedBackupActivities
from activities.drill.drill_activities import DrillActivities
from activities.drill.mistaken_deletion import MistakenDeletionActivities
from activities.drill.removable_files import RemovableFilesActivities
from activities.drill.sandbox_api_server import ApiServerActivities
from activities.drill.sandbox_restore import SandboxActivities
from activities.engine.approvals import ApprovalActivities, PreapprovalActivities
from activities.restore.cluster_verification import ClusterActivities
from activities.restore.control_plane_check import ControlPlaneActivities
from activities.restore.key_lists import KeyListActivities
from activities.restore.kubernetes_corrections import CorrectionActivities
from activities.restore.lost_node_files import LostFilesActivities
from activities.restore.member_replacement import MemberReplacementActivities
from activities.restore.member_snapshot import MemberSnapshotActivities
from activities.restore.node_activities import ACTIVITY_METHODS, NodeActivities
from activities.rolling.authority_rotation import AuthorityActivities
from activities.rolling.certificate_rotation import CertificateActivities
from activities.rolling.kubeadm_steps import KubeadmActivities
from activities.rolling.member_maintenance import MaintenanceActivities
from activities.rolling.member_restart import RestartActivities
from activities.rolling.membership_changes import MembershipActivities
from activities.rolling.new_node_proof import NewNodeActivities
from activities.rolling.rolling_cluster import RollingServices
from activities.rolling.version_change import UpgradeActivities
from quorate.engine.runbook import Runbook
from quorate.runbooks import list_runbooks
from worker.runtime.temporal_connection import order_search_attributes
from worker.runtime.wiring import Wiring
from workflows.scheduled_backup import ScheduledBackup
from workflows.scheduled_drill import ScheduledDrill
from workflows.scheduled_maintenance import ScheduledMaintenance


def load_workflow(runbook: Runbook) -> type:
    """Return the workflow of a runbook: `replace-member` is `ReplaceMember` in `workflows/replace_member.py`."""
    words = runbook.name.split("-")
    found = getattr(importlib.import_module(f"workflows.{'_'.join(words)}"), "".join(map(str.capitalize, words)))
    assert isinstance(found, type)
    return found


WORKFLOWS = (*map(load_workflow, list_runbooks()), ScheduledBackup, ScheduledDrill, ScheduledMaintenance)
BACKUP_WORKFLOWS = tuple(load_workflow(each) for each in list_runbooks() if each.moves_backups)
Activities = list[Callable[..., Any]]


def list_step_activities(wiring: Wiring) -> Activities:
    """List the activities of the queue for steps."""
    services = wiring.services
    nodes = NodeActivities(services)
    laying = LostFilesActivities(services)
    members = ClusterActivities(services, wiring.hosts)
    snapshots = SnapshotActivities(services, wiring.signing, wiring.uploads)
    replacing = MemberReplacementActivities(services)
    taking = MemberSnapshotActivities(services, wiring.hosts, snapshots)
    listings = KeyListActivities(services)
    apis = ForwardedApis(wiring.kube_apis, wiring.hosts)
    kubernetes = ControlPlaneActivities(services, apis)
    corrections = CorrectionActivities(services, apis)
    comparison = ComparisonActivities(ClusterObserver(wiring.hosts, apis, wiring.certificates))
    approvals = ApprovalActivities(services)
    prompt = (wiring.prompt_etcds, ForwardedApis(wiring.prompt_apis, wiring.hosts))
    drilling = DrillActivities(services, *prompt, wiring.ticks)
    exposing = RemovableFilesActivities(services)
    mistakes = MistakenDeletionActivities(services)
    return [
        *(wiring.planning.make_activity(each) for each in list_runbooks() if each.changes_nodes),
        comparison.look,
        comparison.compare,
        approvals.check,
        approvals.break_glass,
        *(getattr(nodes, verb) for verb in ACTIVITY_METHODS),
        laying.lay,
        laying.unlay,
        laying.settle,
        members.same,
        members.verify,
        replacing.weigh,
        replacing.remove,
        replacing.add,
        replacing.promote,
        replacing.agree,
        *list_rolling_activities(wiring),
        taking.take,
        taking.log_in,
        listings.before,
        listings.differ,
        kubernetes.verify,
        kubernetes.ready,
        corrections.correct_record,
        corrections.restore_roles,
        drilling.look,
        drilling.steady,
        drilling.lay,
        drilling.watch,
        drilling.lift,
        drilling.clean,
        drilling.lost,
        ProbeActivities(services, *prompt).probe,
        exposing.exposed,
        PreapprovalActivities().approve,
        mistakes.write,
        mistakes.fingerprint,
        mistakes.delete,
        PreflightActivities(order_search_attributes).situation,
        wiring.ledger.write,
        wiring.ledger.seal,
    ]


def list_rolling_activities(wiring: Wiring) -> Activities:
    """List every activity of the classes for work on one member after another."""
    rolling = RollingServices(wiring.services, wiring.disks, wiring.hosts)
    apis = ForwardedApis(wiring.kube_apis, wiring.hosts)
    leaves = CertificateActivities(wiring.services, wiring.composer, wiring.credential_files, wiring.secrets)
    restarts = RestartActivities(rolling, apis)
    groups = (
        MaintenanceActivities(rolling, wiring.ticks),
        leaves,
        restarts,
        MembershipActivities(rolling),
        KubeadmActivities(rolling, apis),
        NewNodeActivities(rolling, apis),
        UpgradeActivities(rolling, wiring.releases),
        AuthorityActivities(rolling, leaves, restarts),
    )
    methods = (method for group in groups for _, method in inspect.getmembers(group, inspect.ismethod))
    return [method for method in methods if hasattr(method, "__temporal_activity_definition")]


def list_stream_activities(wiring: Wiring) -> Activities:
    """List the activities of the queues for bulk streams."""
    services = wiring.services
    disks = ForwardedDisks(wiring.disks, wiring.hosts)
    snapshots = SnapshotActivities(services, wiring.signing, wiring.uploads, disks, wiring.patient_clients.etcds)
    sandbox = SandboxActivities(services)
    serving = ApiServerActivities(services)
    spoiling = DamagedBackupActivities(services, wiring.signing)
    return [
        snapshots.choose,
        snapshots.stream,
        snapshots.read_back,
        snapshots.publish,
        BundleActivities(services).bundle,
        CopyActivities(services, wiring.uploads).copy,
        wiring.pruning.judge,
        wiring.pruning.prune,
        wiring.verifying.due,
        wiring.verifying.verify,
        spoiling.spoil,
        spoiling.unspoil,
        sandbox.choose,
        sandbox.claim,
        sandbox.restore,
        sandbox.read,
        sandbox.start,
        serving.serve,
        serving.ask,
        sandbox.clear,
        sandbox.remove,
        sandbox.mark,
        ProbeActivities(services, wiring.prompt_etcds, ForwardedApis(wiring.prompt_apis, wiring.hosts)).probe,
        wiring.ledger.seal,
    ]
