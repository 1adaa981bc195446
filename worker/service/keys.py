"""The keys that decrypt backups: list the recipients, test an identity, create a key."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from activities.durable_files import create_file
from activities.streams.checksums import drain_stream
from activities.streams.snapshot_reader import read_snapshot
from quorate.advice import NO_ADVICE, Advice, advise
from quorate.backup.catalogue import Manifest
from quorate.errors import BadInput, QuorateError
from quorate.inventory.backup_policy import Backup
from quorate.ports import Cipher
from worker.key_checks import SAMPLE, can_decrypt_sample
from worker.runtime.wiring import Wiring
from worker.service.backups.lookup import find_snapshot, list_counting_backups, read_backup_index
from worker.service.setup.keys import AgeKey


@dataclass(frozen=True, slots=True)
class Recipient:
    """One recipient in the inventory."""

    public_key: str
    identities: tuple[str, ...]  # references to the keys on this machine that decrypt for it
    has_newest_backup: bool  # the newest backup is encrypted for it
    error: str = ""  # why it is unusable


@dataclass(frozen=True, slots=True)
class KeyList:
    """The recipients and the identities of a cluster. `advice` supplies a missing key, and is empty if none is."""

    cluster: str
    recipients: tuple[Recipient, ...]
    identities: tuple[str, ...]
    newest_backup: str  # its id; "" if there is none
    former_recipients: dict[str, int]  # with the number of backups that no present recipient can decrypt
    advice: Advice


@dataclass(frozen=True, slots=True)
class NewKey:
    """A key that was written into `file`, and the ids of the backups that still need the old keys."""

    cluster: str
    recipient: str
    file: Path
    encrypted_backups: tuple[str, ...]

    @property
    def advice(self) -> Advice:
        return advise("backup", self.cluster)


def list_keys(wiring: Wiring, cluster: str) -> KeyList:
    policy = wiring.settings.get_cluster(cluster).backup
    backups = list_counting_backups(wiring, cluster)
    newest = backups[-1] if backups else None
    recipients = tuple(check_recipient(wiring.cipher, each, policy, newest) for each in policy.recipients)
    advice = NO_ADVICE
    if not any(each.identities for each in recipients):
        advice = advise("keys new", cluster, "--to", str(wiring.settings.path.with_name(f"{cluster}-age.key")))
    elif newest and not all(each.has_newest_backup for each in recipients):
        advice = advise("backup", cluster, comment="some recipients cannot decrypt the newest one")
    former_recipients = count_former_recipients(list_stored_backups(wiring, cluster), policy)
    return KeyList(cluster, recipients, policy.identities, newest.id if newest else "", former_recipients, advice)


def check_recipient(cipher: Cipher, public_key: str, policy: Backup, newest: Manifest | None) -> Recipient:
    """Test the recipient: encrypt a few bytes for it alone, and decrypt them."""
    has_newest_backup = newest is not None and public_key in newest.recipients
    try:
        ciphertext = b"".join(cipher.encrypted((SAMPLE,), (public_key,)))
    except QuorateError as error:
        return Recipient(public_key, (), has_newest_backup, str(error))
    identities = tuple(each for each in policy.identities if can_decrypt_sample(cipher, ciphertext, each))
    return Recipient(public_key, identities, has_newest_backup)


def count_former_recipients(backups: list[Manifest], policy: Backup) -> dict[str, int]:
    """Count backups that no present recipient can decrypt, by their former recipients."""
    counts = Counter[str]()
    for each in backups:
        if each.encryption and not set(each.encryption.recipients) & set(policy.recipients):
            counts.update(each.encryption.recipients)
    return dict(counts)


def decrypt_newest_backup(
    wiring: Wiring, cluster: str, key_file: Path, *, store: str, fields: dict[str, Any], warn: Callable[[str], None]
) -> Manifest:
    """Test a key: fetch, decrypt and compare the newest backup. `fields` of the JSON are filled in on the way."""
    identity = f"file:{key_file.absolute()}"
    newest = find_snapshot(wiring, f"{cluster}/latest", store, warn=warn)
    fields.update(cluster=cluster, snapshot=newest.id, ok=False, identity=identity)
    if not newest.encryption:
        raise BadInput(f"{newest.id} is not encrypted, so it needs no key", next=advise("keys ls", cluster))
    object_store = wiring.choose_stores(store).at(wiring.settings.get_store(cluster, store))
    drain_stream(read_snapshot(object_store, wiring.cipher, newest, (identity,)))
    fields.update(ok=True, size_bytes=newest.size_bytes, sha256=newest.sha256)
    return newest


def list_stored_backups(wiring: Wiring, cluster: str) -> list[Manifest]:
    """List the backups that need their key. A person can also restore one that is suspect or not trusted."""
    index = read_backup_index(wiring, cluster, "")
    return list(index.sound())


def create_key(wiring: Wiring, cluster: str, file: Path) -> NewKey:
    """Create a key pair in a new file. It names this machine's signer, if there is one. The inventory stays."""
    encrypted_backups = tuple(each.id for each in list_stored_backups(wiring, cluster) if each.encryption)
    pair = wiring.cipher.pair()
    key = AgeKey(file, (pair.recipient,), pair.identity, is_new=True)
    write_key_file(file.absolute(), key.format_file(wiring.read_own_key()).decode())
    return NewKey(cluster, pair.recipient, file.absolute(), encrypted_backups)


def write_key_file(path: Path, text: str) -> None:
    """Write the key to disk in a new file that only its owner can read. Never overwrite a file."""
    try:
        create_file(path, text.encode())
    except FileExistsError as error:
        raise BadInput(f"{path} already exists; nothing was written") from error
    except OSError as error:
        raise BadInput(f"{path} cannot be written: {error.strerror}") from error
