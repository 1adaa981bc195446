"""A moment in words."""

from quorate.continuous.changes import Moment
from quorate.continuous.log_moments import EXACT_S
from quorate.text.times import format_utc_time, format_zoned_time


def describe_moment(moment: Moment) -> str:
    """Name the revision and its time, in the zone of this process and in UTC."""
    if not moment.chain_hash:  # a backup does not tell how old its last write is
        return f"revision {moment.revision}, written by {format_zoned_time(moment.not_after)}"
    return f"revision {moment.revision}, written {describe_interval(moment.not_before, moment.not_after)}"


def describe_interval(not_before: float, not_after: float) -> str:
    if not_after - not_before <= EXACT_S:
        return f"at {format_zoned_time(not_after)}"
    return f"between {format_zoned_time(not_before)} and {format_zoned_time(not_after)}"


def describe_moment_in_utc(moment: Moment) -> str:
    """Name the revision and the time by which it was written, for text that is stored."""
    return f"revision {moment.revision}, written by {format_utc_time(moment.not_after)}"
