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
    """What the daemon does about each fault. `default: act` does not replace members: `data_lost` has to say so."""

    default: RemedyMode = "propose"
    process_failed: RemedyMode | None = None
    nospace: RemedyMode | None = None
    fragmented: RemedyMode | None = None
    certificate: RemedyMode | None = None
    learner: RemedyMode | None = None
    data_lost: RemedyMode | None = None
    machine_gone: Annotated[Literal["off", "propose"], BeforeValidator(read_off)] | None = None
    window: str | None = Field(
        default=None, pattern=f"^{CLOCK_TIME}-{CLOCK_TIME}$", description="times in UTC, such as 02:00-05:00"
    )

    def get_mode(self, fault: FaultKind) -> str:
        cautious = self.default == "act" and fault in {FaultKind.DATA_LOST, FaultKind.MACHINE_GONE}
        return str(getattr(self, fault) or ("propose" if cautious else self.default))

    def is_in_window(self, now: datetime) -> bool:
        """Tell whether fragmented members may be maintained now; never without a window."""
        begins, _, ends = (self.window or "").partition("-")
        at = f"{now.astimezone(UTC):%H:%M}"
        return begins <= at < ends if begins <= ends else at >= begins or at < ends
