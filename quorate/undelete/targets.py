"""What an undelete looks for in the change log and in backups."""

from collections.abc import Iterable, Mapping

from quorate.continuous.deletions import Deletion, DeletionTarget
from quorate.continuous.object_keys import parse_object_key
from quorate.engine.undeletion import ObjectName, UndeleteChoice
from quorate.kubernetes.recreation import Recreation
from quorate.kubernetes.skipped_objects import DELETED_REASON


def list_targets(choice: UndeleteChoice) -> tuple[DeletionTarget, ...]:
    """List the objects that are named one by one; else the namespace."""
    parts = (word.partition("/") for word in choice.selectors)
    named = tuple(DeletionTarget(choice.namespace, kind, name) for kind, _, name in parts if name)
    return named or ((DeletionTarget(choice.namespace),) if choice.namespace else ())


def has_targets(keys: Iterable[bytes], targets: tuple[DeletionTarget, ...]) -> bool:
    """Tell whether the keys of a backup name all targets."""
    suffixes = tuple(f"/{each.name or each.namespace}".encode() for each in targets)
    found = [parsed for key in keys if key.endswith(suffixes) and (parsed := parse_object_key(key))]
    return all(any(map(target.is_object, found)) for target in targets)


def select_deletions(found: Mapping[DeletionTarget, Deletion | None]) -> dict[DeletionTarget, Deletion]:
    """Leave out the deletion of each target that was back before another target was deleted for good."""
    deletions = {target: each for target, each in found.items() if each}
    lasting_at = min((each.began_at for each in deletions.values() if not each.recreated_at), default=0.0)
    return {target: each for target, each in deletions.items() if not 0 < each.recreated_at <= lasting_at}


def is_any_created(targets: Iterable[DeletionTarget], creates: Iterable[ObjectName]) -> bool:
    """Tell whether a plan creates one of the targets, so that the cluster does not have it now."""
    wanted = {(each.namespace, each.name) if each.name else ("", each.namespace) for each in targets}
    return any((each.namespace, each.name) in wanted for each in creates)


def was_terminating(recreation: Recreation) -> bool:
    """Tell whether the namespace was being deleted in this state, so that some of its objects may be gone."""
    return any(each.kind == "Namespace" and DELETED_REASON in each.reason for each in recreation.changed)
