"""The state that a restore has put onto the members. It is the base of the next chain, until that has a backup."""

from dataclasses import dataclass

AWAITED_S = 600.0


@dataclass(frozen=True, slots=True)
class RestoredState:
    """The data of `revision`, which the cluster serves as `base_revision`."""

    operation: str
    backup: str  # "" if the data was in no backup; the chain then has no base until its first one
    chain: str  # whose changes were folded into the backup; "" if none were
    revision: int
    base_revision: int
    started_at: float  # the restored cluster has no older write
    noted_at: float
    is_admitted: bool  # clients may write, so no rollback follows

    def is_awaited(self, now: float) -> bool:
        """Tell whether the follower should expect the restored cluster at any moment."""
        return now - self.noted_at < AWAITED_S
