"""Accounts, shells and settings that a real sshd and a real sudo accept."""

import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from contextvars import copy_context
from dataclasses import replace
from pathlib import Path

import pytest

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.ssh.commands import SshHosts, ignore_tick
from activities.attempt import CURRENT_ATTEMPT, Attempt
from deploy.lab.process import poll_until
from quorate.common.errors import CommandFailed, HostKeyChanged, NotForwarded, Refusal, Unreachable
from quorate.inventory.machines import Jump
from quorate.node.facts.probe import Probe
from quorate.remote.command import Command, Node, Ticket, format_root_ssh, format_ssh_command, quote_script
from tests.support.remote.openssh import OpenSsh, openssh
from tests.support.repository import ROOT
from worker.runtime.temporal_server import find_free_port
from worker.service.doctor.node import check_sudo

pytestmark = pytest.mark.server
PAGE = ROOT / "runbooks" / "guides" / "needs.md"


@pytest.fixture
def hosts() -> Iterator[SshHosts]:
    there = SshHosts(LocalSecrets({}))
    yield there
    there.close()


def said(hosts: SshHosts, node: Node, line: str) -> str:
    exit_code, output = hosts.answered(node, "commands", line, (), ignore_tick, 10)
    assert exit_code == 0, output
    return output.strip()


DIRECTORY_ACCOUNTS = ("ann.smith", "svc@ad.example.com", "CORP\\ann", "host$", "1234ann")
SHELLS = {"in-sh": "/bin/sh", "in-bash": "/bin/bash", "in-tcsh": "/usr/bin/tcsh", "in-fish": "/usr/bin/fish"}


class TestLoginShells:
    @pytest.mark.parametrize("user", list(SHELLS))
    def test_ssh_runs_looks_commands_reads_and_uploads_in_any_login_shell(
        self, accounts: OpenSsh, hosts: SshHosts, tmp_path: Path, user: str
    ) -> None:
        node = replace(accounts.as_user(user), lock_dir=str(tmp_path / "claims"))
        assert hosts.survey(node, Probe(paths=("/etc/passwd",))).has("/etc/passwd") == (True,)
        host = hosts.at(node, Probe(), Ticket("op", 1, 1, "test"))
        assert host.look().holder == "op"
        words = "a !b 'c' \\d \\\\ \n\"e\" $f"
        done = host.do((Command(("printf", "%s", words)), Command(("cat",), stdin="from here")), ignore_tick)
        assert [each.tail for each in done.ran] == [words, "from here"]
        assert host.send(Command(("wc", "-c")), iter([b"x" * 300_000]), ignore_tick).tail == "300000"
        assert b"".join(hosts.read(node, Command(("printf", "%s", words)))) == words.encode()

    @pytest.mark.parametrize("user", ["in-sh", "in-tcsh"])
    def test_first_ssh_request_can_be_an_upload(self, accounts: OpenSsh, hosts: SshHosts, user: str) -> None:
        exit_code, output = hosts.answered(accounts.as_user(user), "bulk", "wc -c", [b"12345"], ignore_tick, 10)
        assert (exit_code, output.strip()) == (0, "5")


def test_node_compresses_large_output_for_a_slow_link_and_reports_a_failure(accounts, hosts):
    node = accounts.as_user("in-sh")

    def read_zeros(script):
        hosts.links.note_round_trip(node.host, 0.3)
        CURRENT_ATTEMPT.set(attempt := Attempt())
        return b"".join(hosts.read(node, Command(("sh", "-c", script), prints_much=True))), attempt.furthest_bytes

    output, carried_bytes = copy_context().run(read_zeros, "head -c 5000000 /dev/zero")
    assert output == bytes(5_000_000)
    assert 0 < sum(carried_bytes.values()) < 50_000
    with pytest.raises(CommandFailed, match="bad disk"):
        copy_context().run(read_zeros, "head -c 5000 /dev/zero; echo bad disk >&2; exit 3")


@pytest.fixture(scope="module")
def accounts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenSsh]:
    names = dict.fromkeys(DIRECTORY_ACCOUNTS, "/bin/sh")
    with openssh(tmp_path_factory.mktemp("sshd"), accounts={**SHELLS, **names}) as there:
        yield there


@pytest.mark.parametrize("user", DIRECTORY_ACCOUNTS)
def test_directory_service_account_can_log_in(accounts: OpenSsh, hosts: SshHosts, user: str) -> None:
    assert said(hosts, accounts.as_user(user, sudo=False), "id -un") == user


@contextmanager
def answering() -> Iterator[int]:
    """Its port; whoever connects is greeted."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def greet() -> None:
            with suppress(OSError):
                while True:
                    client, _ = server.accept()
                    client.sendall(b"hello")
                    client.close()

        threading.Thread(target=greet, daemon=True).start()
        yield server.getsockname()[1]


class TestPortForwarding:
    def test_ssh_tunnel_answers_every_connection(self, accounts: OpenSsh, hosts: SshHosts) -> None:
        node = accounts.as_user("in-sh")
        with answering() as port, hosts.tunnel(node, "127.0.0.1", port) as dial:
            host, _, near = dial.partition(":")
            for _ in range(3):
                with socket.create_connection((host, int(near)), 5) as there:
                    assert there.recv(5) == b"hello"

    def test_ssh_tunnel_reaches_server_that_starts_later(self, accounts: OpenSsh, hosts: SshHosts) -> None:
        port = find_free_port()
        with (
            hosts.tunnel(accounts.as_user("in-sh"), "127.0.0.1", port) as dial,
            socket.create_server(("127.0.0.1", port)) as late,
            socket.create_connection(("127.0.0.1", int(dial.partition(":")[2])), 5),
        ):
            assert late.accept()

    @pytest.mark.parametrize(
        ("setting", "key_options"),
        [
            ("AllowTcpForwarding no", ""),
            ("AllowTcpForwarding remote", ""),
            ("DisableForwarding yes", ""),
            ("PermitOpen 127.0.0.1:1", ""),
            ("", "restrict"),
        ],
    )
    def test_sshd_without_forwarding_is_distinguished_from_dead_server(
        self, hosts: SshHosts, tmp_path: Path, setting: str, key_options: str
    ) -> None:
        with openssh(tmp_path, setting, key_options=key_options) as there, answering() as port:
            refused = f"a: its sshd does not forward to 127.0.0.1:{port}"
            with pytest.raises(NotForwarded, match=refused) as error, hosts.tunnel(there.node, "127.0.0.1", port):
                pass
            assert "AllowTcpForwarding" in error.value.next


def test_programs_in_usr_local_bin_are_found_under_strict_sudoers(hosts: SshHosts, tmp_path: Path) -> None:
    """Red Hat's sudoers leaves /usr/local/bin out."""
    with openssh(tmp_path, sudoers='Defaults secure_path="/sbin:/bin:/usr/sbin:/usr/bin"') as there:
        with pytest.raises(AssertionError):
            assert (
                "/usr/local/bin" in hosts.run(there.node, "commands", "sudo -n printenv PATH", (), ignore_tick, 10)[1]
            )
        assert {"/usr/local/bin", "/snap/bin"} <= set(said(hosts, there.node, "printenv PATH").split(":"))


@pytest.mark.slow
@pytest.mark.parametrize("directory", ["/usr/local/bin", "/usr/local/sbin", "/opt/bin"])
def test_crictl_outside_secure_path_is_run(hosts: SshHosts, tmp_path: Path, directory: str) -> None:
    """It is installed in a tmpfs that only this sshd sees."""
    crictl = tmp_path / "crictl"
    crictl.write_text('#!/bin/sh\necho "$0"\n')
    with openssh(tmp_path, sudoers='Defaults secure_path="/sbin:/bin:/usr/sbin:/usr/bin"') as there:
        said(hosts, there.node, f"mount -t tmpfs tmpfs {Path(directory).parent}")
        said(hosts, there.node, f"install -D {crictl} {directory}/crictl")
        host = hosts.at(there.node, Probe(), Ticket("op", 1, 1, "test"))
        assert host.look().holder == "op"
        assert host.do((Command(("crictl",)),), ignore_tick).ran[0].tail == f"{directory}/crictl"


@pytest.mark.parametrize("sudoers", ["", "Defaults requiretty"])
def test_documented_sudo_rule_is_sufficient(hosts: SshHosts, tmp_path: Path, sudoers: str) -> None:
    """Everything that is run on a node goes one of these ways."""
    block = PAGE.read_text().partition("```sudoers\n")[2].partition("```")[0]
    with openssh(tmp_path, sudoers=sudoers, rule=block) as there:
        refused = hosts.run(there.node, "commands", "sudo -n id -u", (), ignore_tick, 10)
        assert refused[0] != 0, "a rule for everything would prove nothing"
        assert hosts.survey(there.node, Probe(paths=("/etc/passwd",))).has("/etc/passwd") == (True,)
        host = hosts.at(there.node, Probe(), Ticket("op", 1, 1, "test"))
        assert host.look().holder == "op"
        assert host.do((Command(("id", "-u")),), ignore_tick).ran[0].tail == "0"
        assert host.send(Command(("wc", "-c")), iter([b"12345"]), ignore_tick).tail == "5"
        assert b"".join(hosts.read(there.node, Command(("id", "-u")))) == b"0\n"
        assert hosts.tried(there.node, (), iter([b"#!/bin/sh\nid -u\n"])).strip() == "0"


class TestJumpHost:
    def behind(self, accounts: OpenSsh, node: Relay) -> Node:
        known = accounts.folder / "known_behind"
        pinned = (accounts.folder / "known_hosts").read_text()
        known.write_text(pinned.replace(str(accounts.port), str(node.port)))
        jump = Jump(host="127.0.0.1", port=accounts.port, known_hosts=accounts.node.ssh.known_hosts)
        return accounts.as_user("in-sh", port=node.port, jump=jump, known_hosts=str(known))

    def test_power_loss_behind_jump_host_is_noticed_within_15_s(self, accounts: OpenSsh, hosts: SshHosts) -> None:
        """Its packets stay away from one moment to the next, and nobody takes a connection there any more."""
        with relay(accounts.port) as machine:
            node = self.behind(accounts, machine)
            assert said(hosts, node, "echo up") == "up"
            threading.Timer(1, machine.lose_power).start()
            began = time.monotonic()
            with pytest.raises(Unreachable, match="accepts no new one"):
                said(hosts, node, "sleep 60")
            assert time.monotonic() - began < 1 + 15

    @pytest.mark.long
    def test_power_loss_of_jump_host_is_noticed_within_15_s(
        self, accounts: OpenSsh, hosts: SshHosts, tmp_path: Path
    ) -> None:
        known = tmp_path / "known_hosts"
        known.write_text(f"127.0.0.1 {(accounts.etc / 'ssh/host_key.pub').read_text()}")
        with relay(accounts.port) as machine:
            node = accounts.as_user("in-sh", jump=Jump(host="127.0.0.1", port=machine.port, known_hosts=str(known)))
            assert said(hosts, node, "echo up") == "up"
            threading.Timer(1, machine.lose_power).start()
            began = time.monotonic()
            with pytest.raises(Unreachable, match="jump host"):
                said(hosts, node, "sleep 20")
            assert time.monotonic() - began < 1 + 15

    def test_busy_sshd_behind_jump_host_is_waited_for(
        self, accounts: OpenSsh, hosts: SshHosts, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """Its sshd has no time for an answer, and the machine still takes connections."""
        for each in ("SILENT_S", "ANSWER_S"):
            monkeypatch.setattr(f"activities.adapters.ssh.sessions.{each}", 0.5)
        with relay(accounts.port) as machine:
            node = self.behind(accounts, machine)
            assert said(hosts, node, "echo up") == "up"
            threading.Timer(0.5, machine.free.clear).start()
            threading.Timer(6, machine.free.set).start()
            assert said(hosts, node, "sh -c 'sleep 1; echo done'") == "done"


class Relay:
    """A machine between: it passes bytes on until it loses power."""

    def __init__(self, to: int) -> None:
        self.server, self.to, self.on = socket.create_server(("127.0.0.1", 0)), to, True
        self.port = self.server.getsockname()[1]
        self.kept: list[socket.socket] = []
        self.free = threading.Event()  # cleared while nothing is passed on
        self.free.set()
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self.server.accept()
                there = socket.create_connection(("127.0.0.1", self.to))
                self.kept += [client, there]
                for source, sink in ((client, there), (there, client)):
                    threading.Thread(target=self.passing, args=(source, sink), daemon=True).start()

    def passing(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while (data := source.recv(65536)) and self.on:
                self.free.wait()
                sink.sendall(data)
            if self.on:
                sink.close()

    def lose_power(self) -> None:
        self.on = False
        with suppress(OSError):
            self.server.shutdown(socket.SHUT_RDWR)
        self.server.close()


@contextmanager
def relay(to: int) -> Iterator[Relay]:
    there = Relay(to)
    try:
        yield there
    finally:
        there.lose_power()
        for each in there.kept:
            each.close()


def keygen(path: Path, *options: str) -> Path:
    subprocess.run(["ssh-keygen", "-q", "-N", "", "-f", path, *(options or ("-t", "ed25519"))], check=True)
    return path


class TestHostKeys:
    @pytest.mark.parametrize("names", ["127.0.0.1", "127.*", "10.0.0.9,127.0.0.1"])
    def test_host_key_without_port_is_valid_for_other_ssh_port(
        self, accounts: OpenSsh, hosts: SshHosts, tmp_path: Path, names: str
    ) -> None:
        pinned = (accounts.etc / "ssh/host_key.pub").read_text()
        (tmp_path / "known_hosts").write_text(f"{names} {pinned}")
        assert said(hosts, accounts.as_user("in-sh", known_hosts=f"{tmp_path}/known_hosts"), "echo up") == "up"

    @pytest.mark.parametrize(
        "line",
        [
            b"127.0.0.1 1024 35 12835839482399482347239847239847\n",
            b"127.0.0.1 ssh-ed25519 AAAA!!!!\n",
            b"# the machine in the b\xfcro\n",
            b"some words that are no key\r\n",
        ],
    )
    def test_invalid_known_hosts_line_is_ignored_like_in_ssh(
        self, accounts: OpenSsh, hosts: SshHosts, tmp_path: Path, line: bytes
    ) -> None:
        known = tmp_path / "known_hosts"
        known.write_bytes(line + (accounts.folder / "known_hosts").read_bytes())
        assert said(hosts, accounts.as_user("in-sh", known_hosts=str(known)), "echo up") == "up"

    @pytest.mark.parametrize(
        ("principals", "believed"),
        [("127.*", True), ("*.example.com,127.0.0.?", True), ("*.example.com", False), ("128.*", False)],
    )
    def test_host_certificate_may_use_name_pattern(
        self, hosts: SshHosts, tmp_path: Path, principals: str, believed: bool
    ) -> None:
        authority = keygen(tmp_path / "ca")
        with openssh(tmp_path / "sshd", authority=authority, principals=principals) as there:
            known = tmp_path / "known_hosts"
            known.write_text(f"@cert-authority * {Path(f'{authority}.pub').read_text()}")
            node = replace(there.node, ssh=there.node.ssh.model_copy(update={"known_hosts": str(known)}))
            if believed:
                assert said(hosts, node, "echo up") == "up"
            else:
                with pytest.raises(HostKeyChanged, match="is for .*, not for 127.0.0.1"):
                    said(hosts, node, "echo up")


class TestKeys:
    @pytest.mark.parametrize(
        "options",
        [("-t", "rsa", "-m", "PKCS8"), ("-t", "ecdsa", "-m", "PKCS8"), ("-t", "rsa", "-m", "PEM"), ("-t", "ecdsa")],
    )
    @pytest.mark.long
    def test_every_private_key_format_of_ssh_keygen_logs_in(
        self, hosts: SshHosts, tmp_path: Path, options: tuple[str, ...]
    ) -> None:
        key = keygen(tmp_path / "key", *options)
        with openssh(tmp_path / "sshd") as there:
            with (there.etc / "ssh/authorized_keys").open("a") as file:
                file.write(Path(f"{key}.pub").read_text())
            assert said(hosts, there.as_user("quorate", identity=f"file:{key}"), "echo up") == "up"

    @pytest.mark.parametrize(
        "keys", ["touch-ed25519 right", "touch-ecdsa touch-ed25519 right", "plain-ed25519 touch-ecdsa right"]
    )
    def test_agent_key_that_needs_touch_is_used_only_if_no_other_fits(
        self, accounts: OpenSsh, tmp_path: Path, keys: str
    ) -> None:
        """As a key in a FIDO device; here the agent asks a program, which notes it and takes its time."""
        asked = tmp_path / "asked"
        ask = tmp_path / "ask"
        ask.write_text(f"#!/bin/sh\ntouch {asked}\nsleep 20\n")
        ask.chmod(0o700)
        environment = {"SSH_ASKPASS": str(ask), "SSH_ASKPASS_REQUIRE": "force", "PATH": "/usr/bin:/bin"}
        path = str(tmp_path / "agent")
        running = subprocess.Popen(["ssh-agent", "-D", "-a", path], stdout=subprocess.DEVNULL, env=environment)
        hosts = SshHosts(LocalSecrets({}), agent=path)
        try:
            assert poll_until(Path(path).exists, 60)
            for name in keys.split():
                use, _, kind = name.partition("-")
                key = keygen(tmp_path / name, "-t", kind) if kind else accounts.folder / "id"
                argv = ["ssh-add", "-qc" if use == "touch" else "-q", str(key)]
                subprocess.run(argv, check=True, env={"SSH_AUTH_SOCK": path}, stderr=subprocess.DEVNULL)
            assert said(hosts, accounts.as_user("in-sh", identity="agent"), "echo up") == "up"
            assert not asked.exists()
        finally:
            hosts.close()
            running.terminate()
            running.wait()


class TestPrintedCommands:
    """What a person types on this machine, with ssh itself."""

    @pytest.mark.long
    @pytest.mark.parametrize("user", DIRECTORY_ACCOUNTS)
    @pytest.mark.slow
    def test_printed_ssh_command_works_for_directory_accounts_and_jump_hosts(
        self, accounts: OpenSsh, user: str
    ) -> None:
        node = accounts.as_user(user)
        assert typed(f"{format_ssh_command(node)} id -un") == user
        jump = Jump(host="127.0.0.1", port=accounts.port)
        assert typed(f"{format_ssh_command(accounts.as_user(user, jump=jump))} id -un") == user

    @pytest.mark.parametrize("user", ["in-sh", "in-tcsh"])
    def test_printed_pipe_runs_in_any_login_shell(self, accounts: OpenSsh, user: str) -> None:
        asked = "printf '%s\\n' a b | sed -n '$p'; [ ! -e /none ] && echo \"$USER\" | wc -l"
        assert typed(f"{format_root_ssh(accounts.as_user(user))} {quote_script(asked)}") == "b\n1"


def typed(line: str) -> str:
    done = subprocess.run(["bash", "-c", line], check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.mark.parametrize(("setting", "is_logged"), [("log_input", True), ("log_output", True), ("use_pty", False)])
@pytest.mark.parametrize("is_documented_rule", [False, True])
def test_doctor_warns_exactly_if_sudo_writes_session_logs(hosts, tmp_path, setting, is_logged, is_documented_rule):
    rule = {"rule": PAGE.read_text().partition("```sudoers\n")[2].partition("```")[0]} if is_documented_rule else {}
    with openssh(tmp_path, sudoers=f"Defaults {setting}, iolog_dir={tmp_path}/io", **rule) as there:
        check = check_sudo(there.node, hosts.survey(there.node, Probe()))
    assert check.is_warning == (tmp_path / "io").exists() == (is_logged and not is_documented_rule), check


@pytest.mark.parametrize("user", list(SHELLS))
def test_secret_reaches_the_log_of_sudo_only_with_consent(hosts, tmp_path, user):
    def count_logged() -> int:
        return sum(b"hunter2" in each.read_bytes() for each in (tmp_path / "io").rglob("stdout"))

    secret = Command(("sh", "-c", "echo hunter$((1 + 1))"), is_secret=True)
    sudoers = f"Defaults log_output, !compress_io, iolog_dir={tmp_path}/io"
    with openssh(tmp_path, accounts={user: SHELLS[user]}, sudoers=sudoers) as there:
        with pytest.raises(Refusal, match="allow_sudo_log: true"):
            list(hosts.read(there.node, secret))
        assert count_logged() == 0
        allowed = replace(there.node, ssh=there.node.ssh.model_copy(update={"allow_sudo_log": True}))
        assert b"".join(hosts.read(allowed, secret)) == b"hunter2\n"
        assert (hosts.survey(allowed, Probe()).is_sudo_logged, count_logged()) == (False, 1)


def test_sudo_that_records_output_passes_on_all_of_it(hosts, tmp_path):
    size_bytes = 3 << 20  # more than the window of the channel, so that sudo has to wait for the reader
    with openssh(tmp_path, sudoers=f"Defaults log_input, log_output, iolog_dir={tmp_path}/io") as there:
        allowed = replace(there.node, ssh=there.node.ssh.model_copy(update={"allow_sudo_log": True}))
        command = Command(("head", "-c", str(size_bytes), "/dev/zero"))
        assert {sum(map(len, hosts.read(allowed, command))) for _ in range(10)} == {size_bytes}
        program = replace(command, prints_much=True)  # it is no secret, so it needs no consent
        assert {sum(map(len, hosts.read(there.node, program))) for _ in range(10)} == {size_bytes}
        with pytest.raises(CommandFailed, match="exited 1"):
            list(hosts.read(allowed, Command(("false",))))


def test_secret_is_read_without_consent_if_sudo_records_nothing(hosts, tmp_path):
    with openssh(tmp_path) as there:
        assert b"".join(hosts.read(there.node, Command(("id", "-u"), is_secret=True))) == b"0\n"


def test_commands_run_side_by_side_with_one_session_for_each_connection(hosts, tmp_path):
    with openssh(tmp_path, "MaxSessions 1") as there, ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda _: said(hosts, there.node, "id -u"), range(24))) == ["0"] * 24


def test_node_that_refuses_every_session_is_not_called_dead(hosts, tmp_path):
    with openssh(tmp_path, "MaxSessions 0") as there, pytest.raises(Unreachable, match=r"runs and.*MaxSessions"):
        hosts.survey(there.node, Probe())


def test_program_on_a_noexec_mount_is_reported_with_that_option(hosts, tmp_path):
    with openssh(tmp_path) as there:  # its mounts end with it
        said(hosts, there.node, "sh -c 'mkdir /run/d; mount -t tmpfs -o noexec tmpfs /run/d; cp /bin/true /run/d'")
        assert hosts.survey(there.node, Probe(tools=("/run/d/true", "/etc/passwd"))).noexec_tools == {"/run/d/true"}
        with pytest.raises(CommandFailed, match=r"(?s)Permission denied.*noexec.*lock_dir"):
            hosts.tried(replace(there.node, lock_dir="/run/d/quorate"), (), iter([b"#!/bin/sh\n"]))
