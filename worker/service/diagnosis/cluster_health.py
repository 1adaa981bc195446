"""Survey and diagnose a cluster in this process. It needs no daemon and does not ask Temporal."""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from activities.cluster.cached_backup_index import FRESH_S
from activities.cluster.health_details import ask_api_servers
from activities.cluster.queries import collect_answers, try_asking
from activities.cluster.survey import SurveyTimeouts
from activities.continuous.moment_search import find_latest_moment
from activities.engine.store_group import StoreGroup
from quorate.backup.store_listing import is_log_stranded
from quorate.cluster.revision_loss import account_backup_loss
from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import Failed, NoAnswer
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.continuous.follower_state import STALE_S, FollowerState, StoredLog, summarize_stored_log
from quorate.diagnosis.advisor import DaemonPresence
from quorate.diagnosis.certificates import diagnose_own_credentials, find_first_expiry
from quorate.diagnosis.change_log import (
    diagnose_change_log,
    diagnose_quarantines,
    estimate_least_loss,
)
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.daemon_absence import add_missing_daemon, advise_adoption
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.membership import select_members
from quorate.diagnosis.quorum import get_quorum_state, mark_claim_running
from quorate.diagnosis.recovery_options import advise_restore_despite_claim
from quorate.diagnosis.remedies import add_remedy_wait
from quorate.diagnosis.rules import collect_advice, collect_findings
from quorate.diagnosis.startup import START_WAIT_S, describe_awaited
from quorate.drill.coverage import DrillCoverage
from quorate.etcd.data_loss import LossEstimate
from quorate.etcd.members import compute_quorum
from quorate.etcd.membership import SETTLED_S, get_member_list
from quorate.etcd.revision_clock import NO_QUORUM, RevisionSample
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.ports import ApiHealthReader
from quorate.restore.moments import MOMENT_OPTION
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import moves_backups
from worker.runtime.left_by_operations import find_former_node_findings, find_regression_findings
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.cluster_summary import (
    ChangeLogSummary,
    ClusterSummary,
    NewestBackup,
    QuorumSummary,
    StoreSummary,
    format_quorum,
)
from worker.service.records.operation_history import read_drill_coverage
from worker.service.threads import start_detached
from worker.state.daemon_notes import read_follower_states
from worker.state.recorded_facts import read_failed_restores
from worker.state.recorded_nodes import read_outcome_name
from worker.state.remedy_waits import read_remedy_waits

SHORTER_BY_S = 2.0
LEADERLESS_READ_S = 3.0  # for a cluster without SSH
# For a node that has accepted the login, or a store: a machine that swaps is slow, but its answer tells the most.
ANSWER_S = 10.0
PEER_TEST_S = 5.0  # nodes test connections to one another for a second
VITALS_S = 2.0
WEBHOOK_S = 45.0  # an API server waits up to 30 s for an admission webhook, and only then names it
SURVEY_PAUSE_S = 2.0


@dataclass(frozen=True, slots=True)
class EndingCertificate:
    path: str
    days_left: float


@dataclass(frozen=True, slots=True)
class ClusterHealth:
    """The diagnosis of one cluster, and the survey that it was made from."""

    context: DiagnosisContext
    findings: tuple[Finding, ...]
    loss: LossEstimate | None = None  # if the newest backup or moment were restored now; None if there is no backup
    notes: tuple[Finding, ...] = ()  # possible improvements; they do not make a cluster less healthy
    drills: tuple[DrillCoverage, ...] = ()
    follower: FollowerState | None = None  # None without a change log, or if no daemon has reported it here
    stored_log: StoredLog | NoAnswer | None = None  # None if the store was not asked

    @property
    def name(self) -> str:
        return self.context.name

    @property
    def survey(self) -> ClusterState:
        return self.context.seen

    @property
    def state(self) -> str:
        """One word: FAIL, WARN or OK."""
        levels = {finding.level for finding in self.findings}
        return "FAIL" if "FAIL" in levels else "WARN" if levels else "OK"

    @property
    def uses_log(self) -> bool:
        """Tell whether the change log has a later moment than the newest backup."""
        follower, newest = self.follower, self.context.newest
        if self.context.is_newest_unlinked:
            return False
        if not follower and isinstance(self.stored_log, StoredLog):
            return bool(newest and self.stored_log.revision > newest.revision)
        return bool(follower and newest and follower.has_backup and follower.stored_revision > newest.revision)

    @property
    def proof_objective_s(self) -> float | None:
        """The highest permitted age of the last proof by a restore."""
        objectives = self.context.settings.objectives
        return objectives.restore_proof if objectives else None

    def get_age_s(self, moment: datetime) -> float:
        """Return the time from `moment` to the survey."""
        return (self.context.now - moment).total_seconds()

    def get_member_role(self, member: str) -> str:
        etcd = self.survey.answering[member]
        return "learner" if etcd.learner else "leader" if etcd.leads else "follower" if etcd.leader else "no leader"

    def get_revision_lag(self, member: str) -> int:
        """Return how many revisions the member is behind the highest revision that any member reported."""
        answering = self.survey.answering
        return max(each.revision for each in answering.values()) - answering[member].revision

    def find_ending_certificate(self, member: str) -> EndingCertificate | None:
        """Return the node's certificate that expires first, by the node's own clock."""
        node, first = self.survey.reachable.get(member), find_first_expiry(self.survey, member)
        if node is None or first is None:
            return None
        return EndingCertificate(first[0], round(first[1].days_left(node.now), 1))


def summarize_health(health: ClusterHealth, quorum: QuorumSummary | None = None) -> ClusterSummary:
    """Reduce a diagnosis to the figures of an overview. `quorum` replaces that of the survey."""
    context, objectives = health.context, health.context.settings.objectives
    return ClusterSummary(
        health.name,
        context.settings.environment,
        context.settings.labels,
        quorum or summarize_quorum(context),
        summarize_store(context),
        health.loss,
        summarize_change_log(health) if context.settings.backup.continuous else None,
        rpo_objective_s=objectives.rpo if objectives else None,
        proof_objective_s=health.proof_objective_s,
        drills=health.drills,
        findings=health.findings,
        surveyed_at=context.now.timestamp(),
    )


def summarize_quorum(context: DiagnosisContext) -> QuorumSummary:
    survey, present = context.seen, select_members(context)
    if context.settings.has_shared_address:
        voters = sum(not row.learner for row in get_member_list(survey.answering)) or survey.voters
        state = get_quorum_state(context)
        return QuorumSummary(
            state,
            holds=survey.has_quorum,
            answering=len(survey.answering),
            needed=compute_quorum(voters),
            voters=voters,
            text=f"{state}, at one address",
            observed_at=context.now.timestamp(),
        )
    member_count = max(present.seen.voters, len(present.seen.etcd))
    return QuorumSummary(
        get_quorum_state(context),
        holds=survey.has_quorum,
        answering=len(survey.answering),
        needed=survey.quorum,
        voters=survey.voters,
        text=format_quorum(get_quorum_state(present), answering=len(present.seen.answering), members=member_count),
        observed_at=context.now.timestamp(),
    )


def summarize_store(context: DiagnosisContext) -> StoreSummary:
    survey, newest = context.seen, None
    if manifest := context.newest:
        newest = NewestBackup(
            manifest.id,
            revision=manifest.revision,
            size_bytes=manifest.size_bytes,
            outcome=manifest.outcome,
            created_at=manifest.created_at,
            findings=manifest.findings,
            has_other_id=manifest.cluster_id not in survey.related(),
            is_time_guessed=manifest.is_time_guessed,
        )
    return StoreSummary(
        not survey.store_error,
        newest,
        survey.backups.proved_at,
        survey.backups.compared_at or context.now.timestamp(),
    )


def summarize_change_log(health: ClusterHealth) -> ChangeLogSummary:
    follower, now = health.follower, health.context.now.timestamp()
    stored = health.stored_log if isinstance(health.stored_log, StoredLog) else StoredLog()
    behind_s = (follower or stored).compute_behind_s(now)
    return ChangeLogSummary(
        behind_s=None if behind_s is None else round(behind_s, 3),
        stored_revision=(follower.stored_revision if follower else stored.revision) or None,
        spooled_bytes=follower.spooled_bytes if follower else None,
        reported_s=round(now - follower.published_at, 3) if follower else None,
    )


def mark_running_claim(health: ClusterHealth, running_operation: str | None) -> ClusterHealth:
    """Say so if the operation that has claimed the nodes still runs."""
    context = health.context
    if not context.claim or context.claim != running_operation:
        return health
    findings = (mark_claim_running(each, context) if each.id == "claimed" else each for each in health.findings)
    return replace(health, findings=tuple(findings))


def add_daemon_state(health: ClusterHealth, daemon: DaemonPresence, runs: Mapping[str, str] | None) -> ClusterHealth:
    """Add what follows from the daemon and its operations. `runs` is None if they are unknown."""
    context = health.context
    if not daemon.is_running:
        has_schedule = bool(context.settings.backup.schedule)
        return replace(health, findings=add_missing_daemon(health.findings, has_schedule=has_schedule))
    running = (runs or {}).get(health.name, "")
    # A backup claims no node, and may run on after the restore that has started it was aborted.
    if runs is not None and context.claim and (not running or moves_backups(running.rpartition("-")[0])):
        restore = advise_restore_despite_claim(context)
        return replace(health, findings=advise_adoption(health.findings, health.name, context.claim, restore))
    return mark_running_claim(health, (runs or {}).get(health.name))


def get_process_state(node: NodeState, process: str) -> str:
    unit = node.units.get(process)
    return unit.state if unit and unit.load == "loaded" else "not installed"


def read_cluster_health(wiring: Wiring, name: str, all_drills: tuple[DrillCoverage, ...]) -> ClusterHealth:
    """Survey one cluster. `all_drills` has the drills of all clusters, so that the records are read only once."""
    return build_cluster_health(wiring, examine_cluster(wiring, name), all_drills)


def examine_cluster(wiring: Wiring, name: str) -> DiagnosisContext:
    """Survey etcd and ask Kubernetes at the same time. Its answers are awaited only if it should work."""
    settings = wiring.settings
    cluster = shorten_timeouts(settings.get_cluster(name))
    asked = ask_api_servers(build_api_reader(wiring), wiring.hosts, cluster) if cluster.kubernetes else {}
    survey, now = survey_cluster(wiring, name, cluster), datetime.now(UTC)
    context = DiagnosisContext(name, settings.get_cluster(name), survey, now, store=settings.get_store(name))
    if not survey.has_quorum:
        failures = tuple(read_failed_restores(settings.operations, name, now.timestamp()))
        is_aborted = (
            bool(context.claim) and read_outcome_name(settings.operations / Path(context.claim).name) == Outcome.HELD
        )
        return replace(context, failed_restores=failures, is_claim_aborted=is_aborted)
    if not context.expects_api:
        return context
    # An API server may hang on a member that does, and that member has a finding already.
    within_s = 0.0 if context.gone else wiring.links.extend_wait(max(WEBHOOK_S, wiring.timeout_s))
    return replace(context, apis=collect_answers(asked, time.monotonic(), within_s))


def build_api_reader(wiring: Wiring) -> ApiHealthReader:
    connect_s, read_s = (max(each, wiring.timeout_s) for each in wiring.kube_apis.timeout)
    return replace(wiring.kube_apis, timeout=(connect_s, read_s))


def await_starting_processes(wiring: Wiring, name: str, report_progress: Callable[[str], None]) -> None:
    """Survey until nothing has been starting for some time: a controller ends only when its lease has run out."""
    last_awaited = ""
    started_at = quiet_at = time.monotonic()
    while time.monotonic() - started_at < START_WAIT_S:
        if awaited := describe_awaited(select_members(examine_cluster(wiring, name))):
            quiet_at = time.monotonic() + SETTLED_S
        elif time.monotonic() >= quiet_at:
            return
        if awaited not in {"", last_awaited}:
            last_awaited = awaited
            report_progress(f"waiting for {awaited}")
        time.sleep(SURVEY_PAUSE_S)


def read_detailed_health(
    wiring: Wiring, name: str, all_drills: tuple[DrillCoverage, ...] | None = None, *, waited: bool = False
) -> ClusterHealth:
    """Survey one cluster and collect details at the same time; wait for the details only if the survey ends first."""
    started_at, cluster = time.monotonic(), shorten_timeouts(wiring.settings.get_cluster(name))
    vitals_query = wiring.health_details.ask(cluster)
    context = examine_cluster(wiring, name)
    vitals = vitals_query.heard(max(0.0, started_at + wiring.links.extend_wait(VITALS_S) - time.monotonic()))
    drills = read_drills(wiring) if all_drills is None else all_drills
    context = replace(context, seen=replace(context.seen, vitals=vitals), waited=waited)
    health = build_cluster_health(wiring, context, drills, is_detailed=True)
    # Latencies count from a member's start, so right after one they would give misleading advice.
    return health if waited else replace(health, notes=collect_advice(health.context))


def survey_cluster(wiring: Wiring, name: str, cluster: Cluster) -> ClusterState:
    read_s = cluster.ssh.connect_timeout_s if cluster.ssh else LEADERLESS_READ_S
    timeouts = SurveyTimeouts(read_s, ANSWER_S, ANSWER_S, PEER_TEST_S).extend(wiring.timeout_s)
    surveyor = replace(wiring.surveyor, within_s=FRESH_S, timeouts=timeouts)
    return surveyor.survey(name, cluster, wiring.settings.get_store(name))


def shorten_timeouts(cluster: Cluster) -> Cluster:
    """Use shorter connection timeouts than an operation does, because a person waits for the answer."""
    if cluster.ssh is None:
        return cluster
    timeout_s = max(1.0, cluster.ssh.connect_timeout_s - SHORTER_BY_S)
    ssh = cluster.ssh.model_copy(update={"connect_timeout_s": timeout_s})
    return cluster.model_copy(update={"ssh": ssh})


def read_drills(wiring: Wiring) -> tuple[DrillCoverage, ...]:
    return read_drill_coverage(wiring.settings.inventory, wiring.settings.operations, datetime.now(UTC))


def build_cluster_health(
    wiring: Wiring, context: DiagnosisContext, all_drills: tuple[DrillCoverage, ...], *, is_detailed: bool = False
) -> ClusterHealth:
    name = context.name
    drills = tuple(each for each in all_drills if each.cluster == name)
    waits = read_remedy_waits(wiring.settings.state, name, context.now.timestamp())
    diagnosis = (add_remedy_wait(each, waits) for each in collect_findings(context))
    follower, stored_log = read_log_state(wiring, context, is_detailed=is_detailed)
    stored = stored_log if isinstance(stored_log, StoredLog) else StoredLog()
    expiries = wiring.credential_expiry.read_with_stores(wiring.settings.inventory, context.settings)
    findings = (
        *diagnosis,
        *find_log_findings(context, follower),
        *diagnose_quarantines(stored),
        *find_regression_findings(wiring, context),
        *diagnose_own_credentials(expiries, context.now.timestamp()),
        *find_due_drills(drills),
        *find_former_node_findings(wiring, context),
    )
    loss = estimate_current_loss(wiring, context, follower or stored)
    loss = loss and (find_offered_loss(findings) or loss)
    return ClusterHealth(context, findings, loss, drills=drills, follower=follower, stored_log=stored_log)


def read_log_state(
    wiring: Wiring, context: DiagnosisContext, *, is_detailed: bool
) -> tuple[FollowerState | None, StoredLog | NoAnswer | None]:
    """Read the report of this machine's daemon. Ask the store for details, or if there is no recent report."""
    if not context.settings.backup.continuous:
        return None, None
    follower = read_follower_states(wiring.settings.state).get(context.name)
    is_recent = follower is not None and not follower.is_stale(context.now.timestamp())
    if is_recent and not is_detailed:
        return follower, None
    stored = read_stored_log(wiring, context.name, context.seen, follower.stored_key if follower else "")
    if not follower or not isinstance(stored, StoredLog):
        return follower, stored
    if not is_recent and stored.complete_at > follower.published_at + STALE_S:
        return None, stored  # a daemon on another machine has taken over
    return stored.correct_report(follower), stored


def find_log_findings(context: DiagnosisContext, follower: FollowerState | None) -> Iterator[Finding]:
    """List the findings about the change log; none while an operation claims the nodes: it may stop etcd."""
    if (policy := context.settings.backup.continuous) and follower and not context.claim:
        yield from diagnose_change_log(policy, follower, context.now.timestamp())


def find_due_drills(drills: Iterable[DrillCoverage]) -> Iterator[Finding]:
    """List drills that the policy requires and that are due, or that failed. None is urgent, so each is a warning."""
    for each in drills:
        if each.why_due:
            yield Finding(
                "drill-due",
                "WARN",
                f"the drill {each.scenario} is due",
                each.why_due,
                advise("drill start", each.scenario, each.cluster),
            )


def find_offered_loss(findings: Iterable[Finding]) -> LossEstimate | None:
    """Return the loss of the best restore from the store that a finding offers. The cluster shows the same figure."""
    ways = (way for each in findings for way in each.ways if way.id in {MOMENT_OPTION, "backup"})
    return next((way.source.write_loss.estimate for way in ways if way.source), None)


def estimate_current_loss(
    wiring: Wiring, context: DiagnosisContext, log: FollowerState | StoredLog
) -> LossEstimate | None:
    """Estimate the loss with the change log and the revision clock, or else from the age of the backup."""
    if (newest := context.newest) is None or context.is_newest_unlinked or newest.is_time_guessed:
        return None
    try:
        ticks = wiring.revision_samples.since(context.name, newest.created_at.timestamp())
    except Failed:
        ticks = ()
    now = context.now.timestamp()
    if stopped_at := account_backup_loss(context.seen, newest).ended_before:
        ticks += (RevisionSample(stopped_at, now, NO_QUORUM, 0),)
    listing = context.seen.backups
    is_stranded = is_log_stranded(context.settings.backup.stores, listing.unread_stores, listing.gaps)
    return estimate_least_loss(newest, ticks, None if is_stranded else log, now)


# Read the state of a change log from its stores, within a time limit.

LISTING_S = 5.0
SUBJECT = "the listing of the change log"


def read_stored_log(wiring: Wiring, name: str, survey: ClusterState, newest_key: str) -> StoredLog | NoAnswer:
    """List the log. A late listing goes on in a thread that does not keep the command from ending."""
    if survey.store_error:
        return NoAnswer("the store cannot be read")
    cluster = wiring.settings.get_cluster(name)
    assert cluster.backup.continuous
    kept_since = time.time() - cluster.backup.continuous.keep

    def list_log() -> StoredLog:
        store = wiring.settings.get_store(name)
        openers = {
            key: partial(wiring.stores.open_without_spool, each) for key, each in wiring.list_stores(name).items()
        }
        stores = StoreGroup(lambda _key: openers, ignores_silent=True)
        log = replace(wiring.surveyor.open_change_log(name, cluster, store), store=stores)
        index = log.read_index()
        latest = find_latest_moment(log, index, survey.backups.foldable, survey.related())
        summary = summarize_stored_log(index, latest, kept_since=kept_since)
        return replace(summary, is_listed_late=log.is_unlisted(newest_key, index))

    answer = start_detached(lambda: try_asking(list_log))
    limit_s = wiring.links.extend_wait(max(LISTING_S, wiring.timeout_s), SURVEY_ROUND_TRIPS)
    return collect_answers({SUBJECT: answer}, time.monotonic(), limit_s)[SUBJECT]
