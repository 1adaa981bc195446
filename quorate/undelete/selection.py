"""Select the objects of an undelete from a former state, and decide which of them are brought back."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from difflib import get_close_matches
from itertools import accumulate
from typing import Any

from quorate.common.errors import BadInput
from quorate.continuous.authors import AUTOMATIC_LABEL, AuthorKind
from quorate.continuous.bursts import Burst, BurstAction
from quorate.continuous.object_keys import (
    DEFINITIONS,
    NAMESPACES,
    ObjectKey,
    decode_key,
    format_object_key,
    parse_object_key,
)
from quorate.engine.undeletion import FormerState, UndeleteChoice
from quorate.kubernetes.claim_volumes import CLAIM, STATEFUL_SET, is_claim_of, list_bound_claims
from quorate.kubernetes.kinds import (
    KubeObject,
    ObjectKind,
    ObjectSelector,
    get_annotations,
    get_controller,
    get_group_kind,
    get_labels,
    list_object_kinds,
    parse_custom_kind,
)
from quorate.kubernetes.object_cleanup import TOKEN_SECRET_TYPE, clean_object, describe_cleanup
from quorate.kubernetes.recreation import (
    RecreatedObject,
    Recreation,
    SkippedObject,
    build_recreated_object,
    get_creation_rank,
    has_plain_status,
    list_unselected_claims,
    make_remark,
)
from quorate.kubernetes.skipped_objects import (
    ACCOUNT_ANNOTATION,
    CONTROLLER_REASON,
    DELETED_REASON,
    FINISHED_REASON,
    RECREATED_REASON,
    REPLICA_SET,
    TERMINATING_REASON,
    UNREAD_KINDS,
    NamespaceContents,
    ObjectRemark,
    SkipRules,
)

FormerObjects = Mapping[ObjectKey, KubeObject]
WITHHELD_RESOURCES = {
    "nodes": "its kubelet registers it again when it restarts",
    "persistentvolumes": "its disk may be erased, or be in use again",
}
ALLOCATED_RESOURCES = frozenset({"ipaddresses", "volumeattachments"})
ACCOUNT_UID = "kubernetes.io/service-account.uid"
PASSING_OWNERS = frozenset({"CronJob", "Job", "Pod"})  # what these own may rightly not come back


@dataclass(frozen=True, slots=True)
class Selection:
    """The objects that an undelete is about."""

    state: FormerState
    keys: frozenset[ObjectKey]
    named: frozenset[ObjectKey]

    @property
    def has_namespace(self) -> bool:
        return any(key.is_namespace for key in self.keys)

    def may_reach(self, resource: str) -> bool:
        """Tell whether objects of a kind that cannot be read may belong to the selection."""
        return (
            self.has_namespace
            or ObjectKey(DEFINITIONS, "", resource) in self.keys
            or any(key.resource == resource for key in list_deleted_objects(self.state))
            or (resource == "secrets" and any(key.is_custom for key in self.keys))
        )


def list_deleted_objects(state: FormerState) -> set[ObjectKey]:
    return {found for key in state.deleted if (found := parse_object_key(key.encode()))}


def list_containers(key: ObjectKey) -> tuple[ObjectKey, ObjectKey]:
    return ObjectKey(NAMESPACES, "", key.namespace), ObjectKey(DEFINITIONS, "", key.resource)


def list_token_accounts(key: ObjectKey, each: KubeObject) -> tuple[ObjectKey, ...]:
    """List the account of a token. Kubernetes deletes the token when that account is missing."""
    account = get_annotations(each).get(ACCOUNT_ANNOTATION) if each.get("type") == TOKEN_SECRET_TYPE else None
    return (ObjectKey("serviceaccounts", key.namespace, account),) if account else ()


def select_objects(
    objects: FormerObjects, namespace: str, state: FormerState, sealed: Collection[ObjectKey] = ()
) -> Selection:
    """Select what is named or was deleted, with its cascade. The owners of `sealed` objects are unknown."""
    home = ObjectKey(NAMESPACES, "", namespace)
    if namespace and home not in objects:
        raise BadInput(f"the former state has no namespace {namespace!r}")
    deleted = add_cascade(objects, list_deleted_objects(state) & objects.keys()) if state.deleted else set(objects)
    if not state.selectors:
        keys = deleted if state.deleted else add_cascade(objects, {home})
        return Selection(state, frozenset(keys | find_claims(objects, keys)), frozenset())
    named, of_kinds = set[ObjectKey](), set[ObjectKey]()
    for selector in state.selectors:
        (named if "/" in selector else of_kinds).update(find_selected(objects, namespace, selector))
    keys = add_cascade(objects, named | (of_kinds & deleted))
    if any(key.is_custom for key in keys):
        keys |= deleted.intersection(sealed) | add_cascade(objects, list_labelled_parts(objects, keys, deleted))
    return Selection(state, frozenset(keys | find_claims(objects, keys)), frozenset(named))


def find_claims(objects: FormerObjects, selected: Iterable[ObjectKey]) -> set[ObjectKey]:
    """Find the claims of the selected StatefulSets, which would replace a missing one with an empty one."""
    workloads = [key for key in selected if get_group_kind(objects[key]) == STATEFUL_SET and "spec" in objects[key]]
    return {
        key
        for key, each in objects.items()
        if get_group_kind(each) == CLAIM
        and any(owner.namespace == key.namespace and is_claim_of(key.name, objects[owner]) for owner in workloads)
    }


def list_labelled_parts(
    objects: FormerObjects, selected: Iterable[ObjectKey], deleted: Iterable[ObjectKey]
) -> Iterator[ObjectKey]:
    """List the deleted objects with a label that names a custom resource. ECK gives its password no owner."""
    resources = {(key.namespace, key.name) for key in selected if key.is_custom}
    for key in (each for each in deleted if each.namespace and not each.is_helm_release):
        if any((key.namespace, value) in resources for value in get_labels(objects[key]).values()):
            yield key


def find_selected(objects: FormerObjects, namespace: str, selector: str) -> list[ObjectKey]:
    """Find the objects of `KIND` or `KIND/NAME`. BadInput suggests similar names."""
    word, slash, name = selector.partition("/")
    kinds = (
        parse_stored_kind(each) for key, each in objects.items() if key.resource == DEFINITIONS and "spec" in each
    )
    selectors = (selector, *(f"{kind.definition}{slash}{name}" for kind in kinds if kind and kind.called(word)))
    if found := [key for key in objects if any(key.is_selected(namespace, each) for each in selectors)]:
        return found
    known = {str(key) if name else key.resource for key in objects if key.namespace == namespace}
    similar = ", ".join(get_close_matches(selector, known, 3))
    place = f"in {namespace}" if namespace else "outside of namespaces"
    raise BadInput(f"the former state has no {selector} {place}{f'; similar ones: {similar}' * bool(similar)}")


def add_cascade(objects: FormerObjects, keys: Iterable[ObjectKey]) -> set[ObjectKey]:
    """Add all that Kubernetes deletes with these objects: what they own, contain or define."""
    followers = dict[ObjectKey | str, list[ObjectKey]]()
    for key, each in objects.items():
        for cause in (
            *list_containers(key),
            *list_token_accounts(key, each),
            *(owner["uid"] for owner in each["metadata"].get("ownerReferences") or ()),
        ):
            followers.setdefault(cause, []).append(key)
        if key.resource in {"endpoints", "endpointslices"}:  # those of a Service without a selector have no owner
            service = get_labels(each).get("kubernetes.io/service-name", key.name)
            followers.setdefault(ObjectKey("services", key.namespace, service), []).append(key)
    selected, pending = set[ObjectKey](), list(keys)
    while pending:
        selected.add(key := pending.pop())
        pending += (*followers.pop(key, ()), *followers.pop(objects[key]["metadata"]["uid"], ()))
    return selected


def build_recreation(
    objects: FormerObjects,
    selection: Selection,
    volumes: Mapping[str, KubeObject],
    *,
    unread: tuple[ObjectRemark, ...] = (),
    is_exact: bool,
) -> Recreation:
    """Decide which of the selected objects come back. Each brings along what it cannot exist without."""
    revision = selection.state.moment.revision if selection.state.moment else 0
    needed = (
        each for key in selection.keys for each in (*list_containers(key), *list_token_accounts(key, objects[key]))
    )
    keys = selection.keys | (objects.keys() & needed)
    going = next(
        (objects[key] for key in keys if key.is_namespace and objects[key]["metadata"].get("deletionTimestamp")), None
    )
    definitions = {key.name: each for key, each in objects.items() if key.resource == DEFINITIONS and "spec" in each}
    rules = SkipRules(NamespaceContents(going, tuple(objects.values()), volumes, tuple(definitions.values()), unread))
    kept, skipped = dict[ObjectKey, KubeObject](), dict[ObjectKey, str]()
    former_versions = find_former_versions(objects[key] for key in keys)
    for key in sorted(keys, key=lambda key: (get_creation_rank(objects[key]), key.namespace, key.resource)):
        is_needed = key in selection.named or key.is_namespace or key.resource == DEFINITIONS
        reason = "" if is_needed else find_skip_reason(key, objects[key], rules, is_exact=is_exact)
        if reason and not (reason == CONTROLLER_REASON and objects[key]["metadata"]["uid"] in former_versions):
            skipped[key] = reason
        else:
            kept[key] = objects[key]
    deleted = list_deleted_objects(selection.state)
    withheld = {
        key: SkippedObject(keep_metadata(objects[key]), reason, revision)
        for key, reason in skipped.items()
        if key.resource in WITHHELD_RESOURCES
        or (key.is_custom and reason == FINISHED_REASON)
        or (key in deleted and reason == DELETED_REASON)
    }
    unfinished = (
        objects[key]
        for key, why in skipped.items()
        if why == CONTROLLER_REASON and not rules.has_finished(objects[key])
    )
    changed = (
        make_remark(each, why)
        for key, each in kept.items()
        for why in describe_certain_losses(key, each, is_exact=is_exact)
    )
    return Recreation(
        objects=tuple(
            prepare_object(key, each, definitions.get(key.resource), revision) for key, each in kept.items()
        ),
        left_out=(
            *(ObjectRemark(kind, "", reason) for kind, reason in UNREAD_KINDS.items() if selection.has_namespace),
            *(make_remark(objects[key], reason) for key, reason in skipped.items() if key not in withheld),
        ),
        changed=tuple(changed),
        unread=unread,
        bound_claims=tuple(
            list_bound_claims((each for each in kept.values() if get_group_kind(each) == CLAIM), volumes)
        ),
        unselected_claims=tuple(list_unselected_claims(objects.values(), list(kept.values()))),
        awaited=tuple(list_awaited(unfinished, objects, kept, revision)),
        withheld=tuple(withheld.values()),
    )


def find_skip_reason(key: ObjectKey, each: KubeObject, rules: SkipRules, *, is_exact: bool) -> str:
    """Return why an object that nobody has named does not come back; "" if it does."""
    if key.resource in WITHHELD_RESOURCES:
        return WITHHELD_RESOURCES[key.resource]
    if key.resource in ALLOCATED_RESOURCES or AUTOMATIC_LABEL in get_labels(each):
        return RECREATED_REASON
    is_for_pods = key.is_custom or key.resource == "podcertificaterequests"
    if is_for_pods and {owner["kind"] for owner in each["metadata"].get("ownerReferences") or ()} == {"Pod"}:
        return CONTROLLER_REASON
    reason, controller = rules.find_skip_reason(each, is_named=False), get_controller(each)
    if not is_exact or reason == DELETED_REASON:
        return reason
    if controller and (key.resource == "pods" or controller["kind"] == "Pod"):
        return reason
    return RECREATED_REASON if key.resource != "serviceaccounts" and rules.is_made_by_kubernetes(each) else ""


def prepare_object(key: ObjectKey, each: KubeObject, definition: KubeObject | None, revision: int) -> RecreatedObject:
    manifest = clean_object(each)
    if get_group_kind(each) == ("", "Service"):  # it asks for its former addresses first
        manifest["spec"] = each["spec"]
    if prefix := get_pod_version(each) and each["metadata"].get("generateName"):
        manifest["metadata"]["generateName"] = prefix
    if has_plain_status(each, definition):
        manifest["status"] = each["status"]
    stored_key = decode_key(format_object_key(key.resource, key.namespace, key.name))
    return replace(build_recreated_object(each, manifest), key=stored_key, revision=revision)


def is_custom_object(each: RecreatedObject) -> bool:
    return bool((key := parse_object_key(each.key.encode())) and key.is_custom)


def has_custom_status(each: RecreatedObject) -> bool:
    """Tell whether the object is a custom resource with a status that a creation drops."""
    return bool(each.former.get("status")) and "status" not in each.manifest and is_custom_object(each)


def is_uninstalling(key: ObjectKey, each: KubeObject) -> bool:
    return key.is_helm_release and get_labels(each).get("status") == "uninstalling"


def describe_certain_losses(key: ObjectKey, each: KubeObject, *, is_exact: bool) -> Iterator[str]:
    """Describe what the object is sure to lose."""
    if key.is_namespace and each["metadata"].get("deletionTimestamp"):
        yield TERMINATING_REASON
    if is_uninstalling(key, each):
        yield "the release has the status `uninstalling`, so run `helm rollback` to this revision before an upgrade"
    if is_exact or key.resource == "services":
        return
    yield from describe_cleanup(each, each)


def list_awaited(
    skipped: Iterable[KubeObject], objects: FormerObjects, kept: FormerObjects, revision: int
) -> Iterator[SkippedObject]:
    """List the objects that the controller of a kept object should create again, perhaps through further owners."""
    by_uid = {each["metadata"]["uid"]: each for each in objects.values()}
    kept_uids = {each["metadata"]["uid"] for each in kept.values()}
    for each in skipped:
        owner, visited = get_controller(each), set[str]()
        while (
            owner and owner["uid"] in by_uid and owner["uid"] not in visited and owner["kind"] not in PASSING_OWNERS
        ):
            if owner["uid"] in kept_uids:
                yield SkippedObject(keep_metadata(each), CONTROLLER_REASON, revision, owner["uid"])
                break
            visited.add(owner["uid"])
            owner = get_controller(by_uid[owner["uid"]])


def keep_metadata(each: KubeObject) -> KubeObject:
    return {name: each[name] for name in ("apiVersion", "kind", "metadata")}


def merge_recreations(parts: Sequence[Recreation]) -> Recreation:
    """Join the objects of several states. If two have one object, the first counts."""
    joined: dict[str, Any] = {
        each.name: tuple(item for part in reversed(parts) for item in getattr(part, each.name))
        for each in fields(Recreation)
    }
    objects = {each.key: each for each in joined.pop("objects")}.values()
    return Recreation(tuple(sorted(objects, key=lambda each: get_creation_rank(each.manifest))), **joined)


# The kinds of objects that belong to no namespace.


def list_cluster_kinds(resources: Mapping[str, Any]) -> tuple[ObjectKind, ...]:
    """List the kinds of one group and version that have no namespace, and that can be listed and created."""
    swapped = [{**each, "namespaced": not each["namespaced"]} for each in resources["resources"]]
    return list_object_kinds({**resources, "resources": swapped})


def parse_stored_kind(definition: KubeObject) -> ObjectKind | None:
    """Return the kind that a definition of either scope stores; None if it serves no version."""
    return parse_custom_kind({**definition, "spec": {**definition["spec"], "scope": "Namespaced"}})


def select_cluster_kinds(words: tuple[str, ...], kinds: tuple[ObjectKind, ...]) -> Iterator[ObjectSelector]:
    """Parse `KIND` and `KIND/NAME`; BadInput suggests similar kinds."""
    for word in words:
        asked, _, name = word.partition("/")
        meant = [kind for kind in kinds if kind.called(asked)]
        if not meant:
            known = sorted({kind.plural for kind in kinds})
            similar = ", ".join(get_close_matches(asked.lower(), known, 3) or known)
            raise BadInput(f"this backup has no {asked!r} outside of namespaces; similar kinds: {similar}")
        yield from (ObjectSelector(kind, name) for kind in meant)


# Pods of a former version. Their controller would create them from its newest one, so they come back themselves.

REVISION_LABEL, ROLLOUT_ANNOTATION = "controller-revision-hash", "deployment.kubernetes.io/revision"
CONTROLLER_REVISION = ("apps", "ControllerRevision")


def get_pod_version(pod: KubeObject) -> str:
    """Return the version of a pod of a StatefulSet or a DaemonSet; "" for any other object."""
    return str(get_labels(pod).get(REVISION_LABEL, "")) if get_group_kind(pod) == ("", "Pod") else ""


def find_former_versions(objects: Iterable[KubeObject]) -> set[str]:
    """Find the uids of the pods, and of the ReplicaSets with pods, that lack their workload's newest version."""
    owned = [(each, owner["uid"]) for each in objects if (owner := get_controller(each))]
    history = [pair for pair in owned if get_group_kind(pair[0]) in {CONTROLLER_REVISION, REPLICA_SET}]
    newest = {uid: each for each, uid in sorted(history, key=lambda pair: get_rollout_number(pair[0]))}
    return {each["metadata"]["uid"] for each, uid in owned if uid in newest and is_older(each, newest[uid])}


def is_older(each: KubeObject, newest: KubeObject) -> bool:
    if get_group_kind(each) == REPLICA_SET:
        return each is not newest and bool(each["spec"].get("replicas"))
    # The pod of a StatefulSet has the name of its revision, and that of a DaemonSet has the hash.
    return get_pod_version(each) not in {"", newest["metadata"]["name"], get_labels(newest).get(REVISION_LABEL)}


def get_rollout_number(each: KubeObject) -> int:
    number = str(each.get("revision") or get_annotations(each).get(ROLLOUT_ANNOTATION, ""))
    return int(number) if number.isdecimal() else 0


# What an undelete looks for in the change log and in backups.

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
