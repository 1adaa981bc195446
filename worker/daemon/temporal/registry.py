"""The workflows of the daemon, and the activities of runbook queue."""

from pydantic import TypeAdapter

from activities.backup.backup_verification import VerifyActivities
from activities.backup.bundle_upload import BundleActivities
from activities.backup.scheduled_run import PreflightActivities
from activities.backup.setback_check import SetbackCheck
from activities.backup.snapshot_copy import CopyActivities
from activities.backup.snapshot_upload import SnapshotActivities
from activities.cluster.cluster_observer import ComparisonActivities
from activities.cluster.queries import ForwardedApis, ForwardedDisks
from activities.drill.availability_probe import ProbeActivities
from activities.drill.data_faults import DamagedBackupActivities, MistakenDeletionActivities, RemovableFilesActivities
from activities.drill.drill_activities import DrillActivities
from activities.drill.sandbox_api_server import ApiServerActivities
from activities.drill.sandbox_restore import SandboxActivities
from activities.drill.site_proof import SiteProofActivities
from activities.engine.approvals import ApprovalActivities, DecisionActivities, PreapprovalActivities
from activities.engine.registration import Activities, collect_activities
from activities.restore.bootstrap_activities import BootstrapActivities
from activities.restore.cluster_verification import ClusterActivities
from activities.restore.control_plane_check import ControlPlaneActivities
from activities.restore.first_member import FirstMemberActivities
from activities.restore.key_lists import KeyListActivities
from activities.restore.kubernetes_corrections import CorrectionActivities
from activities.restore.lost_node_files import LostFilesActivities
from activities.restore.member_replacement import MemberRejoinActivities, MemberReplacementActivities
from activities.restore.node_activities import NodeActivities
from activities.restore.site.kubernetes_records import SiteRecordActivities
from activities.restore.site.node_preparation import NodePreparationActivities, ServerActivities
from activities.restore.source_snapshot import MemberSnapshotActivities, MomentActivities
from activities.rolling.authority_rotation import AuthorityActivities
from activities.rolling.certificate_rotation import CertificateActivities
from activities.rolling.member_maintenance import MaintenanceActivities
from activities.rolling.member_restart import RestartActivities
from activities.rolling.membership_changes import KubeadmActivities, MembershipActivities, NewNodeActivities
from activities.rolling.rolling_cluster import RollingServices
from activities.rolling.version_change import UpgradeActivities
from quorate.engine.procedure import load_procedure
from quorate.runbooks.table import list_runbooks
from worker.daemon.own_checks import build_check_activities
from worker.runtime.temporal_connection import order_search_attributes
from worker.runtime.wiring import Wiring
from worker.service.kit import read_kit_settings
from worker.state.daemon_notes import ClusterNotes
from workflows.plan_query import PlanQueryWorkflow, RehearsalQueryWorkflow
from workflows.runbook_workflows import WORKFLOW_BY_RUNBOOK
from workflows.scheduled_runs import ScheduledBackup, ScheduledDrill, ScheduledMaintenance

WORKFLOWS = (
    *WORKFLOW_BY_RUNBOOK.values(),
    ScheduledBackup,
    ScheduledDrill,
    ScheduledMaintenance,
    PlanQueryWorkflow,
    RehearsalQueryWorkflow,
)
# The daemon loads every planner now: files that are replaced while it runs are of another version.
PROCEDURES = tuple(map(load_procedure, list_runbooks()))
BACKUP_WORKFLOWS = tuple(WORKFLOW_BY_RUNBOOK[runbook.name] for runbook in list_runbooks() if runbook.moves_backups)


def list_step_activities(wiring: Wiring) -> Activities:
    """List the activities of the queue for steps."""
    services = wiring.recovery_services
    apis = ForwardedApis(wiring.kube_apis, wiring.hosts)
    short_timeout_apis = ForwardedApis(wiring.short_timeout_apis, wiring.hosts)
    rolling = RollingServices(services, wiring.etcd_metrics, wiring.hosts)
    certificates = CertificateActivities(
        services, wiring.certificate_composer, wiring.credential_files, wiring.secrets
    )
    restarts = RestartActivities(rolling, apis)
    nodes = NodeActivities(services, restored_states=wiring.restored_states)
    return collect_activities(
        # Around every operation.
        *(
            wiring.plan_activities.make_activity(runbook, wiring.fresh_plans)
            for runbook in list_runbooks()
            if runbook.changes_nodes
        ),
        PreflightActivities(order_search_attributes).situation,  # its other activity has a queue of its own
        ApprovalActivities(services, lambda: wiring.settings.console_url),
        DecisionActivities(services.journals),
        ComparisonActivities(wiring.observer, services.tick, fresh_plans=wiring.fresh_plans),
        wiring.record_writer,
        # Restores and replacements.
        nodes,
        FirstMemberActivities(services, nodes),
        BootstrapActivities(services),
        LostFilesActivities(services),
        ClusterActivities(services, wiring.hosts),
        MemberReplacementActivities(services),
        MemberRejoinActivities(services),
        MemberSnapshotActivities(
            services,
            wiring.hosts,
            SnapshotActivities(services, wiring.signing_key, wiring.uploads),
            wiring.unsent_sender,
        ),
        MomentActivities(services),
        KeyListActivities(services, wiring.revision_samples.since),
        ControlPlaneActivities(services, apis),
        CorrectionActivities(services, apis),
        # A restore onto new machines.
        NodePreparationActivities(services, wiring.bundle_opener, wiring.credential_files),
        ServerActivities(services, wiring.bundle_opener, wiring.credential_files),
        SiteRecordActivities(services, apis, wiring.kube_apis),
        # Work on one member after another.
        MaintenanceActivities(rolling, wiring.revision_samples, wiring.follower_states.get),
        certificates,
        restarts,
        MembershipActivities(rolling),
        KubeadmActivities(rolling, apis),
        NewNodeActivities(rolling, apis),
        UpgradeActivities(rolling, wiring.releases),
        AuthorityActivities(rolling, certificates, restarts),
        # Deleted and overwritten objects.
        wiring.undelete_activities,
        wiring.exact_activities,
        wiring.fenced_activities,
        wiring.prefix_activities,
        wiring.revert_activities,
        # Drills.
        DrillActivities(services, wiring.short_timeout_etcds, short_timeout_apis, wiring.revision_samples),
        ProbeActivities(services, wiring.short_timeout_etcds, short_timeout_apis),
        build_check_activities(wiring),
        RemovableFilesActivities(services),
        MistakenDeletionActivities(services),
        PreapprovalActivities(),
    )


def list_stream_activities(wiring: Wiring) -> Activities:
    """List the activities of the queues for bulk streams."""
    services = wiring.services
    disks = ForwardedDisks(wiring.etcd_metrics, wiring.hosts)
    checks = build_check_activities(wiring)
    accepted_damage = ClusterNotes(wiring.settings.state, "accepted-damage", TypeAdapter(dict[str, str]))
    return collect_activities(
        SnapshotActivities(
            services,
            wiring.signing_key,
            wiring.uploads,
            disks,
            wiring.patient_clients.etcds,
            wiring.link_surveyor,
            setbacks=SetbackCheck(
                read_follower=wiring.read_follower,
                read_clock=wiring.revision_samples.read_highest_revisions,
                is_own_restore=wiring.is_own_restore,
                read_note=wiring.noted_setbacks.read,
                keep_note=wiring.noted_setbacks.write,
                read_samples=wiring.revision_samples.since,
            ),
        ),
        BundleActivities(services),
        CopyActivities(services, wiring.uploads),
        wiring.prune_activities,
        VerifyActivities(services, accepted_damage.read, accepted_damage.write),
        DamagedBackupActivities(services, wiring.signing_key),
        SandboxActivities(wiring.recovery_services),  # a proof reads the copy that a restore would read
        ApiServerActivities(wiring.recovery_services),
        checks.check_sandbox,
        SiteProofActivities(wiring.recovery_services, wiring.bundle_opener, read_kit_settings, checks),
        ProbeActivities(services, wiring.short_timeout_etcds, ForwardedApis(wiring.short_timeout_apis, wiring.hosts)),
        DecisionActivities(services.journals),
        wiring.record_writer.seal_record,  # these operations write only their outcome
    )
