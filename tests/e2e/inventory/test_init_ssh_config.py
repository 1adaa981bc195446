"""Where `ssh cp1` works, `quorate init cp1` works, and the daemon needs no configuration of ssh afterwards."""

import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.lab import Lab
from quorate.backup.catalogue import parse_manifest
from quorate.remote.command import list_machines
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import NewMachine, set_up_machine
from worker.inventory_file import load_settings

pytestmark = [pytest.mark.lab, pytest.mark.long]

# It finds a node by its alias, as the programs of SSM and Teleport do.
RELAY = """
import os, socket, sys, threading
connection = socket.create_connection(({addresses!r}[sys.argv[1]], int(sys.argv[2])))
def send():
    while data := os.read(0, 65536):
        connection.sendall(data)
    os._exit(0)
threading.Thread(target=send, daemon=True).start()
while data := connection.recv(65536):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
os._exit(0)
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    yield from run_lab("is", members=3, etcd="3.6", control_plane="none")


@pytest.fixture
def machine(lab: Lab, tmp_path: Path) -> Iterator[NewMachine]:
    with set_up_machine(lab, tmp_path / "home") as made:
        (made.home / ".ssh/id_ed25519").rename(made.home / "lab.key")
        made.type("ssh-keygen -q -t ed25519 -N '' -f wrong.key")
        yield made


def init_through_config(machine: NewMachine, alias: str, hosts: str) -> None:
    """Run `init` with this configuration, remove ~/.ssh, and check that a backup has the files of every node."""
    folder = machine.home / ".ssh"
    (folder / "hosts").write_text(hosts)
    (folder / "config").write_text(
        f"Include {folder}/hosts\nHost *\n  User {machine.lab.spec.account}\n"
        f"  UserKnownHostsFile {folder}/known_hosts\n"
        f"  IdentityFile {machine.home}/wrong.key\n  IdentityFile {machine.home}/lab.key\n"
    )
    machine.type(f"ssh -F {folder}/config {alias} true")
    written = machine.type(f"quorate init {alias} --ssh-config {folder}/config --store ./backups")
    shutil.rmtree(folder)
    machine.type(written.next)
    assert machine.wait_for_backup("main")["outcome"] == "verified"
    (backup,) = (machine.home / "backups").glob("main/*/*/manifest.json")
    files = parse_manifest(backup.read_bytes(), str(backup.relative_to(machine.home / "backups"))).bundle
    assert files and {name for names in files.files.values() for name in names} == {
        node.name for node in machine.lab.nodes
    }


def test_init_follows_proxy_jump_with_two_hops_and_aliases_of_other_members(machine: NewMachine) -> None:
    first, second, third = (node.address for node in machine.lab.nodes)
    hosts = f"Host outer\n  HostName {third}\nHost inner\n  HostName {second}\n"
    hosts += f"Host cp1\n  HostName {first}\nHost cp2\n  HostName {second}\nHost cp?\n  ProxyJump outer,inner\n"
    init_through_config(machine, "cp1", hosts)
    cluster = load_settings(machine.cli.config).get_cluster("main")
    assert [hop.host_name for hop in cluster.ssh.hops] == [third, second]
    assert [(each.host, each.ssh) for each in cluster.members] == [(first, None), (second, None), (third, None)]


def test_init_follows_proxy_command_that_knows_only_names_of_members(machine: NewMachine) -> None:
    nodes = machine.lab.nodes
    relay = machine.home / "relay.py"
    relay.write_text(RELAY.format(addresses={node.name: node.address for node in nodes}))
    pins = machine.home / ".ssh/known_hosts"
    for node in nodes:
        pins.write_text(pins.read_text().replace(f"{node.address} ", f"{node.name} "))
    hosts = f"Host {machine.lab.name}-*\n  ProxyCommand {sys.executable} {relay} %h %p\n"
    init_through_config(machine, nodes[0].name, hosts)
    machines = list_machines("main", load_settings(machine.cli.config).get_cluster("main"))
    assert [each.address for each in machines] == [node.name for node in nodes]
    assert all(str(relay) in (each.ssh.proxy_command or "") for each in machines)
