"""A machine with Quorate and nothing else: an empty directory, an SSH key and the keys of a bucket."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from deploy.demo.workstation import Workstation
from deploy.lab.lab import Lab
from tests.support.e2e.next_commands import TypedCommand
from tests.support.e2e.quorate_cli import QuorateCli


class NewMachine(Workstation):
    @property
    def cli(self) -> QuorateCli:
        return QuorateCli(self.lab, self.home / "quorate.yaml")

    def type(self, command: str, exit_code: int = 0) -> TypedCommand:
        done = self.run_command(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        typed = TypedCommand(command, done.returncode, done.stdout)
        print(typed)  # noqa: T201 - a failed test shows the whole session
        assert typed.exit_code == exit_code, typed
        return typed

    def wait_for_backup(self, cluster: str) -> dict[str, Any]:
        """Return the row of the first backup."""
        self.wait_for_first_backup(cluster)
        first: dict[str, Any] = self.cli.json("snapshots", "ls", cluster)["snapshots"][0]
        return first


@contextmanager
def set_up_machine(lab: Lab, home: Path) -> Iterator[NewMachine]:
    machine = NewMachine(lab, home)
    machine.create_home()
    try:
        yield machine
    finally:
        machine.cli.down()
