"""Who may use the console, and the links and passkeys that log a person in."""

import hmac
import secrets
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from quorate.common.actor_names import Actor
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Failed, NoDaemon, NotApproved, Unreachable
from quorate.common.released_strings import format_actor
from quorate.common.ssh_signatures import PASSKEY_TYPE, Signer, format_fingerprint
from quorate.engine.passkeys import PasskeyAssertion, build_challenge, find_passkey_signer
from quorate.inventory.console_settings import NAME_LENGTH_MAX
from quorate.inventory.models import Inventory
from quorate.ports import SignatureVerifier
from worker.inventory_file import Settings, find_inventory_path, salvage_settings
from worker.runtime.daemon_status import is_daemon_running, read_daemon_record
from worker.service.settings import open_settings
from worker.state.console_logins import ConsoleLogins, LoginGrant
from worker.state.state_directory import enter_state_directory

# The methods of a login.
LINK, PASSKEY, PROXY, INVITATION = "link", "passkey", "proxy", "invitation"
LINK_S, INVITATION_S = 60.0, 86400.0
OPEN_S = 5.0  # for the daemon to notice an edit of the inventory, and to open the port


@dataclass(frozen=True, slots=True)
class Person:
    """A person who has logged in to the console."""

    name: str
    login: str  # the method
    can_operate: bool = False

    @property
    def actor(self) -> str:
        """The name with the method of the login, for a record that has one field for both."""
        return format_actor(Actor(self.name, self.login))

    @property
    def can_view(self) -> bool:
        """An invited person may only make a passkey."""
        return self.login != INVITATION


@dataclass(frozen=True, slots=True)
class ConsoleLink:
    url: str
    name: str
    expires_at: str  # in ISO 8601


class ConsolePeople:
    """The people of one inventory: those of `console.people`, and the approvers of all clusters, who may view."""

    def __init__(self, inventory: Inventory) -> None:
        self.inventory = inventory
        people = inventory.console.people if inventory.console else ()
        approvers = dict.fromkeys(
            each for cluster in inventory.clusters.values() for each in cluster.approval.approvers
        )
        keys = [*((each.name, each.key) for each in people), *((each.name, each.ssh_key) for each in approvers)]
        self.passkeys = tuple(
            Signer(name, key) for name, key in dict.fromkeys(keys) if key and key.startswith(PASSKEY_TYPE)
        )
        self._viewers = list_identities(keys)
        self._operators = list_identities((each.name, each.key) for each in people if each.may == "operate")

    def find_person(self, name: str, login: str, fingerprint: str = "") -> Person | None:
        """Return the person with the rights that the inventory gives now; None if they or their key have left it.

        Whoever could make a link can use the state directory, and so is an operator.
        """
        if login in {LINK, INVITATION}:
            return Person(name, login, can_operate=login == LINK)
        identity = name, None if login == PROXY else fingerprint
        return Person(name, login, can_operate=identity in self._operators) if identity in self._viewers else None

    def get_listed_right(self, name: str) -> str:
        """Return the highest `may` that the inventory has for a name, and `view` for a new name."""
        return "operate" if (name, None) in self._operators else "view"


def list_identities(keys: Iterable[tuple[str, str | None]]) -> set[tuple[str, str | None]]:
    """List each name alone, as a proxy sends it, and with the fingerprint of its key."""
    return {(name, proof) for name, key in keys for proof in (None, format_fingerprint(key) if key else None)}


def end_sessions_of_removed_keys(settings: Settings) -> None:
    """End the sessions whose key has left the inventory, so that they stay ended if it is added again."""
    logins = ConsoleLogins(settings.state)
    if sessions := logins.list_open_sessions():
        people = ConsolePeople(settings.inventory)
        for session in sessions:
            if people.find_person(session.name, session.login, session.key) is None:
                logins.end_session(session)


def find_settings_for_login(config: Path | None, warn: Callable[[str], None]) -> Settings:
    """Return the settings. Of an invalid inventory the line with `state_dir` is enough, if the console runs."""
    try:
        return open_settings(config)
    except BadInput as error:
        if not (settings := salvage_settings(find_inventory_path(config))):
            raise
        enter_state_directory(settings.state, settings.path)
        if not is_console_served(settings):
            raise
        warn(f"warning: {error}")
        return settings


def is_console_served(settings: Settings) -> bool:
    return is_daemon_running(settings) and bool(read_daemon_record(settings).get("console"))


def make_login_link(settings: Settings, name: str) -> ConsoleLink:
    """Make a link that logs an operator in once, over loopback."""
    return store_link(settings, read_local_address(settings), LoginGrant(name, LINK, time.time() + LINK_S))


def make_invitation(settings: Settings, name: str) -> ConsoleLink:
    """Make a link to the page on which a new person makes a passkey. It opens nothing else."""
    console = settings.inventory.console
    if not (console and console.url):
        raise BadInput(
            f"a passkey is bound to the console's address, so write `console.url` in {settings.path} first"
        )
    read_local_address(settings)
    return store_link(settings, console.url, LoginGrant(name, INVITATION, time.time() + INVITATION_S))


def store_link(settings: Settings, address: str, grant: LoginGrant) -> ConsoleLink:
    if not (grant.name.strip() and grant.name.isprintable() and len(grant.name) <= NAME_LENGTH_MAX):
        raise BadInput(f"{grant.name!r} is not a name: expected 1 to {NAME_LENGTH_MAX} printable characters")
    try:
        token = ConsoleLogins(settings.state).add_link(grant)
    except OSError as error:
        raise Failed(f"the link cannot be stored in {settings.state}: {error.strerror}") from error
    expires_at = datetime.fromtimestamp(int(grant.expires_at), UTC).isoformat()
    return ConsoleLink(f"{address}/login?token={token}", grant.name, expires_at)


def read_local_address(settings: Settings) -> str:
    """Return the loopback address that the daemon has published.

    The inventory's address would not do: if another account has taken that port, it would receive the link.
    """
    if settings.inventory.console is None and not is_console_served(settings):
        raise BadInput(f"the console is off; add the line `console: on` to {settings.path}", next=advise("reload"))
    if not is_daemon_running(settings):
        raise NoDaemon("the daemon serves the console, and no daemon runs", next=advise("up", "--detach"))
    deadline = time.monotonic() + OPEN_S
    while not (record := read_daemon_record(settings)).get("console") and time.monotonic() < deadline:
        time.sleep(0.1)
    if not (address := record.get("console")):
        reason = record.get("console_error") or "it is starting, or it has not read `console` in the inventory yet"
        raise Unreachable(f"the daemon does not serve the console: {reason}", next=advise("reload"))
    return str(address)


# Log in with a passkey: it signs a ticket that the daemon has issued, and that works once.

LOGIN_NAMESPACE = "quorate-login"  # so that a login is never an approval, and a recorded approval never a login
TICKET_S = 300


@dataclass(frozen=True, slots=True)
class LoginChallenge:
    ticket: str  # the browser sends it back
    challenge: str  # what the passkey signs


@dataclass
class PasskeyLogins:
    """Only the tickets of successful logins are kept, so people without a passkey cannot fill the memory."""

    now: Callable[[], float] = time.time
    secret: bytes = field(default_factory=secrets.token_bytes, repr=False)  # a restart voids every ticket
    expiry_by_used_ticket: dict[str, int] = field(default_factory=dict)

    def issue_challenge(self) -> LoginChallenge:
        ticket = self._seal_ticket(f"{int(self.now()) + TICKET_S}.{secrets.token_hex(16)}")
        return LoginChallenge(ticket, build_challenge(LOGIN_NAMESPACE, ticket))

    def identify_signer(
        self,
        ticket: str,
        assertion: PasskeyAssertion,
        *,
        passkeys: Iterable[Signer],
        origin: str,
        verifier: SignatureVerifier,
    ) -> Signer:
        """Return the person whose passkey has signed the ticket, which is then used up. NotApproved otherwise."""
        is_issued = ticket.isascii() and hmac.compare_digest(ticket, self._seal_ticket(ticket.rpartition(".")[0]))
        expiry, now = int(ticket.partition(".")[0]) if is_issued else 0, self.now()
        if expiry <= now or ticket in self.expiry_by_used_ticket:
            raise NotApproved("This login has expired, or it has been used. Log in again.")
        match = find_passkey_signer(
            assertion, passkeys, verifier, origin=origin, namespace=LOGIN_NAMESPACE, message=ticket
        )
        if match is None:
            raise NotApproved(
                "This passkey is not in the inventory. Choose another one, or ask an operator to add it."
            )
        unexpired = {each: until for each, until in self.expiry_by_used_ticket.items() if until > now}
        self.expiry_by_used_ticket = {**unexpired, ticket: expiry}
        return match[0]

    def _seal_ticket(self, text: str) -> str:
        return f"{text}.{hmac.digest(self.secret, text.encode(), 'sha256').hex()}"
