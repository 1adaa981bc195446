"""A program of etcd in the store or in `etcd.programs`, as described to the code that uploads it to a node."""

from collections.abc import Collection
from dataclasses import dataclass

from quorate.digest_fields import NotApproved

UNSIGNED_TOOL_GATE = "tool-unsigned"


@dataclass(frozen=True, slots=True)
class StoredTool:
    """`sha256` and `size_bytes` belong to the program, `stored_sha256` to the packed object."""

    key: str
    program: str
    version: str
    size_bytes: int
    sha256: str
    stored_sha256: str
    # Why no trusted key vouches for it; then it runs only if a person says so. That depends on the keys of who looks,
    # so the digest covers the hash and the override instead.
    unsigned: NotApproved[str] = ""

    @property
    def is_local(self) -> bool:
        """Tell whether the tool comes from `etcd.programs`. Then `key` is that path on Quorate's machine."""
        return not self.stored_sha256

    def may_run(self, overrides: Collection[str]) -> bool:
        return not self.unsigned or UNSIGNED_TOOL_GATE in overrides
