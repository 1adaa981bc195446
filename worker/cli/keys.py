"""`quorate keys`: list the recipients of encrypted backups, test identities, create and rotate keys."""

import os
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.errors import BadInput, QuorateError
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.options import ClusterName, OutputOption, StoreName
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.service.exit_codes import FINDINGS

if TYPE_CHECKING:
    from quorate.backup.catalogue import Manifest
    from quorate.inventory.backup_policy import Backup
    from quorate.ports import Cipher
    from worker.runtime.wiring import Wiring

LS_FIELDS = ("cluster", "recipients", "identities", "newest", "still_for")
TEST_FIELDS = ("cluster", "snapshot", "ok", "size_bytes", "sha256", "identity")
ROTATE_FIELDS = ("cluster", "recipient", "file", "needed_for", "next")

app = typer.Typer(help="Manage the keys that decrypt backups.", no_args_is_help=True, rich_markup_mode=None)

IdentityFileOption = Annotated[
    Path,
    typer.Option(
        "--identity",
        metavar="FILE",
        help="Test the key in this file, such as the copy that you keep in a safe place.",
    ),
]
NewFileOption = Annotated[
    Path, typer.Option("--to", metavar="FILE", help="Write into this new file. Only its owner can read it.")
]


@dataclass(frozen=True, slots=True)
class RecipientRow:
    """One recipient in the inventory.

    `opened_by` are references to identities, `why` is the reason if it is unusable.
    """

    recipient: str
    opened_by: tuple[str, ...]
    newest: bool
    why: str = ""


@app.command()
def ls(ctx: typer.Context, cluster: ClusterName, output: OutputOption = OutputForm.TABLE) -> int:
    """List the recipients for which backups are encrypted.

    For each recipient, the list shows whether a key on this machine belongs to it, and whether the newest backup is
    encrypted for it.
    """
    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(LS_FIELDS)) as fields:
        wiring = here.wiring()
        policy = wiring.settings.cluster(cluster).backup
        found = list_counted_manifests(wiring, cluster)
        newest = found[-1] if found else None
        rows = [build_recipient_row(wiring.cipher, each, policy, newest) for each in policy.recipients]
        former = count_former_recipients(found, policy)
        fields.update(cluster=cluster, identities=list(policy.identities), still_for=former)
        fields.update(newest=newest.id if newest else None, recipients=[recipient_json(each) for each in rows])
    if output is OutputForm.JSON:
        print_json({**fields, "error": None})
    else:
        print_text(render_recipients(rows, newest, former, policy))
        if following := format_key_remedy(rows, newest, wiring.settings.path, cluster):
            print_text(f"next: {here.format_advice(following)}")
    opens = any(each.opened_by for each in rows)
    return 0 if opens and all(each.newest or newest is None for each in rows) else FINDINGS


def format_key_remedy(rows: list[RecipientRow], newest: "Manifest | None", inventory: Path, cluster: str) -> str:
    """Return the command that supplies a missing key, or an empty text."""
    if not any(each.opened_by for each in rows):
        return f"quorate keys new {cluster} --to {shlex.quote(str(inventory.with_name(f'{cluster}-age.key')))}"
    if newest and not all(each.newest for each in rows):
        return f"quorate backup {cluster}  # some recipients cannot decrypt the newest one"
    return ""


@app.command("test")
def try_identity(
    ctx: typer.Context,
    cluster: ClusterName,
    identity: IdentityFileOption,
    store: StoreName = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Test whether a key decrypts the newest backup.

    Quorate fetches, decrypts and compares the whole backup, and keeps nothing.
    """
    from activities.streams.checksums import drain_stream
    from activities.streams.snapshot_reader import read_snapshot
    from worker.service.snapshot_lookup import find_snapshot

    here = cli_context(ctx)
    reference = f"file:{identity.absolute()}"
    with json_errors(here, output, dict.fromkeys(TEST_FIELDS)) as fields:
        wiring = here.wiring()
        newest = find_snapshot(wiring, f"{cluster}/latest", store)
        fields.update(cluster=cluster, snapshot=newest.id, ok=False, identity=reference)
        if not newest.encryption:
            raise BadInput(f"{newest.id} is not encrypted, so it needs no key", next=f"quorate keys ls {cluster}")
        there = wiring.stores.at(wiring.settings.store(cluster, store))
        drain_stream(read_snapshot(there, wiring.cipher, newest, (reference,)))
        fields.update(ok=True, size_bytes=newest.size_bytes, sha256=newest.sha256)
    if output is OutputForm.JSON:
        print_json({**fields, "error": None})
    else:
        print_text(f"{identity} decrypts {newest.id}: {newest.size_bytes} bytes, sha256 {newest.sha256}")
    return 0


@app.command()
def new(ctx: typer.Context, cluster: ClusterName, to: NewFileOption, output: OutputOption = OutputForm.TABLE) -> int:
    """Create a first or an additional key.

    The key is written into a new file. The command prints what you have to add to the inventory.
    """
    return make_key(ctx, cluster, to, output)


@app.command()
def rotate(
    ctx: typer.Context, cluster: ClusterName, to: NewFileOption, output: OutputOption = OutputForm.TABLE
) -> int:
    """Create a key that replaces the present one.

    The key is written into a new file. The command prints what you have to change in the inventory, and how long you
    have to keep the old keys.
    """
    return make_key(ctx, cluster, to, output, instead=True)


def make_key(ctx: typer.Context, cluster: str, to: Path, output: OutputForm, *, instead: bool = False) -> int:
    """Create a key pair. `instead` means that it replaces another one."""
    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(ROTATE_FIELDS)) as fields:
        wiring = here.wiring()
        wiring.settings.cluster(cluster)
        needed = [each.id for each in list_counted_manifests(wiring, cluster) if each.encryption]
        pair = wiring.cipher.pair()
        write_key_file(to.absolute(), f"# public key: {pair.recipient}\n{pair.identity}\n")
        following = f"quorate backup {cluster}"
        fields.update(cluster=cluster, recipient=pair.recipient, file=str(to.absolute()))
        fields.update(needed_for=needed, next=here.format_advice(following))
    if output is OutputForm.JSON:
        print_json({**fields, "error": None})
    else:
        place = " instead of the old one" if instead else ""
        print_text(
            render_new_key(cluster, pair.recipient, to.absolute(), needed, here.format_advice(following), place)
        )
    return 0


def list_counted_manifests(wiring: "Wiring", cluster: str) -> "list[Manifest]":
    """List manifests of backups that count, the oldest first."""
    from worker.service.snapshot_lookup import find_discounted_snapshots, read_backup_index

    shelf = read_backup_index(wiring, cluster, "")
    out = find_discounted_snapshots(wiring, cluster, shelf)
    return [each for each in shelf.manifests if each.counts and each.id not in out]


def build_recipient_row(
    cipher: "Cipher", recipient: str, policy: "Backup", newest: "Manifest | None"
) -> RecipientRow:
    """Test the recipient: encrypt a few bytes for it alone, and decrypt them."""
    held = newest.recipients if newest else ()
    try:
        sealed = b"".join(cipher.encrypted((b"a few bytes",), (recipient,)))
    except QuorateError as error:
        return RecipientRow(recipient, (), recipient in held, str(error))
    opened = tuple(each for each in policy.identities if can_open(cipher, sealed, each))
    return RecipientRow(recipient, opened, recipient in held)


def can_open(cipher: "Cipher", sealed: bytes, identity: str) -> bool:
    try:
        return b"".join(cipher.decrypted((sealed,), (identity,), "a test text")) == b"a few bytes"
    except QuorateError:
        return False


def count_former_recipients(found: "list[Manifest]", policy: "Backup") -> dict[str, int]:
    """Count backups that no present recipient can decrypt, by their former recipients."""
    former: dict[str, int] = {}
    for each in found:
        if each.encryption and not set(each.encryption.recipients) & set(policy.recipients):
            for recipient in each.encryption.recipients:
                former[recipient] = former.get(recipient, 0) + 1
    return former


def write_key_file(path: Path, text: str) -> None:
    """Write the key to disk in a new file that only its owner can read. Never overwrite a file."""
    try:
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
    except FileExistsError as error:
        raise BadInput(f"{path} already exists; nothing was written") from error
    except OSError as error:
        raise BadInput(f"{path} cannot be written: {error.strerror}") from error


def recipient_json(each: RecipientRow) -> dict[str, Any]:
    return {
        "recipient": each.recipient,
        "opened_by": list(each.opened_by),
        "newest_backup": each.newest,
        "error": each.why or None,
    }


def render_recipients(
    rows: list[RecipientRow], newest: "Manifest | None", former: dict[str, int], policy: "Backup"
) -> str:
    from worker.cli.views.format import format_table

    if not policy.recipients:
        return (
            "backups are not encrypted (backup.recipients is empty): everyone who can read the store can read "
            "every Secret"
        )
    cells = [
        [
            shorten_recipient(each.recipient),
            each.why or ", ".join(each.opened_by) or "no identity here: an escrow key, or a lost one",
            "-" if newest is None else "yes" if each.newest else "NO",
        ]
        for each in rows
    ]
    lines = [format_table([["RECIPIENT", "DECRYPTED BY", "NEWEST BACKUP"], *cells])]
    lines += [
        f"{count} older backups can only be decrypted by {shorten_recipient(key)}" for key, count in former.items()
    ]
    return "\n".join(lines)


def shorten_recipient(recipient: str) -> str:
    return recipient if len(recipient) <= 72 else f"{recipient[:60]}…{recipient[-8:]}"


def render_new_key(cluster: str, recipient: str, file: Path, needed: list[str], following: str, place: str) -> str:
    old = f"keep the old keys: {len(needed)} backups need them until they are pruned"
    return "\n".join(
        [
            f"a new key is in {file}: copy it to another site, so that it survives the loss of this machine",
            f"1. in the inventory of {cluster}, add to backup.recipients{place}:",
            f'     - "{recipient}"',
            f"   and to backup.identities{', beside the old one' * bool(place)}:",
            f'     - "file:{file}"',
            f"2. quorate reload, then {following}",
            f"3. {old if needed else 'no backup needs the old keys'}",
        ]
    )
