"""A record is written only if every API server has a key that opens it."""

import json
from base64 import b64encode

import pytest
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from nacl.secret import SecretBox

from activities.adapters.crypto.record_cipher import decrypt_record
from quorate.continuous.object_keys import parse_object_key
from quorate.kubernetes.encryption import parse_encryption_config
from quorate.undelete.record_keys import RecordKeys

KEY, RIGHT, WRONG = b"/registry/secrets/shop/db", b"r" * 32, b"w" * 32
PLAIN = b'{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db", "namespace": "shop", "uid": "1"}}'.ljust(
    111
)
ENCRYPTED = {
    "aescbc": bytes(16) + Cipher(algorithms.AES(RIGHT), modes.CBC(bytes(16))).encryptor().update(PLAIN + b"\x01"),
    "aesgcm": bytes(12) + AESGCM(RIGHT).encrypt(bytes(12), PLAIN, KEY),
    "secretbox": bytes(SecretBox(RIGHT).encrypt(PLAIN, bytes(24))),
}


def build_config(provider, secret=RIGHT, resource="secrets"):
    settings = (
        {"name": "one"} if provider == "kms" else {"keys": [{"name": "one", "secret": b64encode(secret).decode()}]}
    )
    return parse_encryption_config(
        json.dumps({"resources": [{"resources": [resource], "providers": [{provider: settings}]}]}).encode()
    )


def explain(value, **configs):
    keys = RecordKeys(configs, decrypt_record)
    return keys.explain_unreadable(parse_object_key(KEY), KEY, value, keys.open_record(KEY, value))


@pytest.mark.parametrize("provider", ENCRYPTED)
def test_key_of_the_same_name_does_not_count(provider):
    value = f"k8s:enc:{provider}:v1:one:".encode() + ENCRYPTED[provider]
    assert explain(value, a=build_config(provider), b=build_config(provider, resource="*.*")) == ""
    others = {"b": build_config(provider, WRONG), "c": build_config(provider, resource="configmaps")}
    assert explain(value, a=build_config(provider), **others).endswith("is another one on b, c")


def test_plain_record_needs_the_provider_identity():
    assert explain(PLAIN, a=build_config("aescbc", resource="configmaps")) == ""
    assert "`identity` is not configured on a" in explain(PLAIN, a=build_config("aescbc"))


def test_record_of_a_kms_needs_its_plugin_on_every_node():
    assert explain(b"k8s:enc:kms:v2:one:data", a=build_config("kms"), b=build_config("aescbc")).endswith("on b")


@pytest.mark.parametrize("text", [b"", b"[", b"resources: 3", b"resources: [{providers: [{aescbc: {}}]}]"])
def test_invalid_configuration_is_not_taken_for_none(text):
    assert parse_encryption_config(text) is None
