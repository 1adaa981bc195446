"""Programs from conda-forge, where `micromamba` is installed. Each set of packages gets a folder in the cache."""

import shutil
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.errors import LabError
from deploy.lab.process import run_program

if TYPE_CHECKING:
    from collections.abc import Sequence

    from deploy.lab.process import Say

PYTHON = "python=3.15"


def has_micromamba() -> bool:
    return shutil.which("micromamba") is not None


def install_conda_packages(name: str, specs: Sequence[str], say: Say) -> Path:
    """Install the packages unless the cache has them, and return the folder whose `bin` has their programs."""
    root = get_cache() / "conda"
    prefix = root / "envs" / name
    record, wanted = prefix / "quorate-lab-packages", " ".join(specs)
    with lock_cache("conda"):
        if record.is_file() and record.read_text() == wanted:
            return prefix
        if not has_micromamba():
            raise LabError(f"{wanted} come from conda-forge: install micromamba, then try again")
        say(f"lab: installing {wanted} from conda-forge (usually 10 s)")
        shutil.rmtree(prefix, ignore_errors=True)
        places = ["--root-prefix", str(root), "--prefix", str(prefix)]
        channel = ["--override-channels", "--channel", "conda-forge"]
        run_program(
            ["micromamba", "create", "--yes", *places, *channel, *specs], get_cache() / "logs" / "conda.log", say
        )
        record.write_text(wanted)
    return prefix


def pack_python(folder: Path, say: Say) -> Path:
    """Write `python.tar` into the folder. It has the Python that Quorate needs, and Debian 12 lacks."""
    return Path(shutil.make_archive(f"{folder}/python", "tar", install_conda_packages("python", (PYTHON,), say)))
