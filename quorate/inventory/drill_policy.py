"""Whether a cluster may be drilled, and how often it must be."""

from typing import Annotated, Self

from pydantic import BeforeValidator, Field, model_validator

from quorate.inventory.backup_policy import Schedule
from quorate.inventory.fields import AbsolutePath, Period, ResourceName, StrictModel, is_unset


class DrillPolicy(StrictModel):
    """The interval and the schedule of one drill scenario."""

    within: Annotated[Period, Field(gt=0)]
    """If the last drill that passed is older than this, a new one is due."""
    schedule: Schedule | None = None
    """It says when the daemon runs the drill by itself. It has the fields of
    [`backup.schedule`](docs/reference/configuration.md#clustersnamebackupschedule), and needs `cron` or `every`."""
    file: AbsolutePath | None = None
    """It is the path of your own scenario. Without it, Quorate uses its built-in scenario of that name."""

    @model_validator(mode="after")
    def check_schedule(self) -> Self:
        if self.schedule and not (self.schedule.cron or self.schedule.every):
            raise ValueError("expected cron or every in schedule")
        return self


def expand_drill_age(value: object) -> object:
    """Expand a bare duration to the maximum age of the last drill."""
    return value if isinstance(value, dict | DrillPolicy) else {"within": value}


class Drills(StrictModel):
    """The drills that a cluster permits and requires."""

    allowed: bool = False
    """With `true`, a drill may cause faults in this cluster."""
    kit: AbsolutePath | None = Field(default=None, exclude_if=is_unset)
    """It is the path of the offline kit that the drill
    [`site-loss`](runbooks/variants/restore-lost-site.md#the-drill-site-loss) uses, on
    the daemon's machine."""
    scenarios: dict[ResourceName, Annotated[DrillPolicy, BeforeValidator(expand_drill_age)]] = Field(default={})
    """It says for each scenario, by its name, how often you have to run it."""


def expand_drills_allowed(value: object) -> object:
    """Expand the word `allowed` to a mapping."""
    return {"allowed": True} if value == "allowed" else value
