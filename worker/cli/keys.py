"""`quorate keys`: list the recipients of encrypted backups, test identities, create and rotate keys."""

from pathlib import Path
from typing import Annotated

import typer

from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.options import ClusterName, OutputOption, StoreName
from worker.cli.common.output import OutputForm, print_warning
from worker.cli.views.keys import render_key_list, render_new_key
from worker.service.exit_codes import FINDINGS
lazy from worker.service.keys import KeyList, KeyTest, NewKey, create_key, decrypt_newest_backup, list_keys

app = typer.Typer(help="Manage the keys that decrypt backups.", no_args_is_help=True, rich_markup_mode=None)

IdentityFileOption = Annotated[
    Path,
    typer.Option(
        "--identity",
        metavar="FILE",
        help="Test the age key in this file, such as the copy that you keep in a safe place. This is the key that"
        " decrypts backups, not the one that logs in to the nodes.",
    ),
]
NewFileOption = Annotated[
    Path, typer.Option("--to", metavar="FILE", help="Write into this new file. Only its owner can read it.")
]


@app.command()
def ls(ctx: typer.Context, cluster: ClusterName, output: OutputOption = OutputForm.TABLE) -> int:
    """List the recipients for which backups are encrypted.

    For each recipient, the list shows whether a key on this machine belongs to it, and whether the newest backup is
    encrypted for it.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(KeyList):
        keys = list_keys(cli.build_wiring(), cluster)
    cli.print_answer(keys, lambda: render_key_list(keys, cli.format_advice))
    return FINDINGS if keys.advice else 0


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
    cli = get_cli_context(ctx, output)
    with cli.open_answer(KeyTest) as answer:
        decrypt_newest_backup(cli.build_wiring(), cluster, identity, store=store, answer=answer, warn=print_warning)
    cli.print_answer(
        answer, lambda: f"{identity} decrypts {answer.snapshot}: {answer.size_bytes} bytes, sha256 {answer.sha256}"
    )
    return 0


@app.command()
def new(ctx: typer.Context, cluster: ClusterName, to: NewFileOption, output: OutputOption = OutputForm.TABLE) -> int:
    """Create a first or an additional key.

    The key is written into a new file. The command prints what you have to add to the inventory.

    To replace the present key, use `quorate keys rotate`.
    """
    return make_key(get_cli_context(ctx, output), cluster, to, is_replacement=False)


@app.command()
def rotate(
    ctx: typer.Context, cluster: ClusterName, to: NewFileOption, output: OutputOption = OutputForm.TABLE
) -> int:
    """Create a key that replaces the present one.

    The key is written into a new file. The command prints what you have to change in the inventory, and how long you
    have to keep the old keys.

    To add a key and continue to encrypt for the present one too, use `quorate keys new`.
    """
    return make_key(get_cli_context(ctx, output), cluster, to, is_replacement=True)


def make_key(cli: CliContext, cluster: str, file: Path, *, is_replacement: bool) -> int:
    with cli.open_answer(NewKey):
        key = create_key(cli.build_wiring(), cluster, file)
    cli.print_answer(key, lambda: render_new_key(key, cli.format_advice, is_replacement=is_replacement))
    return 0
