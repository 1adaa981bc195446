"""Decide whether the cluster can still read a former record that an undelete is going to bring back."""

from collections.abc import Callable
from dataclasses import dataclass, field

from quorate.continuous.object_keys import ObjectKey
from quorate.engine.undeletion import ObjectName
from quorate.kubernetes.encryption import KMS, parse_envelope
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.scaled_fields import get_field
from quorate.undelete.comparison import DEFINITION_KIND, LiveState, is_terminating
from quorate.undelete.record_keys import SEALED_FIELD, RecordKeys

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
