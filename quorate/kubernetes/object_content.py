"""The content of an object, which is what people write, and the fields in which two versions of it differ."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from quorate.kubernetes.claim_volumes import BOUND_BY_CONTROLLER
from quorate.kubernetes.kinds import KubeObject, get_annotations, get_group_kind, get_labels
from quorate.kubernetes.object_cleanup import DROPPED_ANNOTATIONS, clean_job, clean_volume, drop_fields
from quorate.kubernetes.stored_objects import PROTOBUF_MARK

CONTROLLER_ANNOTATIONS = DROPPED_ANNOTATIONS | {BOUND_BY_CONTROLLER}
CONTROLLER_LABELS = frozenset({"kubernetes.io/legacy-token-last-used"})
NO_CONTENT = frozenset({"apiVersion", "kind", "metadata", "status", PROTOBUF_MARK})


@dataclass(frozen=True, slots=True)
class FieldDifference:
    """One field of two versions. The value of a field that a version lacks is None."""

    path: str
    former: Any = field(repr=False)
    present: Any = field(repr=False)


def read_content(kube_object: KubeObject) -> dict[str, Any]:
    """Return the object without its status, its identity, and what Kubernetes derives from these."""
    match get_group_kind(kube_object):
        case ("batch", "Job"):  # one without labels gets those of its template with its first status
            labels = get_labels(kube_object) or kube_object["spec"]["template"].get("metadata", {}).get("labels")
            kube_object = clean_job(kube_object | {"metadata": kube_object["metadata"] | {"labels": labels}})
        case ("", "PersistentVolume"):
            kube_object = clean_volume(kube_object)
        case ("", "Pod"):
            kube_object = kube_object | {"spec": drop_fields(kube_object["spec"], {"nodeName"})}
    metadata = {
        "labels": drop_fields(get_labels(kube_object), CONTROLLER_LABELS),
        "annotations": drop_fields(get_annotations(kube_object), CONTROLLER_ANNOTATIONS),
    }
    return {"metadata": metadata, **drop_fields(kube_object, NO_CONTENT)}


def compare_content(former: KubeObject, present: KubeObject) -> list[FieldDifference]:
    return list(compare_values(read_content(keep_autoscaled_fields(former, present)), read_content(present), ""))


def compare_values(former: Any, present: Any, path: str) -> Iterator[FieldDifference]:
    if former == present:
        return
    if isinstance(former, dict | None) and isinstance(present, dict | None) and (former or present):
        former, present = former or {}, present or {}
        for name in sorted(former.keys() | present.keys()):
            yield from compare_values(former.get(name), present.get(name), f"{path}.{name}" if path else name)
    elif isinstance(former, list) and isinstance(present, list) and len(former) == len(present):
        for number, pair in enumerate(zip(former, present, strict=True)):
            yield from compare_values(*pair, f"{path}[{number}]")
    else:
        yield FieldDifference(path, former, present)


def build_replacement(former: KubeObject, present: KubeObject) -> KubeObject:
    """Give the present object the former content.

    It keeps its identity, owners, status, cluster IP and claim, and the replicas of an autoscaler.
    """
    former = keep_autoscaled_fields(former, present)
    own = {name: value for name, value in get_annotations(present).items() if name in CONTROLLER_ANNOTATIONS}
    metadata = drop_fields(present["metadata"], {"managedFields"}) | {
        "labels": get_labels(former),
        "annotations": drop_fields(get_annotations(former), CONTROLLER_ANNOTATIONS) | own,
    }
    replacement = drop_fields(former, {"status"}) | {"metadata": metadata}
    if "status" in present:
        replacement["status"] = present["status"]
    if get_group_kind(former) == ("", "Service") and present["spec"].get("clusterIP"):
        replacement["spec"] = drop_fields(former["spec"], {"clusterIP", "clusterIPs"})  # the server keeps them then
    if get_group_kind(former) == ("", "PersistentVolume"):  # with the uid of a former claim it would be released
        binding = {name: value for name, value in present["spec"].items() if name == "claimRef"}
        replacement["spec"] = drop_fields(former["spec"], {"claimRef"}) | binding
    return replacement


# The fields that an autoscaler manages. They follow the load, so Quorate treats them like the status.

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
