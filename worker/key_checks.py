"""Check that new backups can be decrypted here, and that the inventory trusts this machine's signatures."""

import os
import stat
from pathlib import Path
from typing import TYPE_CHECKING

from activities.adapters.crypto.signatures import load_signing_key
from activities.streams.codecs import decrypt_stream
from quorate.backup.signatures import format_trust_line
from quorate.common.advice import Advice, advise
from quorate.common.errors import Denied, QuorateError, Refusal
from quorate.common.quantities import format_count
from worker.runtime.namespace_ownership import SIGNING_KEY_FILE

if TYPE_CHECKING:
    from quorate.inventory.backup_policy import Backup
    from quorate.ports import Cipher, KeySigner
    from worker.inventory_file import Settings

SAMPLE = b"a few bytes"


def check_encryption(cipher: Cipher, policy: Backup) -> str:
    """Encrypt a sample for the recipients and decrypt it. An error names the key that is missing or unusable."""
    if not policy.identities:
        raise Denied(
            "backup.identities is empty, so this machine cannot decrypt backups to verify or restore them",
            next=advise("config validate", comment='after you added to `backup`: identities: ["file:/path/age.key"]'),
        )
    ciphertext = cipher.encrypted((SAMPLE,), policy.recipients)
    assert b"".join(decrypt_stream(cipher, ciphertext, policy.recipients, policy.identities, "a test text")) == SAMPLE
    count = len(policy.recipients)
    return f"backups are encrypted for {format_count(count, 'key')}, and this machine can decrypt them"


def can_decrypt_sample(cipher: Cipher, ciphertext: bytes, identity: str) -> bool:
    """Tell whether the identity decrypts `ciphertext` to `SAMPLE`."""
    try:
        return b"".join(cipher.decrypted((ciphertext,), (identity,), "a test text")) == SAMPLE
    except QuorateError:
        return False


def check_signing_key(signer: KeySigner, trust: tuple[str, ...]) -> str:
    """Refusal if readers with this inventory would not trust a manifest of this machine."""
    key = signer.public_key
    if trust and key not in trust:
        raise Refusal(f"this machine signs backups with {key}, which is not in `trust`, so they are not trusted")
    return f"this machine signs backups with {key}" + (
        "" if trust else "; `trust` is empty, so only the backups of this machine count"
    )


def list_trust_warnings(settings: Settings) -> tuple[str, ...]:
    """Warn of each cluster whose `trust` lacks this machine's key. The key is created if there is none."""
    trusts = {name: cluster.trust for name, cluster in settings.inventory.clusters.items() if cluster.trust}
    if not trusts:
        return ()
    try:
        key = load_signing_key(settings.state / SIGNING_KEY_FILE).public_key
    except Denied as error:
        return (str(error),)
    return tuple(
        f"The signing key of this daemon is not in `trust` of {name}, so the backups that it takes are not trusted. "
        f"Under clusters.{name}, replace `trust` with this line, then run `quorate reload`:\n"
        f"    {format_trust_line(trust, key)}"
        for name, trust in trusts.items()
        if key not in trust
    )


def describe_readable_key(path: Path) -> str:
    """Warn of a private key that other accounts can read; "" if none can, or if the file is missing.

    The group may read a file of another owner: that is how a service is given a secret.
    """
    try:
        status = path.stat()
    except OSError:
        return ""
    readers = stat.S_IROTH | (stat.S_IRGRP if status.st_uid == os.geteuid() else 0)
    if not status.st_mode & readers:
        return ""
    return (
        f"other accounts can read {path} (mode {stat.S_IMODE(status.st_mode):o}), and this key decrypts the backups"
    )


def advise_chmod(path: Path) -> Advice:
    return Advice("chmod 600", (str(path),))
