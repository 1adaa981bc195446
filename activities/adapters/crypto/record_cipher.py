"""Decrypt a record as an API server does (k8s.io/apiserver/pkg/storage/value/encrypt)."""

from contextlib import suppress

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.padding import PKCS7
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from quorate.kubernetes.encryption import StorageKey

BLOCK_BYTES, NONCE_BYTES = 16, 12


def decrypt_record(storage_key: StorageKey, key: bytes, data: bytes) -> bytes:
    """Return the plain value of the record under `key`. With a wrong storage key it is empty, or it is noise."""
    with suppress(ValueError, InvalidTag, CryptoError):
        match storage_key.provider:
            case "aescbc":
                cipher = Cipher(algorithms.AES(storage_key.secret), modes.CBC(data[:BLOCK_BYTES])).decryptor()
                padding = PKCS7(8 * BLOCK_BYTES).unpadder()
                return padding.update(cipher.update(data[BLOCK_BYTES:]) + cipher.finalize()) + padding.finalize()
            case "aesgcm":
                return AESGCM(storage_key.secret).decrypt(data[:NONCE_BYTES], data[NONCE_BYTES:], key)
            case "secretbox":
                return SecretBox(storage_key.secret).decrypt(data)
    return b""
