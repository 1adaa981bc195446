"""A burst of changes in words. It has names of keys, and never a value."""

from collections.abc import Iterable, Iterator
from itertools import islice

from quorate.continuous.actions import Action
from quorate.continuous.bursts import Burst, BurstAction
from quorate.continuous.object_keys import NAMESPACES, decode_key, format_object_key, name_key
from quorate.continuous.versions import Version
from quorate.etcd.key_ranges import find_common_prefix
from quorate.text.quantities import format_count, format_seconds

GROUPS_SHOWN = 6
NAMES_SHOWN, ACTION_NAMES_SHOWN, WRITTEN_NAMES_SHOWN = 3, 4, 20


def describe_burst(burst: Burst) -> str:
    """`deleted namespace shop: 143 objects in 6 s`, `wrote 3 keys under /app/`."""
    place, duration_s = burst.place, burst.ended_at - burst.began_at
    amount = format_count(burst.total, "object" if place.prefix is None else "key")
    span = f" in {format_seconds(duration_s)}" if duration_s >= 1 else ""
    if place.action is BurstAction.NAMESPACE_DELETED:
        verb = "deleted" if burst.is_finished else "began to delete"
        return f"{verb} namespace {place.namespace}: {amount}{span}"
    verb = "wrote" if place.action is BurstAction.WRITTEN else "deleted"
    if place.is_bulk:
        return f"{verb} {amount} {describe_bulk_place(burst)}{span or ' at once'}"
    if place.prefix is None and burst.namespaces - {place.namespace, ""}:
        return f"{verb} {burst.names[0]} and what followed: {amount}{span}"
    if place.prefix is None:
        return (
            f"{verb} {amount} {f'of namespace {place.namespace}' if place.namespace else 'without a namespace'}{span}"
        )
    return f"{verb} {amount} {f'under {place.prefix}' if place.prefix else 'without a prefix'}{span}"


def describe_bulk_place(burst: Burst) -> str:
    """Name the directory that has all keys of one large transaction, or else the beginning that they share."""
    shared = decode_key(find_common_prefix(burst.keys, b""))
    prefix = shared[: shared.rfind("/", 1) + 1] or shared
    return f"under {prefix}" if prefix.strip("/") else "without a common prefix"


def describe_keys(burst: Burst) -> str:
    """Name a few keys, and count many by their resource or prefix."""
    if burst.total <= (NAMES_SHOWN if burst.is_deletion else WRITTEN_NAMES_SHOWN):
        return ", ".join(name_key(key, burst.place.namespace) for key in burst.keys)
    counts = burst.list_counts()
    rest = sum(count for _, count in counts[GROUPS_SHOWN:])
    shown = (f"{group or 'no prefix'} ({count})" for group, count in counts[:GROUPS_SHOWN])
    return ", ".join(shown) + (f", and {rest} more" if rest else "")


def describe_deletion(burst: Burst) -> str:
    """`deleted deployments/web, secrets/db and 3 more`, `deleted namespace shop, with 36 objects`."""
    if burst.place.action is BurstAction.NAMESPACE_DELETED:
        verb = "deleted" if burst.is_finished else "began to delete"
        return f"{verb} namespace {burst.place.namespace}, with {format_count(burst.total, 'object')}"
    if burst.place.is_bulk:
        return describe_burst(burst)
    first = [key for key in burst.targets if key not in burst.routine] or list(burst.targets or burst.keys)
    return f"deleted {list_first_names((name_key(key, burst.place.namespace) for key in first), burst.total)}"


def describe_earlier_targets(burst: Burst) -> Iterator[str]:
    """Name what was deleted shortly before its namespace. That may have been another action, and on purpose."""
    namespace = burst.place.namespace
    marked = burst.targets.get(format_object_key(NAMESPACES, "", namespace), 0) if burst.is_exact else 0
    if names := [name_key(key, namespace) for key, revision in burst.targets.items() if revision < marked]:
        yield (
            f"What was deleted shortly before the namespace comes back too: {list_first_names(names, len(names))}. "
            f"To leave that out, choose the state with --revision {marked - 1}."
        )


def describe_action(action: Action) -> list[str]:
    """Describe an action in one line for each verb."""
    burst, namespace = action.burst, action.burst.place.namespace
    if burst.is_deletion:
        return [describe_deletion(burst)]
    if not action.writes:
        return [f"wrote {list_first_names((name_key(key, namespace) for key in burst.keys), burst.total)}"]
    parts = {"changed": action.edits, "created": action.creations}
    return [
        f"{verb} {list_first_names((name_version(each, namespace) for each in writes), len(writes))}"
        for verb, writes in parts.items()
        if writes
    ]


def name_version(version: Version, namespace: str) -> str:
    return name_key(version.key, namespace) + (f" ({', '.join(version.fields)})" if version.fields else "")


def list_first_names(names: Iterable[str], count: int) -> str:
    shown = list(islice(names, ACTION_NAMES_SHOWN))
    return ", ".join(shown) + (f" and {count - len(shown)} more" if count > len(shown) else "")
