"""The composition root: it connects the ports with their adapters, and loads most of them at their first use."""

import logging
import os
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from activities.adapters.crypto.age import PyrageCipher
from activities.adapters.crypto.signatures import SshSignatures
from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.etcd.client import LOOK_S, GrpcEtcds
from activities.adapters.etcd.connection import CALL_S
from activities.adapters.local.audit_files import FileJournals
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.local.sqlite_revision_clock import SqliteRevisionSamples
from activities.adapters.local.upload_files import FileUploads
from activities.adapters.ssh.commands import SshHosts
from activities.adapters.ssh.proxy import choose_proxy_shell
from activities.adapters.ssh.rate_probe import measure_rate
from activities.attempt import report_progress
from activities.cluster.cached_backup_index import CachedBackupIndex
from activities.cluster.link_watch import LinkSurveyor
from activities.cluster.queries import ForwardedDisks, ForwardedEtcds, forwarding_refusal
from activities.cluster.snapshot_files import SnapshotFiles
from activities.cluster.survey import PatientClients, SurveyTimeouts, ignore_message
from activities.engine.audited import AuditWriter
from activities.engine.services import DEFAULT_FOLD_DIRECTORY, Services, build_services, track_nothing
from activities.engine.unsent_objects import UndeliveredFiles, UnsentSender
from activities.restore.survey import RestoreSurveyor
from quorate.backup.catalogue import BackupIndex
from quorate.backup.signatures import MarkCheck
from quorate.backup.store_listing import merge_indexes
from quorate.cluster.late_answers import LONGER_LOOK_S
from quorate.cluster.state import NotedSetback, WriteStop
from quorate.continuous.changes import RestoredState
from quorate.continuous.follower_state import FollowerState
from quorate.engine.operation_records import get_type_adapter
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store as StoreSettings
from quorate.ports import ObjectStore, SecretResolver
from quorate.remote.command import Node, Ticket, has_proxy_command
from quorate.restore.distributions import list_tried_distributions
from quorate.runbooks.row import Runbook, Survey
from worker.runtime.configured_stores import ConfiguredStores
from worker.runtime.credential_expiry import CredentialExpiry
from worker.runtime.own_outcome import seal_outcome
from worker.runtime.store_wiring import CLI_CHAIN, StoreWiring
from worker.state.daemon_notes import ClusterNotes, read_follower_states
from worker.state.recorded_facts import has_restored_id, list_drilled_clusters, read_failed_restores
from worker.state.recorded_nodes import LeftOutRecords, has_operation_finished
from worker.state.removed_members import RemovedMemberNotes
from worker.state.store_gaps import read_store_gaps
lazy from activities.adapters.crypto.record_cipher import decrypt_record
lazy from activities.adapters.crypto.x509 import X509Composer, X509Issuer
lazy from activities.adapters.etcd.metrics import EtcdMetrics
lazy from activities.adapters.etcd.watch import GrpcWatchedMembers
lazy from activities.adapters.http import HttpWebhooks
lazy from activities.adapters.kube_api import PROMPT_TIMEOUT, KubeApis
lazy from activities.adapters.local.credential_files import LocalCredentialFiles
lazy from activities.adapters.local.release_files import LocalReleases
lazy from activities.adapters.ssh.known_hosts_files import LocalKnownHosts
lazy from activities.backup.backup_removal import PruneActivities
lazy from activities.backup.backup_verification import VerifyActivities
lazy from activities.backup.snapshot_import import SnapshotImport
lazy from activities.backup.snapshot_upload import SnapshotActivities
lazy from activities.cluster.api_rights import ApiRights, explain_unusable_kubeconfig
lazy from activities.cluster.certificate_survey import CertificateSurveyor
lazy from activities.cluster.claim_scan import ClaimScan
lazy from activities.cluster.cluster_observer import ClusterObserver
lazy from activities.cluster.fresh_plans import FreshPlans
lazy from activities.cluster.health_details import HealthDetails
lazy from activities.cluster.host_key_trust import HostKeyTrust
lazy from activities.cluster.queries import ForwardedApis
lazy from activities.continuous.change_log import ChangeLog, KnownRecords
lazy from activities.continuous.log_upkeep import UpkeepResult
lazy from activities.drill.sandbox_api_server import ApiServerActivities
lazy from activities.drill.sandbox_restore import SandboxActivities
lazy from activities.drill.sandbox_session import SandboxSession
lazy from activities.engine.record_writer import RecordWriter
lazy from activities.engine.services import StepTracker
lazy from activities.engine.worker_audit import RunEvents
lazy from activities.planning import PlanActivities
lazy from activities.restore.site.survey import BundleOpener, SiteSurveyor
lazy from activities.rolling.survey import RollingSurveyor
lazy from activities.undelete.control_plane import ControlPlanes
lazy from activities.undelete.deleted_objects import DeletedObjects
lazy from activities.undelete.exact_activities import ExactActivities
lazy from activities.undelete.fenced_activities import FencedActivities
lazy from activities.undelete.former_records import RecordSources
lazy from activities.undelete.handover import ObjectHandover
lazy from activities.undelete.live_objects import LiveClusters
lazy from activities.undelete.planner import plan_chosen_undelete
lazy from activities.undelete.prefix_activities import PrefixActivities
lazy from activities.undelete.revert_activities import RevertActivities
lazy from activities.undelete.undelete_activities import UndeleteActivities
lazy from quorate.backup.store_listing import StoreGap
lazy from quorate.cluster.state import Lineage
lazy from quorate.engine.operation import OperationRequest
lazy from quorate.engine.plan import Plan
lazy from worker.runtime.change_logs import ChangeLogs
lazy from worker.runtime.proxies import find_proxy

if TYPE_CHECKING:
    from quorate.continuous.follower_state import FollowerState

PROBE_TIMEOUT_S = 1.0  # for each answer to the probe of a drill
# For nodes and stores that accept a connection and are slow.
TERMINAL_TIMEOUTS = SurveyTimeouts(node_s=10.0, store_s=10.0, outage_s=15.0, settle_s=0.0)
# Longer, because an operation would be refused if a busy node were taken for a dead one.
OPERATION_TIMEOUTS = SurveyTimeouts(node_s=30.0, store_s=30.0, outage_s=30.0)
STORE_ANSWER_S = 30.0  # for each answer of a store while an operation plans


@dataclass(eq=False)
class Wiring(StoreWiring):
    """All services of one process. The daemon replaces `settings` at a reload."""

    begins_operation: bool = False  # the survey of this command decides whether an operation may start
    timeout_s: float = 0.0  # the least wait for each answer of a node or member: `quorate --timeout`
    report_progress: Callable[[str], None] = ignore_message  # prints a message if a survey takes long
    require_active_daemon: Callable[[], None] = lambda: None  # raises if another daemon may be the active one
    active_since: float = 0.0  # if other daemons stand by
    read_remote_heads: Callable[[], Mapping[str, str]] = dict  # heads of audit chains on other daemons
    follower_states: dict[str, FollowerState] = field(default_factory=dict)  # by cluster; only the daemon has any
    restored_states: dict[str, RestoredState] = field(default_factory=dict)  # by cluster, for the followers

    @cached_property
    def hosts(self) -> SshHosts:
        hosts = build_ssh_hosts(self.secrets, lambda command: has_proxy_command(self.settings.inventory, command))
        has_finished = partial(has_operation_finished, self.settings.operations)
        return replace(hosts, timeout_s=self.timeout_s, links=self.links, has_finished=has_finished)

    @cached_property
    def run_events(self) -> RunEvents:
        return RunEvents()

    @cached_property
    def link_surveyor(self) -> LinkSurveyor:
        hosts = self.hosts
        return LinkSurveyor(self.links, partial(measure_rate, hosts), hosts.measure_round_trip, hosts.ping_node)

    @cached_property
    def etcds(self) -> ForwardedEtcds:
        return build_etcds(self.hosts)

    @cached_property
    def watched_members(self) -> GrpcWatchedMembers:
        return GrpcWatchedMembers(GrpcEtcds(self.secrets, links=self.links), self.hosts)

    @cached_property
    def patient_clients(self) -> PatientClients:
        return self._build_patient_clients(LONGER_LOOK_S)

    def _build_patient_clients(self, timeout_s: float) -> PatientClients:
        """Build clients that wait this long for each answer. They share the SSH connections of `hosts`."""
        hosts = replace(self.hosts, timeout_s=timeout_s)
        return PatientClients(hosts, build_etcds(hosts))

    @cached_property
    def short_timeout_etcds(self) -> ForwardedEtcds:
        """Clients with short timeouts for the probe: an answer after more than a second counts as none."""
        return ForwardedEtcds(
            GrpcEtcds(self.secrets, look_s=PROBE_TIMEOUT_S, call_s=PROBE_TIMEOUT_S, links=self.links), self.hosts
        )

    @cached_property
    def cipher(self) -> PyrageCipher:
        return PyrageCipher(self.secrets)

    @cached_property
    def deferring_stores(self) -> ConfiguredStores:
        return replace(self.stores, defers_writes=True)

    @cached_property
    def unsent_sender(self) -> UnsentSender:
        return UnsentSender(self.stores.send_unsent)

    def open_backup_index(self, settings: StoreSettings, cluster: str) -> CachedBackupIndex:
        return CachedBackupIndex(
            cache=self.store_cache,
            place=settings.place,
            cluster=cluster,
            marks=MarkCheck(lambda: self.find_signers(cluster)),
        )

    def read_backup_index(self, store: ObjectStore, settings: StoreSettings, cluster: str) -> BackupIndex:
        """List the backups in the store now. Only new manifests are read."""
        return self.open_backup_index(settings, cluster).compare_with_store(store)

    def read_joined_index(
        self, settings: StoreSettings, cluster: str, warn: Callable[[str], None] = ignore_message
    ) -> BackupIndex:
        """List the backups in all stores that answer, if `settings` is the first store of the cluster."""
        read_index = partial(self.read_backup_index, cluster=cluster)
        return merge_indexes(self.joined_stores.ask_each(cluster, settings, read_index, warn))

    def choose_stores(self, store: str) -> ConfiguredStores:
        """Choose how a command reads: only the store that it names, or else all that answer."""
        return self.named_stores if store else self.joined_stores

    def list_stores(self, cluster: str) -> dict[str, StoreSettings]:
        entry = self.settings.inventory.clusters.get(cluster)
        return {name: self.settings.inventory.stores[name] for name in (entry.backup.stores if entry else ())}

    def read_store_gaps(self, cluster: str) -> tuple[StoreGap, ...]:
        return read_store_gaps(self.settings, cluster)

    @property
    def undelivered(self) -> UndeliveredFiles:
        return UndeliveredFiles(self.settings.state)

    def open_change_log(self, cluster: str, store: str = "") -> ChangeLog:
        """Open the change log of a cluster in the store of this name, or else for reading in all its stores."""
        policy, settings = self.settings.get_cluster(cluster).backup, self.settings.get_store(cluster, store)
        return ChangeLog(
            store=self.choose_stores(store).at(settings),
            cluster=cluster,
            cipher=self.cipher,
            signers=self.find_signers(cluster),
            load_key=lambda: self.signing_key,
            recipients=policy.recipients,
            identities=policy.identities,
            lock=policy.lock if settings.can_lock else None,
            read_backup_index=lambda objects, name: (
                self.read_backup_index(objects, settings, name) if store else self.read_joined_index(settings, name)
            ),
            known_records=self.known_log_records.setdefault((settings.place if store else "", cluster), {}),
        )

    @cached_property
    def known_log_records(self) -> dict[tuple[str, str], KnownRecords]:
        return {}

    def maintain_change_log(self, cluster: str) -> UpkeepResult:
        return self.change_logs.maintain_log(cluster)

    @cached_property
    def change_logs(self) -> ChangeLogs:
        return ChangeLogs(
            get_settings=lambda: self.settings,
            open_log=self.open_change_log,
            open_without_spool=self.stores.open_without_spool,
        )

    @cached_property
    def uploads(self) -> FileUploads:
        return FileUploads(self.settings.state / "uploads", self.active_since)

    @cached_property
    def surveyor(self) -> RestoreSurveyor:
        terminal_timeouts = OPERATION_TIMEOUTS if self.begins_operation else TERMINAL_TIMEOUTS
        timeouts = terminal_timeouts if self.chain == CLI_CHAIN else SurveyTimeouts()
        return RestoreSurveyor(
            hosts=self.hosts,
            etcds=self.etcds,
            stores=self.joined_stores,
            separate_stores=self.joined_stores,
            read_store_gaps=self.read_store_gaps,
            certificates=self.certificate_reader,
            cipher=self.cipher,
            signatures=self.signatures,
            open_backup_index=self.open_backup_index,
            read_clock=self.revision_samples.read_highest_revisions,
            left_out=self.left_out_records.read_members,
            explain_unusable_kubeconfig=self.explain_unusable_kubeconfig,
            explain_refused_forwarding=self.explain_refused_forwarding,
            explain_missing_rights=self.explain_missing_rights,
            timeouts=timeouts.extend(self.timeout_s),
            patient=self.patient_clients if self.begins_operation or self.chain != CLI_CHAIN else None,
            is_logged_in=self.hosts.is_logged_in,
            report_progress=self.report_progress,
            links=self.links,
            link_surveyor=self.link_surveyor,
            forget_silent_stores=self.joined_stores.hung_at.clear,
            read_own_key=self.read_own_key,
            read_samples=self.revision_samples.since,
            read_write_stop=self.write_stops.read,
            keep_write_stop=self.write_stops.write,
            read_follower=self.read_follower,
            read_setback=self.noted_setbacks.read,
            is_own_restore=self.is_own_restore,
            releases=self.releases,
            read_removed=self.removed_members.read,
            read_failed_restores=partial(read_failed_restores, self.settings.operations),
            plan_other_cluster=self._plan_site_restore,
            fold_directory=self.fold_directory,
            files=SnapshotFiles(self.hosts, self.fold_directory) if self.chain == CLI_CHAIN else None,
        )

    def is_own_restore(self, link: Lineage) -> bool:
        return has_restored_id(self.settings.operations, link.operation, link.after)

    def read_follower(self, cluster: str) -> FollowerState | None:
        return read_follower_states(self.settings.state).get(cluster)

    @property
    def write_stops(self) -> ClusterNotes[WriteStop]:
        return ClusterNotes(self.settings.state, "write-stop", get_type_adapter(WriteStop))

    @property
    def noted_setbacks(self) -> ClusterNotes[NotedSetback]:
        return ClusterNotes(self.settings.state, "setback", get_type_adapter(NotedSetback))

    def _plan_site_restore(self, surveyor: RestoreSurveyor, request: OperationRequest[Any]) -> Plan:
        return SiteSurveyor(
            surveyor=surveyor, opener=self.bundle_opener, clusters=self.settings.inventory.clusters
        ).plan_restore(request)

    @cached_property
    def bundle_opener(self) -> BundleOpener:
        return BundleOpener(
            cipher=self.cipher,
            secrets=self.secrets,
            certificates=self.certificate_reader,
            issuer=X509Issuer(),
            clock=time,
        )

    def explain_refused_forwarding(self, node: Node, host: str, port: int) -> str:
        return forwarding_refusal(self.hosts, node, host, port)

    def explain_unusable_kubeconfig(self, reference: str) -> str:
        return explain_unusable_kubeconfig(self.kube_apis, reference)

    def explain_missing_rights(self, name: str, cluster: Cluster) -> str:
        return self.api_rights.why_none(name, cluster)

    @cached_property
    def api_rights(self) -> ApiRights:
        return ApiRights(ForwardedApis(self.short_timeout_apis, self.hosts), self.links)

    @cached_property
    def left_out_records(self) -> LeftOutRecords:
        return LeftOutRecords(self.settings.operations)

    @cached_property
    def revision_samples(self) -> SqliteRevisionSamples:
        """Samples of the revision clock.

        They have their own database, because they are only measurements and may be lost.
        """
        return SqliteRevisionSamples(self.settings.state / "clock.db")

    @cached_property
    def certificate_reader(self) -> X509Reader:
        return X509Reader()

    @cached_property
    def certificate_composer(self) -> X509Composer:
        return X509Composer()

    @cached_property
    def credential_files(self) -> LocalCredentialFiles:
        return LocalCredentialFiles()

    @cached_property
    def etcd_metrics(self) -> EtcdMetrics:
        return EtcdMetrics(self.secrets, self.links)

    @cached_property
    def health_details(self) -> HealthDetails:
        return HealthDetails(etcds=self.etcds, meters=self.etcd_metrics, apis=self.kube_apis, tunnels=self.hosts)

    @cached_property
    def kube_apis(self) -> KubeApis:
        return KubeApis(self.secrets, links=self.links)

    @cached_property
    def short_timeout_apis(self) -> KubeApis:
        return KubeApis(self.secrets, PROMPT_TIMEOUT, self.links)

    @cached_property
    def credential_expiry(self) -> CredentialExpiry:
        return CredentialExpiry(self.secrets, self.certificate_reader)

    @cached_property
    def webhooks(self) -> HttpWebhooks:
        return HttpWebhooks(find_proxy)

    @cached_property
    def plan_activities(self) -> PlanActivities:
        return self._build_planning(self._limit_store_answers(self.timeout_s))

    @cached_property
    def fresh_plans(self) -> FreshPlans:
        return FreshPlans()

    @cached_property
    def observer(self) -> ClusterObserver:
        return ClusterObserver(
            self.hosts, ForwardedApis(self.kube_apis, self.hosts), self.certificate_reader, self.links
        )

    def build_command_planning(
        self, stores: ConfiguredStores, timeout_s: float, report_progress: Callable[[str], None]
    ) -> PlanActivities:
        """Build planners with the connections of this process, and the time limits of a command."""
        surveyor = self._replace_survey_stores(replace(stores, joins_copies=True))
        surveyor = replace(surveyor, timeouts=OPERATION_TIMEOUTS, report_progress=report_progress)
        return self._build_planning(surveyor.extend_timeouts(self._build_patient_clients(timeout_s), timeout_s))

    def _build_patient_planning(self, timeout_s: float) -> PlanActivities:
        surveyor = self._limit_store_answers(timeout_s)
        return self._build_planning(surveyor.extend_timeouts(self._build_patient_clients(timeout_s), timeout_s))

    def _limit_store_answers(self, timeout_s: float) -> RestoreSurveyor:
        """Let a plan go on without a silent store, whose library would wait longer than the step may take."""
        stores = replace(self.joined_stores, answer_s=max(STORE_ANSWER_S, timeout_s), hung_at={})
        return self.surveyor if self.joined_stores.answer_s else self._replace_survey_stores(stores)

    def _replace_survey_stores(self, stores: ConfiguredStores) -> RestoreSurveyor:
        return replace(
            self.surveyor, stores=stores, separate_stores=stores, forget_silent_stores=stores.hung_at.clear
        )

    def _build_planning(self, surveyor: RestoreSurveyor) -> PlanActivities:
        hosts = surveyor.hosts
        certificates = CertificateSurveyor(hosts=hosts, certificates=self.certificate_reader, secrets=self.secrets)
        rolling = RollingSurveyor(
            surveyor=surveyor,
            certificates=certificates,
            apis=ForwardedApis(self.kube_apis, self.hosts),
            releases=self.releases,
        )
        planners = {**rolling.planners, Survey.DELETED_DATA: self._plan_undelete}
        return PlanActivities(
            surveyor=surveyor,
            hosts=hosts,
            clock=time,
            secrets=self.secrets,
            other_planners=planners,
            with_timeout=self._build_patient_planning,
            list_tried=self.list_tried_distributions,
        )

    def list_tried_distributions(self) -> frozenset[str]:
        """List the distributions on which a drill has passed."""
        return list_tried_distributions(self.settings.inventory, list_drilled_clusters(self.settings.operations))

    def _plan_undelete(self, _: Runbook, request: OperationRequest) -> Plan:
        return plan_chosen_undelete(
            request, keys=self.prefix_activities, records=self.exact_activities, objects=self.undelete_activities
        )

    @cached_property
    def exact_activities(self) -> ExactActivities:
        sources = RecordSources(
            services=self.recovery_services, etcds=self.etcds, open_log=self.change_logs.open_requested_log
        )
        return ExactActivities(
            services=self.services,
            sources=sources,
            planes=ControlPlanes(self.services, decrypt_record, self.etcds),
            clusters=self.undelete_activities.clusters,
            handover=self.object_handover,
        )

    @cached_property
    def fenced_activities(self) -> FencedActivities:
        return FencedActivities(self.exact_activities)

    @cached_property
    def prefix_activities(self) -> PrefixActivities:
        return PrefixActivities(self.services, self.exact_activities.sources, self.object_handover)

    @cached_property
    def revert_activities(self) -> RevertActivities:
        exact = self.exact_activities
        return RevertActivities(
            services=self.services, sources=exact.sources, planes=exact.planes, clusters=exact.clusters
        )

    @cached_property
    def undelete_activities(self) -> UndeleteActivities:
        deleted = DeletedObjects(
            get_inventory=lambda: self.settings.inventory,
            open_session=lambda tick: self.open_sandbox_session(warn=tick, track_step=track_nothing, tick=tick),
            record_outcome=lambda *outcome: seal_outcome(self.settings.operations, self.journals, *outcome),
            handover=self.object_handover,
        )
        return UndeleteActivities(
            services=self.recovery_services,
            deleted=deleted,
            clusters=LiveClusters(self.kube_apis, self.hosts),
            stores=self.joined_stores,
        )

    @cached_property
    def object_handover(self) -> ObjectHandover:
        return ObjectHandover(
            state=self.settings.state,
            cipher=self.cipher,
            build_cipher=lambda variables: PyrageCipher(LocalSecrets(variables)),
        )

    @cached_property
    def releases(self) -> LocalReleases:
        return LocalReleases()

    @cached_property
    def claim_scan(self) -> ClaimScan:
        return ClaimScan(self.hosts)

    @cached_property
    def journals(self) -> FileJournals:
        return FileJournals(
            root=self.settings.operations, chain=self.chain, now=time.time, may_act=self.require_active_daemon
        )

    @cached_property
    def services(self) -> Services:
        """The services of work on one store alone, such as its verification or its retention."""
        services = build_services(
            hosts=self.hosts,
            etcds=self.etcds,
            stores=self.stores,
            journals=self.journals.at,
            cipher=self.cipher,
            signatures=self.signatures,
            certificates=self.certificate_reader,
            releases=self.releases,
            tick=report_progress,
            links=self.links,
            load_key=lambda: self.signing_key,
            find_signers=self.find_signers,
            read_backup_index=self.read_backup_index,
            disks=ForwardedDisks(self.etcd_metrics, self.hosts),
            deferring_stores=self.deferring_stores,
            fold_directory=self.fold_directory,
        )
        return replace(services, undelivered=self.undelivered, list_stores=self.list_stores)

    @cached_property
    def recovery_services(self) -> Services:
        """The services of operations that bring data back, from whichever store has it."""
        return replace(
            self.services,
            stores=replace(self.services.stores, stores=self.joined_stores),
            deferring_stores=replace(self.joined_stores, defers_writes=True),
            read_backup_index=lambda _objects, settings, cluster: self.read_joined_index(settings, cluster),
        )

    @property
    def fold_directory(self) -> Path:
        """Where a fold keeps its encrypted temporary file. A machine that only reads may have no state directory."""
        return self.settings.state if os.access(self.settings.state, os.W_OK) else DEFAULT_FOLD_DIRECTORY

    @cached_property
    def record_writer(self) -> RecordWriter:
        return RecordWriter(
            root=self.settings.operations,
            journals=self.journals.at,
            stores=self.stores,
            read_remote_heads=self.read_remote_heads,
            note_outcome=self.note_outcome,
            deferring_stores=self.deferring_stores,
            list_stores=self.list_stores,
        )

    def note_outcome(self, record_directory: Path) -> None:
        self.removed_members.note_operation(record_directory, self.settings.inventory)

    @cached_property
    def removed_members(self) -> RemovedMemberNotes:
        return RemovedMemberNotes(self.settings.state)

    @cached_property
    def host_key_trust(self) -> HostKeyTrust:
        return HostKeyTrust(keys=self.hosts, files=LocalKnownHosts(), journals=self.journals.at, clock=time)

    @cached_property
    def prune_activities(self) -> PruneActivities:
        return PruneActivities(self.services, self.settings.operations)

    @cached_property
    def verify_activities(self) -> VerifyActivities:
        return VerifyActivities(self.services)

    @cached_property
    def snapshot_import(self) -> SnapshotImport:
        return SnapshotImport(
            SnapshotActivities(services=self.recovery_services, signing=self.signing_key, uploads=self.uploads)
        )

    def open_sandbox_session(
        self, *, warn: Callable[[str], None], track_step: StepTracker, tick: Callable[[str], None]
    ) -> SandboxSession:
        """Open a sandbox session for a command that reads a backup itself.

        `warn` receives reasons for waiting, and `tick` receives what the running step does.
        """
        services = replace(self.recovery_services, tick=tick)
        return SandboxSession(
            services=services,
            sandbox=SandboxActivities(services),
            serving=ApiServerActivities(services),
            say=warn,
            track_step=track_step,
        )

    def open_audited_store(self, cluster: str, store: str, ticket: Ticket) -> ObjectStore:
        """Open a store of the cluster, and record every change to it as an action of this operation."""
        stores = replace(self.services.stores, stores=self.named_stores)
        return stores.at(self.settings.get_store(cluster, store), ticket)

    def record_action[T](self, ticket: Ticket, place: str, argv: tuple[str, ...], act: Callable[[], T]) -> T:
        """Run and record an action of a command in its own process."""
        return AuditWriter(
            journal=self.journals.at(ticket.operation), ticket=ticket, place=place, clock=time
        ).record_call(argv, act)


def build_signatures() -> SshSignatures:
    """Build the signature check for commands without an inventory."""
    return SshSignatures()


def build_etcds(hosts: SshHosts) -> ForwardedEtcds:
    """Build etcd's clients, which wait for an answer at least as long as `hosts` does."""
    look_s, call_s = max(LOOK_S, hosts.timeout_s), max(CALL_S, hosts.timeout_s)
    return ForwardedEtcds(GrpcEtcds(hosts.secrets, look_s=look_s, call_s=call_s, links=hosts.links), hosts)


def build_ssh_hosts(secrets: SecretResolver, is_own_proxy_command: Callable[[str], bool]) -> SshHosts:
    """Build the SSH adapter without the library's log lines: its failures are raised as errors of Quorate."""
    logging.getLogger("paramiko").setLevel(logging.CRITICAL)
    agent, shell = os.environ.get("SSH_AUTH_SOCK", ""), choose_proxy_shell(os.environ.get("SHELL", ""))
    return SshHosts(secrets, agent=agent, shell=shell, is_own_proxy_command=is_own_proxy_command)
