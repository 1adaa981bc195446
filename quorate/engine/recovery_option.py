"""A way to recover a cluster. Plans and findings both offer them."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.common.advice import Advice, decode_advice
from quorate.etcd.data_loss import RestoreSource, WriteLoss

NO_LOSS = "nothing"


@dataclass(frozen=True, slots=True)
class RecoveryOption:
    """One way to recover a cluster, and what it would lose; `member` is the member it is about, if any."""

    id: str
    what: str
    loses: str
    command: str
    member: str = ""
    source: RestoreSource | None = None  # only if it restores data; released versions did not store it

    @property
    def advice(self) -> Advice:
        return decode_advice(self.command)

    @property
    def is_lossless(self) -> bool:
        return self.loses == NO_LOSS

    def list_losses(self) -> Iterable[str]:
        return self.source.list_losses() if self.source else (self.loses,)

    def with_write_loss(self, write_loss: WriteLoss) -> RecoveryOption:
        assert self.source, "only a restore loses writes"
        source = replace(self.source, write_loss=write_loss)
        return build_restore_option(self.id, self.what, source, self.advice, self.member)


def build_restore_option(
    option_id: str, what: str, source: RestoreSource, advice: Advice, member: str = ""
) -> RecoveryOption:
    return RecoveryOption(option_id, what, "; ".join(source.list_losses()), str(advice), member, source)
