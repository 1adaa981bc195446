"""Commands for a node are typed into a shell as they are printed, and run by a real ssh client."""

import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import paramiko
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from quorate.inventory.machines import Jump, Ssh
from quorate.remote.command import Node, format_root_ssh, format_ssh_command, quote_script
from tests.support.remote.shell_server import shell_server

pytestmark = pytest.mark.slow


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    """Reached with a key and a pinned host key that no ssh_config names."""
    home = tmp_path / "with a space"
    home.mkdir()
    private = Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
    )
    (home / "id").write_bytes(private)
    (home / "id").chmod(0o600)
    allowed = paramiko.Ed25519Key.from_private_key_file(str(home / "id"))
    with shell_server(tmp_path / "programs", allowed) as there:
        (home / "known_hosts").write_text(there.pinned)
        ssh = Ssh(user="quorate", identity=f"file:{home}/id", known_hosts=f"{home}/known_hosts", port=there.port)
        yield Node("a", "127.0.0.1", ssh, "/var/lib/quorate", "demo")


def typed(command: str) -> str:
    done = subprocess.run(
        ["bash", "-c", command], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=60
    )
    assert done.returncode == 0, f"{command}\n{done.stderr}"
    return done.stdout.strip()


def behind(node: Node) -> Node:
    """The same machine, reached through itself."""
    return replace(node, ssh=node.ssh.model_copy(update={"jump": Jump(host=node.host, port=node.ssh.port)}))


def test_printed_ssh_command_uses_keys_of_inventory(node: Node) -> None:
    assert typed(f"{format_ssh_command(node)} echo there") == "there"


def test_printed_ssh_command_uses_inventory_keys_for_jump_host(node: Node) -> None:
    assert typed(f"{format_ssh_command(behind(node))} echo there") == "there"


def test_printed_pipe_runs_completely_as_root(node: Node) -> None:
    text = 'echo first $AS_ROOT; echo x | sed "s/x/second $AS_ROOT/"'
    assert typed(f"{format_root_ssh(node)} {quote_script(text)}") == "first yes\nsecond yes"
    assert typed(f"{format_root_ssh(node)} {quote_script('echo it | tr a-z A-Z')}") == "IT"
