"""Log in with a passkey: it signs a ticket that the daemon has issued, and that works once."""

import hmac
import secrets
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from quorate.errors import NotApproved
from quorate.passkeys import PasskeyAssertion, build_challenge, find_passkey_signer
from quorate.ports import SignatureVerifier
from quorate.ssh_signatures import Signer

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
