"""The names that tests/released imports from here; nothing there is ever changed."""

from tests.support.restore.restore_on_fakes import resolve_hold as resolve
from tests.support.restore.restore_on_fakes import wait_for_hold as held

__all__ = ["held", "resolve"]
