"""Name what a wrong apply has created beside its changes. A revert deletes nothing, so these objects stay."""

from collections.abc import Iterator, Mapping

from activities.undelete.former_records import FormerRecords
from quorate.advice import Advice
from quorate.continuous.actions import list_actions
from quorate.continuous.authors import AuthorKind
from quorate.continuous.burst_collector import list_bursts
from quorate.continuous.bursts import BURST_GAP_S, PLAIN_NAME
from quorate.continuous.object_keys import name_key
from quorate.continuous.versions import Version
from quorate.engine.reversion import RevertItem
from quorate.engine.undeletion import Omission
from quorate.errors import BadInput, Corrupt
from quorate.kubernetes.storage_names import REGISTRY_PREFIX

LEAD_S = 6 * BURST_GAP_S  # an apply may create objects before it changes any
NAMES_MAX = 50


def list_created_beside(past: FormerRecords, items: Mapping[bytes, RevertItem], namespace: str) -> list[Omission]:
    """List the objects that still exist, as one entry with the command that deletes them."""
    if not any(key.startswith(REGISTRY_PREFIX.encode()) for key in items):
        return []
    try:
        created = {each.key: each.revision for each in iterate_creations(past, items, namespace)}
    except (BadInput, Corrupt) as error:
        return [Omission("what the same action has created", f"it is unknown, because {error}")]
    present = past.etcd.read_records(created)
    names = [
        name_key(key, namespace) for key in created if key in present and present[key].create_revision == created[key]
    ]
    if not names:
        return []
    subject = ", ".join(names[:NAMES_MAX]) + f" and {len(names) - NAMES_MAX} more" * (len(names) > NAMES_MAX)
    if len(names) > NAMES_MAX or not all(map(PLAIN_NAME.fullmatch, names)):
        return [Omission(subject, "created by the same action, and a revert deletes nothing")]
    deletion = Advice("kubectl delete", (*("--namespace", namespace) * bool(namespace), *names))
    return [Omission(subject, "created by the same action; to delete this, run", next=str(deletion))]


def iterate_creations(past: FormerRecords, items: Mapping[bytes, RevertItem], namespace: str) -> Iterator[Version]:
    """Yield the creations of each action of a person that the revert takes back, by the same field manager."""
    first = min(each.revision for each in items.values()) + 1
    chains = (each for each in reversed(past.index.chains) for run in each.runs if run[0] < first <= run[1])
    if (chain := next(chains, None)) is None:
        return
    logged = past.log.read_since(chain.estimate_time(first) - LEAD_S)
    # Decoding all other objects would take most of the time.
    transactions = (each for _, each in logged if any(namespace.encode() in change.key for change in each.changes))
    for action in (each for burst in list_bursts(transactions, namespace) for each in list_actions(burst)):
        reverted = [each for each in action.edits if each.key in items and each.revision > items[each.key].revision]
        if reverted and action.author is AuthorKind.PERSON:
            tools = {name_tool(each) for each in action.edits}
            yield from (each for each in action.creations if "" in tools or name_tool(each) in {"", *tools})


def name_tool(version: Version) -> str:
    """Name the program of a field manager. kubectl has another manager for each of its commands."""
    return version.author.manager.partition("-")[0]
