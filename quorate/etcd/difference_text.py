"""Describe for people what a restore has changed: workloads first, in Kubernetes' names, routine records last."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from quorate.etcd.heartbeats import KUBERNETES_KEY
from quorate.etcd.key_differences import KeyDifference, rank_difference
from quorate.kubernetes.storage_names import ROUTINE_KINDS, name_object, name_resource
from quorate.text.quantities import format_count


@dataclass(frozen=True, slots=True)
class DescribedDifference:
    """One kind, and a phrase for each way in which it changed, such as `2 removed: shop/web, shop/db`."""

    subject: str
    changes: tuple[str, ...]


def describe_changed_kinds(differences: Iterable[KeyDifference]) -> list[DescribedDifference]:
    """Describe every kind but the routine ones, the most important first."""
    return [
        DescribedDifference(name_subject(each), tuple(describe_changes(each)))
        for each in sorted(differences, key=lambda each: (not each.names, rank_difference(each)))
        if not is_routine(each)
    ]


def summarize_routine_changes(differences: Iterable[KeyDifference]) -> str:
    """Sum up events, leases and the like in one sentence. It is empty if none of them changed."""
    count = sum(each.gone + each.back + each.older for each in differences if is_routine(each))
    records = format_count(count, "routine record")
    return f"{records} of Kubernetes, such as events and leases, also changed" if count else ""


def is_routine(difference: KeyDifference) -> bool:
    return difference.kind in (ROUTINE_KINDS if difference.in_kubernetes else (KUBERNETES_KEY,))


def name_subject(difference: KeyDifference) -> str:
    if difference.in_kubernetes:
        return name_resource(difference.kind)
    return f"keys in {difference.kind}" if difference.names else difference.kind


def describe_changes(difference: KeyDifference) -> Iterator[str]:
    for sign, count, verb in (
        ("-", difference.gone, "removed"),
        ("+", difference.back, "brought back"),
        ("<", difference.older, "reverted"),
    ):
        names = [name_object(difference.kind, name[1:]) for name in difference.names if name.startswith(sign)]
        more = f" and {count - len(names)} more" if count > len(names) else ""
        if count:
            yield f"{count} {verb}: {', '.join(names)}{more}" if names else f"{count} {verb}"
