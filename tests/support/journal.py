"""An in-memory audit trail."""

from dataclasses import dataclass, field

from quorate.common.audit import AuditedAct
from quorate.common.converge import ActRun
from quorate.ports import AuditJournal


@dataclass
class MemoryJournal(AuditJournal):
    """A journal that remembers."""

    acts: list[str] = field(default_factory=list)

    def intent(self, act: AuditedAct) -> int:
        self.acts.append(f"{act.step} {act.place}: {' '.join(act.argv)}")
        return len(self.acts)

    def outcome(self, seq: int, ran: ActRun | BaseException) -> None:
        self.acts[seq - 1] += f" -> {type(ran).__name__}"
