"""Report which keys a restore has removed and brought back. Only names are stored, no values."""

import io
import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.common.quantities import format_count
from quorate.etcd.routine_keys import KUBERNETES_KEY, OWN_PREFIX
from quorate.kubernetes.kinds import (
    KUBEADM_CONFIG_KEY,
    OTHER_KINDS,
    REGISTRY_PREFIX,
    ROUTINE_KINDS,
    name_object,
    name_resource,
    rank_kind,
)

KEYS_MAX = 500_000
PAGE_KEYS = 10_000
LISTED_KEY_BYTES = 256  # a wait allows so much for each key of a listing
NAMES_MAX = 3  # per kind and direction in the report; the record has all of them
KINDS_MAX = 40
NAME_LENGTH_MAX = 400  # in the report; a key may be as long as a value


@dataclass(frozen=True, slots=True)
class KeyRecord:
    """A key, and the revision of its last write."""

    name: str
    revision: int


@dataclass(frozen=True, slots=True)
class LiveKeys:
    """Number of keys, and how many of them are attached to a lease."""

    keys: int
    leased: int = 0


@dataclass(frozen=True, slots=True)
class KeyDifference:
    """Differences of one kind: the number of keys that are gone, back, or older than before, and some names."""

    kind: str
    gone: int
    back: int
    older: int
    names: tuple[str, ...] = ()  # "-name" gone, "+name" back, "<name" older

    @property
    def in_kubernetes(self) -> bool:
        """Whether the keys are Kubernetes objects. Another client of etcd may also have keys that begin `events/`."""
        return any(name[1:].startswith(REGISTRY_PREFIX) for name in self.names)


def get_resource_kind(name: str) -> str:
    """Return the resource of a Kubernetes object, with its group if the key has one; else the key's first part."""
    if not name.startswith(REGISTRY_PREFIX):
        return f"/{name.strip('/').split('/')[0]}" if name.startswith("/") else name.split("/", maxsplit=1)[0]
    words = name.removeprefix(REGISTRY_PREFIX).split("/")
    return "/".join(words[:2]) if "." in words[0] and len(words) > 2 else words[0]


def compare_keys(before: Mapping[str, int], after: Mapping[str, int]) -> tuple[KeyDifference, ...]:
    """Compare keys by kind, largest losses first. A key whose last write differs counts as older."""
    gone = (("-", name) for name in before.keys() - after.keys())
    back = (("+", name) for name in after.keys() - before.keys())
    older = (("<", name) for name in before.keys() & after.keys() if before[name] != after[name])
    kinds: dict[str, dict[str, list[str]]] = {}
    for way, name in (*gone, *back, *older):
        if not name.startswith(OWN_PREFIX):
            kinds.setdefault(get_resource_kind(name), {"-": [], "+": [], "<": []})[way].append(name)
    found = (_build_difference(kind, ways) for kind, ways in kinds.items())
    return tuple(sorted(found, key=lambda each: (-each.gone, -each.back, -each.older, each.kind)))


def _build_difference(kind: str, ways: Mapping[str, list[str]]) -> KeyDifference:
    names = (f"{way}{shorten_name(name)}" for way in "-+<" for name in select_names(ways[way]))
    return KeyDifference(shorten_name(kind), len(ways["-"]), len(ways["+"]), len(ways["<"]), tuple(names))


def select_names(names: list[str]) -> list[str]:
    """Choose the names to report. kubeadm's configuration is always among them, because the next upgrade uses it."""
    return sorted(names, key=lambda name: (name != KUBEADM_CONFIG_KEY, name))[:NAMES_MAX]


def rank_difference(difference: KeyDifference) -> int:
    """Return the position of a difference in a list for people."""
    return rank_kind(difference.kind if difference.in_kubernetes else OTHER_KINDS)


def shorten_name(name: str) -> str:
    return name if len(name) <= NAME_LENGTH_MAX else f"{name[: NAME_LENGTH_MAX - 1]}…"


def limit_differences(found: tuple[KeyDifference, ...]) -> tuple[KeyDifference, ...]:
    """Merge the least important differences into one, so that the report of a large cluster stays short."""
    if len(found) <= KINDS_MAX:
        return found
    rest = sorted(found, key=rank_difference)[KINDS_MAX:]
    kept = [each for each in found if each not in rest]
    gone, back, older = (sum(each) for each in zip(*((r.gone, r.back, r.older) for r in rest), strict=True))
    return (*kept, KeyDifference(f"{len(rest)} more kinds", gone, back, older))


def encode_key_listing(keys: Iterable[KeyRecord]) -> Iterator[bytes]:
    for key in keys:
        yield f"{json.dumps((key.revision, key.name))}\n".encode()


def parse_key_listing(text: bytes) -> dict[str, int]:
    return {name: revision for revision, name in map(json.loads, io.BytesIO(text))}


# Describe for people what a restore has changed: workloads first, in Kubernetes' names, routine records last.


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
