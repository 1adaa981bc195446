"""Which faults the daemon mends by itself, and for which it proposes a command."""

from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field

from quorate.inventory.fields import StrictModel


class FaultKind(StrEnum):
    PROCESS_FAILED = "process_failed"
    NOSPACE = "nospace"
    FRAGMENTED = "fragmented"
    CERTIFICATE = "certificate"
    LEARNER = "learner"
    DATA_LOST = "data_lost"
    MACHINE_GONE = "machine_gone"


def read_off(value: object) -> object:
    """YAML reads the word `off` as false."""
    return "off" if value is False else value


def expand_mode(value: object) -> object:
    return {"default": value} if isinstance(value, str | bool) else value


RemedyMode = Annotated[Literal["off", "propose", "act"], BeforeValidator(read_off)]
CLOCK_TIME = "([01][0-9]|2[0-3]):[0-5][0-9]"


class Remedies(StrictModel):
    """The mode of the daemon for each kind of fault."""

    default: RemedyMode = "propose"
    """This mode applies to each fault that you do not name."""
    process_failed: RemedyMode | None = None
    """It is the mode for an etcd process that has failed while its data is intact."""
    nospace: RemedyMode | None = None
    """It is the mode for the alarm NOSPACE."""
    fragmented: RemedyMode | None = None
    """It is the mode for a database file of which half is unused."""
    certificate: RemedyMode | None = None
    """It is the mode for a member's certificate that expires within 30 days."""
    learner: RemedyMode | None = None
    """It is the mode for a learner that no operation is adding."""
    data_lost: RemedyMode | None = None
    """It is the mode for a member whose data is damaged or gone. The daemon acts only if you write `act` here;
    `default: act` is not enough."""
    machine_gone: Annotated[Literal["off", "propose"], BeforeValidator(read_off)] | None = None
    """It is the mode for a member whose machine does not answer. The daemon never acts on this fault."""
    window: str | None = Field(
        default=None, pattern=f"^{CLOCK_TIME}-{CLOCK_TIME}$", description="times in UTC, such as 02:00-05:00"
    )
    """The daemon repairs `fragmented` only in this time of the day, such as `02:00-05:00`, in UTC. Without a window,
    it never does."""

    def get_mode(self, fault: FaultKind) -> str:
        cautious = self.default == "act" and fault in {FaultKind.DATA_LOST, FaultKind.MACHINE_GONE}
        return str(getattr(self, fault) or ("propose" if cautious else self.default))

    def is_in_window(self, now: datetime) -> bool:
        """Tell whether fragmented members may be maintained now; never without a window."""
        begins, _, ends = (self.window or "").partition("-")
        at = f"{now.astimezone(UTC):%H:%M}"
        return begins <= at < ends if begins <= ends else at >= begins or at < ends
