"""Keep the keys that `quorate init` writes out of a git repository, in which the inventory itself may be kept."""

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from activities.path_checks import path_exists
from quorate.errors import BadInput
from worker.service.setup.discovery import InitOptions
from worker.service.setup.files import append_line


def ignore_private_files(options: InitOptions) -> None:
    keys = (key.path for key in options.plan.keys) if options.plan else ()
    add_to_git_ignore(options.inventory_path.parent, (options.pki, options.state_dir, *keys))


def add_to_git_ignore(folder: Path, paths: Iterable[Path]) -> None:
    """Add the paths below the folder to its `.gitignore`, if the folder is in a repository."""
    if not any(os.access(each / ".git", os.F_OK) for each in (folder, *folder.parents)):
        return
    file = folder / ".gitignore"
    names = (str(each.relative_to(folder)) for each in paths if folder in each.parents)
    with suppress(OSError, BadInput):  # this must not end an `init` that has written its files
        present = file.read_text(errors="replace").splitlines() if path_exists(file) else []
        for line in ("/" + re.sub(r"([\\*?\[ ])", r"\\\1", name) for name in names):
            if line not in present:
                append_line(file, line)
