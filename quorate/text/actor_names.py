"""The names in requests and decisions: which of them are proved, and which name no single person."""

import re
from collections.abc import Collection

NOT_PROVED = "not proved"
NAME_PLACEHOLDER = "NAME"  # in advised commands
# Several people work under these: the superuser, the daemon's account, and the logins of cloud images.
SHARED_ACCOUNTS = frozenset({"root", "quorate", "admin", "ubuntu", "debian", "centos", "ec2-user", "azureuser"})
PROVING_LOGINS = ("passkey", "proxy")  # whoever makes a link to the console chooses its name
PROOF = re.compile(rf" \(console, ({'|'.join(PROVING_LOGINS)})\)$| with the key \S+$")
AUTOMATIC_ACTOR = re.compile(r"schedule|follower|Temporal|remedy:\S+")
DECISION = re.compile(
    r"^((?:requested|approved|cancelled|break-glass|\w+ at step \S+) by )(.+?)(?=$|: | for incident )"
)


def claims_proof(name: str) -> bool:
    """Tell whether a name has the form in which Quorate records a proved one."""
    return bool(PROOF.search(name))


def mentions_proof(name: str) -> bool:
    """Tell whether any part of a typed name could be read as a proof in a record."""
    return bool(re.search(r"\(console,|with\s+the\s+key", name))


def is_unproved(name: str) -> bool:
    """Tell whether a recorded name is only what a person has typed, or the account that they have used."""
    return bool(name) and not (claims_proof(name) or AUTOMATIC_ACTOR.fullmatch(name))


def mark_unproved(name: str) -> str:
    mark = f" ({NOT_PROVED})"
    return name.removesuffix(mark) + mark if is_unproved(name) else name


def mark_decision(decision: str, proved_names: Collection[str] = ()) -> str:
    """Mark the name in a recorded decision, such as `approved by ann`, unless it is proved."""
    return DECISION.sub(lambda by: by[0] if by[2] in proved_names else by[1] + mark_unproved(by[2]), decision)


def is_same_person(name: str, other_name: str) -> bool:
    return name.strip().casefold() == other_name.strip().casefold()


def find_account_refusal(name: str, approvers: Collection[str]) -> str:
    """Return why this name cannot be one of two people, or "". A listed approver is a person, whatever the name."""
    if name in approvers or name.strip().casefold() not in SHARED_ACCOUNTS:
        return ""
    return f"{name} is a shared account, so it does not count as one of two people; give your name with --as NAME"


def warn_of_unlisted_requester(name: str, approvers: Collection[str]) -> str:
    """Return the warning that a listed approver may have asked under this name, or ""."""
    if not approvers or name in approvers or not is_unproved(name):
        return ""
    return f"{name} is not a listed approver, so one of them may have asked under this name"
