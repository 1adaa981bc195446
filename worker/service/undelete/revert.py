"""Find the former versions of objects or keys, compare them with the present ones, and plan the revert."""

import os
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace

from activities.undelete.deleted_records import REGISTRY
from activities.undelete.former_records import FormerRecords, Records
from activities.undelete.revert_activities import Versions
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, Corrupt, Forbidden, Refusal, SudoLogged, Unreachable
from quorate.continuous.authors import AuthorKind
from quorate.continuous.burst_collector import list_bursts
from quorate.continuous.bursts import BURST_GAP_S, PLAIN_NAME, find_plain_prefix, list_actions
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.object_keys import decode_key, format_object_key, name_key, parse_object_key
from quorate.continuous.versions import Version, VersionAction, list_versions
from quorate.engine.gates import name_sudo_consent
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RevertOptions
from quorate.engine.plan import Plan
from quorate.engine.undeletion import Omission, Reversion, RevertItem, UndeleteChoice
from quorate.etcd.key_ranges import StoredRecord
from quorate.kubernetes.encryption import is_encrypted
from quorate.kubernetes.kinds import REGISTRY_PREFIX
from quorate.kubernetes.object_content import FieldDifference
from quorate.undelete.revert import RUNBOOK, plan_revert
from quorate.undelete.runbook import check_choice
from quorate.undelete.selection import select_fitting_keys
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.changes import explain_missing_log, iterate_search_spans, read_change
from worker.service.inputs import Requester
from worker.service.operations.requests import build_request

LOG_WAIT_S, LOG_POLL_S = 15.0, 0.25


@dataclass(frozen=True, slots=True)
class RevertQuery:
    """The items that a person wants reverted. Without `wanted`, each item goes back to before its last change."""

    namespace: str
    prefix: str
    selectors: tuple[str, ...]
    wanted: MomentChoice | None
    keys: tuple[bytes, ...] = ()  # those of `selectors`, if an entry of `quorate changes` has named them


@dataclass(frozen=True, slots=True)
class ItemDifferences:
    """The values that a revert changes. They are only for the terminal."""

    name: str
    differences: list[FieldDifference] = field(repr=False)
    is_secret: bool


@dataclass(frozen=True, slots=True)
class PlannedRevert:
    request: OperationRequest
    plan: Plan
    differences: tuple[ItemDifferences, ...]


def read_change_query(wiring: Wiring, cluster: str, store: str, revision: int) -> RevertQuery:
    """Ask for the revert of one entry of `quorate changes`."""
    log = wiring.open_change_log(cluster, store)
    action = read_change(log, log.read_index(), revision)
    place, keys = action.burst.place, tuple(each.key for each in action.edits)
    prefix = "" if place.prefix is None else find_plain_prefix(keys)
    if place.prefix is not None and not prefix:
        raise BadInput(f"the keys of the entry {revision} have no common prefix: name each with --prefix")
    names = tuple(name_key(key, place.namespace) for key in keys)
    return RevertQuery(place.namespace, prefix, names, MomentChoice(revision=revision - 1), keys)


def build_revert_request(
    settings: Settings, cluster: str, requester: Requester, query: RevertQuery, *, store: str = ""
) -> OperationRequest:
    objects = () if query.prefix else query.selectors
    if not (query.prefix or objects) or not all("/" in each for each in objects):
        raise BadInput("name the objects as KIND/NAME, such as configmap/web")
    if outside := [each for each in query.selectors if not each.startswith(query.prefix)]:
        raise BadInput(f"{outside[0]!r} is no key under {query.prefix!r}")
    request = build_request(settings, RUNBOOK.name, cluster, requester, RevertOptions(), store=store)
    check_choice(
        UndeleteChoice(query.namespace, objects, is_exact=True, prefix=query.prefix), cluster, request.settings
    )
    return request


def prepare_revert(wiring: Wiring, request: OperationRequest, query: RevertQuery) -> PlannedRevert:
    """Plan the revert. The API server tries each replacement in a dry run, so nothing is written."""
    items, shown, left_alone = dict[bytes, RevertItem](), list[ItemDifferences](), list[Omission]()
    with wiring.revert_activities.open_versions(request, query.prefix, lambda _text: None) as (past, versions):
        seen_revision = past.etcd.linearizable_revision()
        keys = query.keys or select_keys(past.etcd.list_keys(query.prefix.encode() or REGISTRY, seen_revision), query)
        present = past.etcd.read_records(keys, seen_revision)
        if query.wanted:
            moment = past.log.resolve_moment(query.wanted, past.backups, index=past.index).moment
            revisions = dict.fromkeys(keys, moment.revision)
            former = past.read_versions(revisions)
            require_keys(keys, present | former, request.cluster, query)
        else:
            require_keys(keys, present, request.cluster, query)
            wait_for_log(wiring, past, max((each.revision for each in present.values() if not each.lease), default=0))
            revisions, former = find_last_changes(past, versions, present, query)
        kept = list[Omission]()
        for key, revision in revisions.items():
            name = name_key(key, query.namespace)
            try:
                if key not in former:
                    raise Refusal(f"it did not exist at revision {revision}, and a revert deletes nothing")
                if key not in present:
                    raise Refusal("it is deleted; undelete it first")
                if differences := versions.list_changed_fields(key, former[key], present[key]):
                    items[key] = RevertItem(decode_key(key), revision, tuple(each.path for each in differences))
                    is_secret = name.startswith("secrets/") or is_encrypted(present[key].value)
                    shown.append(ItemDifferences(name, differences, is_secret))
                    if fields := versions.list_kept_fields(key, former[key], present[key]):
                        kept.append(Omission(name, f"an autoscaler manages {', '.join(fields)}", tuple(fields)))
            except SudoLogged:
                raise  # the command asks for consent
            except (Refusal, Forbidden) as error:
                left_alone.append(versions.explain_failure(name, error))
        kept += list_created_beside(past, items, query.namespace)
    names = [*items, *(each.subject.encode() for each in left_alone)]
    if len(select_fitting_keys(names)) < len(names):
        raise BadInput(f"{len(names)} keys are too many for one revert: choose a longer prefix")
    reversion = Reversion(
        query.namespace, query.prefix, seen_revision, tuple(items.values()), tuple(left_alone), tuple(kept)
    )
    request = replace(request, options=RevertOptions(reversion))
    return PlannedRevert(request, name_sudo_consent(plan_revert(request), request), tuple(shown))


def select_keys(present: Iterable[bytes], query: RevertQuery) -> list[bytes]:
    """Return the keys that the query names. For an object that does not exist, its kind is taken as it is written."""
    if query.prefix:
        return list(map(os.fsencode, query.selectors)) or list(present)
    endings = tuple(f"/{each.partition('/')[2]}".encode() for each in query.selectors)
    names = {key: name for key in present if key.endswith(endings) and (name := parse_object_key(key))}
    keys = list[bytes]()
    for selector in query.selectors:
        fitting = [key for key, name in names.items() if name.is_selected(query.namespace, selector)]
        fitting = [key for key in fitting if not names[key].is_custom] or fitting  # as kubectl does
        similar = ", ".join(str(name) for name in names.values() if name.may_be_selected(query.namespace, selector))
        if len(fitting) != 1 and similar:
            raise BadInput(f"write the kind of {selector} in full: {similar}")
        kind, _, own_name = selector.partition("/")
        keys += fitting or [format_object_key(kind, query.namespace, own_name)]
    return keys


def require_keys(keys: Collection[bytes], known: Records, cluster: str, query: RevertQuery) -> None:
    unknown = [name_key(key) for key in keys if key not in known] if keys else [f"key under {query.prefix!r}"]
    if unknown:
        scope = ("--namespace", query.namespace) if query.namespace else ()
        advice = advise("changes", cluster, *scope, comment="shows whether it was deleted")
        raise BadInput(f"{cluster} has no {', '.join(unknown)}", next=advice)


def wait_for_log(wiring: Wiring, past: FormerRecords, revision: int) -> None:
    """Wait until the store has the last write. Without it, an earlier change would be taken for the last one."""
    deadline = time.monotonic() + LOG_WAIT_S
    while (index := past.log.read_index()).chains and index.chains[-1].last_revision < revision:
        if time.monotonic() > deadline:
            message = f"the change log does not have revision {revision} yet, so the last change is unknown"
            raise Unreachable(message, next=advise("inspect", index.cluster))
        time.sleep(LOG_POLL_S)
    if not index.chains:
        raise explain_missing_log(wiring, index)


def find_last_changes(
    past: FormerRecords, versions: Versions, present: Records, query: RevertQuery
) -> tuple[dict[bytes, int], Records]:
    """Find the version before a person's last change of each named item, or of each key of the last burst."""
    keys = {key for key, each in present.items() if query.selectors or not each.lease}
    advice = advise("changes", past.log.cluster, comment="then choose the version with --at or --revision")
    revisions, former = dict[bytes, int](), Records()
    for since in iterate_search_spans(past.index):
        found = list_versions(
            (each for _, each in past.log.read_since(since)), keys.__contains__, versions.decode_record
        )
        # The version before an object was created again is that before its deletion.
        changed = (each for each in found if each.action is not VersionAction.CREATED)
        last = {each.key: each for each in changed if not is_controller_change(each)}
        changes = list(last.values()) if query.selectors else select_last_burst(last.values())
        revisions = {each.key: each.revision - 1 for each in changes}
        if not changes or (query.selectors and last.keys() != keys):
            continue
        if gap := past.index.find_gap_after(min(each.at for each in changes)):
            raise BadInput(f"the last change is unknown, because {gap.describe()}", next=advice)
        former = past.read_versions(revisions)
        # The first write of an object in this part of the log may only look like a change.
        if query.prefix or not any(has_same_content(versions, key, former[key], present[key]) for key in former):
            break
    if not revisions or (query.selectors and revisions.keys() != keys):
        names = ", ".join(map(name_key, sorted(keys - revisions.keys()))) if query.selectors else query.prefix
        raise BadInput(f"the change log has no change of {names} by a person", next=advice)
    return revisions, former


def is_controller_change(version: Version) -> bool:
    """Tell whether a revert passes over this version. Quorate's own revert was a person's wish, so it counts."""
    return version.action is VersionAction.CHANGED and version.author.kind is AuthorKind.CONTROLLER


def has_same_content(versions: Versions, key: bytes, one: StoredRecord, other: StoredRecord) -> bool:
    with suppress(Refusal):
        return versions.is_same(key, one, other)
    return False


def select_last_burst(changes: Collection[Version]) -> list[Version]:
    burst = list[Version]()
    for each in sorted(changes, key=lambda each: each.revision, reverse=True):
        if burst and burst[-1].at - each.at > BURST_GAP_S:
            break
        burst.append(each)
    return burst[::-1]


# Name what a wrong apply has created beside its changes. A revert deletes nothing, so these objects stay.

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
