"""Map requirements of audit frameworks to the parts of a report that support them, and to no more than it shows.

The requirements are paraphrased; only the frameworks' own text is binding.
"""

from dataclasses import dataclass, replace

from quorate.drill.coverage import PASSING_VERDICTS
from quorate.report.document import ComplianceControl, Report
from quorate.report.input import ReportInput, is_success, name_one_operation
from quorate.runbooks.row import Judgement
from quorate.runbooks.table import get_abilities, get_operation_abilities

PASSING_JUDGEMENTS = (Judgement.PASSED, Judgement.FINDINGS)
SECTION_HEADINGS = {
    "scope": "Identity and scope",
    "scenario": "Scenario",
    "clock": "Recovery times",
    "people": "People and machines",
    "provenance": "The snapshot",
    "checks": "Checks",
    "log": "Step log",
    "deviations": "Deviations and decisions",
    "findings": "Findings",
    "compared": "Comparison with the last five",
    "audit": "Audit trail and seal",
    "signoff": "Sign-off",
}


@dataclass(frozen=True, slots=True)
class ShownFacts:
    """What a run has done, by its record. The name of a scenario shows nothing."""

    has_incident: bool  # a real one, or a fault that took effect
    has_recovered: bool  # from that incident
    has_restored_apart: bool  # a backup was served in the sandbox

    @property
    def has_tested(self) -> bool:
        return self.has_incident or self.has_restored_apart


def find_shown_facts(evidence: ReportInput) -> ShownFacts:
    if drill := evidence.drill:
        has_fault = any(each.kind == "fault" for each in drill.resources)
        has_incident = has_fault or bool(
            drill.probed and any(get_operation_abilities(each).restores_cluster for each in drill.operations)
        )
        has_incident = has_incident if drill.has_caused_fault is None else drill.has_caused_fault
        return ShownFacts(has_incident, has_incident and drill.outcome in PASSING_VERDICTS, "revision" in drill.facts)
    is_recovery = evidence.abilities.recovers_cluster or evidence.abilities.replaces_member
    has_begun = is_recovery and bool(evidence.stepped and evidence.stepped.steps)
    is_served = (
        evidence.abilities.proves_backup
        and evidence.word in {"proved", "degraded"}
        and bool(evidence.outcome.get("snapshot"))
    )
    return ShownFacts(has_begun, has_begun and is_success(evidence.kind, evidence.word), is_served)


def map_controls(report: Report, shown: ShownFacts) -> tuple[ComplianceControl, ...]:
    return tuple(
        rule(report, shown)
        for rule in (
            _soc2_a12,
            _soc2_a13,
            _soc2_cc75,
            _iso27001_a530,
            _iso27001_a813,
            _dora_article_11,
            _dora_article_12,
            _pci_dss_12_10_2,
        )
    )


def judge_control(control: ComplianceControl, evidence: str, why_not: str, *parts: str) -> ComplianceControl:
    """Mark a requirement as covered by these parts, unless there is a reason why it is not."""
    if why_not:
        return replace(control, why_not=why_not)
    return replace(control, evidence=evidence, parts=tuple(SECTION_HEADINGS[each] for each in parts))


def _soc2_a12(report: Report, _shown: ShownFacts) -> ComplianceControl:
    asks = ComplianceControl("SOC 2 A1.2", "backup and recovery systems are designed, operated and monitored")
    why_not = "" if report.provenance else "this report is not about a backup"
    evidence = "one sample: the backup, its encryption and seal, and the results of earlier ones"
    return judge_control(asks, evidence, why_not, "provenance", "compared")


def _soc2_a13(report: Report, shown: ShownFacts) -> ComplianceControl:
    asks = ComplianceControl("SOC 2 A1.3", "recovery procedures are tested, and the findings are followed up")
    why_not = (
        "" if get_abilities(report.kind).tests_recovery and shown.has_tested else "this run has tested no recovery"
    )
    test = "a recovery that did not pass" if shown.has_incident else "a restore in the sandbox"
    test = "a completed recovery" if shown.has_recovered else test
    evidence = f"{test} with its checks and findings, and who follows them up"
    return judge_control(asks, evidence, why_not, "scenario", "checks", "findings")


def _soc2_cc75(_report: Report, shown: ShownFacts) -> ComplianceControl:
    asks = ComplianceControl(
        "SOC 2 CC7.5", "the organization recovers from incidents, and tests and improves the recovery"
    )
    why_not = "" if shown.has_recovered else "this run shows no recovery of a cluster from an incident"
    evidence = "what was done, by whom and when, and what remains to be done"
    return judge_control(asks, evidence, why_not, "people", "log", "findings")


def _iso27001_a530(report: Report, shown: ShownFacts) -> ComplianceControl:
    asks = ComplianceControl("ISO 27001 A.5.30", "continuity is planned and tested against objectives")
    why_not = ""
    if not get_abilities(report.kind).recovers_cluster:
        why_not = f"{name_one_operation(report.kind)} has no recovery time"
    elif report.rto.objective_s is None:
        why_not = "no objective is on record: add `objectives` to the inventory"
    elif not (report.rto.known and shown.has_recovered):
        why_not = "the time of a completed recovery was not measured"
    return judge_control(
        asks, "the achieved times and the objectives, with their definitions", why_not, "clock", "compared"
    )


def _iso27001_a813(report: Report, shown: ShownFacts) -> ComplianceControl:
    asks = ComplianceControl("ISO 27001 A.8.13", "backups are kept and tested regularly")
    why_not = (
        ""
        if _has_snapshot_checks(report) and (not get_abilities(report.kind).runs_scenario or shown.has_tested)
        else "no check in this report is about a backup"
    )
    return judge_control(asks, "the backup and the checks of it", why_not, "provenance", "checks", "compared")


def _dora_article_11(report: Report, shown: ShownFacts) -> ComplianceControl:
    asks = ComplianceControl("DORA art. 11", "response and recovery are tested, and their records are available")
    why_not = ""
    if not shown.has_incident:
        why_not = "this run has responded to no incident or fault"
    elif not report.trail.sealed or report.trail.broken:
        why_not = "the audit trail is damaged or not sealed"
    return judge_control(
        asks, "every command with time, place and person, in a sealed audit trail", why_not, "log", "audit"
    )


def _dora_article_12(report: Report, shown: ShownFacts) -> ComplianceControl:
    asks = ComplianceControl(
        "DORA art. 12", "restores are tested on separate systems, with several checks afterwards"
    )
    why_not = ""
    if not shown.has_restored_apart:
        why_not = "nothing was restored on separate systems"
    elif len([each for each in report.checks if each.passed]) < 2:
        why_not = "fewer than two checks of the restored data have passed"
    return judge_control(
        asks, "where the data was restored, and what was compared there", why_not, "scenario", "checks"
    )


def _pci_dss_12_10_2(report: Report, shown: ShownFacts) -> ComplianceControl:
    asks = ComplianceControl(
        "PCI DSS 12.10.2", "the incident response plan, including backups, is tested every twelve months"
    )
    why_not = ""
    if not get_abilities(report.kind).recovers_cluster:
        why_not = f"{name_one_operation(report.kind)} is not part of a response plan"
    elif not shown.has_tested:
        why_not = "this run has tested no recovery"
    elif report.verdict.judgement not in PASSING_JUDGEMENTS:
        why_not = "it did not pass; the retest will be the evidence"
    return judge_control(
        asks,
        "the date, the result, and the signatures",
        why_not,
        "scope",
        "checks",
        "signoff",
    )


def _has_snapshot_checks(report: Report) -> bool:
    abilities = get_abilities(report.kind)
    checks_backup = abilities.tests_recovery or abilities.stores_backup or abilities.verifies_backups
    return bool(report.provenance and report.checks) and checks_backup
