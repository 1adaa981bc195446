"""The lines of progress that a long step gets without a terminal. A short step has only the line of its end."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorate.text.quantities import format_seconds
from worker.service.text.steps import PlaceActivity, name_step_and_hosts

if TYPE_CHECKING:
    from quorate.engine.operation import OperationProgress

LONG_STEP_S, REPEAT_S = 10.0, 30.0


@dataclass(slots=True)
class LongSteps:
    """Remembers when each running step was last reported."""

    first_seen_at: dict[str, float] = field(default_factory=dict)  # the steps of a backup record no start
    reported_at: dict[str, float] = field(default_factory=dict)

    def take_due_lines(
        self, progress: OperationProgress, activities: Sequence[PlaceActivity], now: float
    ) -> Iterator[str]:
        """Yield a line for each long step that has had none lately, with the hosts that still work on it."""
        running = [step for step in progress.steps if step.state == "running"]
        for key in dict.fromkeys(step.id for step in running):
            records = [step for step in running if step.id == key]
            seen_at = self.first_seen_at.setdefault(key, now)
            elapsed_s = now - min(step.started or seen_at for step in records)
            if elapsed_s < LONG_STEP_S or now - self.reported_at.get(key, 0.0) < REPEAT_S:
                continue
            self.reported_at[key] = now
            hosts = sorted(step.host for step in records)
            news = "; ".join(
                f"{each.host}: {each}" if len(hosts) > 1 else str(each)
                for each in activities
                if each.host in hosts and each.text
            )
            line = f"running  {name_step_and_hosts(progress, key, hosts)}, {format_seconds(elapsed_s)} so far"
            yield f"{line}, {news}" if news else line
