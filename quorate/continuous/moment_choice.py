"""The moment that a person asks for with `--at` or `--revision`."""

from dataclasses import dataclass
from datetime import tzinfo

from quorate.common.errors import BadInput
from quorate.common.times import parse_past_time

LATEST_MOMENT = "latest"


@dataclass(frozen=True, slots=True)
class MomentChoice:
    """A revision, or else a time. With neither, it is the newest moment of the change log."""

    time: float = 0.0  # in seconds since 1970; the moment is the last revision that was surely written by then
    revision: int = 0
    is_default: bool = False  # no source was named: a backup will do, and a cluster with a quorum is refused

    @property
    def is_latest(self) -> bool:
        return not (self.time or self.revision)


def parse_moment_choice(
    at: str | None, revision: int | None, *, now: float, zone: tzinfo | None = None
) -> MomentChoice | None:
    """Parse the values of `--at` and `--revision`; None if neither is given. An empty time is an error."""
    if at is not None and revision is not None:
        raise BadInput("use either --at or --revision: each of them names a moment")
    if revision is not None:
        if not 0 < revision < 2**63:
            raise BadInput(f"--revision {revision}: a revision of etcd is between 1 and {2**63 - 1}")
        return MomentChoice(revision=revision)
    if at is None:
        return None
    if at.strip().lower() == LATEST_MOMENT:
        return MomentChoice()
    return MomentChoice(time=parse_past_time(at, option="--at", now=now, zone=zone))
