"""Who a machine says it is, as the SSH adapter finds out."""

import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import paramiko
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.ssh.commands import SshHosts, ignore_tick
from quorate.common.errors import Busy, CommandFailed, HostKeyChanged, HostKeyUnknown, Unreachable
from quorate.inventory.machines import Jump, Ssh
from quorate.node.facts.probe import Probe
from quorate.remote.command import Command, Node, Ticket
from quorate.remote.known_hosts import HostKey
from tests.fakes.sshd import Sshd, sshd

RSA = paramiko.RSAKey.generate(2048)
ECDSA, ANOTHER = paramiko.ECDSAKey.generate(), paramiko.ECDSAKey.generate()


def shown(key: paramiko.PKey) -> HostKey:
    return HostKey(key.get_name(), key.get_base64())


@pytest.fixture
def hosts() -> SshHosts:
    return SshHosts(LocalSecrets({}))


def node(root: Path, at: Sshd, *pinned: paramiko.PKey) -> Node:
    private = Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
    )
    (root / "id").write_bytes(private)
    lines = [f"[127.0.0.1]:{at.port} {key.get_name()} {key.get_base64()}\n" for key in pinned]
    (root / "known_hosts").write_text("".join(lines))
    ssh = Ssh(user="quorate", identity=f"file:{root}/id", known_hosts=f"{root}/known_hosts", port=at.port)
    return Node("a", "127.0.0.1", ssh, "/var/lib/quorate", "demo")


def test_host_keys_are_read_without_login(hosts: SshHosts, tmp_path: Path) -> None:
    with sshd(RSA, ECDSA) as there:
        assert hosts.scan_host_keys(node(tmp_path, there)) == (shown(ECDSA), shown(RSA))
        assert there.logins == []


def test_idle_connections_are_closed_but_not_the_newest_or_those_in_use(hosts: SshHosts, tmp_path: Path) -> None:
    with sshd(ECDSA, profile=":") as there:
        target = node(tmp_path, there, ECDSA)
        idle, busy, newest = (hosts.transport(target, purpose) for purpose in ("commands", "bulk", "survey"))
        with busy.open_session():
            hosts.close_idle(keep=0, idle_s=3600)
            assert idle.is_active()
            hosts.close_idle(keep=1, idle_s=0)
            assert [each.is_active() for each in (idle, busy, newest)] == [False, True, True]
        assert hosts.transport(target, "commands").is_active()
        hosts.close()


def test_shared_connection_needs_one_login_for_all_purposes(hosts: SshHosts, tmp_path: Path) -> None:
    hosts.shares_connections = True
    with sshd(ECDSA, profile=":") as there:
        target = node(tmp_path, there, ECDSA)
        assert len({hosts.transport(target, purpose) for purpose in ("commands", "bulk", "survey")}) == 1
        hosts.close()


class TestNoisyLoginShell:
    """As do a .bashrc, a banner, and `sudo` on a machine that cannot resolve its own name."""

    PROFILE = "echo Welcome; echo 'sudo: unable to resolve host a' >&2; trap 'echo Goodbye' EXIT"

    @pytest.fixture
    def there(self, tmp_path: Path, hosts: SshHosts) -> Iterator[Node]:
        with sshd(ECDSA, profile=self.PROFILE) as running:
            at = node(tmp_path, running, ECDSA)
            ssh = at.ssh.model_copy(update={"sudo": False})
            yield replace(at, ssh=ssh, lock_dir=str(tmp_path / "claims"))
            hosts.close()

    def test_survey_and_command_work_with_noisy_login_shell(
        self, hosts: SshHosts, there: Node, tmp_path: Path
    ) -> None:
        assert hosts.survey(there, Probe(paths=(str(tmp_path),))).has(str(tmp_path)) == (True,)
        host = hosts.at(there, Probe(), Ticket("op", 1, 1, "test"))
        assert host.look().holder == "op"
        done = host.do((Command(("echo", "said")), Command(("sh", "-c", "echo wrong >&2; exit 3"))), ignore_tick)
        assert [(each.exit, each.tail) for each in done.ran] == [(0, "said"), (3, "wrong")]
        assert done.seen and done.seen.holder == "op"

    def test_guard_refusal_is_understood_with_noisy_login_shell(self, hosts: SshHosts, there: Node) -> None:
        hosts.at(there, Probe(), Ticket("op", 1, 1, "test")).look()
        with pytest.raises(Busy, match="a belongs to operation op"):
            hosts.at(there, Probe(), Ticket("another", 1, 1, "test")).look()

    def test_file_is_read_exactly_with_noisy_login_shell(self, hosts: SshHosts, there: Node, tmp_path: Path) -> None:
        (tmp_path / "file").write_bytes(bytes(range(256)) * 4000)
        assert b"".join(hosts.read(there, Command(("cat", f"{tmp_path}/file")))) == bytes(range(256)) * 4000
        with pytest.raises(CommandFailed, match=r"exited 1: cat: .*No such file"):
            list(hosts.read(there, Command(("cat", f"{tmp_path}/none"))))


def test_login_shell_that_runs_no_command_is_quoted_in_error(hosts: SshHosts, tmp_path: Path) -> None:
    with sshd(ECDSA, profile="echo This account is not available.; exit 0") as running:
        with pytest.raises(CommandFailed, match=r"did not run the command: This account is not available"):
            hosts.survey(node(tmp_path, running, ECDSA), Probe())
        hosts.close()


@pytest.mark.slow
def test_silent_ssh_port_is_described_as_silent(hosts: SshHosts, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as mute:
        at = node(tmp_path, Sshd([], mute.getsockname()[1]), ECDSA)
        at = replace(at, ssh=at.ssh.model_copy(update={"connect_timeout_s": 0.5}))
        with pytest.raises(
            Unreachable, match=r"a \(.*\) does not answer: it accepts the connection but sends nothing"
        ) as caught:
            hosts.survey(at, Probe())
    assert caught.value.late


def test_refused_connection_is_no_timeout(hosts: SshHosts, tmp_path: Path) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(Unreachable, match="refused") as caught:
            hosts.survey(node(tmp_path, Sshd([], closed.getsockname()[1]), ECDSA), Probe())
    assert not caught.value.late


@pytest.mark.slow
def test_node_that_hangs_after_login_times_out(tmp_path: Path) -> None:
    hosts = SshHosts(LocalSecrets({}), survey_s=1.0)
    with sshd(ECDSA, profile="sleep 5") as running:
        with pytest.raises(Unreachable, match="^a: no answer before the deadline"):
            hosts.survey(node(tmp_path, running, ECDSA), Probe())
        hosts.close()


def test_closed_ssh_port_is_unreachable(hosts: SshHosts, tmp_path: Path) -> None:
    with sshd(RSA) as there:
        pass
    with pytest.raises(Unreachable, match=f"127.0.0.1:{there.port} does not answer"):
        hosts.scan_host_keys(node(tmp_path, there))


@pytest.mark.parametrize("pinned", [ANOTHER, RSA])
def test_changed_host_key_is_refused_with_both_fingerprints(
    hosts: SshHosts, tmp_path: Path, pinned: paramiko.PKey
) -> None:
    with sshd(ECDSA) as there:
        before = (at := node(tmp_path, there, pinned)) and (tmp_path / "known_hosts").read_bytes()
        with pytest.raises(HostKeyChanged) as error:
            hosts.run(at, "commands", "true", (), ignore_tick, 5)
        assert there.logins == []
    assert shown(ECDSA).fingerprint in str(error.value)
    assert shown(pinned).fingerprint in str(error.value)
    assert error.value.next.startswith("quorate hosts trust a --fingerprint SHA256:…")
    assert (tmp_path / "known_hosts").read_bytes() == before


def test_unknown_host_key_is_refused_and_not_pinned(hosts: SshHosts, tmp_path: Path) -> None:
    with sshd(ECDSA) as there:
        at = node(tmp_path, there)
        with pytest.raises(HostKeyUnknown, match="no key is pinned") as error:
            hosts.run(at, "commands", "true", (), ignore_tick, 5)
        assert there.logins == []
    assert shown(ECDSA).fingerprint in str(error.value)
    assert (tmp_path / "known_hosts").read_text() == ""


def test_revoked_host_key_is_refused(hosts: SshHosts, tmp_path: Path) -> None:
    with sshd(ECDSA) as there:
        at = node(tmp_path, there, ECDSA)
        with (tmp_path / "known_hosts").open("a") as file:
            file.write(f"@revoked * {ECDSA.get_name()} {ECDSA.get_base64()}\n")
        with pytest.raises(HostKeyChanged, match="@revoked"):
            hosts.run(at, "commands", "true", (), ignore_tick, 5)
        assert there.logins == []


def test_pinned_host_key_type_is_requested(hosts: SshHosts, tmp_path: Path) -> None:
    """Else a right host would look like a changed one; this one then refuses the login."""
    with sshd(RSA, ECDSA) as there:
        with pytest.raises(Unreachable, match="refuses quorate"):
            hosts.run(node(tmp_path, there, RSA), "commands", "true", (), ignore_tick, 5)
        assert there.logins == ["quorate"]


@pytest.mark.slow
def test_nodes_wait_for_dead_jump_host_concurrently(hosts: SshHosts, tmp_path: Path) -> None:
    """It takes connections and says nothing, as a machine does whose disk hangs."""
    with socket.create_server(("127.0.0.1", 0)) as dead, sshd(ECDSA) as there:
        at = node(tmp_path, there, ECDSA)
        jump = Jump(host="127.0.0.1", port=dead.getsockname()[1])
        ssh = at.ssh.model_copy(update={"jump": jump, "connect_timeout_s": 2.0})
        together = threading.Barrier(4)

        def told(name: str) -> str:
            together.wait()
            with pytest.raises(Unreachable) as error:
                hosts.run(
                    replace(at, name=name, host=f"127.0.0.{ord(name)}", ssh=ssh),
                    "commands",
                    "true",
                    (),
                    ignore_tick,
                    5,
                )
            return str(error.value)

        with ThreadPoolExecutor(4) as pool:
            said = list(pool.map(told, "wxyz"))
        dead.setblocking(False)
        assert len(list(accepted(dead))) == 1
    assert all("jump host 127.0.0.1" in each for each in said)


def accepted(server: socket.socket) -> Iterator[socket.socket]:
    with suppress(BlockingIOError):
        while True:
            yield server.accept()[0]
