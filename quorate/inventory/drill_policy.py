"""Whether a cluster may be drilled, and how often it must be."""

from typing import Annotated, Self

from pydantic import BeforeValidator, Field, model_validator

from quorate.inventory.backup_policy import Schedule
from quorate.inventory.fields import AbsolutePath, Period, ResourceName, StrictModel, is_unset


class DrillPolicy(StrictModel):
    """How old the last one that passed may be, and when the daemon holds one by itself.

    `file` is a scenario of one's own; without it, it is the one that comes with Quorate under that name.
    """

    within: Annotated[Period, Field(gt=0)]
    schedule: Schedule | None = None
    file: AbsolutePath | None = None

    @model_validator(mode="after")
    def check_schedule(self) -> Self:
        if self.schedule and not (self.schedule.cron or self.schedule.every):
            raise ValueError("expected cron or every in schedule")
        return self


def expand_drill_age(value: object) -> object:
    """Expand a bare duration to the maximum age of the last drill."""
    return value if isinstance(value, dict | DrillPolicy) else {"within": value}


class Drills(StrictModel):
    """Whether faults may be laid there, and by scenario how often it has to be drilled."""

    allowed: bool = False
    kit: AbsolutePath | None = Field(default=None, exclude_if=is_unset)  # the offline kit that `site-loss` uses
    scenarios: dict[ResourceName, Annotated[DrillPolicy, BeforeValidator(expand_drill_age)]] = Field(default={})


def expand_drills_allowed(value: object) -> object:
    """Expand the word `allowed` to a mapping."""
    return {"allowed": True} if value == "allowed" else value
