"""The results of steps. An activity encodes one into the facts of its receipt, and the workflow reads it again.

The names of the fields are stored in the histories of open operations, so they never change. None is not stored.
"""

from collections.abc import Iterable
from dataclasses import dataclass, fields
from typing import Self

from quorate.common.converge import Receipt
from quorate.common.released_strings import decode_facts, encode_facts
from quorate.engine.approved_plan import LastAnswer, SnapshotRef
from quorate.engine.operation_records import get_type_adapter
from quorate.etcd.data_loss import LossAccount
from quorate.etcd.key_differences import KeyDifference


@dataclass(frozen=True)
class StepResult:
    def encode(self) -> dict[str, str]:
        kind: type = type(self)
        return encode_facts(get_type_adapter(kind).dump_python(self, mode="json"))

    @classmethod
    def read(cls, receipts: Iterable[Receipt]) -> Self:
        """Read the result from the receipts of a step. If several have a field, the last one counts."""
        names = {each.name for each in fields(cls)}
        facts = {name: text for receipt in receipts for name, text in receipt.facts.items() if name in names}
        kind: type = cls
        result: Self = get_type_adapter(kind).validate_python(decode_facts(facts))
        return result

    @classmethod
    def read_each(cls, receipts: Iterable[Receipt]) -> list[Self]:
        """Read the result of each node."""
        return [cls.read((receipt,)) for receipt in receipts]


@dataclass(frozen=True)
class Leftover(StepResult):
    left: str | None = None  # what remains for a person to do, one finding a line


@dataclass(frozen=True)
class Delivery(StepResult):
    """Where the objects are that a step has stored."""

    local_copy: bool = False  # the snapshot waits in the state directory, because the nodes need the link
    unsent: str | None = None  # why the store has refused them; they wait in the state directory
    uploaded: bool = False


@dataclass(frozen=True)
class TakenSnapshot(StepResult):
    snapshot: SnapshotRef


@dataclass(frozen=True)
class SourceAnswer(StepResult):
    answer: LastAnswer | None = None


@dataclass(frozen=True)
class StagedData(StepResult):
    staged: str  # the digest of its content


@dataclass(frozen=True)
class KeyListing(StepResult):
    """The keys before a restore, and their comparison with the restored ones."""

    listed: int | None = None  # their number
    listed_at: int | None = None  # the revision up to which the list is complete
    unlisted: str | None = None  # why there is no list
    differs: tuple[KeyDifference, ...] | None = None
    loss: LossAccount | None = None


@dataclass(frozen=True)
class EtcdVerification(StepResult):
    cluster_id: str = ""
    served_revision: int | None = None  # of the first write
    first_write: float | None = None  # its time
    disarmed: str = ""  # the alarms that the snapshot had
    hash_kv: int | None = None
    uncounted: str | None = None  # why the keys were not counted


@dataclass(frozen=True)
class ClientWrites(StepResult):
    writes: int = 0  # in the restored data of one member, as far as they were counted


@dataclass(frozen=True)
class ApiVerification(StepResult):
    first_write: float | None = None  # the time of the first write through an API server
    workers: str = ""  # the Nodes that are no members
    retired: str = ""  # the Nodes of former members
    secrets: str = ""  # why some Secrets cannot be decrypted
    distribution: str | None = None  # its id


@dataclass(frozen=True)
class NodeRelease(StepResult):
    down: str | None = None  # the node, and what should run on it and does not


@dataclass(frozen=True)
class LaidFiles(StepResult):
    laid: int = 0
    unlike: str = ""  # the files that exist, and differ from those of the backup


@dataclass(frozen=True)
class MemberChange(StepResult):
    """A step that removes, adds or promotes a member, or compares the members afterwards."""

    votes: str | None = None  # that remain without the member
    removed: str | None = None  # its former id
    member_id: str | None = None
    hash_kv: int | None = None
    cleared: str | None = None  # the alarms of its former id
    uncompared: str | None = None  # why there is no hash


@dataclass(frozen=True)
class Compaction(StepResult):
    compacted: int = 0  # the revision
    change_log: str | None = None  # a warning, if the change log was behind


@dataclass(frozen=True)
class Defragmentation(StepResult):
    before_bytes: int = 0
    after_bytes: int = 0
    undrained: str | None = None  # why API servers kept using the member


@dataclass(frozen=True)
class QuotaState(StepResult):
    disarmed: str | None = None
    full: str | None = None  # what fills the quota, if etcd still refuses writes
    tight: str | None = None  # what fills most of it
    db_bytes: int | None = None  # of the largest database, with `full` or `tight`


@dataclass(frozen=True)
class V2Check(StepResult):
    unchecked: str | None = None  # the member, if there is no tool that reads its data
