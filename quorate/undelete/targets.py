"""What an undelete looks for in the change log and in backups."""

from collections.abc import Collection, Iterable, Sequence
from itertools import accumulate

from quorate.continuous.authors import AuthorKind
from quorate.continuous.bursts import Burst, BurstAction
from quorate.continuous.object_keys import NAMESPACES, decode_key, parse_object_key
from quorate.engine.undeletion import UndeleteChoice
from quorate.kubernetes.recreation import Recreation
from quorate.kubernetes.skipped_objects import TERMINATING_REASON

KEY_NAMES_BYTES_MAX = 1 << 20  # a request has the names twice, and has to fit into one payload


def is_wanted(key: bytes, choice: UndeleteChoice, selector: str = "") -> bool:
    """Tell whether a key is under the prefix, or is in the namespace and fits the selector."""
    if choice.prefix:
        return key.startswith(choice.prefix.encode())
    name = parse_object_key(key)
    return bool(
        name and (name.may_be_selected(choice.namespace, selector) if selector else name.scope == choice.namespace)
    )


def has_targets(keys: Iterable[bytes], choice: UndeleteChoice) -> bool:
    """Tell whether a state has all named objects; else whether it has the namespace, or a key under the prefix."""
    named = {each for each in choice.selectors if "/" in each} or {
        f"{NAMESPACES}/{choice.namespace}" if choice.namespace else ""
    }
    endings = tuple(each.partition("/")[2].encode() for each in named)
    likely = [key for key in keys if key.endswith(endings)]
    return all(any(is_wanted(key, choice, each) for key in likely) for each in named)


def list_wanted_keys(burst: Burst, choice: UndeleteChoice, selector: str = "") -> set[bytes]:
    return {
        key
        for key in (*burst.targets, *(burst.keys if selector or choice.deletion else ()))
        if is_wanted(key, choice, selector)
    }


def list_open_deletions(bursts: Sequence[Burst], choice: UndeleteChoice, selector: str = "") -> list[Burst]:
    """List a person's deletions of what is still missing, the newest first, back to that of the namespace."""
    found = list[Burst]()
    for burst in reversed(bursts):
        missing = list_wanted_keys(burst, choice, selector) - burst.recreated
        if missing and (selector or not all(map(is_helm_release, missing - burst.routine))):
            found.append(burst)
        if (burst.place.action, burst.place.namespace) == (BurstAction.NAMESPACE_DELETED, choice.namespace):
            break
    return found


def is_helm_release(key: bytes) -> bool:
    """Tell whether the key is a version of a release. Each upgrade may delete the oldest one."""
    return bool((name := parse_object_key(key)) and name.is_helm_release)


def choose_deletion(bursts: Sequence[Burst], choice: UndeleteChoice, selector: str = "") -> Burst | None:
    """Choose the last deletion of what is missing. If nothing is missing, choose the last one, to compare with it."""
    fitting = [each for each in reversed(bursts) if list_wanted_keys(each, choice, selector)]
    personal = [each for each in fitting if selector or each.author is AuthorKind.PERSON]
    last = next(iter(personal or fitting), None)
    return last if "/" in selector else next(iter(list_open_deletions(bursts, choice, selector)), last)


def list_deleted_keys(burst: Burst) -> tuple[str, ...]:
    """List the targets for a request. A namespace stands for its objects, and no key for a very large prefix."""
    targets = burst.targets or burst.keys
    if burst.place.prefix is not None:
        keys = select_fitting_keys(targets)
        return keys if len(keys) == len(targets) else ()
    names = ((key, name) for key in targets if (name := parse_object_key(key)))
    return tuple(
        decode_key(key)
        for key, name in names
        if name.is_helm_release or burst.targets.keys().isdisjoint(name.container_keys)
    )


def select_fitting_keys(keys: Collection[bytes]) -> tuple[str, ...]:
    """Select the first keys, as far as their names fit into one operation."""
    sizes = accumulate(map(len, keys))
    return tuple(decode_key(key) for key, size in zip(keys, sizes, strict=True) if size <= KEY_NAMES_BYTES_MAX)


def was_terminating(recreation: Recreation) -> bool:
    """Tell whether the namespace was being deleted in this state, so that some of its objects may be gone."""
    return any(each.kind == "Namespace" and each.reason == TERMINATING_REASON for each in recreation.changed)
