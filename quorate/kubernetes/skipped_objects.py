"""Decide which objects of a backup need not be created again, and give the reason."""

from quorate.kubernetes.finished_objects import is_finished
from quorate.kubernetes.kinds import KubeObject, get_annotations, get_controller, get_group_kind
from quorate.kubernetes.namespace_contents import NamespaceContents
from quorate.kubernetes.stored_objects import PROTOBUF_MARK
from quorate.kubernetes.written_fields import is_applied_by_user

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
