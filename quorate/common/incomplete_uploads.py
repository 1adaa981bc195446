"""Incomplete uploads: which machine began one, and whether it is still running."""

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum

UPLOAD_IDLE_S_MAX = (
    3600.0  # longer than the slowest part of a running upload and than the clock skew that S3 accepts (900 s)
)


@dataclass(frozen=True, slots=True)
class IncompleteUpload:
    """An upload that was begun and not completed.

    `moved` is when the store last received a part, by its own clock.
    """

    key: str
    id: str
    moved: float


class UploadOwner(Enum):
    DEAD = "abandoned"
    OURS = "of this machine, and in progress"
    ANOTHERS = "of another machine"


def find_upload_owner(
    each: IncompleteUpload, left: Collection[str], live: Collection[str], now: float
) -> UploadOwner:
    """Tell whose upload it is.

    `left` and `live` are keys that this machine began: abandoned, and still being stored.
    """
    if each.key in live:
        return UploadOwner.OURS
    return UploadOwner.DEAD if each.key in left or each.moved < now - UPLOAD_IDLE_S_MAX else UploadOwner.ANOTHERS
