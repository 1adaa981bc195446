"""The keys of `quorate init`: the age key that encrypts backups, and the key of this machine that signs them."""

import os
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from activities.adapters.crypto.age import PyrageCipher, list_native_recipients
from activities.adapters.crypto.signatures import load_signing_key
from activities.adapters.local.local_secrets import LocalSecrets
from activities.durable_files import make_private_directory
from quorate.backup.catalogue import Manifest
from quorate.backup.recovery_kit import explain_left_out_keys, get_token_path, has_ca_keys, needs_ca_keys
from quorate.cluster.discovery.backup_settings import has_ca_key_choice, has_server_token
from quorate.cluster.discovery.node_survey import VisitedNode
from quorate.common.errors import NOTHING_DONE, BadInput, Denied
from quorate.common.ssh_signatures import format_fingerprint
from quorate.inventory.models import Cluster
from worker.inventory_file import Settings
from worker.key_checks import SAMPLE, can_decrypt_sample
from worker.runtime.namespace_ownership import SIGNING_KEY_FILE, prepare_ownership
from worker.service.setup.dialog import SetupDialog
from worker.service.setup.files import append_line, map_file_errors


@dataclass(frozen=True, slots=True)
class AgeKey:
    """A file with a private key, and the recipients that it decrypts for."""

    path: Path
    recipients: tuple[str, ...]
    text: str = field(repr=False)
    is_new: bool = False  # the file has still to be written

    @property
    def reference(self) -> str:
        return f"file:{self.path}"

    def format_file(self, signing_key: str) -> bytes:
        """Format a new file. It names the signing key, so that its copy tells later which signer to trust."""
        signer = f"{format_signer_comment(signing_key)}\n" if signing_key else ""
        return f"# public key: {self.recipients[0]}\n{signer}{self.text}\n".encode()

    def add_signer(self, signing_key: str) -> bool:
        """Append a comment with the signer to a file that exists. False if the file cannot take it."""
        if self.recipients[0].startswith("ssh-"):  # other programs read that file
            return False
        try:
            append_line(self.path, format_signer_comment(signing_key))
        except BadInput:
            return False
        return True

    def names_signer(self, signing_key: str) -> bool:
        """Tell whether the file named this signer when it was read."""
        return format_fingerprint(signing_key) in self.text


def format_signer_comment(signing_key: str) -> str:
    return f"# Quorate signs the backups with: {format_fingerprint(signing_key)}"


def record_signer(key: AgeKey, signing_key: str) -> str:
    """Let a key file that exists name this machine's signer, and say what the person has to do; "" if nothing."""
    if key.is_new or key.names_signer(signing_key):
        return ""
    reason = "After you lose this machine, that tells you that its backups are yours."
    if key.add_signer(signing_key):
        return (
            f"Copy {key.path} to your safe place again now: init has added the signer of this machine to it. {reason}"
        )
    return f"Keep the signer of this machine, {format_fingerprint(signing_key)}, with your copy of the key. {reason}"


def make_age_key(path: Path) -> AgeKey:
    """Make a key in memory."""
    pair = PyrageCipher(LocalSecrets({})).pair()
    return AgeKey(path, (pair.recipient,), pair.identity, is_new=True)


def read_age_key(path: Path, used_recipients: Collection[str]) -> AgeKey:
    """Read a key. An SSH key is recognised by the recipients of earlier backups that it decrypts for."""
    secrets, reference = LocalSecrets({}), f"file:{path}"
    try:
        content = secrets.resolve(reference)
    except Denied as error:
        raise BadInput(f"the key cannot be read: {error}", outcome=NOTHING_DONE) from error
    cipher = PyrageCipher(secrets)

    def is_decrypted(recipient: str) -> bool:
        try:
            return can_decrypt_sample(cipher, b"".join(cipher.encrypted((SAMPLE,), (recipient,))), reference)
        except BadInput:
            return False

    ssh_recipients = (each for each in used_recipients if each.startswith("ssh-"))
    recipients = (*list_native_recipients(content, reference), *filter(is_decrypted, ssh_recipients))
    if not recipients:
        raise BadInput(
            f"{path} has no line that begins with AGE-SECRET-KEY-1, and it decrypts no backup in the store; nothing "
            "was done"
        )
    return AgeKey(path, recipients, content.decode(errors="replace"))


def read_signing_key(state: Path) -> str:
    """Return the public key of this machine; "" if it has none yet."""
    path = state / SIGNING_KEY_FILE
    return load_signing_key(path).public_key if os.access(path, os.F_OK) else ""


def create_signing_key(settings: Settings) -> str:
    """Create the key of this machine if there is none, and return its public half."""
    with map_file_errors(settings.state):
        make_private_directory(settings.state)
        # A daemon takes a signing key without this record for the state of an old version, which had no `id`.
        prepare_ownership(settings)
    return load_signing_key(settings.state / SIGNING_KEY_FILE).public_key


# Settle whether backups have the keys of the certificate authorities, and tell what follows from the choice.

EXPLANATION = (
    "If all machines of this cluster are lost, a restore onto new ones needs the keys of its certificate "
    "authorities. With those keys in the backups, whoever can decrypt a backup can issue certificates for the "
    "cluster."
)
QUESTION = "Put the keys of the authorities into the encrypted backups?"


def choose_ca_keys(
    nodes: tuple[VisitedNode, ...],
    dialog: SetupDialog,
    *,
    flag: bool | None,
    has_store: bool,
    newest: Manifest | None = None,
) -> bool:
    """Take the answer from the flag, else from the newest backup if it has the keys, else from the terminal.

    Without an answer the keys go in, unless the newest bundle lacks them: that may have been a refusal.
    """
    if flag is False and has_server_token(nodes):
        raise BadInput(
            "--no-ca-keys is impossible on this distribution: its snapshot has those keys, and the bundle has the "
            "token that opens them. To keep the token out of the backups, run init without this option, and write "
            "`bundle: off` into the inventory; no inventory was written"
        )
    if flag is None and newest and has_ca_keys(newest):
        return True
    if flag is not None:
        return flag
    was_left_out = bool(newest and newest.bundle)
    if not (has_store and dialog.may_ask and has_ca_key_choice(nodes)):
        return not was_left_out
    dialog.show_notice(EXPLANATION)
    return dialog.ask_yes(QUESTION) if was_left_out else dialog.ask_value(f"{QUESTION} [Y/n]", parse_default_yes)


def parse_default_yes(answer: str) -> bool:
    if answer.lower() not in {"", "y", "yes", "n", "no"}:
        raise BadInput("expected y or n", outcome=NOTHING_DONE)
    return not answer.lower().startswith("n")


def describe_ca_keys(cluster: Cluster) -> Iterator[str]:
    """Say what the backups hold for the loss of all machines; nothing if the cluster has no authority."""
    if get_token_path(cluster):
        yield "in the backups, with the server token: whoever can decrypt a backup can issue certificates"
    elif needs_ca_keys(cluster) and not explain_left_out_keys(cluster):
        yield "in the backups: whoever can decrypt a backup can issue certificates"
    elif needs_ca_keys(cluster):
        yield "not in the backups; to survive the loss of all machines, turn on `ca_keys` in the file"
