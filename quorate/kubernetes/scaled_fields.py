"""The fields that an autoscaler manages. They follow the load, so Quorate treats them like the status."""

from collections.abc import Iterator, Mapping
from typing import Any

from quorate.kubernetes.kinds import KubeObject

SYSTEM_MANAGERS = frozenset({"k3s", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet"})
# The HorizontalPodAutoscaler is a part of Kubernetes. `kubectl scale` uses the same subresource.
SCALING_MANAGERS = SYSTEM_MANAGERS | {"cluster-proportional-autoscaler", "keda"}
FieldPath = tuple[str, ...]
REPLICAS: FieldPath = ("spec", "replicas")


def is_autoscaler(entry: Mapping[str, Any]) -> bool:
    """Tell whether an entry of `managedFields` is that of an autoscaler."""
    return entry.get("subresource") == "scale" and entry.get("manager") in SCALING_MANAGERS


def list_autoscaled_paths(stored: KubeObject) -> list[FieldPath]:
    """List the fields that an autoscaler manages. A custom resource may have its replicas anywhere."""
    entries = filter(is_autoscaler, stored["metadata"].get("managedFields") or ())
    return [path for entry in entries for path in list_leaf_paths(entry.get("fieldsV1") or {})]


def list_leaf_paths(fields: Mapping[str, Any]) -> Iterator[FieldPath]:
    for name, inner in fields.items():
        if name.startswith("f:"):
            yield from ((name[2:], *rest) for rest in (list_leaf_paths(inner) if inner else [()]))


def get_field(fields: Any, path: FieldPath) -> Any:
    for name in path:
        fields = fields.get(name) if isinstance(fields, dict) else None
    return fields


def replace_field(fields: dict[str, Any], path: FieldPath, value: Any) -> dict[str, Any]:
    """Return a copy with another value in a field. None removes the field."""
    name, inner = path[0], fields.get(path[0])
    if path[1:]:
        return fields | {name: replace_field(inner, path[1:], value)} if isinstance(inner, dict) else fields
    return {key: own for key, own in fields.items() if key != name} if value is None else fields | {name: value}


def keep_autoscaled_fields(former: KubeObject, present: KubeObject) -> KubeObject:
    """Give a former version the present values of the fields that an autoscaler manages now."""
    for path in list_autoscaled_paths(present):
        former = replace_field(former, path, get_field(present, path))
    return former
