"""What the overview and the page of one cluster both show."""

from collections.abc import Sequence

from quorate.diagnosis.finding import Finding
from quorate.diagnosis.membership import select_members
from quorate.diagnosis.quorum import get_quorum_state
from quorate.text.quantities import format_seconds
from worker.cli.views.format import ViewStyle
from worker.service.cluster_health import ClusterHealth
from worker.service.cluster_summary import choose_urgent_finding


def render_first_command(findings: Sequence[Finding], style: ViewStyle) -> str:
    """Repeat the command of the most urgent finding in the last line, because many people run that one.

    Return nothing if the last line has it already, or if nothing is wrong.
    """
    urgent = choose_urgent_finding(findings)
    if urgent is None or str(urgent.advice) == str(findings[-1].advice):
        return ""
    return f"\n\nstart with {urgent.id}:\n  next: {style.emphasize_advice(urgent.advice)}"


def format_quorum(health: ClusterHealth) -> str:
    """Describe the quorum of the members, without those that a restore has left out."""
    context = select_members(health.context)
    state, survey = get_quorum_state(context), context.seen
    word = "LOST" if state == "lost" else state
    return f"{word}, {len(survey.answering)} of {max(survey.voters, len(survey.etcd))} answer"


def format_loss(health: ClusterHealth) -> str:
    """Format the loss as a range, because etcd does not record when it has written."""
    if health.loss is None:
        return "unknown"
    least, most = format_seconds(health.loss.least_s), format_seconds(health.loss.most_s)
    return f"{least} to {most}" if health.loss.least_s else f"at most {most}"


def format_restore_proof(health: ClusterHealth) -> str:
    """Say when a backup was last proved by a restore, and the highest permitted age of that proof."""
    if proved_at := health.survey.proved:
        age = f"{format_seconds(health.get_age_s(proved_at))} ago"
    else:
        age = "unknown" if health.survey.store else "never"
    return f"{age} of {format_seconds(health.proof_objective_s)}" if health.proof_objective_s else age
