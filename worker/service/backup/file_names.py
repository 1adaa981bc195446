"""Tell the name of a snapshot file from the id of a backup, as a person types them."""

import os
import re
from pathlib import Path

from quorate.backup.catalogue import LATEST
from quorate.backup.snapshot_file import FileLocation, parse_file_location
from quorate.common.errors import BadInput
from quorate.inventory.models import Cluster

BACKUP_ID = re.compile(rf"{LATEST}|\w[\w.-]*/({LATEST}|\d{{8}}T\d{{6}}Z(-\d+)?)")
LIKE_A_PATH = re.compile(r"[./~].*|.*\.[^/]*|.*/.*/.*", re.DOTALL)
RELATIVE_ON_NODE = re.compile(r"([^/:]+):[^/].*", re.DOTALL)


def locate_file(text: str, cluster: Cluster) -> FileLocation:
    """Return where a file lies. A file of this machine comes first, if it has a name like `MEMBER:/PATH`."""
    members = [each.name for each in cluster.members]
    if not os.path.lexists(text):
        if (location := parse_file_location(text)) and location.member:
            named = [each.name for each in cluster.members if location.member in {each.name, *each.hosts}]
            if len(named) != 1:
                raise BadInput(f"{text}: there is no member {location.member!r}; members: {', '.join(members)}")
            return FileLocation(location.path, named[0])
        if (found := RELATIVE_ON_NODE.fullmatch(text)) and found[1] in members:
            raise BadInput(f"{text}: a file on a node needs its whole path, as in {found[1]}:/backup/snapshot.db")
    path = Path(os.path.expanduser(text))  # noqa: PTH111 - that of pathlib raises an error for an unknown user
    return FileLocation(str(Path(os.path.realpath(path.parent), path.name)))


def resolve_snapshot_option(text: str, cluster: Cluster) -> str:
    """Return the location of a file in full, and all else as it is. An id is never taken for a file."""
    is_file = not BACKUP_ID.fullmatch(text) and (os.path.lexists(text) or ":" in text or LIKE_A_PATH.fullmatch(text))
    return str(locate_file(text, cluster)) if is_file else text
