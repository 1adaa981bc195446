"""The JSON of `quorate changes`."""

from datetime import UTC, datetime
from typing import Any

from quorate.advice import AdviceFormat
from quorate.continuous.actions import Action, list_actions
from quorate.continuous.bursts import Burst
from quorate.continuous.log_index import Gap
from quorate.continuous.object_keys import decode_key, name_key
from worker.service.changes import ChangeList
from worker.service.json.fields.incident import CHANGES

CHANGES_FIELDS = CHANGES.names


def changes_json(changes: ChangeList, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "cluster": changes.query.cluster,
        "log_since": time_json(changes.log_since),
        "log_until": time_json(changes.log_until),
        "bursts": [burst_json(each, format_advice(changes.advise_undoing(each))) for each in changes.bursts],
        "versions": [
            {
                "key": decode_key(each.key),
                "action": each.action.value,
                "revision": each.revision,
                "at": time_json(each.at),
                "author": each.author.kind.value,
            }
            for each in changes.versions
        ],
        "gaps": [
            gap_json(each) | {"damaged": each in changes.damaged}
            for each in sorted((*changes.gaps, *changes.damaged), key=lambda each: each.since)
        ],
    }


def burst_json(burst: Burst, command: str) -> dict[str, Any]:
    return {
        "action": burst.place.action.value,
        "namespace": burst.place.namespace or None,
        "prefix": burst.place.prefix,
        "first_revision": burst.first_revision,
        "last_revision": burst.last_revision,
        "not_before": time_json(burst.not_before),
        "began_at": time_json(burst.began_at),
        "ended_at": time_json(burst.ended_at),
        "finished": burst.is_finished,
        "keys": burst.total,
        "counts": [{"group": group, "keys": count} for group, count in burst.list_counts()],
        "names": burst.names,
        "all_names": [name_key(key, burst.place.namespace) for key in burst.keys],
        "next": command or None,
        "author": burst.author.value,
        "entries": [action_json(each) for each in list_actions(burst)],
    }


def action_json(action: Action) -> dict[str, Any]:
    namespace = action.burst.place.namespace
    return {
        "id": action.id,
        "author": action.author.value,
        "managers": action.managers,
        "changed": [name_key(each.key, namespace) for each in action.edits],
        "created": [name_key(each.key, namespace) for each in action.creations],
    }


def gap_json(gap: Gap) -> dict[str, Any]:
    return {
        "after_revision": gap.after_revision,
        "since": time_json(gap.since),
        "until": time_json(gap.until) if gap.until else None,
        "reason": gap.reason,
    }


def time_json(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")
