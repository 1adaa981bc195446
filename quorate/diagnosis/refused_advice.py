"""Replace advice to run a runbook that a distribution, or a cluster without SSH, does not have."""

from dataclasses import replace
from itertools import pairwise

from quorate.backup.catalogue import LATEST
from quorate.common.advice import Advice, advise
from quorate.diagnosis.advisor import find_restored_cluster, list_command_words
from quorate.diagnosis.finding import Finding
from quorate.inventory.models import WITHOUT_SSH_PAGE, Cluster
from quorate.runbooks.table import find_runbook


def find_refused_runbook(settings: Cluster, advice: Advice) -> str:
    """Return the runbook that the advice or its second command would start or plan in vain; "" if there is none."""
    words = advice.words[1:] if advice.runs_quorate else ()
    runbook = find_runbook(next((word for word in words if word != "plan"), ""))
    if runbook and runbook.changes_nodes and not settings.is_managed(runbook.name):
        return runbook.name
    return find_refused_runbook(settings, advice.then) if advice.then else ""


def replace_refused_advice(settings: Cluster, advice: Advice) -> Advice:
    """Advise the guide and the distribution's own command instead of a runbook that is refused."""
    if not settings.has_nodes and (runbook := find_refused_runbook(settings, advice)):
        return WITHOUT_SSH_PAGE.with_comment(f"without SSH, you do the work of `{runbook}` by hand")
    distribution = settings.own_distribution
    if distribution is None or not (runbook := find_refused_runbook(settings, advice)):
        return advice
    command = distribution.get_own_command(runbook)
    comment = (
        f"{distribution.title} does this itself: {command}"
        if command
        else f"on {distribution.title}, this is done by hand"
    )
    return advise("page", "distributions", comment=comment)


def replace_refused_finding_advice(settings: Cluster, finding: Finding) -> Finding:
    return replace(finding, advice=replace_refused_advice(settings, finding.advice))


# Turn the advice to restore a cluster without SSH into the command that writes the same source into a file.

MOMENT_OPTIONS = ("--at", "--revision")


def advise_pull(restore: Advice) -> Advice:
    cluster, values = find_restored_cluster(restore), dict(pairwise(list_command_words(restore)))
    snapshot, has_moment = values.get("--snapshot", LATEST), not values.keys().isdisjoint(MOMENT_OPTIONS)
    if snapshot == LATEST:
        snapshot = cluster if has_moment else f"{cluster}/{LATEST}"
    elif not snapshot.startswith(f"{cluster}/"):
        return WITHOUT_SSH_PAGE.with_comment("says how to import a file, and how to restore it by hand")
    options = (word for name in (*MOMENT_OPTIONS, "--store") if name in values for word in (name, values[name]))
    return advise("snapshots pull", snapshot, f"{cluster}.db", *options, comment=restore.comment)
