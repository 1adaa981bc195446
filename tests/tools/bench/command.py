"""Runs `quorate` with the inventory of a lab, for the benchmark and the soak."""

import json
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from deploy.demo.narration import StoryError
from deploy.lab.process import poll_until

PROGRAM = Path(sys.executable).with_name("quorate")
TREE = Path(__file__).parents[3]  # a copy of the tree measures its own code
INSTALLATION = "BENCH_INSTALLATION"  # a variable with another clone, in which `make setup` has run
ACCEPT = ("--accept", "the benchmark also restores by hand")
BACKUP_S = 1800  # also over a link


def get_measured_tree() -> Path:
    return Path(os.environ.get(INSTALLATION, TREE))


def get_measured_program() -> Path:
    return get_measured_tree() / ".venv/bin/quorate" if INSTALLATION in os.environ else PROGRAM


class HasInventory(Protocol):
    @property
    def config(self) -> str:
        """The path of the inventory."""


@dataclass(frozen=True, slots=True)
class Quorate:
    """`quorate`, with the inventory of a lab or of a simulated fleet."""

    site: HasInventory

    def read(self, *words: str, fine: tuple[int, ...] = (0,)) -> dict[str, Any]:
        """The object that it prints for scripts."""
        argv = [str(get_measured_program()), *words, "--output", "json"]
        ran = subprocess.run(argv, env=self.environment, check=False, capture_output=True, text=True)
        self._fine(ran.returncode, words, fine, ran.stderr + ran.stdout)
        found = json.loads(ran.stdout)
        assert isinstance(found, dict)
        return found

    def back_up(self, cluster: str) -> dict[str, Any]:
        """Take a backup that counts, also after a restore without Quorate has set the revision back."""
        return self.read("backup", cluster, *ACCEPT, fine=(0, 3))

    def wait_for_operations(self) -> None:
        """Wait for the backup that a restore has started beside its joins. It can outlast the command."""

        def is_idle() -> bool:
            return not any("waits_for" in each for each in self.read("operations", "ls")["operations"])

        if not poll_until(is_idle, BACKUP_S, 1):
            raise StoryError(f"an operation is still open after {BACKUP_S} s")

    def down(self) -> None:
        subprocess.run([get_measured_program(), "down"], env=self.environment, check=False, capture_output=True)

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, "QUORATE_CONFIG": self.site.config, "PYTHONPATH": str(get_measured_tree())}

    def _fine(self, code: int, words: tuple[str, ...], fine: tuple[int, ...], said: str = "") -> None:
        if code not in fine and (words[:1], code) != (("up",), 3):  # the daemon runs, and has no backup yet
            raise StoryError(
                f"`quorate {' '.join(words)}` ended with {code}, expected {fine[0]} {said[-1500:]}".strip()
            )
