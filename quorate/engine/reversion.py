"""The values of a revert that travel in its request, plan and result. They hold names, and never a value."""

from dataclasses import dataclass

from quorate.digest_fields import NotApproved
from quorate.engine.undeletion import Omission


@dataclass(frozen=True, slots=True)
class RevertItem:
    """One object or key that gets a former version."""

    key: str  # in etcd
    revision: int  # at which it had that version
    fields: tuple[str, ...]  # that change


@dataclass(frozen=True, slots=True)
class Reversion:
    """The approved part of a revert. An item that has changed after `seen_revision` is left alone."""

    namespace: str
    prefix: str
    seen_revision: int
    items: tuple[RevertItem, ...] = ()
    left_alone: tuple[Omission, ...] = ()  # what was asked for, and cannot be reverted
    kept: NotApproved[tuple[Omission, ...]] = ()  # what the same action has created, and autoscaled fields


@dataclass(frozen=True, slots=True)
class RevertedItems:
    """The result of a revert, as in the JSON output."""

    items: tuple[RevertItem, ...] = ()
    left_alone: tuple[Omission, ...] = ()
    kept: tuple[Omission, ...] = ()
