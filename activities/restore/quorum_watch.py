"""End a step that waits for a joining member if the voters have lost their quorum, because it would wait in vain."""

from dataclasses import dataclass, field

from activities.cluster.queries import ask_all
from activities.engine.services import Services
from quorate.common.errors import DidNotConverge
from quorate.etcd.members import EtcdTarget
from quorate.remote.command import Ticket

ASK_EVERY_S = 5.0
LOST_S = 20.0  # longer than the restart of a member, and than an election


@dataclass(slots=True)
class QuorumWatch:
    """`tick` takes the place of the step's heartbeat. Without `voters`, it asks nothing."""

    services: Services
    voters: tuple[EtcdTarget, ...]
    ticket: Ticket
    asked_at: float = field(init=False)
    served_at: float = field(init=False)

    def __post_init__(self) -> None:
        self.asked_at = self.served_at = self.services.clock.monotonic()

    def tick(self, progress: str) -> None:
        self.services.tick(progress)
        if self.voters and self.services.clock.monotonic() - self.asked_at >= ASK_EVERY_S:
            self.ask_voters(LOST_S)

    def ask_voters(self, limit_s: float) -> bool:
        """Tell whether one of them serves a read. DidNotConverge if none has for `limit_s`."""
        targets = {each.name: each for each in self.voters}
        answers = ask_all(targets, lambda name: self._read_revision(targets[name]))
        self.asked_at = self.services.clock.monotonic()
        if any(isinstance(each, int) for each in answers.values()):
            self.served_at = self.asked_at
            return True
        if self.asked_at - self.served_at >= self.services.links.extend_wait(limit_s):
            reasons = "; ".join(each.reason for each in answers.values() if not isinstance(each, int))
            raise DidNotConverge(f"the restored cluster does not serve: {reasons}")
        return False

    def _read_revision(self, target: EtcdTarget) -> int:
        with self.services.etcds.at(target, self.ticket) as etcd:
            return etcd.linearizable_revision()
