"""Create directories that only one account can read."""

from pathlib import Path


def make_private_directory(path: Path) -> None:
    """Create the directory, and every missing parent, with mode 0700.

    `mkdir` gives that mode only to the last one.
    """
    if path.exists():
        return
    missing = [each for each in (path, *path.parents) if not each.exists()]
    for each in reversed(missing):
        each.mkdir(mode=0o700, exist_ok=True)
