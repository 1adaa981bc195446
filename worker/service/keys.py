"""The keys that decrypt backups: list the recipients, test an identity, create a key."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from activities.durable_files import create_file
from activities.streams.pipeline import drain_stream
from activities.streams.snapshot_reader import read_snapshot
from quorate.backup.catalogue import Manifest
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import BadInput, QuorateError
from quorate.inventory.backup_policy import Backup
from quorate.ports import Cipher
from worker.key_checks import SAMPLE, can_decrypt_sample
from worker.runtime.wiring import Wiring
from worker.service.answer import NOT_IN_JSON, Answer, ErrorAnswer
from worker.service.backup.lookup import find_snapshot, list_counting_backups, read_backup_index
from worker.service.setup.keys import AgeKey


class Recipient(Answer):
    recipient: str
    """The public key for which backups are encrypted."""
    opened_by: Sequence[str]
    """The identities on this machine that decrypt for this recipient."""
    newest_backup: bool
    """True if the newest backup is encrypted for it."""
    error: str | None = None
    """Why this recipient could not be tested."""


class KeyList(Answer, heading="quorate keys ls"):
    cluster: str
    recipients: Sequence[Recipient]
    """One object for each recipient of the inventory."""
    identities: Sequence[str]
    """The references to the private keys that the inventory names."""
    newest: str | None
    """The id of the newest backup."""
    still_for: Mapping[str, int]
    """The number of backups that no present recipient can decrypt, for each of their former recipients."""
    error: ErrorAnswer | None = None
    advice: Advice = NOT_IN_JSON  # it supplies a missing key, and is empty if none is missing


class KeyTest(Answer, heading="quorate keys test"):
    cluster: str
    snapshot: str
    """The backup with which it was tested."""
    ok: bool
    """True if the key decrypts the backup and the result is undamaged."""
    size_bytes: int
    sha256: str
    identity: str
    """The key that was tested."""
    error: ErrorAnswer | None = None


class NewKey(Answer, heading="quorate keys new, rotate"):
    cluster: str
    recipient: str
    """The public key to write into the inventory."""
    file: Path
    """The file that holds the new private key."""
    needed_for: Sequence[str]
    """The ids of the backups that only the old keys decrypt."""
    next: Advice
    """The command to run after you have edited the inventory."""
    error: ErrorAnswer | None = None


def list_keys(wiring: Wiring, cluster: str) -> KeyList:
    policy = wiring.settings.get_cluster(cluster).backup
    backups = list_counting_backups(wiring, cluster)
    newest = backups[-1] if backups else None
    recipients = tuple(check_recipient(wiring.cipher, each, policy, newest) for each in policy.recipients)
    advice = NO_ADVICE
    if not any(each.opened_by for each in recipients):
        advice = advise("keys new", cluster, "--to", str(wiring.settings.path.with_name(f"{cluster}-age.key")))
    elif newest and not all(each.newest_backup for each in recipients):
        advice = advise("backup", cluster, comment="some recipients cannot decrypt the newest one")
    return KeyList(
        cluster=cluster,
        recipients=recipients,
        identities=policy.identities,
        newest=newest.id if newest else None,
        still_for=count_former_recipients(list_stored_backups(wiring, cluster), policy),
        advice=advice,
    )


def check_recipient(cipher: Cipher, public_key: str, policy: Backup, newest: Manifest | None) -> Recipient:
    """Test the recipient: encrypt a few bytes for it alone, and decrypt them."""
    has_newest_backup = newest is not None and public_key in newest.recipients
    try:
        ciphertext = b"".join(cipher.encrypted((SAMPLE,), (public_key,)))
    except QuorateError as error:
        return Recipient(recipient=public_key, opened_by=(), newest_backup=has_newest_backup, error=str(error))
    identities = tuple(each for each in policy.identities if can_decrypt_sample(cipher, ciphertext, each))
    return Recipient(recipient=public_key, opened_by=identities, newest_backup=has_newest_backup)


def count_former_recipients(backups: list[Manifest], policy: Backup) -> dict[str, int]:
    """Count backups that no present recipient can decrypt, by their former recipients."""
    counts = Counter[str]()
    for each in backups:
        if each.encryption and not set(each.encryption.recipients) & set(policy.recipients):
            counts.update(each.encryption.recipients)
    return dict(counts)


def decrypt_newest_backup(
    wiring: Wiring, cluster: str, key_file: Path, *, store: str, answer: KeyTest, warn: Callable[[str], None]
) -> None:
    """Test a key: fetch, decrypt and compare the newest backup."""
    identity = f"file:{key_file.absolute()}"
    newest = find_snapshot(wiring, f"{cluster}/latest", store, warn=warn)
    answer.update(cluster=cluster, snapshot=newest.id, ok=False, identity=identity)
    if not newest.encryption:
        raise BadInput(f"{newest.id} is not encrypted, so it needs no key", next=advise("keys ls", cluster))
    object_store = wiring.choose_stores(store).at(wiring.settings.get_store(cluster, store))
    drain_stream(read_snapshot(object_store, wiring.cipher, newest, (identity,)))
    answer.update(ok=True, size_bytes=newest.size_bytes, sha256=newest.sha256)


def list_stored_backups(wiring: Wiring, cluster: str) -> list[Manifest]:
    """List the backups that need their key. A person can also restore one that is suspect or not trusted."""
    return list(read_backup_index(wiring, cluster, "").sound())


def create_key(wiring: Wiring, cluster: str, file: Path) -> NewKey:
    """Create a key pair in a new file. It names this machine's signer, if there is one. The inventory stays."""
    encrypted_backups = tuple(each.id for each in list_stored_backups(wiring, cluster) if each.encryption)
    pair = wiring.cipher.pair()
    key = AgeKey(file, (pair.recipient,), pair.identity, is_new=True)
    write_key_file(file.absolute(), key.format_file(wiring.read_own_key()).decode())
    return NewKey(
        cluster=cluster,
        recipient=pair.recipient,
        file=file.absolute(),
        needed_for=encrypted_backups,
        next=advise("backup", cluster),
    )


def write_key_file(path: Path, text: str) -> None:
    """Write the key to disk in a new file that only its owner can read. Never overwrite a file."""
    try:
        create_file(path, text.encode())
    except FileExistsError as error:
        raise BadInput(f"{path} already exists; nothing was written") from error
    except OSError as error:
        raise BadInput(f"{path} cannot be written: {error.strerror}") from error
