"""A way to recover a cluster. Plans and findings both offer them."""

from dataclasses import dataclass

from quorate.advice import Advice, decode_advice

NO_LOSS = "nothing"


@dataclass(frozen=True, slots=True)
class RecoveryOption:
    """One way to recover a cluster, and what it would lose; `member` is the member it is about, if any."""

    id: str
    what: str
    loses: str
    command: str
    member: str = ""

    @property
    def advice(self) -> Advice:
        return decode_advice(self.command)

    @property
    def is_lossless(self) -> bool:
        return self.loses == NO_LOSS
