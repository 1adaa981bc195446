"""The input of the comparison at the end of an operation, and the changes that a plan's steps announce."""

from collections.abc import Iterator
from dataclasses import dataclass

from quorate.cluster.comparison.observations import Kind, Look
from quorate.cluster.comparison.regressions import Announcement
from quorate.engine.plan import Plan
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeadm import REPOSITORY_FIELD, SERVER_LIST_FIELDS

LOOK_S = 30.0  # what has not answered by then is unknown
SETTLE_S = 15.0  # for what seems worse to recover by itself


@dataclass(frozen=True, slots=True)
class LookInput:
    """The cluster to look at. With `before` the look is compared with that one, for up to `settle_s` seconds."""

    cluster: str
    settings: Cluster
    before: Look | None = None
    announced: tuple[Announcement, ...] = ()
    settle_s: float = 0.0
    for_operation: str = ""  # the daemon may have begun its look already, beside the plan for its command


def list_announcements(plan: Plan) -> Iterator[Announcement]:
    """List what the plan announces itself, and what follows from its steps."""
    yield from plan.announced
    for step in plan.chosen.steps:
        if step.verb == "members.retire":
            yield Announcement(node=step.member)
        elif step.verb == "kubeadm.record" and step.detail:
            fields = SERVER_LIST_FIELDS if step.detail.urls else (REPOSITORY_FIELD,)
            yield from (Announcement(Kind.KUBEADM, name=each) for each in fields)
