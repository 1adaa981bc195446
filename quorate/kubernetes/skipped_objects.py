"""Decide which objects of a backup need not be created again, and give the reason."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from quorate.kubernetes.kinds import KubeObject, ObjectKind, get_annotations, get_controller, get_group_kind
from quorate.kubernetes.object_cleanup import is_applied_by_user
from quorate.kubernetes.stored_objects import PROTOBUF_MARK

UNREAD_KINDS = {"events": "they only report past events", "leases": "their holders create them again"}  # by plural
RECREATED_REASON = "Kubernetes creates it again"
CONTROLLER_REASON = "the controller of its owner creates it again"
FINISHED_REASON = "it had finished and would run again"
FINISHED_OWNER_REASON = "its owner had finished"
DELETED_REASON = "it was being deleted when the backup was taken"
TERMINATING_REASON = f"{DELETED_REASON}; use an earlier backup"  # of a namespace
MANAGED_BY_LABEL = "endpointslice.kubernetes.io/managed-by"
SLICE_CONTROLLERS = frozenset({"endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io"})
ACCOUNT_ANNOTATION = "kubernetes.io/service-account.name"
# Kept even if they have an owner: a new password in a Secret would not open the data on a kept volume.
DATA_KINDS = frozenset({("", "ConfigMap"), ("", "PersistentVolumeClaim"), ("", "Secret")})
SERVING_KINDS = frozenset({("apps", "Deployment"), ("apps", "StatefulSet"), ("", "Service")})
REPLICA_SET = ("apps", "ReplicaSet")
HISTORY_KINDS = frozenset({REPLICA_SET, ("apps", "ControllerRevision")})  # they copy the annotations of their owner


class SkipRules:
    """What the other objects of a backup say about whether one of them comes back by itself."""

    def __init__(self, contents: NamespaceContents) -> None:
        self._unread_kinds = {remark.kind for remark in contents.unread}
        self._custom_kinds = {(each["spec"]["group"], each["spec"]["names"]["kind"]) for each in contents.definitions}
        self._serving_uids = {
            get_controller(each).get("uid") for each in contents.objects if get_group_kind(each) in SERVING_KINDS
        }
        self._paused_uids = {
            each["metadata"]["uid"]
            for each in contents.objects
            if get_group_kind(each) == ("apps", "Deployment") and (each.get("spec") or {}).get("paused")
        }
        self._finished_uids = {each["metadata"]["uid"] for each in contents.objects if self.has_finished(each)}
        self._selecting_services = {
            (each["metadata"].get("namespace"), each["metadata"]["name"])
            for each in contents.objects
            if get_group_kind(each) == ("", "Service")
            and each["spec"].get("selector")
            and each["spec"].get("type") != "ExternalName"
        }
        self._accounts_with_token = {
            get_annotations(each).get(ACCOUNT_ANNOTATION)
            for each in contents.objects
            if get_group_kind(each) == ("", "Secret")
        }
        # In a namespace that was being deleted, every object may have the mark. They are still worth having.
        self._is_terminating = bool(contents.namespace and contents.namespace["metadata"].get("deletionTimestamp"))

    def has_finished(self, each: KubeObject) -> bool:
        if each["metadata"]["uid"] in self._serving_uids and "Restore" not in each["kind"]:
            return False
        return is_finished(each, is_custom=get_group_kind(each) in self._custom_kinds)

    def find_skip_reason(self, each: KubeObject, *, is_named: bool) -> str:
        """Return why an object is not created again; "" if it is. `is_named`: the user asked for this very object."""
        if is_named:
            return ""
        if each["metadata"].get("deletionTimestamp") and not self._is_terminating:
            return DELETED_REASON
        if (owner := get_controller(each)) and self._is_made_by_owner(each, owner):
            if owner["uid"] in self._finished_uids:
                return FINISHED_OWNER_REASON
            if owner["kind"] not in self._unread_kinds:  # an owner that was not read does not come back
                return CONTROLLER_REASON
        if self.has_finished(each):
            return FINISHED_REASON
        return RECREATED_REASON if self.is_made_by_kubernetes(each) else ""

    def _is_made_by_owner(self, each: KubeObject, owner: KubeObject) -> bool:
        kind = get_group_kind(each)
        if kind == REPLICA_SET and owner["uid"] in self._paused_uids:  # a paused Deployment creates none
            return not each["spec"].get("replicas")
        if kind in HISTORY_KINDS or kind == ("", "Pod") or owner["kind"] in {"CronJob", "Pod"}:
            return True
        return kind not in DATA_KINDS and not is_applied_by_user(each)

    def is_made_by_kubernetes(self, each: KubeObject) -> bool:
        metadata = each["metadata"]
        is_api_service = (metadata.get("namespace"), metadata["name"]) == ("default", "kubernetes")
        slice_manager = (metadata.get("labels") or {}).get(MANAGED_BY_LABEL)
        is_made_by_kind: dict[tuple[str, str], bool] = {
            ("", "ConfigMap"): metadata["name"] == "kube-root-ca.crt",  # Kubernetes overwrites any of this name
            ("", "Endpoints"): is_api_service
            or (metadata.get("namespace"), metadata["name"]) in self._selecting_services,
            ("", "Service"): is_api_service,
            # Kubernetes deletes a token whose account does not exist yet, so that account has to come first.
            ("", "ServiceAccount"): is_plain_default_account(each) and "default" not in self._accounts_with_token,
            ("discovery.k8s.io", "EndpointSlice"): is_api_service or slice_manager in SLICE_CONTROLLERS,
            ("storage.k8s.io", "CSIStorageCapacity"): True,
        }
        return is_made_by_kind.get(get_group_kind(each), False)


def is_plain_default_account(account: KubeObject) -> bool:
    """Whether this is the service account `default` as every namespace gets it: with nothing but its name."""
    metadata = account["metadata"]
    has_settings = any(
        account[field] != [] for field in account.keys() - {"apiVersion", "kind", "metadata", PROTOBUF_MARK}
    )
    return metadata["name"] == "default" and not (has_settings or metadata.get("labels") or get_annotations(account))


# Recognize an order that was carried out. Only its status says so, and a new object has none, so it runs again.

# Custom resources share no standard. These are the words of Velero, Tekton, Argo Workflows, Volcano and others.
END_FIELDS = (
    "completionTime",
    "completionTimestamp",
    "finishedAt",
    "complete",
    "completed",
    "completedAt",
    "readyToUse",
)
END_WORDS = frozenset(
    {"aborted", "complete", "completed", "failed", "failedvalidation", "finished", "partiallyfailed", "succeeded"}
)
SERVICE_CONDITIONS = frozenset({"ready", "available", "healthy"})  # only what keeps running reports these


def is_finished(each: KubeObject, *, is_custom: bool) -> bool:
    """Whether the status of a Pod, a Job or a custom resource says that it has ended."""
    status = each.get("status")
    if not isinstance(status, dict):
        return False
    if get_group_kind(each) == ("", "Pod"):
        return status.get("phase") in {"Succeeded", "Failed"}
    conditions = read_conditions(status)
    has_end_condition = any(conditions.get(word) == "True" for word in END_WORDS)
    if not is_custom:
        return get_group_kind(each) == ("batch", "Job") and has_end_condition
    # A list of words misses some. A restore that runs again overwrites data, so any status counts for it.
    if any(status.get(field) for field in END_FIELDS) or (status and "Restore" in each["kind"]):
        return True
    return not SERVICE_CONDITIONS & conditions.keys() and (has_end_condition or read_phase(status) in END_WORDS)


def read_conditions(status: dict[str, Any]) -> dict[str, Any]:
    """Return the status of each condition by its type, in lower case. A custom resource may have any form."""
    conditions = status.get("conditions")
    entries = conditions if isinstance(conditions, list) else ()
    return {str(entry.get("type")).lower(): entry.get("status") for entry in entries if isinstance(entry, dict)}


def read_phase(status: dict[str, Any]) -> str:
    phase = status.get("phase") or status.get("state")
    return read_phase(phase) if isinstance(phase, dict) else str(phase).lower()


# The objects that were read from a backup, and remarks on them.


@dataclass(frozen=True, slots=True)
class ObjectRemark:
    """A remark on one object, or on a whole kind."""

    kind: str
    name: str
    reason: str


@dataclass(frozen=True, slots=True)
class NamespaceContents:
    """A namespace as stored in a backup, with all PersistentVolumes by name and all CustomResourceDefinitions."""

    namespace: KubeObject | None  # None if the objects belong to the whole cluster
    objects: tuple[KubeObject, ...]
    volumes: Mapping[str, KubeObject] = field(default_factory=dict)
    definitions: tuple[KubeObject, ...] = ()
    unread: tuple[ObjectRemark, ...] = ()  # kinds that could not be read
    elsewhere: tuple[ObjectRemark, ...] = ()  # API groups that another API server serves
    kinds: tuple[ObjectKind, ...] = ()
