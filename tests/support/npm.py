"""Install pinned packages of npm into the lab's cache."""

import shutil
from pathlib import Path

from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.process import run_program


def install_npm_packages(name: str, version: str, package: Path) -> Path:
    """Return the folder with `node_modules`, installed unless the cache has it. No script of a package is run."""
    folder = get_cache() / name / version
    with lock_cache(f"build-{name}"):
        if not folder.is_dir():
            work = get_cache() / "work" / name
            shutil.copytree(package, work, dirs_exist_ok=True)
            argv = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]
            run_program(argv, get_cache() / "logs" / f"{name}.log", print, cwd=work)
            folder.parent.mkdir(exist_ok=True)
            work.rename(folder)
    return folder
