"""The diagnosis as `init`, `up` and `doctor` use it: for named clusters, and together with their own checks."""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from quorate.common.advice import NO_ADVICE, Advice, advise
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.fresh_overview import build_overview, read_server_state, survey_clusters
from worker.service.diagnosis.overview import Overview, advise_next
from worker.service.doctor.check import DoctorCheck
from worker.service.server_query import ignore
from worker.service.threads import start_thread

# The findings with which clients cannot use a cluster, or get the wrong data from it.
OUTAGE_FINDINGS = frozenset(
    {"quorum-lost", "majority-unreachable", "not-restored", "nospace", "impostor", "mixed-ids", "data-differs"}
    | {"webhook-blocks", "kubeconfig-refused", "leader-stale", "api-unreachable"}
)


async def diagnose_clusters(wiring: Wiring, names: Sequence[str]) -> Overview:
    """Build the overview of an inventory that has only these clusters."""
    surveys = start_thread(partial(survey_clusters, wiring, names))
    healths, server = await asyncio.gather(surveys, read_server_state(wiring.settings, names, ignore))
    return replace(await asyncio.to_thread(build_overview, wiring.settings, healths, server), hidden_count=0)


def check_usable(overview: Overview) -> Iterator[DoctorCheck]:
    """Fail for each cluster that cannot be used."""
    for cluster in overview.clusters:
        if finding := next((each for each in cluster.findings if each.id in OUTAGE_FINDINGS), None):
            advice = skip_doctor(finding.advice) or advise("page", finding.id, comment="says what to do")
            yield DoctorCheck("usable", cluster.name, ok=False, evidence=finding.message, advice=advice)


def skip_doctor(advice: Advice) -> Advice:
    """Drop the advice to run `doctor`, which would lead from its checks back to them."""
    return NO_ADVICE if advice.command == advise("doctor").command else advice


def has_outage(overview: Overview) -> bool:
    return any(check_usable(overview))


def choose_next_command(overview: Overview, checks: Sequence[DoctorCheck]) -> Advice:
    """Take the advice of the diagnosis. A failed check sees what the diagnosis does not, so its remedy comes first.

    That does not hold while a cluster or a member is down: then the failed checks are consequences.
    """
    failed, diagnosed = [each for each in checks if not each.ok], advise_next(overview)
    advice = skip_doctor(diagnosed)
    is_down = has_outage(overview) or any(each.id == "etcd" for each in failed)
    remedies = [each.advice for each in sorted(failed, key=lambda each: each.id == "usable")]
    candidates = (advice, *remedies) if is_down else (*remedies, advice)
    chosen = next(filter(None, (*candidates, *(each.advice for each in checks if each.is_warning))), NO_ADVICE)
    if chosen and not chosen.comment and not skip_doctor(chosen):
        chosen = chosen.with_comment("after you mended what these checks name")
    if chosen and diagnosed.then and not advice:  # the condition that has led here still leads on
        return chosen.with_comment(" ".join(filter(None, (chosen.comment, diagnosed.comment))), diagnosed.then)
    return chosen
