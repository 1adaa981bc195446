"""Backups of a cluster whose nodes have a restore tool."""

from dataclasses import dataclass, replace

from quorate.backup.programs import ToolManifest, find_stored_tool
from quorate.backup.request import BackupRequest
from quorate.node.facts.probe import Probe
from tests.support.backup.backup_steps import BackupRun

TOOL_PATH, TOOL_PROGRAM = "/usr/local/bin/etcdutl", "\x7fELF and so on"


@dataclass
class BackupWithTool(BackupRun):
    """Every node has a restore tool."""

    running: str = "3.6.14"
    operation: str = "backup-1"

    def __post_init__(self) -> None:
        for machine in self.machines.values():
            machine.files[TOOL_PATH], machine.tools[TOOL_PATH] = TOOL_PROGRAM, self.running

    def request(self) -> BackupRequest:
        look = Probe(units=("etcd.service",), spaces=("/d",), tools=(TOOL_PATH,))
        return replace(super().request(), operation=self.operation, tool=TOOL_PATH, look=look)

    def next(self, hours: int) -> None:
        """Another backup, so much later."""
        number = int(self.operation.removeprefix("backup-")) + 1
        self.operation = f"backup-{number}"
        self.clock.now += 3600 * hours
        self.carry_out()


def find_tool_manifest(backup_run: BackupRun) -> ToolManifest:
    found = find_stored_tool(backup_run.store, "3.6.1", "x86_64")
    assert found
    return found
