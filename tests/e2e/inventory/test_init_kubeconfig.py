"""`quorate init` on a control plane that kubeadm did not install."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.lab import Lab
from tests.support.cli.terminal_session import run_on_terminal
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import set_up_machine

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    yield from run_lab("ik", members=1, etcd="3.6", control_plane="systemd")


@pytest.mark.parametrize(("flags", "exit_code"), [("--store ./backups", 3), ("", 0)])
def test_init_without_terminal_says_that_a_restore_is_refused(
    lab: Lab, tmp_path: Path, flags: str, exit_code: int
) -> None:
    with set_up_machine(lab, tmp_path / "home") as machine:
        said = " ".join(machine.type(f"quorate init {machine.node} {flags}", exit_code).said.split())
    assert "A restore is refused until" in said
    assert "--kubeconfig FILE" in said


def test_init_on_terminal_copies_the_kubeconfig_of_this_cluster(lab: Lab, tmp_path: Path) -> None:
    with set_up_machine(lab, tmp_path / "home") as machine:
        (machine.home / ".kube").mkdir()
        shutil.copy(lab.kubeconfig, machine.home / ".kube/config")
        words = ["init", machine.node, "--store", "./backups", "--cluster", "prod"]
        answers = [
            ("Copy its current context? [y/N]", "y"),
            ("into the encrypted backups? [Y/n]", ""),
            ("Webhook:", ""),
        ]
        code, screen = run_on_terminal(words, answers, machine.home, machine.environment)
        assert (code, "DECIDE" in machine.cli.config.read_text()) == (0, False), screen
        assert "\n        ca_keys: true" in machine.cli.config.read_text()
        assert (machine.home / "pki/admin.kubeconfig").stat().st_mode & 0o777 == 0o600
        assert (
            "the kubeconfig has the permissions to verify a restore" in machine.cli.run("doctor", "--verbose").stdout
        )
