"""The announcements of a plan: changes that the comparison at the end of the operation accepts."""

from dataclasses import dataclass

from quorate.comparison.observations import Kind, Observation
from quorate.text.times import format_utc_time


@dataclass(frozen=True, slots=True)
class Announcement:
    """A foreseen change. An empty `kind`, `node` or `name` stands for all of them.

    With a value in `new` the comparison accepts that value or a better one, and without it any. The plan prints an
    announcement that has a `loss` among its losses; one without is described by the plan in other words.
    """

    kind: Kind | None = None
    node: str = ""
    name: str = ""
    new: str = ""
    loss: str = ""

    def covers(self, observation: Observation) -> bool:
        return (
            self.kind in {None, observation.kind}
            and self.node in {"", observation.node}
            and self.name in {"", observation.name, observation.path}
        )


def announce_certificate_end(node: str, path: str, *, old: float, new: float) -> Announcement:
    """Announce that the certificate in a file will end earlier. The times are seconds since 1970."""
    loss = f"{node}: {path} will end on {format_utc_time(new)}; the present one ends on {format_utc_time(old)}"
    return Announcement(Kind.CERTIFICATE, node, path, format_utc_time(new), loss)
