"""The daemon's observations of one cluster, and the summary that follows from them.

Polls of the members and of the store are cheap and frequent. A survey also logs in to the nodes, and is rare. Its
findings about members count only while the polls show the members as the survey saw them.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

from activities.cluster.survey import build_listing
from quorate.backup.catalogue import BackupIndex
from quorate.cluster.state import BackupListing, ClusterState, Lineage
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer
from quorate.continuous.follower_state import FollowerState
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.membership import select_members
from quorate.diagnosis.polled_outages import diagnose_polled_members, fingerprint_members, get_polled_quorum_state
from quorate.diagnosis.refused_advice import replace_refused_finding_advice
from quorate.diagnosis.rules import FIRST_FINDINGS, diagnose_alarms, diagnose_backups, diagnose_restore_proofs
from quorate.drill.coverage import DrillCoverage
from quorate.engine.recovery_option import RecoveryOption
from quorate.etcd.data_loss import LossEstimate
from quorate.etcd.members import EtcdStatus, MemberStatuses
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from worker.daemon.monitoring.pacing import DEFAULT_PACING
from worker.service.diagnosis.cluster_health import (
    ClusterHealth,
    find_due_drills,
    find_log_findings,
    find_offered_loss,
    mark_running_claim,
    summarize_health,
    summarize_quorum,
)
from worker.service.diagnosis.cluster_summary import UNKNOWN, ClusterSummary, QuorumSummary, format_quorum

ELECTION_LIMIT_S = 5.0  # members that have no leader for longer have lost the quorum
NODES = "the nodes"  # begins each reason for `unknown` that only a survey can remove
RESTORE_EVIDENCE = "a restore is open on this cluster, and it stops and starts the members"
# These findings of a survey end when the status of the members changes.
MEMBER_FINDINGS = {
    "quorum-lost",
    "member-lost",
    "majority-unreachable",
    "timed-out",
    "unreadable",
    "cause-not-removed",
    "not-mounted",
    "nospace",
    "corrupt",
}


@dataclass(frozen=True, slots=True)
class AgeLimits:
    """The ages at which observations no longer count. They grow with the fleet, as the intervals do."""

    catalogue_s: float
    survey_s: float


@dataclass(frozen=True, slots=True)
class SurveyResult:
    """The part of a survey that no poll renews."""

    started_at: float
    fingerprint: int  # of the members
    quorum: QuorumSummary
    findings: tuple[Finding, ...]
    claims: dict[str, NodeState]  # of the nodes that an operation has claimed
    lineages: tuple[Lineage, ...]
    awaits_site_restore: bool
    has_timed_out: bool
    store_error: str
    diagnosed_at: float  # its losses are as of this time


def reduce_survey(health: ClusterHealth, started_at: float) -> SurveyResult:
    survey = health.survey
    polled_ids = {each.id for each in (*diagnose_store(select_members(health.context)), *diagnose_records(health))}
    answers = (*survey.nodes.values(), *survey.etcd.values())
    return SurveyResult(
        started_at,
        fingerprint_members(survey.etcd),
        summarize_quorum(health.context),
        tuple(each for each in health.findings if each.id not in polled_ids),
        {name: NodeState(claim=node.claim) for name, node in survey.reachable.items() if node.holder},
        survey.lineages,
        store_error=survey.store_error,
        diagnosed_at=health.context.now.timestamp(),
        awaits_site_restore=health.context.awaits_site_restore,
        has_timed_out=bool(survey.late_reads) or any(isinstance(each, NoAnswer) and each.late for each in answers),
    )


def reduce_catalogue(index: BackupIndex, doubts: Mapping[str, str], now: float) -> BackupListing:
    return reduce_listing(build_listing(index, doubts), now)


def reduce_listing(listing: BackupListing, listed_at: float) -> BackupListing:
    """Keep the manifests that findings depend on: of each cluster id the newest that counts, and the last of all.

    The newest one without a trusted signature stands for all of them.
    """
    newest = {(each.cluster_id, each.is_taken_alone): each for each in listing.counting}
    untrusted = [each for each in listing.manifests if each.id in listing.untrusted]
    ids = {each.id for each in (*newest.values(), *untrusted[-1:], *listing.manifests[-1:])}
    return BackupListing(
        manifests=tuple(each for each in listing.manifests if each.id in ids),
        untrusted={key: listing.untrusted[key] for key in ids & listing.untrusted.keys()},
        quarantined={key: listing.quarantined[key] for key in ids & listing.quarantined.keys()},
        damaged_bundles=listing.damaged_bundles & ids,
        proved_at=listing.proved_at,
        compared_at=listed_at,
        unread_stores=listing.unread_stores,
        trusted_keys=listing.trusted_keys,
        gaps=listing.gaps,
    )


def age_loss(way: RecoveryOption, age_s: float) -> RecoveryOption:
    """Add the age of the survey to a loss that grows, because the cluster may still take writes."""
    if not (way.source and (loss := way.source.write_loss).is_growing and loss.estimate):
        return way
    return way.with_write_loss(replace(loss, estimate=replace(loss.estimate, most_s=loss.estimate.most_s + age_s)))


def diagnose_store(context: DiagnosisContext) -> Iterator[Finding]:
    for finding in (*diagnose_backups(context), *diagnose_restore_proofs(context)):
        yield replace_refused_finding_advice(context.settings, finding)


def diagnose_records(health: ClusterHealth) -> Iterator[Finding]:
    yield from find_log_findings(health.context, health.follower)
    yield from find_due_drills(health.drills)


@dataclass(frozen=True, slots=True)
class ClusterObservations:
    """Times are Unix times; 0 means not yet."""

    name: str
    settings: Cluster
    watched_since: float
    statuses: MemberStatuses = field(default_factory=dict)
    fingerprint: int = 0  # of `statuses`
    fingerprint_since: float = 0.0
    loss: LossEstimate | None = None
    polled_at: float = 0.0
    catalogue: BackupListing | None = None  # only its fields about the store are set
    store_error: str = ""
    survey: SurveyResult | None = None
    survey_error: str = ""  # why the last attempt gave no result
    inherited_findings: tuple[Finding, ...] = ()
    inherited_from: float = 0.0  # the time of their survey
    outdated_at: float = 0.0  # when an operation on the nodes has ended; earlier polls and surveys no longer count
    node_operation: str = ""  # the id of the open operation that changes the nodes
    is_operation_working: bool = False  # that operation does not wait for a person
    is_restoring: bool = False  # it works, and is a restore

    def inherit_survey(self, summary: ClusterSummary | None, max_age_s: float) -> ClusterObservations:
        """Take over what was known before a start or a reload, so that neither turns a cluster OK.

        Warnings stay until the next survey. After a failure, the state is unknown until then.
        """
        if summary is None:
            return self
        findings = tuple(each for each in summary.findings if each.id in summary.survey_finding_ids)
        # The summary may come from the fleet file, which stores the reasons only as sentences.
        was_unknown = any(each.startswith(NODES) for each in summary.unknown_reasons)
        if was_unknown or any(each.level == "FAIL" for each in findings):
            return replace(self, outdated_at=self.watched_since)
        if not findings and self.watched_since - summary.surveyed_at > max_age_s:
            return self  # as after the first start
        return replace(self, inherited_findings=findings, inherited_from=summary.surveyed_at)

    @property
    def survey_findings(self) -> tuple[Finding, ...]:
        """The findings of the last survey that may still be true. An operation may have changed anything."""
        if self.surveyed_at < self.outdated_at:
            return ()
        findings = self.survey.findings if self.survey else self.inherited_findings
        return tuple(each for each in findings if not (each.id in MEMBER_FINDINGS and self.lacks_member_diagnosis))

    @property
    def lacks_member_diagnosis(self) -> bool:
        """Tell whether only polls describe the members. A restore keeps the diagnosis of the outage that it ends."""
        has_leader = any(isinstance(each, EtcdStatus) and each.leader for each in self.statuses.values())
        is_same_outage = self.is_restoring and self.survey and not (self.survey.quorum.holds or has_leader)
        return self.needs_survey and not (is_same_outage and self.surveyed_at >= self.outdated_at)

    @property
    def surveyed_at(self) -> float:
        return self.survey.started_at if self.survey else self.inherited_from

    @property
    def valid_survey(self) -> SurveyResult | None:
        """The last survey, unless the cluster has changed since."""
        survey = self.survey
        if survey is None or survey.started_at < self.outdated_at:
            return None
        return survey if survey.fingerprint == self.fingerprint or survey.started_at > self.polled_at else None

    @property
    def needs_survey(self) -> bool:
        """Tell whether the polls alone cannot tell the state: the cluster has changed, or something looks wrong."""
        if self.survey:
            return self.valid_survey is None
        cluster_ids = {each.cluster_id for each in self.catalogue.counting[-1:]} if self.catalogue else set()
        for each in self.statuses.values():
            if not isinstance(each, EtcdStatus) or not each.leader or each.alarms or each.learner:
                return True
            cluster_ids.add(each.cluster_id)
        return bool(self.outdated_at) or len(cluster_ids) > 1

    @property
    def may_hang(self) -> bool:
        """Tell whether a survey will probably wait for a time-out."""
        is_late = any(isinstance(each, NoAnswer) and each.late for each in self.statuses.values())
        return is_late or bool(self.survey and self.survey.has_timed_out)

    def build_summary(
        self,
        now: float,
        limits: AgeLimits,
        drills: tuple[DrillCoverage, ...] = (),
        follower: FollowerState | None = None,
    ) -> ClusterSummary:
        context, quorum = self._build_context(now, limits)
        is_loss_known = self._is_poll_recent(now) and context.newest and not context.is_newest_unlinked
        health = ClusterHealth(context, (), drills=drills, follower=follower)
        findings = self._collect_findings(health, quorum)
        loss = (find_offered_loss(findings) or self.loss) if is_loss_known else None
        health = mark_running_claim(replace(health, findings=findings, loss=loss), self.node_operation)
        summary = summarize_health(health, quorum)
        return replace(
            summary,
            store=replace(summary.store, observed_at=self.catalogue.compared_at if self.catalogue else 0.0),
            unknown_reasons=tuple(self._list_unknown_reasons(now, limits)),
            surveyed_at=self.surveyed_at,
            survey_finding_ids=tuple(each.id for each in self.survey_findings),
        )

    def choose_catalogue(self, seen: ClusterState, started_at: float) -> BackupListing | None:
        """Prefer the listing of a survey if it is the newer one. One from the cache may lack older backups."""
        if (
            seen.store_error
            or seen.backups.compared_at
            or (self.catalogue and self.catalogue.compared_at > started_at)
        ):
            return self.catalogue
        return reduce_listing(seen.backups, started_at)

    def renew_summary(self, summary: ClusterSummary, now: float) -> ClusterSummary | None:
        """Add a poll that has shown no change, which is much cheaper than a new summary. None if that is needed."""
        if not self._is_poll_recent(now):
            return summary if summary.quorum.text == UNKNOWN else None
        if self.polled_at <= summary.quorum.observed_at or not summary.quorum.holds:
            return summary
        quorum = replace(summary.quorum, observed_at=self.polled_at)
        loss = summary.loss and (find_offered_loss(summary.findings) or self.loss)
        return replace(summary, quorum=quorum, loss=loss)

    def _is_poll_recent(self, now: float) -> bool:
        return self.polled_at >= self.outdated_at and now - self.polled_at <= DEFAULT_PACING.poll_stale_s

    def _describe_missing_catalogue(self, now: float, limits: AgeLimits) -> str:
        if self.catalogue is None:
            return "the backups have not been listed yet"
        if self.survey and self.survey.store_error and self.survey.started_at > self.catalogue.compared_at:
            return f"the backups could not be listed: {self.survey.store_error}"
        return "the list of backups is out of date" if now - self.catalogue.compared_at > limits.catalogue_s else ""

    def _build_context(self, now: float, limits: AgeLimits) -> tuple[DiagnosisContext, QuorumSummary]:
        """Put the polls together as if they were a survey, so that the same rules apply to them."""
        survey, store_problem = self.valid_survey, self.store_error or self._describe_missing_catalogue(now, limits)
        reads: dict[str, int] = {}
        seen = ClusterState(
            listing=self.catalogue if self.catalogue and not store_problem else NoAnswer(store_problem),
            nodes=dict(survey.claims) if survey else {},
            etcd=dict(self.statuses) if self._is_poll_recent(now) else {},
            reads=reads,
            lineages=self.survey.lineages if self.survey else (),
        )
        if (quorum := self._summarize_quorum(seen)).holds:
            reads.update((name, each.revision) for name, each in seen.answering.items())
        return DiagnosisContext(self.name, self.settings, seen, datetime.fromtimestamp(now, UTC)), quorum

    def _summarize_quorum(self, seen: ClusterState) -> QuorumSummary:
        """Prefer the verdict of a valid survey, which has tried a read and has seen the processes."""
        if not seen.etcd:
            return QuorumSummary(observed_at=self.polled_at)
        state = get_polled_quorum_state(seen, has_lasted=self.polled_at - self.fingerprint_since >= ELECTION_LIMIT_S)
        if survey := self.valid_survey:
            is_confirmed = survey.quorum.holds == (state == "holds") and self.polled_at > survey.started_at
            return replace(survey.quorum, observed_at=self.polled_at) if is_confirmed else survey.quorum
        answering, voters = len(seen.answering), seen.voters
        return QuorumSummary(
            state,
            holds=state == "holds",
            answering=answering,
            needed=seen.quorum,
            voters=voters,
            text=format_quorum(state, answering=answering, members=max(voters, len(seen.etcd))),
            observed_at=self.polled_at,
        )

    def _collect_findings(self, health: ClusterHealth, quorum: QuorumSummary) -> tuple[Finding, ...]:
        context, survey = health.context, self.valid_survey
        findings: list[Finding] = []
        if self.lacks_member_diagnosis and context.seen.etcd:
            advice = advise("watch", self.node_operation) if self.node_operation else advise("inspect", self.name)
            findings += (
                replace(
                    each, advice=advice, evidence=RESTORE_EVIDENCE if self.is_restoring else each.evidence, ways=()
                )
                for each in (*diagnose_polled_members(context, quorum.state), *diagnose_alarms(context))
            )
        age_s = max(0.0, context.now.timestamp() - self.survey.diagnosed_at) if self.survey else 0.0
        findings += (
            replace(each, ways=tuple(age_loss(way, age_s) for way in each.ways)) for each in self.survey_findings
        )
        # Only a survey reads which restores link a new cluster id with the backups.
        is_undecided = survey.awaits_site_restore if survey else context.is_newest_unlinked
        if self.store_error or not (context.seen.store_error or is_undecided):
            findings += diagnose_store(context)
        findings.sort(key=lambda each: (each.id not in FIRST_FINDINGS, each.level != "FAIL"))
        return (*findings, *diagnose_records(health))

    def _list_unknown_reasons(self, now: float, limits: AgeLimits) -> Iterator[str]:
        if not self._is_poll_recent(now):
            yield (
                "the status of the members is out of date"
                if self.polled_at
                else "the members have not been asked yet"
            )
        if not self.store_error and (problem := self._describe_missing_catalogue(now, limits)):
            yield problem
        if self.is_restoring:
            yield f"{NODES} are not inspected while a restore is being planned or carried out"
        elif self.survey_error:
            yield f"{NODES} could not be inspected: {self.survey_error}"
        elif self.needs_survey:
            yield f"{NODES} have not been inspected since the last change"
        elif now - (self.surveyed_at or self.watched_since) > limits.survey_s:
            yield f"{NODES} are overdue for an inspection"
