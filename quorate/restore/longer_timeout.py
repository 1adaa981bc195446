"""The way forward after a time-out: look again, and wait longer for every answer."""

from collections.abc import Iterable

from quorate.cluster.late_answers import ADVISED_TIMEOUT_S, advise_longer_look, list_timed_out
from quorate.cluster.state import ClusterState
from quorate.engine.operation import OperationRequest
from quorate.engine.recovery_option import NO_LOSS, RecoveryOption

LONGER_LOOK_OPTION = "wait-longer"


def build_longer_look(cluster: str, names: Iterable[str], member: str = "") -> RecoveryOption:
    what = f"wait longer for {', '.join(names)}, which did not answer in time"
    return RecoveryOption(LONGER_LOOK_OPTION, what, NO_LOSS, str(advise_longer_look("inspect", cluster)), member)


def list_ways_after_timeouts(request: OperationRequest, seen: ClusterState) -> tuple[RecoveryOption, ...]:
    """Offer a longer look for a plan whose survey had time-outs. It is the next command if a gate refuses."""
    names = [each for each in list_timed_out(request.settings, seen) if each not in seen.left_out_by]
    return (build_longer_look(request.cluster, names),) if names and seen.timeout_s < ADVISED_TIMEOUT_S else ()
