"""Check that the change log of a cluster reaches the store."""

import time
from collections.abc import Iterator

from quorate.advice import advise
from quorate.diagnosis.change_log import describe_change_log, diagnose_change_log
from worker.inventory_file import Settings
from worker.service.doctor.check import DoctorCheck, build_warning
from worker.state.follower_states import read_follower_states

CHECK_ID = "change-log"
DEFAULT_SOURCE_NOTE = (
    "a restore without a source takes the newest moment; if a script needs the newest backup, write "
    "`default_source: backup` under `backup`"
)


def check_change_log(settings: Settings, name: str) -> Iterator[DoctorCheck]:
    """Check what the daemon reports about its follower. A cluster without `continuous` has no such check."""
    if (policy := settings.get_cluster(name).backup.continuous) is None:
        return
    if settings.get_cluster(name).backup.default_source is None:
        yield DoctorCheck(CHECK_ID, name, ok=True, evidence=DEFAULT_SOURCE_NOTE, is_note=True)
    follower, now = read_follower_states(settings.state).get(name), time.time()
    evidence = f"change log: {describe_change_log(follower, now)}"
    if follower is None:  # as before the first start of the daemon, which another check reports
        yield DoctorCheck(CHECK_ID, name, ok=True, evidence=evidence, is_note=True)
    elif findings := [each for each in diagnose_change_log(policy, follower, now) if each.level != "NOTE"]:
        for each in findings:
            is_circular = each.advice == advise("doctor", name)
            advice = advise("page", each.id) if is_circular else each.advice
            yield build_warning(CHECK_ID, name, f"{each.message}: {each.evidence}", advice)
    else:
        yield DoctorCheck(CHECK_ID, name, ok=True, evidence=evidence, is_note=follower.compute_behind_s(now) is None)
