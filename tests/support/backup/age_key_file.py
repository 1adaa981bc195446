"""An age key in a file, as it lies where the daemon runs."""

from dataclasses import dataclass, field
from pathlib import Path

from pyrage import x25519


@dataclass
class AgeKeyFile:
    """In a file, as it lies where the daemon runs."""

    folder: Path
    name: str = "age.key"
    identity: x25519.Identity = field(default_factory=x25519.Identity.generate)

    def __post_init__(self) -> None:
        (self.folder / self.name).write_text(f"{self.identity}\n")

    @property
    def recipient(self) -> str:
        return str(self.identity.to_public())

    @property
    def reference(self) -> str:
        return f"file:{self.folder / self.name}"
