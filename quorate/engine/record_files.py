"""List the files of an operation's record in a store, if they are small enough to be fetched."""

from typing import TYPE_CHECKING

from quorate.common.errors import Corrupt
from quorate.common.input_files import describe_excess

if TYPE_CHECKING:  # commands that read a record start without it
    from quorate.ports import ObjectStore

OPERATION_BYTES_MAX = 1 << 30  # all files of one operation, with its audit trail


def list_record_files(store: ObjectStore, prefix: str) -> list[str]:
    """List the files by their names below `prefix`. Corrupt if together they are too large."""
    listed = list(store.ls(prefix))
    if sum(each.size_bytes for each in listed) > OPERATION_BYTES_MAX:
        raise Corrupt(describe_excess(f"the record {prefix}", OPERATION_BYTES_MAX))
    return [each.key.removeprefix(prefix) for each in listed]
