"""The shape that Quorate's rules rely on in an object: which fields exist, and their types.

Any client of etcd can write any bytes under `/registry`. An object that lacks this shape is not understood, and
reaches no rule. So if a rule reads a further field of a stored object, list it here. Fields that are not listed may
hold anything. A field is required only if every API server writes it.
"""

from datetime import datetime
from functools import cache

from pydantic_core import CoreSchema, SchemaValidator, core_schema

from quorate.kubernetes.kinds import KubeObject, get_group_kind

Fields = dict[str, CoreSchema]


def define_object(required: Fields | None = None, /, **optional: CoreSchema) -> CoreSchema:
    fields = {name: core_schema.typed_dict_field(shape, required=False) for name, shape in optional.items()}
    fields |= {name: core_schema.typed_dict_field(shape) for name, shape in (required or {}).items()}
    return core_schema.typed_dict_schema(fields)


def define_list(item: CoreSchema) -> CoreSchema:
    return core_schema.nullable_schema(core_schema.list_schema(item))


def define_section(**optional: CoreSchema) -> CoreSchema:
    return core_schema.nullable_schema(define_object(**optional))


def define_kind(spec: CoreSchema, status: CoreSchema | None = None) -> CoreSchema:
    return define_object({"spec": spec}, status=status or OBJECT)


def parse_time(text: str) -> float:
    """Parse a time as the rules do. ValueError if it has no zone."""
    if (time := datetime.fromisoformat(text)).tzinfo is None:
        raise ValueError("a time needs a zone")
    return time.timestamp()


# With a constraint on its length, the library also refuses text that is not valid Unicode and so cannot be printed.
TEXT, NAME = core_schema.str_schema(min_length=0), core_schema.str_schema(min_length=1)
NUMBER, FLAG, OBJECT = core_schema.int_schema(ge=-(1 << 63), lt=1 << 64), core_schema.bool_schema(), define_object()
TIME = core_schema.nullable_schema(core_schema.no_info_after_validator_function(parse_time, TEXT))
TEXTS = define_list(TEXT)
TEXT_MAP = core_schema.nullable_schema(core_schema.dict_schema(values_schema=core_schema.str_schema()))
FIELD_SET = core_schema.definition_reference_schema("fields")
OWNER = define_object({"kind": TEXT, "name": TEXT, "uid": TEXT}, apiVersion=TEXT, controller=FLAG)
FIELD_MANAGER = define_object(
    manager=TEXT, operation=TEXT, subresource=TEXT, time=TIME, fieldsV1=core_schema.nullable_schema(FIELD_SET)
)
METADATA = define_object(
    {"name": NAME},
    **dict.fromkeys(("generateName", "namespace", "uid"), TEXT),
    deletionTimestamp=TIME,
    labels=TEXT_MAP,
    annotations=TEXT_MAP,
    ownerReferences=define_list(OWNER),
    finalizers=TEXTS,
    managedFields=define_list(FIELD_MANAGER),
)
ANY_OBJECT = core_schema.definitions_schema(
    define_object({"apiVersion": NAME, "kind": NAME, "metadata": METADATA}),
    [core_schema.dict_schema(values_schema=FIELD_SET, ref="fields")],
)
CONDITIONS = define_list(define_object(type=TEXT, status=TEXT, lastTransitionTime=TIME))
PHASE = define_object(phase=TEXT)
DATA_SOURCE = define_object({"kind": TEXT, "name": TEXT})
ROLE = define_object(
    rules=define_list(define_object(verbs=TEXTS, apiGroups=TEXTS, resources=TEXTS, resourceNames=TEXTS))
)
ROLE_BINDING = define_object(roleRef=define_object({"kind": TEXT, "name": TEXT}))
DEFINED_NAMES = define_object({"kind": TEXT, "plural": TEXT}, singular=TEXT, shortNames=TEXTS)
DEFINED_VERSION = define_object({"name": TEXT, "served": FLAG, "storage": FLAG}, subresources=OBJECT)
SHAPE_BY_KIND: dict[tuple[str, str], CoreSchema] = {
    ("", "PersistentVolume"): define_kind(
        define_object(
            claimRef=define_object(namespace=TEXT, name=TEXT, uid=TEXT), persistentVolumeReclaimPolicy=TEXT
        ),
        PHASE,
    ),
    ("", "PersistentVolumeClaim"): define_kind(
        define_object(volumeName=TEXT, dataSource=DATA_SOURCE, dataSourceRef=DATA_SOURCE), PHASE
    ),
    ("", "Pod"): define_kind(OBJECT, PHASE),
    ("", "Secret"): define_object(data=TEXT_MAP),
    ("", "Service"): define_kind(
        define_object(
            clusterIP=TEXT,
            clusterIPs=TEXTS,
            healthCheckNodePort=NUMBER,
            ports=define_list(define_object(nodePort=NUMBER)),
        ),
        define_object(loadBalancer=define_object(ingress=define_list(define_object(ip=TEXT, hostname=TEXT)))),
    ),
    ("apiextensions.k8s.io", "CustomResourceDefinition"): define_kind(
        define_object(
            {
                "group": TEXT,
                "scope": TEXT,
                "names": DEFINED_NAMES,
                "versions": core_schema.list_schema(DEFINED_VERSION),
            }
        ),
        define_object(storedVersions=TEXTS),
    ),
    ("apps", "ReplicaSet"): define_kind(OBJECT),
    ("apps", "Deployment"): define_object(spec=OBJECT),
    ("apps", "StatefulSet"): define_kind(
        define_object(volumeClaimTemplates=define_list(define_object({"metadata": OBJECT})))
    ),
    ("batch", "CronJob"): define_kind(OBJECT),
    ("batch", "Job"): define_kind(
        define_object(
            {"template": define_object(metadata=define_object(labels=TEXT_MAP))},
            activeDeadlineSeconds=NUMBER,
            ttlSecondsAfterFinished=NUMBER,
        ),
        define_object(conditions=CONDITIONS, startTime=TIME),
    ),
    **{("rbac.authorization.k8s.io", kind): ROLE for kind in ("ClusterRole", "Role")},
    **{("rbac.authorization.k8s.io", kind): ROLE_BINDING for kind in ("ClusterRoleBinding", "RoleBinding")},
}
SECTION_ARGUMENTS = core_schema.nullable_schema(core_schema.union_schema([OBJECT, core_schema.list_schema(OBJECT)]))
KUBEADM_CONFIG = define_object(
    apiServer=define_section(extraArgs=SECTION_ARGUMENTS),
    etcd=define_section(
        local=define_section(extraArgs=SECTION_ARGUMENTS, serverCertSANs=define_list(core_schema.any_schema())),
        external=define_section(endpoints=TEXTS),
    ),
)


def is_kubeadm_config(value: object) -> bool:
    """Tell whether the YAML in the ConfigMap `kubeadm-config`, which people edit, has the shape of that file."""
    return SchemaValidator(KUBEADM_CONFIG).isinstance_python(value, strict=True)


def has_known_shape(each: KubeObject) -> bool:
    if not build_validator(None).isinstance_python(each, strict=True):
        return False
    kind = get_group_kind(each)
    return kind not in SHAPE_BY_KIND or build_validator(kind).isinstance_python(each, strict=True)


@cache
def build_validator(kind: tuple[str, str] | None) -> SchemaValidator:
    return SchemaValidator(SHAPE_BY_KIND[kind] if kind else ANY_OBJECT)
