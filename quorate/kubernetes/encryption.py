"""The keys with which an API server encrypts its records, and the header of such a record."""

import re
from base64 import b64decode
from dataclasses import dataclass, field

import yaml

from quorate.common.protobuf import read_protobuf_message
from quorate.common.yaml_reader import check_limits

ENCRYPTION_FLAG = "encryption-provider-config"
LOCAL_PROVIDERS = ("aescbc", "aesgcm", "secretbox")  # their keys are in the configuration
KMS, IDENTITY = "kms", "identity"
ENVELOPE_HEAD = re.compile(rf"k8s:enc:({'|'.join((*LOCAL_PROVIDERS, KMS))}):(v\d+):([^:]*):".encode())
KMS_KEY_ID_FIELD = 2  # of `EncryptedObject` in KMS v2


@dataclass(frozen=True, slots=True)
class StorageKey:
    """One way in which an API server reads a record. KMS has no `secret`, and `identity` has no name either."""

    provider: str
    name: str = ""
    secret: bytes = field(default=b"", repr=False)


@dataclass(frozen=True, slots=True)
class RecordEnvelope:
    """A stored value. That of a record without encryption has the provider `identity`."""

    provider: str
    version: str
    name: str
    data: bytes = field(repr=False)

    @property
    def kms_key_id(self) -> bytes:
        """The id of the key in the KMS; empty if the record does not tell it."""
        is_told = (self.provider, self.version) == (KMS, "v2")
        return read_protobuf_message(self.data, KMS_KEY_ID_FIELD) if is_told else b""


@dataclass(frozen=True, slots=True)
class EncryptionConfig:
    """The file of `--encryption-provider-config`: the keys for each name of a resource or wildcard."""

    keys: dict[str, list[StorageKey]] = field(default_factory=dict)

    def list_keys(self, plural: str, group: str) -> list[StorageKey]:
        names = (f"{plural}.{group}".rstrip("."), f"*.{group}", "*.*")
        return next((self.keys[name] for name in names if name in self.keys), [StorageKey(IDENTITY)])


def is_encrypted(value: bytes) -> bool:
    return bool(ENVELOPE_HEAD.match(value))


def parse_envelope(value: bytes) -> RecordEnvelope:
    if head := ENVELOPE_HEAD.match(value):
        provider, version, name = (each.decode(errors="replace") for each in head.groups())
        return RecordEnvelope(provider, version, name, value[head.end() :])
    return RecordEnvelope(IDENTITY, "", "", value)


def parse_encryption_config(text: bytes) -> EncryptionConfig | None:
    """Parse the file; None if it is invalid. There is no error, because its message could quote a key."""
    keys = dict[str, list[StorageKey]]()
    try:
        check_limits(text)
        for entry in next(filter(None, yaml.safe_load_all(text)))["resources"]:
            listed = list[StorageKey]()
            for provider, settings in (pair for each in entry["providers"] for pair in each.items()):
                if provider in LOCAL_PROVIDERS:
                    listed += (
                        StorageKey(provider, each["name"], b64decode(each["secret"])) for each in settings["keys"]
                    )
                else:
                    listed.append(StorageKey(provider, settings.get("name", "")))
            for resource in entry["resources"]:
                keys.setdefault(resource, []).extend(listed)
    except yaml.YAMLError, StopIteration, ValueError, LookupError, TypeError, AttributeError:
        return None
    return EncryptionConfig(keys)
