"""Map requirements of audit frameworks to the parts of a report that support them, and to no more than it shows.

The requirements are paraphrased; only the frameworks' own text is binding.
"""

from dataclasses import replace

from quorate.engine.runbook import Judgement
from quorate.report.document import ComplianceControl, Report
from quorate.report.input import name_one_operation

RESTORE_KINDS = ("restore", "drill")
RECOVERY_KINDS = (*RESTORE_KINDS, "replace-member")
TEST_KINDS = (*RESTORE_KINDS, "prove")
SANDBOX_SCENARIOS = ("restore-sandbox", "site-loss")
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


def map_controls(report: Report) -> tuple[ComplianceControl, ...]:
    return tuple(
        rule(report)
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


def _soc2_a12(report: Report) -> ComplianceControl:
    asks = ComplianceControl("SOC 2 A1.2", "backup and recovery systems are designed, operated and monitored")
    why_not = "" if report.provenance else "this report is not about a backup"
    evidence = "one sample: the backup, its encryption and seal, and the results of earlier ones"
    return judge_control(asks, evidence, why_not, "provenance", "compared")


def _soc2_a13(report: Report) -> ComplianceControl:
    asks = ComplianceControl("SOC 2 A1.3", "recovery procedures are tested, and the findings are followed up")
    why_not = "" if report.kind in TEST_KINDS else f"{name_one_operation(report.kind)} tests no recovery"
    evidence = "a completed recovery with its checks and findings, and who follows them up"
    return judge_control(asks, evidence, why_not, "scenario", "checks", "findings")


def _soc2_cc75(report: Report) -> ComplianceControl:
    asks = ComplianceControl(
        "SOC 2 CC7.5", "the organization recovers from incidents, and tests and improves the recovery"
    )
    why_not = "" if report.kind in RECOVERY_KINDS else f"{name_one_operation(report.kind)} recovers nothing"
    evidence = "what was done, by whom and when, and what remains to be done"
    return judge_control(asks, evidence, why_not, "people", "log", "findings")


def _iso27001_a530(report: Report) -> ComplianceControl:
    asks = ComplianceControl("ISO 27001 A.5.30", "continuity is planned and tested against objectives")
    why_not = ""
    if report.kind not in RESTORE_KINDS:
        why_not = f"{name_one_operation(report.kind)} has no recovery time"
    elif report.rto.objective_s is None:
        why_not = "no objective is set: add `objectives` to the inventory"
    elif not report.rto.known:
        why_not = "the recovery time was not measured"
    return judge_control(
        asks, "the achieved times and the objectives, with their definitions", why_not, "clock", "compared"
    )


def _iso27001_a813(report: Report) -> ComplianceControl:
    asks = ComplianceControl("ISO 27001 A.8.13", "backups are kept and tested regularly")
    why_not = "" if _has_snapshot_checks(report) else "no check in this report is about a backup"
    return judge_control(asks, "the backup and the checks of it", why_not, "provenance", "checks", "compared")


def _dora_article_11(report: Report) -> ComplianceControl:
    asks = ComplianceControl("DORA art. 11", "response and recovery are tested, and their records are available")
    why_not = ""
    if report.kind not in RECOVERY_KINDS:
        why_not = f"{name_one_operation(report.kind)} is neither response nor recovery"
    elif not report.trail.sealed or report.trail.broken:
        why_not = "the audit trail is damaged or not sealed"
    return judge_control(
        asks, "every command with time, place and person, in a sealed audit trail", why_not, "log", "audit"
    )


def _dora_article_12(report: Report) -> ComplianceControl:
    asks = ComplianceControl(
        "DORA art. 12", "restores are tested on separate systems, with several checks afterwards"
    )
    why_not = ""
    if not is_restored_apart(report):
        why_not = "nothing was restored on separate systems"
    elif len([each for each in report.checks if each.passed]) < 2:
        why_not = "fewer than two checks of the restored data have passed"
    return judge_control(
        asks, "where the data was restored, and what was compared there", why_not, "scenario", "checks"
    )


def _pci_dss_12_10_2(report: Report) -> ComplianceControl:
    asks = ComplianceControl(
        "PCI DSS 12.10.2", "the incident response plan, including backups, is tested every twelve months"
    )
    why_not = ""
    if report.kind not in RESTORE_KINDS:
        why_not = f"{name_one_operation(report.kind)} is not part of a response plan"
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


def is_restored_apart(report: Report) -> bool:
    """Whether the restore ran in the sandbox: always for a proof, for a drill if its scenario says so."""
    return report.kind == "prove" or any(fact.value in SANDBOX_SCENARIOS for fact in report.scenario)


def _has_snapshot_checks(report: Report) -> bool:
    return bool(report.provenance and report.checks) and report.kind in {*TEST_KINDS, "backup", "verify"}
