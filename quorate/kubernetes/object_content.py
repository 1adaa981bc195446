"""The content of an object, which is what people write, and the fields in which two versions of it differ."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from quorate.kubernetes.claim_volumes import BOUND_BY_CONTROLLER
from quorate.kubernetes.kinds import KubeObject, get_annotations, get_group_kind, get_labels
from quorate.kubernetes.manifest_cleanup import DROPPED_ANNOTATIONS, clean_job, clean_volume, drop_fields
from quorate.kubernetes.scaled_fields import keep_autoscaled_fields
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
