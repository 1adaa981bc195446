"""Tell the fields that a client wrote from those that the API server chose.

Kubernetes keeps two records of that. A client-side `kubectl apply` stores its input in an annotation. The API server
lists the fields of each client in `managedFields`, before it allocates addresses and ports.
"""

import json
from typing import Any

from quorate.kubernetes.kinds import KubeObject, get_annotations

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
# The field manager of a new object until it has its owners and its former managers. It marks unfinished work.
CREATING_MANAGER = "quorate-undelete"
QUORATE_MANAGERS = frozenset({"quorate", CREATING_MANAGER})
USER_MANAGERS = frozenset(
    {"argocd-controller", "helm", "helm-controller", "kubectl", "kubectl-create", "kustomize-controller"}
)


def list_field_managers(each: KubeObject) -> list[dict[str, Any]]:
    """Return the entries of `managedFields`, without those of the status, which does not come back."""
    return [entry for entry in each["metadata"].get("managedFields") or () if entry.get("subresource") != "status"]


def is_applied_by_user(each: KubeObject) -> bool:
    """Tell whether a person or a pipeline has created the object. An owner has then only adopted it."""
    return LAST_APPLIED in get_annotations(each) or any(
        entry.get("manager") in USER_MANAGERS for entry in list_field_managers(each)
    )


def is_spec_field_written(each: KubeObject, field: str) -> bool:
    """Whether a client has written this field of the `spec`."""
    return bool(read_applied_spec(each).get(field)) or any(f"f:{field}" in spec for spec in list_managed_specs(each))


def is_node_port_written(service: KubeObject, port: dict[str, Any]) -> bool:
    """Whether a client has chosen the node port of this entry of `spec.ports`."""
    applied = ports if isinstance(ports := read_applied_spec(service).get("ports"), list) else ()
    key = f'k:{{"port":{port.get("port")},"protocol":"{port.get("protocol", "TCP")}"}}'
    return any(isinstance(each, dict) and each.get("nodePort") == port["nodePort"] for each in applied) or any(
        "f:nodePort" in spec.get("f:ports", {}).get(key, {}) for spec in list_managed_specs(service)
    )


def list_managed_specs(each: KubeObject) -> list[dict[str, Any]]:
    return [(entry.get("fieldsV1") or {}).get("f:spec", {}) for entry in list_field_managers(each)]


def read_applied_spec(each: KubeObject) -> dict[str, Any]:
    """Return the `spec` of the last client-side apply. The annotation is free text, so it may hold anything."""
    try:
        spec = json.loads(get_annotations(each)[LAST_APPLIED])["spec"]
    except KeyError, TypeError, ValueError, RecursionError:
        return {}
    return spec if isinstance(spec, dict) else {}
