"""How large and how long the measurements of continuous backup are."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Sizes:
    """The options of the same names."""

    records: int
    log_mib: int
    times: int
    seconds: float
    clusters: int
    rate: int
    link: str = ""
