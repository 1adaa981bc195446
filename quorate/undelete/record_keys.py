"""Open records with the keys that the API servers have now, and tell whether every server could read them.

The name of a key proves nothing, because names are used again, and a bundle may be older than the key. So records
are decrypted in memory. The bytes that go into etcd are the stored ones.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from quorate.continuous.object_keys import ObjectKey, parse_object_key
from quorate.engine.undeletion import ObjectName
from quorate.kubernetes.encryption import IDENTITY, KMS, EncryptionConfig, StorageKey, parse_envelope
from quorate.kubernetes.kinds import KubeObject, get_group_kind
from quorate.kubernetes.object_content import get_field
from quorate.kubernetes.object_shapes import SHAPE_BY_KIND
from quorate.kubernetes.stored_objects import UNNAMED, decode_stored_object
from quorate.undelete.comparison import DEFINITION_KIND, LiveState, is_terminating

DecryptRecord = Callable[[StorageKey, bytes, bytes], bytes]  # with the key in etcd, and the encrypted data
SEALED_FIELD = f"{UNNAMED}sealed"
# The kinds that Quorate can write without a look inside.
SEALED_KINDS = {"secrets": "Secret", "configmaps": "ConfigMap"}
KIND_BY_RESOURCE = {f"{kind.lower()}s": (group, kind) for group, kind in SHAPE_BY_KIND}


def decode_object(key: bytes, value: bytes) -> KubeObject | None:
    """Decode a record that may be brought back. None unless it has a uid, and is the object that its key names."""
    if not ((name := parse_object_key(key)) and (found := decode_stored_object(value))):
        return None
    metadata, kind = found["metadata"], get_group_kind(found)
    is_same_name = (metadata.get("namespace", ""), metadata["name"]) == (name.namespace, name.name)
    is_same_kind = KIND_BY_RESOURCE.get(name.resource) == (kind if kind in SHAPE_BY_KIND else None)
    return found if is_same_name and is_same_kind and metadata.get("uid") else None


@dataclass(frozen=True, slots=True)
class RecordKeys:
    """The encryption settings of each API server, by node. The name of a key proves nothing, so each key is tried."""

    configs: Mapping[str, EncryptionConfig] = field(repr=False)
    decrypt: DecryptRecord

    def decode_record(self, key: bytes, value: bytes) -> KubeObject | None:
        """Return the object; None if no key opens it, as with KMS, or if it is not understood."""
        return next((each for _, each in self._try_keys(key, value)), None)

    def open_record(self, key: bytes, value: bytes) -> KubeObject:
        """Return the object. A stand-in for one that cannot be decoded is equal only to that of the same bytes."""
        name = parse_object_key(key)
        assert name, "only objects are opened"
        if found := self.decode_record(key, value):
            return found
        metadata = {"name": name.name, "namespace": name.namespace, "uid": f"{UNNAMED}{hash((key, value))}"}
        kind = SEALED_KINDS.get(name.resource, name.resource.lower())
        return {"apiVersion": "v1", "kind": kind, "metadata": metadata, SEALED_FIELD: value}

    def explain_unreadable(self, name: ObjectKey, key: bytes, value: bytes, former: KubeObject) -> str:
        """Say why some API server may be unable to read the record; "" if each has its key or its KMS plugin."""
        envelope = parse_envelope(value)
        if envelope.provider == KMS and name.resource not in SEALED_KINDS:
            return "a KMS plugin has encrypted it, so its kind and its fields are unknown"
        if envelope.provider == IDENTITY and SEALED_FIELD in former:
            return "it is stored in a format that Quorate does not know"
        if envelope.provider in {KMS, IDENTITY}:
            fitting = {StorageKey(envelope.provider, envelope.name)}
        else:
            fitting = {each for each, _ in self._try_keys(key, value)}
        resource = name.resource.partition(".")[0], get_group_kind(former)[0]
        nodes = ", ".join(
            node for node, each in self.configs.items() if fitting.isdisjoint(each.list_keys(*resource))
        )
        if nodes and envelope.provider == IDENTITY:
            return f"it is not encrypted, and the provider `identity` is not configured on {nodes}"
        return nodes and f"its key `{envelope.name}` of {envelope.provider} is missing or is another one on {nodes}"

    def _try_keys(self, key: bytes, value: bytes) -> Iterator[tuple[StorageKey, KubeObject]]:
        envelope = parse_envelope(value)
        if envelope.provider == IDENTITY:
            plain = {StorageKey(IDENTITY): value}
        else:
            known = {each for config in self.configs.values() for keys in config.keys.values() for each in keys}
            fitting = (each for each in known if (each.provider, each.name) == (envelope.provider, envelope.name))
            plain = {each: self.decrypt(each, key, envelope.data) for each in fitting}
        return ((each, found) for each, data in plain.items() if (found := decode_object(key, data)))


# Decide whether the cluster can still read a former record that an undelete is going to bring back.

SEALED_REASON = "no key on the nodes opens its record, so it cannot be created through the API"
HasKmsKey = Callable[[str, str, bytes], bool]  # by the resource, the name of the plugin, and the id of its key


@dataclass(frozen=True, slots=True)
class FormerRecord:
    """A deleted object, and how etcd has stored it."""

    name: ObjectName
    stored_key: bytes
    key: ObjectKey
    value: bytes = field(repr=False)
    content: KubeObject = field(repr=False)


def find_record_problem(
    record: FormerRecord,
    keys: RecordKeys,
    present: LiveState,
    has_kms_key: HasKmsKey,
    *,
    is_served: bool,
    is_written: bool,
) -> str:
    """Return the first problem, or "". Unless the record is written into etcd, no API server has to read it."""
    if not is_written and SEALED_FIELD in record.content:
        return SEALED_REASON
    if is_written and (
        problem := keys.explain_unreadable(record.key, record.stored_key, record.value, record.content)
    ):
        return problem
    envelope = parse_envelope(record.value)
    if envelope.provider == KMS and not has_kms_key(record.key.resource, envelope.name, envelope.kms_key_id):
        return "no present record shows that the KMS still has its key"
    if not is_served or (record.key.is_custom and not is_stored_version(record, present)):
        return f"the cluster no longer stores and serves {record.name.kind} in {record.name.api_version}"
    return "it was already being deleted in this state" if is_written and is_terminating(record.content) else ""


def is_stored_version(record: FormerRecord, present: LiveState) -> bool:
    definition = present.get(ObjectName("apiextensions.k8s.io/v1", DEFINITION_KIND, "", record.key.resource))
    versions = get_field(definition, ("status", "storedVersions")) or ()
    return definition is None or record.name.api_version.rpartition("/")[2] in versions
