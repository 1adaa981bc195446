"""The clocks of Jobs. A record has its former times, and these have run on while the Job was deleted."""

from collections.abc import Mapping
from datetime import datetime

from quorate.engine.undeletion import ObjectName
from quorate.kubernetes.kinds import KubeObject, get_group_kind
from quorate.kubernetes.recreation import RecreatedObject

EXPIRED_REASON = "the `ttlSecondsAfterFinished` of the Job are over, so Kubernetes would delete it at once"
OVERDUE_REASON = "its `activeDeadlineSeconds` are over, so it fails at once; to run it again, create it anew"


def find_end_time(job: KubeObject) -> str:
    conditions = job.get("status", {}).get("conditions") or ()
    ends = (
        each for each in conditions if each.get("type") in {"Complete", "Failed"} and each.get("status") == "True"
    )
    return next((each.get("lastTransitionTime") or "" for each in ends), "")


def find_expired(objects: Mapping[ObjectName, RecreatedObject], now: float) -> set[ObjectName]:
    """Find the expired Jobs, and what only these own."""
    uids = {each.old_uid for each in objects.values() if is_expired(each.former, now)}
    return {
        name
        for name, each in objects.items()
        if each.old_uid in uids or (each.owners and all(owner["uid"] in uids for owner in each.owners))
    }


def is_expired(each: KubeObject, now: float) -> bool:
    """Tell whether this is a finished Job whose time to live is over."""
    is_job = get_group_kind(each) == ("batch", "Job")
    return is_job and has_passed(find_end_time(each), each["spec"].get("ttlSecondsAfterFinished"), now)


def is_overdue(each: KubeObject, now: float) -> bool:
    """Tell whether this is a running Job whose deadline has passed."""
    if get_group_kind(each) != ("batch", "Job") or find_end_time(each) or each["spec"].get("suspend"):
        return False
    return has_passed(each.get("status", {}).get("startTime"), each["spec"].get("activeDeadlineSeconds"), now)


def has_passed(since: str | None, duration_s: int | None, now: float) -> bool:
    return bool(since and duration_s is not None and datetime.fromisoformat(since).timestamp() + duration_s <= now)
