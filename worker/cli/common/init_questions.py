"""The questions of `quorate init` on a terminal."""

import sys
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, TypeVar

from quorate.errors import BadInput, Detached, NotApproved
from worker.cli.common.options import print_warning
from worker.cli.views.terminal import prepare_for_terminal

if TYPE_CHECKING:
    from quorate.remote.known_hosts import HostKey

    KeysByHost = Mapping[str, tuple[HostKey, ...]]

T = TypeVar("T")
ATTEMPTS = 3
HOST_KEY_COMMAND = "ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub"


def ask_line(question: str) -> str:
    """Ask on stderr, so that stdout has only the result. Ctrl-C ends the command, and Ctrl-D is an empty answer."""
    try:
        print(prepare_for_terminal(question), end=" ", file=sys.stderr, flush=True)
        return input("").strip()
    except EOFError:
        print_warning("")
        return ""
    except KeyboardInterrupt:
        print_warning("")  # new line after the ^C
        raise Detached("nothing was written") from None


def ask_yes(question: str) -> bool:
    return ask_line(f"{question} [y/N]").lower() in {"y", "yes"}


def ask_value(question: str, parse: Callable[[str], T]) -> T:
    """Ask again after an answer for which `parse` raises BadInput. The last such error ends the command."""
    for _ in range(ATTEMPTS - 1):
        try:
            return parse(ask_line(question))
        except BadInput as error:
            print_warning(str(error).removesuffix("; nothing was done"))
    return parse(ask_line(question))


def accept_host_keys(shown: "KeysByHost", fingerprints: frozenset[str]) -> "KeysByHost":
    """Accept host keys by the given fingerprints, else ask on the terminal."""
    confirmed = {host: tuple(key for key in keys if key.fingerprint in fingerprints) for host, keys in shown.items()}
    unknown = {host: shown[host] for host, keys in confirmed.items() if not keys}
    if unknown and not sys.stdin.isatty():
        lines = "\n".join(f"  {host} has {keys[0]}" for host, keys in unknown.items())
        flags = " ".join(f"--fingerprint {keys[0].fingerprint}" for keys in unknown.values())
        raise BadInput(
            f"a host key has to be confirmed, but there is no terminal to ask on: use --fingerprint\n{lines}",
            next=f"quorate init … {flags}  # if the console of each host shows the same: {HOST_KEY_COMMAND}",
        )
    return confirmed | {host: ask_about_host_keys(host, keys) for host, keys in unknown.items()}


def ask_about_host_keys(host: str, keys: tuple["HostKey", ...]) -> tuple["HostKey", ...]:
    print_warning("\n".join([f"{host} has the host key", *(f"  {key}" for key in keys)]))
    print_warning(f"Compare it on the console of the host: {HOST_KEY_COMMAND}")
    if not ask_yes("Is it the same?"):
        raise NotApproved(f"the host key of {host} was not confirmed; no login was tried, and nothing was written")
    return keys
