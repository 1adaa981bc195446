"""The names in requests and decisions: which of them are proved, and which name no single person."""

import re
from collections.abc import Collection
from dataclasses import dataclass, replace

NOT_VERIFIED = "name not verified"
NAME_PLACEHOLDER = "NAME"  # in advised commands
# Several people work under these: the superuser, the daemon's account, and the logins of cloud images.
SHARED_ACCOUNTS = frozenset({"root", "quorate", "admin", "ubuntu", "debian", "centos", "ec2-user", "azureuser"})
PROVING_LOGINS = ("passkey", "proxy")  # whoever makes a link to the console chooses its name
REMEDY_PREFIX = "remedy:"
AUTOMATIC_ACTOR = re.compile(rf"schedule|follower|Temporal|{REMEDY_PREFIX}\S+")


@dataclass(frozen=True, slots=True)
class Actor:
    """Who has asked or decided, and what proves the name."""

    name: str
    login: str = ""  # how the person had logged in to the console; "" at a terminal
    key: str = ""  # the fingerprint of the key with which the person has signed
    is_marked: bool = False  # the text says that the name is not proved

    @property
    def is_unproved(self) -> bool:
        """Whether the name is only what a person has typed, or the account that they have used."""
        is_daemon = not self.login and is_automatic(self.name)
        has_proof = self.key or self.login in PROVING_LOGINS
        return self.is_marked or (bool(self.name) and not (has_proof or is_daemon))

    def mark_if_unproved(self) -> Actor:
        return replace(self, is_marked=self.is_unproved)


def is_remedy(actor: str) -> bool:
    """Tell whether the daemon has started an operation by itself, to mend a fault."""
    return actor.startswith(REMEDY_PREFIX)


def is_automatic(actor: str) -> bool:
    """Tell whether no person has started an operation: it is a remedy, or it is scheduled."""
    return bool(AUTOMATIC_ACTOR.fullmatch(actor))


def is_same_person(name: str, other_name: str) -> bool:
    return name.strip().casefold() == other_name.strip().casefold()


def find_account_refusal(name: str, approvers: Collection[str]) -> str:
    """Return why this name cannot be one of two people, or "". A listed approver is a person, whatever the name."""
    if name in approvers or name.strip().casefold() not in SHARED_ACCOUNTS:
        return ""
    return f"{name} is a shared account, so it does not count as one of two people; give your name with --as NAME"


def warn_of_unlisted_requester(actor: Actor, approvers: Collection[str]) -> str:
    """Return the warning that a listed approver may have asked under this name, or ""."""
    if not approvers or actor.name in approvers or not actor.is_unproved:
        return ""
    return f"{actor.name} is not a listed approver, so one of them may have asked under this name"
