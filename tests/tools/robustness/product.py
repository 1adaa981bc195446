"""Quorate as its users run it; whatever it answers is an answer, none is an error here."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from deploy.lab.errors import LabError
from deploy.lab.lab import down, load_lab
from deploy.lab.process import poll_until
from tests.tools.robustness.readings import Said, Told

if TYPE_CHECKING:
    from deploy.lab.lab import Lab

PROGRAM = Path(sys.executable).with_name("quorate")
WHY = ("--override-gate", "quorum-healthy", "--reason", "robustness")
VERB = re.compile(r"quorate (?:--config \S+ )?([a-z]+) ")
COMMAND_S = 300
UP_S = 60


@dataclass(frozen=True, slots=True)
class Product:
    """The command line with the inventory of one lab."""

    lab: Lab
    timeout_s: float = COMMAND_S

    @property
    def state(self) -> Path:
        return Path(self.lab.config).with_name("state")

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        argv = [str(PROGRAM), "--config", self.lab.config, *words]
        return subprocess.run(
            argv, capture_output=True, text=True, timeout=self.timeout_s, check=False, stdin=subprocess.DEVNULL
        )

    def json(self, *words: str) -> dict[str, Any]:
        return parse_object(self.run(*words, "-o", "json").stdout)

    def up(self) -> None:
        """A daemon that was just killed may need a second try. The text would end with a diagnosis of the nodes."""
        if not poll_until(lambda: self.run("up", "--detach", "-o", "json").returncode in {0, 3}, UP_S, 0.5):
            raise LabError(f"`quorate up --detach` does not succeed; see {self.state / 'daemon.log'}")

    def down(self) -> None:
        self.run("down")

    def backup(self) -> int:
        """The revision that it holds."""
        said = self.json("backup", self.lab.name)
        if said.get("outcome") not in ("verified", "degraded"):
            raise LabError(f"no backup, so nothing to restore: {said.get('error') or said}")
        return int(said["revision"])

    def begin_restore(self, *more: str) -> subprocess.Popen[str]:
        return self._begin("restore", self.lab.name, "--confirm", self.lab.name, *WHY, *more)

    def begin_drill(self, scenario: str) -> subprocess.Popen[str]:
        return self._begin("drill", "start", scenario, self.lab.name, "--confirm", self.lab.name)

    def _begin(self, *words: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [str(PROGRAM), "--config", self.lab.config, *words, "-o", "json"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )

    def kill(self, name: str) -> None:
        """SIGKILL; it may have died a moment before."""
        pid = json.loads((self.state / f"{name}.json").read_text()).get("pid")
        if pid:
            try:
                os.kill(int(pid), signal.SIGKILL)
            except ProcessLookupError:
                return

    def lose(self) -> None:
        """Both processes die and their state is gone; the inventory, its keys and the store are elsewhere."""
        for name in ("daemon", "temporal"):
            self.kill(name)
        lost = self.state.rename(self.state.with_name("state.lost"))
        self.state.mkdir(mode=0o700)
        for key in lost.glob("signing.key*"):  # or the earlier backups would be those of a stranger
            key.rename(self.state / key.name)
        shutil.rmtree(lost, ignore_errors=True)

    def recorded(self, operation: str) -> str:
        """The outcome that is on record, none while it is open or where it was never begun."""
        shown = self.json("operations", "show", operation) if operation else {}
        return str((shown.get("outcome") or {}).get("outcome", ""))

    def wait_for_backups(self) -> bool:
        """Wait for the backup that a restore has started beside its joins; false if it does not end."""

        def has_ended() -> bool:
            listed = self.json("operations", "ls").get("operations") or ()
            return not any(each["kind"] == "backup" and "waits_for" in each for each in listed)

        return poll_until(has_ended, self.timeout_s, 0.5)

    def operations(self, kind: str = "restore") -> set[str]:
        return {path.name for path in (self.state / "operations").glob(f"{kind}-*")}


def remove_lab(name: str) -> None:
    """Stop Quorate, and remove the lab of that name."""
    with suppress(LabError):
        Product(load_lab(name)).down()
    down(name)


def parse_object(text: str) -> dict[str, Any]:
    """Parse a JSON object; empty for anything else."""
    try:
        said = json.loads(text)
    except ValueError:
        return {}
    return said if isinstance(said, dict) else {}


def parse_result(said: dict[str, Any]) -> Told:
    """What a command printed for scripts, as far as the checker asks."""
    steps = tuple(Said(each["id"], each["host"], each["state"]) for each in said.get("steps") or ())
    error = said.get("error") or {}
    return Told(
        outcome=said.get("outcome") or "",
        steps=steps,
        where=tuple(said.get("where") or ()),
        offered=tuple(VERB.findall(str(error.get("next", "")))),
        error=str(error.get("message", "")),
        findings=tuple(said.get("findings") or ()),
        loss=said.get("loss"),
        left_out=tuple(said.get("left_out") or ()),
        next=str(said.get("next") or ""),
    )


def poll_output(waiting: subprocess.Popen[str], seconds: float) -> str | None:
    """Return the command's output, or None while it still runs."""
    try:
        return waiting.communicate(timeout=max(0.0, seconds))[0]
    except subprocess.TimeoutExpired:
        return None


def await_output(waiting: subprocess.Popen[str], seconds: float) -> str:
    """Return the command's output; empty if it does not end in time."""
    text = poll_output(waiting, seconds)
    if text is None:
        waiting.kill()
        waiting.communicate()
    return text or ""
