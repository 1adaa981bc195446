"""Use what was just tried: a member whose data could not be restored is not advised again and again."""

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.engine.recovery_option import RecoveryOption

ATTEMPTS_MAX = 2  # one failure may come from the network or from the store


@dataclass(frozen=True, slots=True)
class FailedRestore:
    """A recent restore that has failed while it read the data of a member."""

    operation: str
    member: str
    is_damage: bool  # the error says that the data is damaged


def list_given_up_members(failures: Sequence[FailedRestore]) -> frozenset[str]:
    members = [each.member for each in failures]
    return frozenset(each.member for each in failures if each.is_damage or members.count(each.member) >= ATTEMPTS_MAX)


def list_usable_options(
    ways: Sequence[RecoveryOption], failures: Sequence[FailedRestore]
) -> tuple[RecoveryOption, ...]:
    """List the options that may still work."""
    given_up = list_given_up_members(failures)
    return tuple(way for way in ways if not (way.id == "from-member" and way.member in given_up))
