"""Bridge the moment in which the file with a key of a store is replaced."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from quorate.errors import Denied
from quorate.ports import SecretResolver

KEPT_S = 300.0  # a file that stays away is reported, because the next start would fail


@dataclass(frozen=True, slots=True)
class RecentSecrets:
    """Returns the last value of a reference for a while, if its file is missing or empty."""

    secrets: SecretResolver
    clock: Callable[[], float] = time.monotonic
    values: dict[str, bytes] = field(default_factory=dict, repr=False)
    failed_at: dict[str, float] = field(default_factory=dict)  # since when a reference has no value

    def resolve(self, reference: str) -> bytes:
        try:
            if not (value := self.secrets.resolve(reference)).strip():
                raise Denied(f"{reference} is empty")
        except Denied:
            now = self.clock()
            if reference in self.values and now - self.failed_at.setdefault(reference, now) < KEPT_S:
                return self.values[reference]
            raise
        self.values[reference] = value
        self.failed_at.pop(reference, None)
        return value
