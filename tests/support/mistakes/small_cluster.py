"""One node of systemd with encrypted Secrets and a sandbox, after `init` and `up`, and the shop in it."""

import json
import shutil
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.deleted_application import encrypt_secrets
from tests.support.e2e.journey import Journey, begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.mistakes.application import Shop, define_databases, run_shop
from tests.support.mistakes.seeds import run_command
from tests.support.waiting import wait_until


@dataclass
class SmallCluster:
    journey: Journey
    shop: Shop

    @property
    def cli(self):
        return self.journey.machine.cli

    def wait_for_log(self):
        self.journey.wait_for_change_log(self.journey.journal.write_keys())

    def run(self, command, exit_code=0):
        """Run a confirmed command when the log has all writes, and return its JSON."""
        self.wait_for_log()
        code, result = run_command(self.journey, command)
        assert code == exit_code, result
        return result

    def undelete(self, words="", exit_code=0):
        return self.run(f"quorate undelete prod --namespace shop {words}", exit_code)

    def revert(self, words, exit_code=0):
        return self.run(f"quorate revert prod --namespace shop {words}", exit_code)

    def read_object(self, name):
        return json.loads(self.shop.kubectl(f"get {name} -o json"))

    @contextmanager
    def start_operation(self, runbook, *words):
        """Yield the id of the operation as soon as the daemon has planned it."""

        def list_operations():
            return {path.parent.name for path in self.cli.state.glob(f"operations/{runbook}-*/plan.json")}

        self.wait_for_log()
        earlier = list_operations()
        argv = [QUORATE, "--config", self.cli.config, runbook, "prod", *words, "--confirm", "prod"]
        with subprocess.Popen(argv) as command:
            try:
                wait_until(lambda: list_operations() - earlier or command.poll() is not None)
                (operation,) = list_operations() - earlier
                yield operation
            finally:
                command.kill()

    def kill_daemon_at(self, operation, step, word):
        """Kill the daemon when the step has begun an act with this word."""
        trail = self.cli.trail
        wait_until(
            lambda: any(each.get("step") == step and word in each.get("argv", ()) for each in trail(operation)),
            deadline_s=300,
        )
        self.cli.kill("daemon")

    def list_timers(self, node=0):
        units = run_on_node(self.shop.lab, "systemctl list-timers --plain --no-legend 'quorate-*'", node)
        return [word for word in units.split() if word.endswith(".timer")]

    def list_fence_objects(self):
        return self.shop.kubectl("get validatingadmissionpolicies,validatingadmissionpolicybindings -o name").split()

    def find_stored_values(self, *values):
        """Return the values that are in the state directory, which has the records and Temporal's database."""
        paths = [
            *self.cli.state.glob("operations/**/*.json*"),
            *self.cli.state.glob("*.db*"),
            *self.cli.state.glob("*.log"),
        ]
        assert any("temporal" in path.name for path in paths)
        stored = b"".join(path.read_bytes() for path in paths)
        return [each for each in values if each.encode() in stored]


def run_small_cluster(name, folder):
    for lab in run_lab(name, members=1, control_plane="systemd", sandbox=True):
        define_databases(lab, "shop")
        sandbox = yaml.safe_load(Path(lab.config).read_text())["clusters"][lab.name]["sandbox"]
        with begin_journey(lab, folder, sandbox=sandbox) as journey:
            encrypt_secrets(journey.machine.cli)
            journey.protect()
            shutil.copy(lab.folder / "ssh/known_hosts", journey.machine.home)  # `init` has not met the sandbox
            with run_shop(lab, "shop") as shop:
                yield SmallCluster(journey, shop)
