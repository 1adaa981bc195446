"""Select the objects of an undelete from a former state, and decide which of them are brought back."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from difflib import get_close_matches
from typing import Any

from quorate.continuous.authors import AUTOMATIC_LABEL
from quorate.continuous.object_keys import (
    DEFINITIONS,
    NAMESPACES,
    ObjectKey,
    decode_key,
    format_object_key,
    parse_object_key,
)
from quorate.engine.undeletion import FormerState
from quorate.errors import BadInput
from quorate.kubernetes.claim_volumes import CLAIM, STATEFUL_SET, is_claim_of, list_bound_claims
from quorate.kubernetes.kinds import KubeObject, get_annotations, get_controller, get_group_kind, get_labels
from quorate.kubernetes.manifest_cleanup import TOKEN_SECRET_TYPE, clean_object, describe_cleanup
from quorate.kubernetes.namespace_contents import NamespaceContents, ObjectRemark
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
    TERMINATING_REASON,
    UNREAD_KINDS,
    SkipRules,
)
from quorate.undelete.cluster_kinds import parse_stored_kind
from quorate.undelete.pod_versions import find_former_versions, get_pod_version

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
