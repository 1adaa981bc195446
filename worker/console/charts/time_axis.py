"""A horizontal axis of time, in UTC."""

import math
from dataclasses import dataclass
from datetime import UTC, datetime

from quorate.report.time_scale import AxisBand, AxisTick, TimeScale

DAY_S = 86400
TICKS_MAX = 12  # a phone shows the label of every second one
TICK_STEPS_S = (60, 120, 300, 1800, 7200, 21600, DAY_S, 3 * DAY_S, 7 * DAY_S)
LABEL_MARGIN = 4.0  # a label that is nearer to an end of the axis would stick out


@dataclass(frozen=True, slots=True)
class TimeAxis(TimeScale):
    def place_time(self, at: float) -> float:
        return round(min(max(self.scale_time(at), 0), 100), 3)

    def place_span(self, since: float, until: float, *, least_width: float = 0.0) -> AxisBand:
        x = min(self.place_time(since), 100 - least_width)
        return AxisBand(x, round(max(self.place_time(until) - x, least_width), 3))

    def list_ticks(self) -> list[AxisTick]:
        """List round times: minutes, hours or days, and months on a long axis."""
        step_s = next((each for each in TICK_STEPS_S if round(self.until - self.since) <= each * TICKS_MAX), None)
        if step_s is None:
            return self._list_month_ticks()
        return [
            self._build_tick(number * step_s, "%H:%M" if number * step_s % DAY_S else "%-d %b", number)
            for number in range(math.ceil(self.since / step_s), int(self.until // step_s) + 1)
        ]

    def _list_month_ticks(self) -> list[AxisTick]:
        ends = (datetime.fromtimestamp(each, UTC) for each in (self.since, self.until))
        first, last = (each.year * 12 + each.month - 1 for each in ends)
        step = math.ceil((last - first) / TICKS_MAX)
        return [
            self._build_tick(
                datetime(month // 12, month % 12 + 1, 1, tzinfo=UTC).timestamp(),
                "%Y" if month % 12 == 0 else "%b" if step == 1 else "%Y-%m",
                month // step,
            )
            for month in range(first + 1, last + 1)
            if month % step == 0
        ]

    def _build_tick(self, at: float, form: str, number: int) -> AxisTick:
        x = self.place_time(at)
        label = datetime.fromtimestamp(at, UTC).strftime(form) if LABEL_MARGIN <= x <= 100 - LABEL_MARGIN else ""
        return AxisTick(x, label, is_minor=bool(number % 2))
