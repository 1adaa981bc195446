"""Remove what the API server and controllers have added to an object, so that it can be created again."""

import json
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from quorate.kubernetes.kinds import KubeObject, get_annotations, get_group_kind

# Tell the fields that a client wrote from those that the API server chose.
#
# Kubernetes keeps two records of that. A client-side `kubectl apply` stores its input in an annotation. The API
# server lists the fields of each client in `managedFields`, before it allocates addresses and ports.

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


# Clean an object by the rules of its kind, and describe what was removed.

KEPT_METADATA = ("name", "namespace", "labels", "annotations")
# Kubernetes keeps its own state in these. With the old values, its controllers would skip work on the new object.
DROPPED_ANNOTATIONS = frozenset(
    {
        "autoscaling.alpha.kubernetes.io/conditions",
        "autoscaling.alpha.kubernetes.io/current-metrics",
        "control-plane.alpha.kubernetes.io/leader",
        "deployment.kubernetes.io/revision",
        "deprecated.daemonset.template.generation",
        "endpoints.kubernetes.io/last-change-trigger-time",
        "kubernetes.io/service-account.uid",
        "pv.kubernetes.io/bind-completed",
        "volume.beta.kubernetes.io/storage-provisioner",
        "volume.kubernetes.io/selected-node",
        "volume.kubernetes.io/storage-provisioner",
        "volume.kubernetes.io/storage-resizer",
    }
)
JOB_UID_LABELS = frozenset({"controller-uid", "batch.kubernetes.io/controller-uid"})
TOKEN_SECRET_TYPE = "kubernetes.io/service-account-token"  # noqa: S105 - the type of a Secret
TOKEN_KEYS = frozenset({"token", "ca.crt", "namespace"})  # the token controller fills these in
SERVICE_ADDRESSES = ("clusterIP", "clusterIPs", "healthCheckNodePort")


def clean_object(each: KubeObject) -> KubeObject:
    """Return a cleaned copy; `each` is not changed."""
    clean_kind = CLEANER_BY_KIND.get(get_group_kind(each))
    cleaned = clean_kind(each) if clean_kind else each
    metadata = {key: value for key, value in cleaned["metadata"].items() if key in KEPT_METADATA and value}
    if kept := drop_fields(metadata.pop("annotations", {}), DROPPED_ANNOTATIONS):
        metadata["annotations"] = kept
    rest = drop_creation_times(drop_fields(cleaned, {"apiVersion", "kind", "metadata", "status"}))
    return {"apiVersion": each["apiVersion"], "kind": each["kind"], "metadata": metadata, **rest}


def describe_cleanup(each: KubeObject, cleaned: KubeObject) -> Iterator[str]:
    """Describe what a user of the object notices of `clean_object`."""
    match get_group_kind(each):
        case ("", "Service"):
            yield from describe_service_cleanup(each, cleaned["spec"])
        case ("", "Secret") if each.get("type") == TOKEN_SECRET_TYPE:
            yield "it gets a new token: clients that used the old one need it"
        case ("", "Pod") if each["spec"].get("ephemeralContainers"):
            yield "it comes back without its ephemeral containers, which a new Pod cannot have"


def describe_service_cleanup(service: KubeObject, new_spec: dict[str, Any]) -> Iterator[str]:
    old_spec = service["spec"]
    if old_spec.get("clusterIP") and "clusterIP" not in new_spec:
        addresses = old_spec.get("clusterIPs") or [old_spec["clusterIP"]]
        yield f"it gets another cluster IP than {', '.join(addresses)}, which Kubernetes had chosen"
    if ports := sorted(list_node_ports(old_spec) - list_node_ports(new_spec)):
        yield f"it gets other node ports than {', '.join(map(str, ports))}, which Kubernetes had chosen"
    balancer = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    if addresses := [address for entry in balancer if (address := entry.get("ip") or entry.get("hostname"))]:
        yield f"its load balancer may get another address than {', '.join(addresses)}"


def list_node_ports(spec: dict[str, Any]) -> set[int]:
    ports = (spec.get("healthCheckNodePort"), *(port.get("nodePort") for port in spec.get("ports") or ()))
    return {port for port in ports if port}


def drop_fields(fields: Mapping[str, Any], names: Collection[str]) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if key not in names}


def drop_creation_times(value: Any) -> Any:
    """Drop the empty `creationTimestamp` that the metadata of every template in an object has."""
    if isinstance(value, list):
        return [drop_creation_times(each) for each in value]
    if not isinstance(value, dict):
        return value
    cleaned = {key: drop_creation_times(each) for key, each in value.items()}
    if isinstance(metadata := cleaned.get("metadata"), dict) and metadata.get("creationTimestamp") is None:
        metadata.pop("creationTimestamp", None)
    return cleaned


def clean_namespace(each: KubeObject) -> KubeObject:
    """Drop the `spec`, which has only the finalizer that every namespace gets."""
    return drop_fields(each, {"spec"})


def clean_service(each: KubeObject) -> KubeObject:
    """Keep the addresses and ports that a client chose. Another Service may have got those that Kubernetes chose."""
    spec = drop_service_addresses(each)["spec"]
    written = {field for field in SERVICE_ADDRESSES if is_spec_field_written(each, field)}
    if "clusterIPs" in written:
        written.add("clusterIP")  # the API server refuses the list without it
    spec |= {field: value for field, value in each["spec"].items() if field in written}
    for old_port, new_port in zip(each["spec"].get("ports") or (), spec.get("ports") or (), strict=True):
        if old_port.get("nodePort") and is_node_port_written(each, old_port):
            new_port["nodePort"] = old_port["nodePort"]
    return {**each, "spec": spec}


def drop_service_addresses(each: KubeObject) -> KubeObject:
    """Drop all cluster IPs and node ports. `clusterIP: None` stays: it is no address but marks a headless Service."""
    spec = drop_fields(each["spec"], SERVICE_ADDRESSES)
    if each["spec"].get("clusterIP") == "None":
        spec["clusterIP"] = "None"
    if ports := spec.get("ports"):
        spec["ports"] = [drop_fields(port, {"nodePort"}) for port in ports]
    return {**each, "spec": spec}


def list_address_fallbacks(service: KubeObject) -> tuple[KubeObject, ...]:
    """List the Service with another cluster IP, with other node ports, and with neither of its former ones."""
    plain, addresses = drop_service_addresses(service), {"clusterIP", "clusterIPs"}
    kept = {name: value for name, value in service["spec"].items() if name in addresses}
    return service | {"spec": drop_fields(service["spec"], addresses)}, plain | {"spec": plain["spec"] | kept}, plain


def clean_secret(each: KubeObject) -> KubeObject:
    """Drop the token of a service account. It has the uid of the old account, so the API server would refuse it."""
    if each.get("type") != TOKEN_SECRET_TYPE:
        return each
    kept = drop_fields(each.get("data") or {}, TOKEN_KEYS)
    return drop_fields(each, {"data"}) | ({"data": kept} if kept else {})


def clean_pod(each: KubeObject) -> KubeObject:
    """Drop what the scheduler and admission have computed. All volumes stay: admission adds no second token."""
    computed = {
        field for field in ("nodeName", "priority", "preemptionPolicy") if not is_spec_field_written(each, field)
    }
    return {**each, "spec": drop_fields(each["spec"], {*computed, "ephemeralContainers"})}


def clean_volume(each: KubeObject) -> KubeObject:
    """Keep a PersistentVolume reserved for the name of its claim, and drop the uid of the old claim."""
    if not (reference := each["spec"].get("claimRef")):
        return each
    return {**each, "spec": {**each["spec"], "claimRef": drop_fields(reference, {"uid", "resourceVersion"})}}


def clean_stateful_set(each: KubeObject) -> KubeObject:
    """Drop the state of volume claim templates."""
    spec = dict(each["spec"])
    if templates := spec.get("volumeClaimTemplates"):
        spec["volumeClaimTemplates"] = [drop_fields(template, {"status"}) for template in templates]
    return {**each, "spec": spec}


def clean_job(each: KubeObject) -> KubeObject:
    """Drop the generated selector, which contains the old uid; one that a person has written stays."""
    if each["spec"].get("manualSelector"):
        return each
    spec = drop_fields(each["spec"], {"selector"})
    spec["template"] = {**spec["template"], "metadata": drop_uid_labels(spec["template"].get("metadata") or {})}
    return {**each, "metadata": drop_uid_labels(each["metadata"]), "spec": spec}


def drop_uid_labels(metadata: dict[str, Any]) -> dict[str, Any]:
    labels = drop_fields(metadata.get("labels") or {}, JOB_UID_LABELS)
    return drop_fields(metadata, {"labels"}) | ({"labels": labels} if labels else {})


CLEANER_BY_KIND: dict[tuple[str, str], Callable[[KubeObject], KubeObject]] = {
    ("", "Namespace"): clean_namespace,
    ("", "PersistentVolume"): clean_volume,
    ("", "Pod"): clean_pod,
    ("", "Secret"): clean_secret,
    ("", "Service"): clean_service,
    ("apps", "StatefulSet"): clean_stateful_set,
    ("batch", "Job"): clean_job,
}
