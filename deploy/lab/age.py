"""The keys of age that open a lab's backups: one lies where the daemon runs, one would lie in a safe."""

from typing import TYPE_CHECKING

from pyrage import x25519

from deploy.lab.pki import write_secret

if TYPE_CHECKING:
    from pathlib import Path

OURS, ESCROW = "age.key", "escrow.key"


def make_recipients(folder: Path) -> tuple[str, ...]:
    """Return the recipients of both keys. An existing key is kept: nothing else opens its backups."""
    return tuple(make_recipient(folder / name) for name in (OURS, ESCROW))


def make_recipient(key: Path) -> str:
    """Return the recipient of a key file in the format of `age-keygen`."""
    if not key.is_file():
        made = x25519.Identity.generate()
        write_secret(key, f"# public key: {made.to_public()}\n{made}\n".encode())
    return str(x25519.Identity.from_str(key.read_text().split()[-1]).to_public())
