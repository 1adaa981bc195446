"""Settle whether backups have the keys of the certificate authorities, and tell what follows from the choice."""

from collections.abc import Iterator

from quorate.backup.catalogue import Manifest
from quorate.backup.site_loss import explain_left_out_keys, get_token_path, has_ca_keys, needs_ca_keys
from quorate.discovery.backup_settings import has_ca_key_choice, has_server_token
from quorate.discovery.node_survey import VisitedNode
from quorate.errors import BadInput
from quorate.inventory.models import Cluster
from worker.service.setup.dialog import SetupDialog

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
        raise BadInput("expected y or n; nothing was done")
    return not answer.lower().startswith("n")


def describe_ca_keys(cluster: Cluster) -> Iterator[str]:
    """Say what the backups hold for the loss of all machines; nothing if the cluster has no authority."""
    if get_token_path(cluster):
        yield "in the backups, with the server token: whoever can decrypt a backup can issue certificates"
    elif needs_ca_keys(cluster) and not explain_left_out_keys(cluster):
        yield "in the backups: whoever can decrypt a backup can issue certificates"
    elif needs_ca_keys(cluster):
        yield "not in the backups; to survive the loss of all machines, turn on `ca_keys` in the file"
