"""The JSON of a moment of the change log."""

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from quorate.continuous.changes import Moment


def moment_json(moment: "Moment | None") -> dict[str, Any] | None:
    if moment is None:
        return None
    return {
        "backup": moment.backup,
        "revision": moment.revision,
        "chain": moment.chain,
        "chain_hash": moment.chain_hash,
        "not_before": datetime.fromtimestamp(moment.not_before, UTC).isoformat(),
        "not_after": datetime.fromtimestamp(moment.not_after, UTC).isoformat(),
    }
