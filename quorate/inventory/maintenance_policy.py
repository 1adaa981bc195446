"""When the daemon maintains a cluster by itself."""

from typing import Self

from pydantic import model_validator

from quorate.inventory.backup_policy import Schedule
from quorate.inventory.fields import StrictModel


class Maintenance(StrictModel):
    """When the daemon runs `quorate maintain` by itself. The schedule is the approval of what it then does."""

    schedule: Schedule
    """It says when the daemon runs `quorate maintain`. It has the fields of
    [`backup.schedule`](docs/reference/configuration.md#clustersnamebackupschedule), and needs `cron` or `every`."""

    @model_validator(mode="after")
    def check_schedule(self) -> Self:
        if not self.schedule.longest_s:
            raise ValueError("expected cron or every in schedule")
        if self.schedule.jitter >= self.schedule.longest_s:
            raise ValueError(f"expected schedule.jitter below the interval, which is {self.schedule.longest_s:.0f}s")
        return self
