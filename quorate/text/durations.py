"""Parse the durations that people write, in files and in options alike."""

import re

UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}
NUMBER = r"[0-9]+(?:\.[0-9]+)?"
# A capital M is a month in Grafana and systemd.
UNIT = r"(?ai:ms|s(?:ec(?:ond)?s?)?|min(?:ute)?s?|h(?:(?:ou)?rs?)?|d(?:ays?)?|w(?:eeks?)?)|m"
DURATION_PART = rf"({NUMBER})\s?({UNIT})\s?"


def read_duration_s(text: str) -> float | None:
    """Read `1h30m` or `15 min`; None if the text is no duration with a unit. ValueError for months and years."""
    if re.fullmatch(f"(?:{DURATION_PART})+", text):
        parts = re.findall(DURATION_PART, text.lower())
        return sum(float(count) / 1000 if unit == "ms" else float(count) * UNITS_S[unit[0]] for count, unit in parts)
    if re.fullmatch(rf"{NUMBER}\s?(M|(?i:mo|months?|y|years?))", text):
        raise ValueError("expected a duration in days, such as 180d or 365d: months and years are no units")
    return None
