"""Read an object from the bytes that an API server has stored, and encode it again for a request.

Custom resources are stored as JSON, and Kubernetes' own kinds as protobuf. Of these, Quorate names only the fields
that its rules read. Every other field is kept under its number, such as `#7`, so it can be compared and sent back.
The numbers are those of the files `generated.proto` in k8s.io/api and k8s.io/apimachinery.

Only here do bytes become an object. Whatever is not understood here is an unknown value to all rules.
"""

import json
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from pydantic_core import from_json

from quorate.common.protobuf import encode_protobuf_field, read_protobuf_fields, read_protobuf_message
from quorate.common.times import format_iso_time
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.object_shapes import has_known_shape

PROTOBUF_PREFIX = b"k8s\x00"
UNNAMED = "#"
PROTOBUF_MARK = f"{UNNAMED}protobuf"  # a key of an object that has to be sent as protobuf
RECORD_BYTES_MAX = 16 << 20  # an API server accepts 3 MiB
JSON_LEVELS_MAX = 200  # the limit of `from_json`; the rules walk an object recursively


@dataclass(frozen=True, slots=True)
class FieldType:
    """Converts between all occurrences of a field in a message and its value in JSON."""

    decode: Callable[[list[Any]], Any]
    encode: Callable[[Any], list[Any]]


Schema = dict[int, tuple[str, FieldType]]


def decode_message(data: bytes, schema: Schema) -> dict[str, Any]:
    occurrences = dict[int, list[Any]]()
    for number, value in read_protobuf_fields(data, is_strict=True):
        occurrences.setdefault(number, []).append(value)
    return dict(
        (schema[number][0], schema[number][1].decode(values)) if number in schema else (f"{UNNAMED}{number}", values)
        for number, values in occurrences.items()
    )


def encode_message(fields: dict[str, Any], schema: Schema) -> bytes:
    occurrences = {number: kind.encode(fields[name]) for number, (name, kind) in schema.items() if name in fields}
    occurrences |= {int(name[1:]): values for name, values in fields.items() if name[1:].isdigit()}
    return b"".join(encode_protobuf_field(at, value) for at in sorted(occurrences) for value in occurrences[at])


def define_scalar(decode: Callable[[Any], Any], encode: Callable[[Any], Any]) -> FieldType:
    return FieldType(lambda values: decode(values[-1]), lambda value: [encode(value)])


def define_message(schema: Schema) -> FieldType:
    return define_scalar(lambda data: decode_message(data, schema), lambda fields: encode_message(fields, schema))


def define_texts(**numbers: int) -> Schema:
    return {number: (name, TEXT) for name, number in numbers.items()}


def define_list(item: FieldType) -> FieldType:
    return FieldType(
        lambda values: [item.decode([each]) for each in values],
        lambda items: [item.encode(each)[0] for each in items],
    )


def define_map(value: FieldType) -> FieldType:
    entries = define_list(define_message({1: ("key", TEXT), 2: ("value", value)}))
    return FieldType(
        lambda values: {each["key"]: each.get("value", "") for each in entries.decode(values)},
        lambda fields: entries.encode([{"key": key, "value": each} for key, each in fields.items()]),
    )


def parse_json(data: bytes | str) -> Any:
    """Parse JSON. ValueError if it is invalid, or has more than `JSON_LEVELS_MAX` levels."""
    return from_json(data, allow_inf_nan=False, cache_strings="keys")


def decode_time(data: bytes) -> str | None:
    seconds = dict(read_protobuf_fields(data)).get(1)
    return format_iso_time(seconds) if isinstance(seconds, int) else None


def encode_time(text: str | None) -> bytes:
    return encode_protobuf_field(1, int(datetime.fromisoformat(text).timestamp())) if text else b""


def define_kind(spec: Schema | None = None, status: Schema | None = None) -> Schema:
    return {2: ("spec", define_message(spec or {})), 3: ("status", define_message(status or {}))}


TEXT = define_scalar(
    lambda data: data.decode(errors="surrogateescape"), lambda text: text.encode(errors="surrogateescape")
)
BYTES = define_scalar(lambda data: b64encode(data).decode(), b64decode)
NUMBER, FLAG = define_scalar(int, int), define_scalar(bool, int)
TIME = define_scalar(decode_time, encode_time)
RAW_JSON = define_scalar(
    lambda data: parse_json(read_protobuf_message(data, 1) or b"{}"),
    lambda value: encode_protobuf_field(1, json.dumps(value).encode()),
)
OWNER = define_texts(kind=1, name=3, uid=4, apiVersion=5) | {6: ("controller", FLAG), 7: ("blockOwnerDeletion", FLAG)}
FIELD_MANAGER = {
    **define_texts(manager=1, operation=2, apiVersion=3, fieldsType=6, subresource=8),
    4: ("time", TIME),
    7: ("fieldsV1", RAW_JSON),
}
METADATA = {
    **define_texts(name=1, generateName=2, namespace=3, uid=5, resourceVersion=6),
    9: ("deletionTimestamp", TIME),
    11: ("labels", define_map(TEXT)),
    12: ("annotations", define_map(TEXT)),
    13: ("ownerReferences", define_list(define_message(OWNER))),
    14: ("finalizers", define_list(TEXT)),
    17: ("managedFields", define_list(define_message(FIELD_MANAGER))),
}
ANY_OBJECT = {1: ("metadata", define_message(METADATA))}
OBJECT_TYPE = define_texts(apiVersion=1, kind=2)
REFERENCE = define_message(
    define_texts(kind=1, namespace=2, name=3, uid=4, apiVersion=5, resourceVersion=6, fieldPath=7)
)
CONDITION = define_texts(type=1, status=2) | {4: ("lastTransitionTime", TIME)}
SERVICE_PORT = {2: ("protocol", TEXT), 3: ("port", NUMBER), 5: ("nodePort", NUMBER)}
BALANCER = {1: ("ingress", define_list(define_message(define_texts(ip=1, hostname=2))))}
# The status of a kind that is not listed counts as its content.
FURTHER_KINDS_WITH_STATUS = (
    "CertificateSigningRequest", "DaemonSet", "FlowSchema", "HorizontalPodAutoscaler", "Ingress",
    "Namespace", "Node", "PodDisruptionBudget", "PriorityLevelConfiguration",
    "ResourceClaim", "ResourceQuota", "ServiceCIDR", "ValidatingAdmissionPolicy", "VolumeAttachment",
)  # fmt: skip
SCHEMA_BY_KIND: dict[str, Schema] = {
    **dict.fromkeys(FURTHER_KINDS_WITH_STATUS, define_kind()),
    **dict.fromkeys(("ReplicaSet", "ReplicationController"), define_kind({1: ("replicas", NUMBER)})),
    "ConfigMap": {2: ("data", define_map(TEXT)), 3: ("binaryData", define_map(BYTES)), 4: ("immutable", FLAG)},
    "ControllerRevision": {3: ("revision", NUMBER)},
    "CronJob": define_kind({4: ("suspend", FLAG)}),
    "Deployment": define_kind({1: ("replicas", NUMBER), 7: ("paused", FLAG)}),
    "Job": define_kind(
        {
            3: ("activeDeadlineSeconds", NUMBER),
            4: ("selector", define_message({})),
            5: ("manualSelector", FLAG),
            6: ("template", define_message(ANY_OBJECT)),
            8: ("ttlSecondsAfterFinished", NUMBER),
            10: ("suspend", FLAG),
        },
        {1: ("conditions", define_list(define_message(CONDITION))), 2: ("startTime", TIME)},
    ),
    "PersistentVolume": define_kind(
        {4: ("claimRef", REFERENCE), 5: ("persistentVolumeReclaimPolicy", TEXT)}, define_texts(phase=1)
    ),
    "PersistentVolumeClaim": define_kind(
        {
            **define_texts(volumeName=3, storageClassName=5),
            4: ("selector", define_message({})),
            8: ("dataSourceRef", define_message(define_texts(kind=2, name=3))),
        },
        define_texts(phase=1),
    ),
    "Pod": define_kind(
        {10: ("nodeName", TEXT), 34: ("ephemeralContainers", define_list(define_message({})))}, define_texts(phase=1)
    ),
    "Secret": {2: ("data", define_map(BYTES)), 3: ("type", TEXT), 5: ("immutable", FLAG)},
    "Service": define_kind(
        {
            **define_texts(clusterIP=3, type=4),
            1: ("ports", define_list(define_message(SERVICE_PORT))),
            2: ("selector", define_map(TEXT)),
            12: ("healthCheckNodePort", NUMBER),
            18: ("clusterIPs", define_list(TEXT)),
        },
        {1: ("loadBalancer", define_message(BALANCER))},
    ),
    "ServiceAccount": {
        2: ("secrets", define_list(REFERENCE)),
        3: ("imagePullSecrets", define_list(define_message(define_texts(name=1)))),
        4: ("automountServiceAccountToken", FLAG),
    },
    "StatefulSet": define_kind(
        {1: ("replicas", NUMBER), 4: ("volumeClaimTemplates", define_list(define_message(ANY_OBJECT)))}
    ),
}

TEMPLATE_FIELD_BY_KIND = {"DaemonSet": f"{UNNAMED}2", "Deployment": f"{UNNAMED}3", "StatefulSet": f"{UNNAMED}3"}
POD_TEMPLATE = {2: ("spec", define_message({2: ("containers", define_list(define_message(define_texts(image=2))))}))}


def decode_stored_object(value: bytes) -> KubeObject | None:
    """Decode the value of a record; None if it is encrypted, damaged, too large, or of an unknown shape."""
    if len(value) > RECORD_BYTES_MAX:
        return None
    try:
        if value.startswith(PROTOBUF_PREFIX):
            envelope: dict[int, Any] = dict(read_protobuf_fields(value.removeprefix(PROTOBUF_PREFIX), is_strict=True))
            found = decode_message(envelope[1], OBJECT_TYPE) | {PROTOBUF_MARK: True}
            found |= decode_message(envelope[2], get_schema(str(found["kind"])))
        elif PROTOBUF_MARK in (found := convert_to_served_version(parse_json(value))):
            return None
        return found if has_known_shape(found) else None
    except ValueError, LookupError, TypeError, AttributeError, OverflowError, OSError:
        return None


def is_understood(served: KubeObject) -> bool:
    """Tell whether an object from an API server is understood. A server passes on much that it would not accept."""
    return decode_stored_object(json.dumps(served).encode()) is not None and "uid" in served["metadata"]


def encode_stored_object(each: KubeObject) -> bytes:
    """Encode an object that has `PROTOBUF_MARK`."""
    kind = encode_message({"apiVersion": each["apiVersion"], "kind": each["kind"]}, OBJECT_TYPE)
    fields = encode_message(each, get_schema(each["kind"]))
    return PROTOBUF_PREFIX + encode_protobuf_field(1, kind) + encode_protobuf_field(2, fields)


def list_images(each: KubeObject) -> tuple[str, ...]:
    """List the images of a workload. Its template keeps its number, so that only the API server names its fields."""
    with suppress(ValueError, LookupError, TypeError, AttributeError):
        template = decode_message(each["spec"][TEMPLATE_FIELD_BY_KIND[each["kind"]]][-1], POD_TEMPLATE)
        return tuple(container["image"] for container in template["spec"]["containers"])
    return ()


def get_schema(kind: str) -> Schema:
    return ANY_OBJECT | SCHEMA_BY_KIND.get(kind, {})


def convert_to_served_version(each: KubeObject) -> KubeObject:
    """Convert a definition or an APIService. API servers store them in a version that they no longer serve."""
    if each["apiVersion"] == "apiregistration.k8s.io/v1beta1":
        return each | {"apiVersion": "apiregistration.k8s.io/v1"}
    if each["apiVersion"] != "apiextensions.k8s.io/v1beta1":
        return each
    old, conversion = each["spec"], dict(each["spec"].get("conversion") or {})
    if client := conversion.pop("webhookClientConfig", None):
        versions = conversion.pop("conversionReviewVersions", [])
        conversion["webhook"] = {"clientConfig": client, "conversionReviewVersions": versions}
    spec = {name: old[name] for name in ("group", "names", "scope", "preserveUnknownFields") if old.get(name)}
    spec |= {"conversion": conversion, "versions": list(convert_defined_versions(old))}
    return each | {"apiVersion": "apiextensions.k8s.io/v1", "spec": spec}


def convert_defined_versions(spec: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Give each version the fields that v1beta1 has only once if all versions share them."""
    names = ("validation", "subresources", "additionalPrinterColumns", "selectableFields")
    shared = {name.replace("validation", "schema"): spec[name] for name in names if name in spec}
    for version in (shared | each for each in spec["versions"]):
        if columns := version.get("additionalPrinterColumns"):
            renamed = ({name.replace("JSONPath", "jsonPath"): each[name] for name in each} for each in columns)
            version["additionalPrinterColumns"] = list(renamed)
        yield version
