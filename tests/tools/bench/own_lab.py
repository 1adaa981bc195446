"""A lab for one measurement, gone afterwards."""

import shutil
import tempfile
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.lab import down, up
from tests.tools.bench.command import Quorate

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab, LabSpec
    from deploy.lab.process import Say


@contextmanager
def own_lab(spec: LabSpec, say: Say) -> Iterator[tuple[Lab, Quorate, Path]]:
    """The lab, the command line with its inventory, and an empty folder."""
    folder = Path(tempfile.mkdtemp(prefix="quorate-bench-"))
    down(spec.name)
    try:
        lab = up(spec, say)
        quorate = Quorate(lab)
        try:
            yield lab, quorate, folder
        finally:
            quorate.down()
    finally:
        down(spec.name, say)
        shutil.rmtree(folder, ignore_errors=True)
