"""An operator's machine: an empty directory, an SSH key for the lab's nodes, and the keys of the lab's bucket."""

import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from deploy.demo.narration import StoryError
from deploy.lab.process import poll_until
from deploy.lab.s3 import REGION

if TYPE_CHECKING:
    from deploy.lab.lab import Lab

PROGRAMS = Path(sys.executable).parent
COMMAND_TIMEOUT_S = 420
KUBECONFIG = "admin.conf"
FINDINGS = 3  # the exit code of a command that worked and found something wrong


@dataclass(frozen=True, slots=True)
class Workstation:
    """Types commands in `home`, which is both $HOME and the current directory."""

    lab: Lab
    home: Path

    @property
    def node(self) -> str:
        return f"{self.lab.spec.account}@{self.lab.nodes[0].address}"

    @property
    def init_command(self) -> str:
        """Return the first command. Unlike kubeadm's, these nodes have no kubeconfig that `init` could copy."""
        command = f"quorate init {self.node} --cluster {self.lab.name} --store s3://{self.lab.s3.bucket}/etcd"
        return f"{command} --kubeconfig {KUBECONFIG}" if self.lab.kubeconfig else command

    @property
    def environment(self) -> dict[str, str]:
        """Return the environment without the credentials and the inventory of the person who runs the lab."""
        kept = {name: value for name, value in os.environ.items() if not re.match("AWS_|SSH_|QUORATE_CONFIG", name)}
        path = f"{PROGRAMS}:{os.environ['PATH']}"
        return kept | {"HOME": str(self.home), "PATH": path, "AWS_EC2_METADATA_DISABLED": "true"}

    @property
    def aws_variables(self) -> dict[str, str]:
        return {
            "AWS_ACCESS_KEY_ID": self.lab.s3.access_key,
            "AWS_SECRET_ACCESS_KEY": self.lab.s3.secret_key,
            "AWS_ENDPOINT_URL": self.lab.s3.endpoint,
            "AWS_REGION": REGION,
        }

    def create_home(self) -> None:
        (self.home / ".ssh").mkdir(parents=True)
        for name in ("id_ed25519", "known_hosts"):
            shutil.copy(self.lab.folder / "ssh" / name, self.home / ".ssh" / name)
        if self.lab.kubeconfig:
            shutil.copy(self.lab.kubeconfig, self.home / KUBECONFIG)

    def show_command(self, command: str, exit_code: int = 0) -> None:
        """Run a command with its output on the terminal."""
        print(f"\n$ {command}", flush=True)
        check_exit_code(command, self.run_command(command), exit_code)

    def start_daemon(self) -> None:
        """Start the daemon, which may ask about other users. Its first backup may take longer than `up` waits."""
        command = "quorate up --detach"
        print(f"\n$ {command}", flush=True)
        done = self.run_command(command, stdin=None)
        check_exit_code(command, done, FINDINGS if done.returncode == FINDINGS else 0)

    def capture_screen(self, command: str, exit_code: int = 0) -> str:
        """Return the command and all that it printed."""
        done = self.run_command(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        check_exit_code(command, done, exit_code)
        return f"$ {command}\n{done.stdout}"

    def read_json(self, command: str, exit_code: int = 0) -> dict[str, Any]:
        done = self.run_command(f"{command} -o json", stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        check_exit_code(command, done, exit_code)
        answer: dict[str, Any] = json.loads(done.stdout)
        return answer

    def run_command(
        self,
        command: str,
        stdout: int | None = None,
        stderr: int | None = None,
        stdin: int | None = subprocess.DEVNULL,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command, by default without input. Only `init` gets the AWS variables: the daemon needs none."""
        return subprocess.run(
            ["bash", "-c", command],
            cwd=self.home,
            env=self.environment | (self.aws_variables if command.startswith("quorate init") else {}),
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )

    def wait_for_first_backup(self, cluster: str) -> None:
        """Wait until a backup has ended. `quorate up` gives up after 60 s, which a busy machine may exceed."""

        def has_backup() -> bool:
            if not self.read_json(f"quorate snapshots ls {cluster}")["snapshots"]:
                return False
            return all(each["state"] != "running" for each in self.read_json("quorate operations ls")["operations"])

        if not poll_until(has_backup, COMMAND_TIMEOUT_S, poll_s=1):
            raise StoryError(f"{cluster} has no backup after {COMMAND_TIMEOUT_S} s")

    def stop_daemon(self) -> None:
        if self.home.is_dir():
            self.run_command("quorate down", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def get_workstation(lab: Lab) -> Workstation:
    """Return the workstation in the lab's folder, which is removed with the lab."""
    return Workstation(lab, lab.folder / "home")


def check_exit_code(command: str, done: subprocess.CompletedProcess[str], expected: int) -> None:
    if done.returncode != expected:
        output = f"{done.stdout or ''}{done.stderr or ''}"[-3000:]
        raise StoryError(f"`{command}` ended with {done.returncode}, expected {expected}\n{output}".strip())
