"""One user with one cluster, and the steps that all journeys share."""

import re
import shutil
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from deploy.demo.workstation import KUBECONFIG
from deploy.lab.lab import Lab, wreck
from deploy.lab.printed_figures import PrintedLoss, judge_report
from deploy.lab.write_journal import Write, WriteJournal
from tests.support.e2e.backup_policy import find_stored_objects
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.lab_secrets import create_secret, read_secret
from tests.support.e2e.new_machine import NewMachine, set_up_machine
from tests.support.e2e.new_site import count_controllers
from tests.support.e2e.next_commands import TypedCommand
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port

AGE_HEADER = b"age-encryption.org/v1\n"


@dataclass
class Journey:
    """The cluster is named `prod`, as in the manual. `settings` are what its kind needs beside the two commands."""

    machine: NewMachine
    journal: WriteJournal
    settings: dict[str, Any]
    ca_keys: bool = True
    init_options: str = ""
    console_url: str = ""

    @property
    def lab(self) -> Lab:
        return self.machine.lab

    @property
    def store(self) -> str:
        return f"s3://{self.lab.s3.bucket}/etcd"

    def type(self, command: str, exit_code: int = 0) -> TypedCommand:
        return self.machine.type(command, exit_code)

    @contextmanager
    def begin_typing(self, command: str) -> Iterator[Future[TypedCommand]]:
        """Run a command beside the block. If the block fails, do not wait for the command."""
        pool = ThreadPoolExecutor(1)
        typed = pool.submit(self.type, command)
        pool.shutdown(wait=False)
        yield typed
        typed.result()

    def start_daemon(self) -> None:
        """Start the daemon after it was killed. Its lock may stay for a moment. JSON waits for no diagnosis."""
        wait_until(lambda: self.try_command("up", "--detach", "-o", "json") in {0, 3}, poll_s=0.5)

    def try_command(self, *words: str) -> int:
        """Run a command that may have to be repeated, and return its exit code."""
        done = self.machine.cli.run(*words)
        print(TypedCommand(" ".join(("quorate", *words)), done.returncode, done.stdout + done.stderr))  # noqa: T201
        return done.returncode

    def protect(self) -> None:
        """Type `init` and `up`, unless an earlier stage has done that."""
        if self.machine.cli.config.exists():
            return
        self.journal.write_keys()
        kubeconfig = f" --kubeconfig {KUBECONFIG}" * (self.lab.spec.control_plane == "systemd")  # its nodes have none
        ca_keys = "" if self.ca_keys else " --no-ca-keys"
        written = self.type(
            f"quorate init {self.machine.node} --cluster prod --store {self.store}{ca_keys}{kubeconfig}"
            f" {self.init_options}"
        )
        self.console_url = move_console(self.machine)
        write_fields(self.machine.cli, {"clusters": {"prod": self.settings}})
        started = self.machine.run_command(written.next)
        assert started.returncode in {0, 3}, "a busy machine may need longer for the backup than `up` waits"
        self.machine.wait_for_first_backup("prod")

    def check_protection(self) -> None:
        """The bucket has an encrypted backup, and gets a later write without any command. `doctor` passes."""
        self.wait_for_change_log(self.journal.write_keys())
        snapshots = find_stored_objects(self.lab, "prod/*/*/snapshot.db*")
        assert snapshots
        assert all(path.read_bytes().startswith(AGE_HEADER) for path in snapshots)
        assert all(AGE_HEADER in path.read_bytes() for path in find_stored_objects(self.lab, "_log/prod/*/*.seg"))
        self.type("quorate doctor prod")
        assert self.journal.take_lost_writes() == []

    def back_up(self) -> None:
        """Take a backup that the change log continues."""
        self.wait_for_change_log(self.journal.write_keys())
        self.type("quorate backup prod")

    def check_figures(self, restore: TypedCommand, lost: list[Write], *printed: PrintedLoss) -> None:
        """The result and the report of a restore under a writer enclose what that writer has lost."""
        operation = re.findall(r"restore-[0-9A-Z]{26}", restore.said)[-1]
        result = self.machine.cli.json("watch", operation)
        assert self.journal.judge_figures(result, lost, has_log=True, printed=printed) == []
        report = self.machine.cli.run("report", operation, "-f", "json").stdout
        assert result["loss"]
        assert list(judge_report(result, report)) == []

    def read_stored_revision(self) -> int:
        """Return the last revision of the change log, by the names of the objects in the bucket."""
        segments = find_stored_objects(self.lab, "_log/prod/*/*.seg")
        return max((int(path.name.split("-")[1]) for path in segments), default=0)

    def wait_for_change_log(self, write: Write) -> None:
        wait_until(lambda: self.read_stored_revision() >= write.revision, poll_s=0.1)

    def recover_lost_quorum(self) -> None:
        """Two of three members lose their data, and the user types what `quorate` advises, as in the README."""
        lab = self.lab
        create_secret(lab, "before-the-loss", "kept")
        self.journal.write_keys()
        assert self.journal.take_lost_writes() == []
        wreck(lab, "quorum-loss")
        advice = self.type("quorate", exit_code=3).next
        assert advice == f"quorate restore prod --from-member {lab.nodes[2].name}"
        with self.journal.keep_writing():
            self.type(f"{advice} --confirm prod")
            self.journal.wait_for_writes()
        assert self.journal.take_lost_writes() == []
        assert [read_secret(lab, node, "before-the-loss") for node in lab.nodes] == ["kept"] * 3

    def recover_lost_site_with_control_plane(self) -> None:
        """The API serves on the spare, and its controllers start only with the thaw."""
        lab, (spare,) = self.lab, self.lab.spares
        create_secret(lab, "at-the-old-site", "kept")
        with self.restore_lost_site() as machine:
            assert read_secret(lab, spare, "at-the-old-site") == "kept"
            assert count_controllers(lab, spare) == 0
            machine.type("quorate thaw prod-new --confirm prod-new")
            wait_until(lambda: count_controllers(lab, spare) == 2, poll_s=0.5)

    @contextmanager
    def restore_lost_site(self) -> Iterator[NewMachine]:
        """Lose all machines and Quorate's own, and restore onto the spares with the bucket and the age key."""
        self.back_up()
        self.wait_for_change_log(self.journal.write_keys())
        self.type("quorate down")
        for node in (*self.lab.nodes, *self.lab.agents):
            wreck(self.lab, "stop-node", node.name)
        with set_up_machine(self.lab, self.machine.home.with_name("new-site")) as machine:
            shutil.copy(self.machine.home / "prod-age.key", machine.home)
            shutil.rmtree(self.machine.home)
            node = f"{self.lab.spec.account}@{self.lab.spares[0].address}"
            init = f"quorate init {node} --from prod --store {self.store} --age-key prod-age.key"
            machine.type(machine.type(init, exit_code=2).next)  # it adds the signer that the key file names
            move_console(machine)
            machine.type("quorate up --detach")
            restore = machine.type("quorate", exit_code=3).next.partition("  # ")[0]
            machine.type(f"{restore} --confirm prod-new")
            assert self.journal.take_lost_writes(self.lab.spares) == []
            yield machine


def move_console(machine: NewMachine) -> str:
    """Give the console a port of its own, since journeys run side by side. Return its URL."""
    port = find_free_port()
    url = f"http://localhost:{port}"
    write_fields(machine.cli, {"console": {"listen": f"127.0.0.1:{port}", "url": url}})
    return url


@contextmanager
def begin_journey(lab: Lab, folder: Path, *, ca_keys: bool = True, **settings: Any) -> Iterator[Journey]:
    with set_up_machine(lab, folder / "home") as machine:
        yield Journey(machine, WriteJournal(lab), settings, ca_keys)
