"""The keys that Quorate itself writes into a cluster, and deletes again. No report counts them as users' data."""

OWN_PREFIX = "quorate/"
PREFLIGHT_PREFIX = f"{OWN_PREFIX}preflight/"
UNDO_KEY = f"{OWN_PREFIX}undo".encode()  # in a transaction that removes what an undelete has written


def build_canary_key(operation: str) -> str:
    """Name the key that an operation writes and reads through each member."""
    return f"{OWN_PREFIX}canary/{operation}"


def build_probe_key(operation: str) -> str:
    """Name the key with which a drill measures an outage."""
    return f"{OWN_PREFIX}probe/{operation}"
