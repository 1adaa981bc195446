"""A node that is this machine: commands really run, on whatever absolute paths a test gives them."""

import subprocess
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from quorate.common.converge import ActRun, ActsDone, Heartbeat
from quorate.common.errors import CommandFailed
from quorate.node.facts.probe import NodeState, Probe, parse_probe_output
from quorate.node.probe_script import build_probe_script
from quorate.ports import RemoteNode
from quorate.remote.command import Command, Node, Ticket


@dataclass
class LocalNodes:
    """`breaks` is a part of the command that fails once; `ran` has every command that changed something."""

    breaks: str = ""
    ran: list[str] = field(default_factory=list)

    def survey(self, node: Node, look: Probe) -> NodeState:
        return look_here(look)

    def at(self, node: Node, look: Probe, ticket: Ticket) -> RemoteNode:
        return LocalNode(self, look)

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        done = subprocess.run(command.argv, capture_output=True, check=False)
        if done.returncode:
            raise CommandFailed(f"`{command}` exited {done.returncode}: {done.stderr.decode()}", subject=node.name)
        yield done.stdout

    def tried(self, node: Node, words: tuple[str, ...], program: Iterable[bytes]) -> str:
        raise NotImplementedError


@dataclass
class LocalNode:
    nodes: LocalNodes
    looks: Probe

    def look(self) -> NodeState:
        return look_here(self.looks)

    def do(self, acts: tuple[Command, ...], tick: Heartbeat) -> ActsDone[NodeState]:
        ran: list[ActRun] = []
        for act in acts:
            ran.append(self._run(act))
            if ran[-1].exit != 0:
                break
        return ActsDone(tuple(ran), self.look())

    def send(self, command: Command, chunks: Iterable[bytes], tick: Heartbeat) -> ActRun:
        done = subprocess.run(command.argv, input=b"".join(chunks), capture_output=True, check=False)
        return ActRun(str(command), done.returncode, (done.stdout + done.stderr).decode())

    def _run(self, act: Command) -> ActRun:
        if not all(Path(path.removeprefix("!")).exists() != path.startswith("!") for path in act.given):
            return ActRun(str(act), None)
        if self.nodes.breaks and self.nodes.breaks in str(act):
            self.nodes.breaks = ""
            return ActRun(str(act), 1, "it is broken")
        self.nodes.ran.append(str(act))
        done = subprocess.run(act.argv, input=act.stdin.encode(), capture_output=True, check=False)
        return ActRun(str(act), done.returncode, (done.stdout + done.stderr).decode())


def look_here(look: Probe) -> NodeState:
    script = build_probe_script(look)
    return parse_probe_output(subprocess.run(["sh", "-c", script], capture_output=True, check=False).stdout.decode())


def run_with_systemctl(folder: Path, systemctl: str, script: str) -> subprocess.CompletedProcess[str]:
    """Run a script on a machine that has only this systemctl, and no process of a cluster.

    The real `pidof` would find the etcd of another test, which can end while the script reads it.
    """
    for name, text in (("systemctl", systemctl), ("pidof", "exit 1")):
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)
    environment = {"PATH": f"{folder}:/usr/bin:/bin"}
    return subprocess.run(
        ("sh", "-c", f"{script}\ntrue"), env=environment, capture_output=True, text=True, check=True
    )
