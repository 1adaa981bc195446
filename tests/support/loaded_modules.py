"""Find out which modules a command loads."""

import subprocess
import sys
from pathlib import Path


def list_loaded_modules(config: Path, command: str) -> set[str]:
    """Run the command in a new interpreter. It may fail, but not with an internal error."""
    words = ["--config", str(config), *command.split()]
    program = (
        "import os, sys; from worker.__main__ import DEFECT_EXIT, run_command_line;"
        f"code = run_command_line({words});"
        "print(*sys.modules, flush=True); os._exit(code == DEFECT_EXIT)"
    )
    process = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    return set(process.stdout.splitlines()[-1].split())
