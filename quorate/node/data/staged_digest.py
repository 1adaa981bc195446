"""The digest of a staged database, by which the nodes are compared: a checksum of its bytes, or its status.

`snapshot status` decodes every record, which takes eight times as long as a checksum. Quorate has done that already
for an examined snapshot, and the restore tool proves by the sha256 that it has got the same bytes.
"""

from collections.abc import Mapping

from quorate.etcd.consistency_checks import is_checksum
from quorate.remote.command import Command

# `snapshot status` copies every value, in one thread. With Go's defaults, collecting the copies costs the most.
STATUS_SETTINGS = "GOMAXPROCS=1 GOGC=200"
_STATUS = f'{STATUS_SETTINGS} "$1" snapshot status "$2" --write-out=json'
# `dd` skips the two meta pages: they count the commits of the restore tool, which also commits by a timer.
# Before coreutils 9, `cksum` is slower than the status. It then has no `-a` either.
_CHECKSUM = '{ dd bs=8192 skip=1 count=0 && cksum -a crc; } < "$2" 2>/dev/null'


def build_digest_command(tool: str, database: str, digest: str, *, is_examined: bool) -> Command:
    """Write the digest of a database to a file. A failed command leaves an earlier digest as it is."""
    measure = f"{_CHECKSUM} || {_STATUS}" if is_examined else _STATUS
    script = f'd=$({measure}) && echo "$d" > "$3"'
    return Command(("sh", "-c", script, "status", tool, database, digest))


def list_undecided_nodes(digests: Mapping[str, str]) -> tuple[str, ...]:
    """List the nodes whose status is needed too. Equal bytes prove equal content, but other bytes prove nothing."""
    if len(set(digests.values())) == 1:
        return ()
    return tuple(name for name, digest in digests.items() if is_checksum(digest))
