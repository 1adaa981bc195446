"""The records of applications in Kubernetes, as an API server encodes them. The same seed gives the same bytes.

The field numbers are those of the files `generated.proto` in k8s.io/api and k8s.io/apimachinery. The encoder is the
lab's own, because the data that tests Quorate's readers must share no code with them.
"""

import json
from functools import cache
from random import Random
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

RECORDS_AN_APPLICATION = 100
APPLICATIONS_A_NAMESPACE = 10
PODS, EVENTS, REPLICA_SETS, CONFIG_MAPS, SECRETS, ENDPOINT_SLICES = 20, 55, 8, 6, 5, 3
NODES = 2000
FIRST_CREATED = 1_750_000_000
WORDS = (
    "api", "auth", "billing", "cache", "cart", "catalog", "checkout", "export", "feed", "gateway", "index", "ledger",
    "mail", "media", "orders", "profile", "queue", "report", "search", "session", "stock", "sync", "web", "worker",
)  # fmt: skip
SETTINGS = ("HOST", "PORT", "TIMEOUT", "POOL_SIZE", "LOG_LEVEL", "URL", "RETRIES", "REGION")
CONDITIONS = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
REASONS = (
    ("Pulled", 'Container image "{image}" already present on machine'),
    ("Created", "Created container: {name}"),
    ("Started", "Started container {name}"),
)


class Record(NamedTuple):
    """The key is relative to the API server's prefix, such as `pods/shop/web-1`."""

    key: str
    value: bytes

    @property
    def is_event(self) -> bool:
        return self.key.startswith("events/")


@cache
def encode_varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + encode_varint(number >> 7)


def encode(*fields: tuple[int, bytes | str | int]) -> bytes:
    """Encode a protobuf message from the numbers and values of its fields."""
    parts = []
    for number, value in fields:
        if isinstance(value, int):
            parts += [encode_varint(number << 3), encode_varint(value)]
        else:
            data = value.encode() if isinstance(value, str) else value
            parts += [encode_varint(number << 3 | 2), encode_varint(len(data)), data]
    return b"".join(parts)


def encode_map(number: int, entries: Mapping[str, bytes | str]) -> bytes:
    return encode(*((number, encode((1, key), (2, value))) for key, value in sorted(entries.items())))


@cache
def encode_type(api_version: str, kind: str) -> bytes:
    return b"k8s\0" + encode((1, encode((1, api_version), (2, kind))))


def encode_envelope(api_version: str, kind: str, message: bytes) -> bytes:
    return encode_type(api_version, kind) + encode((2, message)) + b"\x1a\0\x22\0"  # no encoding, no content type


def list_fields(*names: str, **nested: Any) -> dict[str, Any]:
    """Build one level of `managedFields`."""
    return {f"f:{name}": {} for name in names} | {f"f:{name}": each for name, each in nested.items()}


def list_items(key: str, values: tuple[str, ...], fields: dict[str, Any]) -> dict[str, Any]:
    """Build the `managedFields` of a list whose items are identified by `key`."""
    return {f'k:{{"{key}":"{value}"}}': {".": {}} | fields for value in values}


def encode_fields(fields: dict[str, Any]) -> bytes:
    return encode((1, json.dumps(fields, separators=(",", ":")).encode()))


EVENT_FIELDS = encode_fields(
    list_fields(
        *("count", "firstTimestamp", "involvedObject", "lastTimestamp", "message", "reason", "reportingComponent"),
        *("reportingInstance", "type"),
        source=list_fields("component", "host"),
    )
)
POD_STATUS_FIELDS = encode_fields(
    list_fields(
        status=list_fields(
            *("containerStatuses", "hostIP", "hostIPs", "phase", "podIP", "podIPs", "startTime"),
            conditions=list_items(
                "type", CONDITIONS, list_fields("lastProbeTime", "lastTransitionTime", "status", "type")
            ),
        )
    )
)


class Application:
    """A Deployment with all that belongs to it. A later `version` changes only its Pods and Leases."""

    def __init__(self, seed: int, number: int, version: int = 0) -> None:
        self.random, self.number, self.version = Random(f"{seed}/{number}"), number, version
        self.namespace = f"team-{number // APPLICATIONS_A_NAMESPACE:05d}"
        self.name = f"{self.random.choice(WORDS)}-{self.random.choice(WORDS)}-{number}"
        self.created = encode((1, FIRST_CREATED + number * 60), (2, 0))
        self.changed = encode((1, FIRST_CREATED + number * 60 + version + 5), (2, 0))
        self.image = f"registry.example/{self.namespace}/{self.name}:1.{self.random.randrange(40)}.0"
        self.labels = {"app.kubernetes.io/name": self.name, "app.kubernetes.io/part-of": self.namespace}
        self.encoded_labels = encode_map(11, self.labels)
        self.variables = tuple(f"{word.upper()}_{each}" for word in self.random.sample(WORDS, 3) for each in SETTINGS)
        self.pod_spec, self.pod_fields = self.encode_pod_spec(), self.list_pod_fields()

    def list_records(self) -> Iterator[Record]:
        """List `RECORDS_AN_APPLICATION` records, in the order in which a cluster creates them."""
        has_namespace = self.number % APPLICATIONS_A_NAMESPACE == 0
        if has_namespace:
            yield self.build_namespace()
        yield from map(self.build_config_map, range(CONFIG_MAPS))
        yield from map(self.build_secret, range(SECRETS))
        uid = self.draw_uid()
        yield self.build_workload("Deployment", self.name, uid, b"", PODS)
        owner = encode_owner("Deployment", self.name, uid)
        for generation in range(1, REPLICA_SETS + 1):
            name, uid = f"{self.name}-{self.draw_hex(10)}", self.draw_uid()
            yield self.build_workload("ReplicaSet", name, uid, owner, PODS if generation == REPLICA_SETS else 0)
        pods = [(f"{name}-{at:02x}{self.draw_hex(3)}", self.draw_uid()) for at in range(PODS)]
        yield from self.list_pods_and_events(pods, encode_owner("ReplicaSet", name, uid))
        yield from (self.build_endpoint_slice(at, pods) for at in range(ENDPOINT_SLICES))
        yield from (self.build_lease(at, pods[at][0]) for at in range(1 if has_namespace else 2))

    def list_pods_and_events(self, pods: list[tuple[str, str]], owner: bytes) -> Iterator[Record]:
        managers = self.encode_manager("kube-controller-manager", "v1", encode_fields(self.pod_fields))
        managers += self.encode_manager("kubelet", "v1", POD_STATUS_FIELDS, "status")
        event_manager = self.encode_manager("kubelet", "v1", EVENT_FIELDS)
        conditions = encode(
            *((2, encode((1, each), (2, "True"), (3, b""), (4, self.changed))) for each in CONDITIONS)
        )
        image_id = f"{self.image.partition(':')[0]}@sha256:{self.draw_hex(64)}"
        for at, (name, uid) in enumerate(pods):
            node = f"node-{self.random.randrange(NODES):04d}"
            metadata = self.encode_metadata(name, uid) + self.encoded_labels + owner + managers
            status = conditions + self.encode_pod_status(at, image_id)
            message = encode((1, metadata), (2, self.pod_spec + encode((10, node))), (3, status))
            yield self.build_record("pods", name, encode_envelope("v1", "Pod", message))
            subject = encode((1, "Pod"), (2, self.namespace), (3, name), (4, uid), (5, "v1"))
            for reason, text in REASONS[: len(range(at, EVENTS, PODS))]:
                event = f"{name}.{self.draw_hex(16)}"
                message = encode(
                    (1, self.encode_metadata(event, self.draw_uid()) + event_manager),
                    *((2, subject), (3, reason), (4, text.format(image=self.image, name=self.name))),
                    *((5, encode((1, "kubelet"), (2, node))), (6, self.created), (7, self.created)),
                    *((8, 1), (9, "Normal"), (10, b""), (14, "kubelet"), (15, node)),
                )
                yield self.build_record("events", event, encode_envelope("v1", "Event", message))

    def encode_pod_spec(self) -> bytes:
        amounts = {"cpu": encode((1, f"{self.random.randrange(1, 10)}00m")), "memory": encode((1, "512Mi"))}
        volumes = [f"{self.name}-{at}" for at in range(3)]
        container = encode(
            *((1, self.name), (2, self.image), (6, encode((1, "http"), (3, 8080), (4, "TCP")))),
            *((7, encode((1, each), (2, self.draw_setting()))) for each in self.variables),
            (8, encode_map(1, amounts) + encode_map(2, amounts)),
            *((9, encode((1, each), (2, True), (3, f"/etc/{each}"))) for each in volumes),
            *((13, "/dev/termination-log"), (14, "IfNotPresent"), (20, "File")),
        )
        taints = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
        return encode(
            *(
                (1, encode((1, each), (2, encode((19, encode((1, encode((1, each))), (3, 420)))))))
                for each in volumes
            ),
            *((2, container), (3, "Always"), (4, 30), (6, "ClusterFirst"), (8, "default"), (9, "default")),
            *((14, b""), (19, "default-scheduler")),
            *((22, encode((1, each), (2, "Exists"), (4, "NoExecute"), (5, 300))) for each in taints),
        )

    def list_pod_fields(self) -> dict[str, Any]:
        volumes = tuple(f"{self.name}-{at}" for at in range(3))
        container = list_fields(
            *("image", "imagePullPolicy", "name", "ports", "terminationMessagePath", "terminationMessagePolicy"),
            env=list_items("name", self.variables, list_fields("name", "value")),
            resources=list_fields(limits=list_fields("cpu", "memory"), requests=list_fields("cpu", "memory")),
            volumeMounts=list_items(
                "mountPath", tuple(f"/etc/{each}" for each in volumes), list_fields("mountPath", "name", "readOnly")
            ),
        )
        spec = list_fields(
            *("dnsPolicy", "restartPolicy", "schedulerName", "securityContext", "terminationGracePeriodSeconds"),
            containers=list_items("name", (self.name,), container),
            volumes=list_items("name", volumes, list_fields("name", configMap=list_fields("defaultMode", "name"))),
        )
        return list_fields(metadata=list_fields(labels=list_fields(*self.labels)), spec=spec)

    def encode_pod_status(self, at: int, image_id: str) -> bytes:
        container = encode(
            *((1, self.name), (2, encode((2, encode((1, self.changed))))), (3, b""), (4, True), (5, self.version)),
            *((6, self.image), (7, image_id), (8, f"containerd://{self.draw_hex(64)}"), (9, True)),
        )
        address = self.format_address(at)
        return encode(
            *((1, "Running"), (5, f"192.0.2.{self.random.randrange(1, 255)}"), (6, address), (7, self.created)),
            *((8, container), (9, "Guaranteed"), (12, encode((1, address)))),
        )

    def build_workload(self, kind: str, name: str, uid: str, owner: bytes, replicas: int) -> Record:
        fields = list_fields(spec=list_fields("replicas", "selector", "template"))
        metadata = self.encode_metadata(name, uid) + self.encoded_labels + owner
        metadata += self.encode_manager("kube-controller-manager", "apps/v1", encode_fields(fields))
        template = encode((1, self.encoded_labels), (2, self.pod_spec))
        spec = encode((1, replicas), (2, encode_map(1, self.labels)), (3, template))
        status = encode((2 if kind == "Deployment" else 1, replicas))
        message = encode((1, metadata), (2, spec), (3, status))
        return self.build_record(f"{kind.lower()}s", name, encode_envelope("apps/v1", kind, message))

    def build_config_map(self, at: int) -> Record:
        lines = [f"{each.lower()}: {self.draw_setting()}\n" for each in self.variables]
        data = encode_map(2, {f"{each}.yaml": "".join(lines) for each in WORDS[: at // 5 + 1]})
        return self.build_plain_record("v1", "ConfigMap", "configmaps", at, data)

    def build_secret(self, at: int) -> Record:
        key = self.random.randbytes(800 * (at + 1))  # as little can be compressed as of an encrypted record
        data = encode_map(2, {"key": key, "user": self.name}) + encode((3, "Opaque"))
        return self.build_plain_record("v1", "Secret", "secrets", at, data)

    def build_endpoint_slice(self, at: int, pods: list[tuple[str, str]]) -> Record:
        ready = encode((1, True), (2, True), (3, False))
        targets = (encode((1, "Pod"), (2, self.namespace), (3, name), (4, uid)) for name, uid in pods)
        endpoints = (encode((1, self.format_address(pod)), (2, ready), (4, each)) for pod, each in enumerate(targets))
        port = encode((1, "http"), (2, "TCP"), (3, 8080 + at))
        data = encode(*((2, each) for each in endpoints), (3, port), (4, "IPv4"))
        return self.build_plain_record("discovery.k8s.io/v1", "EndpointSlice", "endpointslices", at, data)

    def build_lease(self, at: int, holder: str) -> Record:
        spec = encode((1, holder), (2, 15), (3, self.created), (4, self.changed), (5, 0))
        return self.build_plain_record("coordination.k8s.io/v1", "Lease", "leases", at, encode((2, spec)))

    def build_namespace(self) -> Record:
        metadata = encode((1, self.namespace), (5, self.draw_uid()), (8, self.created))
        metadata += encode_map(11, {"kubernetes.io/metadata.name": self.namespace})
        message = encode((1, metadata), (2, encode((1, "kubernetes"))), (3, encode((1, "Active"))))
        return Record(f"namespaces/{self.namespace}", encode_envelope("v1", "Namespace", message))

    def build_plain_record(self, api_version: str, kind: str, resource: str, at: int, content: bytes) -> Record:
        name = f"{self.name}-{at}"
        fields = encode_fields(list_fields(metadata=list_fields(labels=list_fields(*self.labels))))
        metadata = self.encode_metadata(name, self.draw_uid()) + self.encoded_labels
        metadata += self.encode_manager("helm", api_version, fields)
        return self.build_record(resource, name, encode_envelope(api_version, kind, encode((1, metadata)) + content))

    def build_record(self, resource: str, name: str, value: bytes) -> Record:
        return Record(f"{resource}/{self.namespace}/{name}", value)

    def encode_metadata(self, name: str, uid: str) -> bytes:
        return encode((1, name), (2, ""), (3, self.namespace), (4, ""), (5, uid), (6, ""), (7, 0), (8, self.created))

    def encode_manager(self, manager: str, api_version: str, fields: bytes, subresource: str = "") -> bytes:
        entry = encode((1, manager), (2, "Update"), (3, api_version), (4, self.created), (6, "FieldsV1"))
        return encode((17, entry + encode((7, fields), (8, subresource))))

    def format_address(self, pod: int) -> str:
        return f"10.{self.number >> 8 & 255}.{self.number & 255}.{pod + 1}"

    def draw_setting(self) -> str:
        return f"{self.random.choice(WORDS)}.{self.namespace}.svc.cluster.local:{self.random.randrange(8000, 8100)}"

    def draw_hex(self, digits: int) -> str:
        return f"{self.random.getrandbits(digits * 4):0{digits}x}"

    def draw_uid(self) -> str:
        digits = self.draw_hex(30)
        return f"{digits[:8]}-{digits[8:12]}-4{digits[12:15]}-a{digits[15:18]}-{digits[18:]}"


def encode_owner(kind: str, name: str, uid: str) -> bytes:
    return encode((13, encode((1, kind), (3, name), (4, uid), (5, "apps/v1"), (6, True), (7, True))))
