"""The link between Quorate and a node or store, and what follows from it for waits, windows and compression."""

from dataclasses import dataclass

from quorate.common.quantities import MIB

LOCAL_S = 0.001  # a shorter round trip stays within one data centre
DISTANT_S = 0.01
# A wait adds these round trips. They are twice what the work needs, because a full link doubles the round trip.
REQUEST_ROUND_TRIPS = 10  # a new connection with TLS, and one request
SURVEY_ROUND_TRIPS = 40  # a login, and a few commands or requests in turn
STEP_ROUND_TRIPS = 100
GZIP_BYTES_S = 20 * MIB  # about the rate at which one core compresses
WINDOW_RATE_BYTES_S, WINDOW_BYTES_MAX = 100 * MIB, 16 * MIB
RATE_VALID_S = 7 * 86400.0


@dataclass(frozen=True, slots=True)
class Link:
    """The measurements of one link. A value of 0 is unknown."""

    round_trip_s: float = 0.0
    bytes_s: float = 0.0  # to all nodes of the cluster together, or from the store
    rate_measured_at: float = 0.0

    @property
    def is_local(self) -> bool:
        return self.round_trip_s < LOCAL_S

    @property
    def is_distant(self) -> bool:
        return self.round_trip_s >= DISTANT_S

    @property
    def is_slower_than_gzip(self) -> bool:
        """Whether compression saves time. A distant link counts as slow until its rate is measured."""
        return not self.is_local and (self.bytes_s < GZIP_BYTES_S if self.bytes_s else self.is_distant)

    def needs_rate(self, now: float, busy_since: float) -> bool:
        return not (self.is_local or now - RATE_VALID_S <= self.rate_measured_at < busy_since)

    def extend_wait(self, wait_s: float, round_trips: int = REQUEST_ROUND_TRIPS) -> float:
        return wait_s + round(round_trips * self.round_trip_s, 1) if self.is_distant else wait_s

    def compute_transfer_s(self, size_bytes: float) -> float:
        return size_bytes / self.bytes_s if self.bytes_s else 0.0

    def compute_window_bytes(self, least_bytes: int) -> int:
        """Return how much a sender may have on the way. A slow reader holds as much in its memory."""
        return max(least_bytes, min(WINDOW_BYTES_MAX, int(self.round_trip_s * WINDOW_RATE_BYTES_S)))
