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


def list_damaged_members(failures: Sequence[FailedRestore]) -> frozenset[str]:
    return frozenset(each.member for each in failures if each.is_damage)


def choose_untried_option(ways: Sequence[RecoveryOption], failures: Sequence[FailedRestore]) -> RecoveryOption | None:
    """Choose the option with the least loss, but no member that has failed too often."""
    members = [each.member for each in failures]
    given_up = {member for member in members if members.count(member) >= ATTEMPTS_MAX}
    return next((way for way in ways if not (way.id == "from-member" and way.member in given_up)), None)
