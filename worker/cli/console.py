"""`quorate console`: open the daemon's web pages, or invite a person to make a passkey."""

import os
import sys
from pathlib import Path
from typing import Annotated
lazy import webbrowser
lazy from contextlib import suppress
lazy from urllib.parse import urlsplit

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import ActorOption, OutputOption
from worker.cli.common.output import OutputForm, print_warning
from worker.service.answer import Answer, ErrorAnswer
from worker.service.inputs import get_actor
lazy from worker.service.console.authentication import (
    ConsoleLink,
    find_settings_for_login,
    make_invitation,
    make_login_link,
)
lazy from worker.state.console_logins import ConsoleLogins


class LinkAnswer(Answer, heading="quorate console"):
    url: str
    """The link. Keep it secret until it has expired."""
    name: str
    """The person whom the link logs in or invites."""
    expires_at: str
    """The time at which the link stops working."""
    error: ErrorAnswer | None = None


def console(
    ctx: typer.Context,
    *,
    invite: Annotated[
        str | None,
        typer.Option(
            "--invite",
            metavar="NAME",
            help="Print a link on which this person makes a passkey. It works for one day, and opens no other page.",
        ),
    ] = None,
    no_browser: Annotated[bool, typer.Option("--no-browser", help="Only print the link.")] = False,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Open the console in a browser.

    The command prints a link that logs you in as an operator. The link works once, for one minute, on this machine or
    through an SSH tunnel to it. The daemon has to run, and the inventory needs `console`.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(LinkAnswer):
        if invite is None:
            settings = find_settings_for_login(cli.config, print_warning)
            link = make_login_link(settings, get_actor(actor_option))
        else:
            settings = cli.open_settings()
            link = make_invitation(settings, invite)
    has_desktop = bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))
    text = render_invitation(link) if invite else render_login_link(link, has_desktop=has_desktop)
    cli.print_answer(LinkAnswer.build_from(link), lambda: text)
    if has_desktop and sys.stdout.isatty() and not (cli.is_json or invite or no_browser):
        open_browser(link, settings.state)
    return 0


def render_invitation(link: ConsoleLink) -> str:
    return (
        f"{link.url}\n\n"
        f"Send this link to {link.name}. It works for one day, and opens only the page that makes a passkey.\n"
        f"That page shows a line for the inventory. Make sure that the line comes from {link.name} before you add it."
    )


def render_login_link(link: ConsoleLink, *, has_desktop: bool) -> str:
    text = f"{link.url}\n\nThis link logs you in as {link.name}. It works once, for one minute."
    if has_desktop:
        return text
    address = urlsplit(link.url).netloc
    return (
        f"{text}\nIf your browser is on another machine, first open a tunnel there:\n"
        f"  ssh -N -L {address}:{address} {os.uname().nodename}"
    )


def open_browser(link: ConsoleLink, state: Path) -> None:
    """Hand the link over in a private file, because every account can read the command line of a browser."""
    page = f'<!doctype html><meta http-equiv="refresh" content="0; url={link.url}">'
    with suppress(OSError):  # the link is printed
        webbrowser.open(ConsoleLogins(state).write_file("login.html", page.encode()).as_uri())
