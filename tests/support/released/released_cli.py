"""`quorate` of today in the process of the test, with the unpacked home of a released version."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.cli.in_process_cli import Capture
from tests.support.released.compatibility import missing_fields
from worker.__main__ import run_command_line
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring


@dataclass(frozen=True)
class ReleasedCli:
    home: Path
    capture: Capture

    @property
    def config(self) -> Path:
        return self.home / "quorate.yaml"

    def build_wiring(self) -> Wiring:
        return Wiring(load_settings(self.config), chain="test")

    def run(self, *words: str, exit_code: int = 0) -> str:
        code, output = run_command_line(["--config", str(self.config), *words]), self.capture.readouterr()
        assert code == exit_code, output
        return output.out

    def json(self, *words: str, exit_code: int = 0) -> Any:
        return json.loads(self.run(*words, "-o", "json", exit_code=exit_code))

    def repeat_command(self, recorded: dict[str, Any]) -> Any:
        """Run a recorded command again. It must have the same exit code, and every field of its answer."""
        answer = self.json(*recorded["command"], exit_code=recorded["exit_code"])
        assert list(missing_fields(recorded["answer"], answer)) == []
        return answer
