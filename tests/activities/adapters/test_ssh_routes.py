"""Several jump hosts and proxy commands lead to a real sshd, for Quorate and for the ssh command that it prints."""

import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from itertools import repeat
from pathlib import Path

import pytest

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.ssh.commands import SshHosts, ignore_tick
from activities.adapters.ssh.config import SshConfig
from activities.adapters.ssh.proxy import choose_proxy_shell
from quorate.common.errors import Denied, HostKeyChanged, HostKeyUnknown, Unreachable
from quorate.inventory.machines import Jump
from quorate.remote.command import Node, format_ssh_command
from quorate.remote.ssh_destination import build_ssh_settings, select_identities
from tests.support.remote.openssh import OpenSsh, openssh
from tests.support.remote.proxy_commands import LoggingProxy, read_process_state
from tests.support.waiting import wait_until

pytestmark = pytest.mark.server


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[OpenSsh]]:
    """Two jump hosts and a node, each with its own user, port, key and host key."""
    with (
        openssh(tmp_path_factory.mktemp("outer"), accounts={"ann": "/bin/sh"}) as outer,
        openssh(tmp_path_factory.mktemp("inner"), accounts={"bob": "/bin/sh"}) as inner,
        openssh(tmp_path_factory.mktemp("node")) as node,
    ):
        yield [outer, inner, node]


@pytest.fixture
def hosts() -> Iterator[SshHosts]:
    adapter = SshHosts(LocalSecrets({}), is_own_proxy_command=lambda _command: True)
    yield adapter
    adapter.close()


@pytest.fixture
def proxy(tmp_path: Path) -> LoggingProxy:
    return LoggingProxy(tmp_path)


def build_hop(server: OpenSsh) -> Jump:
    return Jump(host="127.0.0.1", **server.node.ssh.model_dump(include={"port", "user", "identity", "known_hosts"}))


def route_to(servers: list[OpenSsh], *, hops: int = 0, **settings: object) -> Node:
    return servers[2].as_user("quorate", **{"jump": tuple(map(build_hop, servers[:hops])), **settings})


def run(hosts: SshHosts, node: Node, line: str = "id -un") -> str:
    exit_code, output = hosts.run(node, "commands", line, (), ignore_tick, 30)
    assert exit_code == 0, output
    return output.strip()


def count_logins(servers: list[OpenSsh]) -> list[int]:
    return [(each.folder / "sshd.log").read_text().count("Accepted publickey") for each in servers]


@pytest.mark.parametrize(("hops", "has_proxy"), [(2, False), (0, True), (2, True)])
class TestEveryRoute:
    @pytest.fixture
    def node(self, servers: list[OpenSsh], proxy: LoggingProxy, hops: int, has_proxy: bool) -> Node:
        return route_to(servers, hops=hops, proxy_command=proxy.format_command() if has_proxy else None)

    def test_commands_uploads_and_tunnels_pass(self, hosts: SshHosts, node: Node) -> None:
        assert run(hosts, node) == "quorate"
        assert hosts.run(node, "bulk", "wc -c", [b"x" * 3_000_000], ignore_tick, 30) == (0, "3000000\n")
        with hosts.tunnel(node, "127.0.0.1", node.ssh.port) as address:
            port = int(address.partition(":")[2])
            with socket.create_connection(("127.0.0.1", port), 10) as client:
                assert client.recv(8) == b"SSH-2.0-"

    def test_scan_shows_host_key_of_node(self, hosts: SshHosts, node: Node, proxy: LoggingProxy) -> None:
        (key,) = hosts.scan_host_keys(node)
        assert key.base64 in Path(node.ssh.known_hosts).read_text()
        hosts.close()
        assert proxy.list_remaining() == []

    def test_printed_command_takes_same_route(
        self, servers: list[OpenSsh], node: Node, proxy: LoggingProxy, hops: int, has_proxy: bool
    ) -> None:
        before = count_logins(servers)
        argv = ["sh", "-c", f"{format_ssh_command(node)} id -un"]
        done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False)
        assert done.stdout == "quorate\n", done.stderr
        logins = [now - then for now, then in zip(count_logins(servers), before, strict=True)]
        assert logins == ([1, 1, 1] if hops else [0, 0, 1])
        assert proxy.list_arguments() == [["127.0.0.1", str(servers[0 if hops else 2].port)]] * has_proxy


def test_second_jump_host_that_refuses_login_is_named(servers: list[OpenSsh], hosts: SshHosts) -> None:
    inner = build_hop(servers[1]).model_copy(update={"host": "inner", "host_name": "127.0.0.1", "identity": None})
    with pytest.raises(Denied, match="jump host inner refuses bob"):
        run(hosts, route_to(servers, jump=(build_hop(servers[0]), inner)))


def test_ssh_configuration_becomes_settings_that_log_in(
    servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy, tmp_path: Path
) -> None:
    """Every machine is offered all three keys, and accepts only its own."""
    blocks = [
        f"Host {name}\nPort {each.port}\nUser {each.node.ssh.user}\nUserKnownHostsFile {each.node.ssh.known_hosts}"
        for name, each in zip(("outer", "inner", "cp1"), servers, strict=True)
    ]
    routes = ["Host cp1\nProxyJump inner", "Host inner\nProxyJump outer", "Host outer"]
    shared = ["Host *\nHostName 127.0.0.1", *(f"IdentityFile {each.folder}/id" for each in servers)]
    (tmp_path / "config").write_text("\n".join([*blocks, *routes, f"ProxyCommand {proxy.format_command()}", *shared]))
    found = select_identities(SshConfig({}, tmp_path / "config").resolve("cp1"), hosts.reach)
    ssh = build_ssh_settings(found)
    assert [*(hop.identity for hop in ssh.hops), ssh.identity] == [each.node.ssh.identity for each in servers]
    assert run(hosts, Node("a", found.host, ssh, "/var/lib/quorate", "demo")) == "quorate"


class TestProxyCommand:
    def test_tokens_are_replaced_as_ssh_replaces_them(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy
    ) -> None:
        command = proxy.format_command("%h %p %n %r %k 100%% $((1+1))")
        node = replace(route_to(servers, proxy_command=command, host_name="127.0.0.1"), host="cp1")
        run(hosts, node)
        subprocess.run(["sh", "-c", f"{format_ssh_command(node)} true"], check=True, timeout=60)
        expected = ["127.0.0.1", str(node.ssh.port), "cp1", "quorate", "cp1", "100%", "2"]
        assert proxy.list_arguments() == [expected, expected]

    @pytest.mark.parametrize("name", ["a;b", "$(id)", "`id`", "a b", "-oX", "a\nb", "a\\b", "*"])
    def test_name_with_shell_character_starts_nothing(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy, name: str
    ) -> None:
        command = proxy.format_command(f"127.0.0.1 {servers[2].port} %h %r")
        by_host = replace(route_to(servers, proxy_command=command), host=name)
        for node in (by_host, servers[2].as_user(name, proxy_command=command)):
            with pytest.raises(Denied, match="shell character or begins with a dash"):
                run(hosts, node)
        assert proxy.list_pids() == []

    def test_failure_shows_exit_code_and_standard_error(self, servers: list[OpenSsh], hosts: SshHosts) -> None:
        node = route_to(servers, proxy_command=r"""sh -c 'printf "\033[31mlogin has\nexpired" >&2; exit 7'""")
        for connect in (hosts.reach, hosts.scan_host_keys):
            with pytest.raises(Unreachable, match=r"ended with exit code 7: \[31mlogin has expired$"):
                connect(node)

    def test_missing_program_is_named(self, servers: list[OpenSsh], hosts: SshHosts) -> None:
        with pytest.raises(Unreachable, match="exit code 127: .*no-such-program.*not found"):
            run(hosts, route_to(servers, hops=1, proxy_command="no-such-program %h"))

    def test_silent_command_times_out_and_is_killed_with_its_child(
        self, servers: list[OpenSsh], hosts: SshHosts, tmp_path: Path
    ) -> None:
        script = f'trap "" HUP; sleep 600 & echo $$ $! >{tmp_path}/pids; echo open the browser >&2; wait'
        with pytest.raises(Unreachable, match="within 1 s; the proxy command printed: open the browser") as error:
            run(hosts, route_to(servers, proxy_command=f"sh -c '{script}'", connect_timeout_s=1.0))
        command, child = map(int, (tmp_path / "pids").read_text().split())
        assert error.value.late
        assert read_process_state(command) == ""
        wait_until(lambda: read_process_state(child) in {"", "Z"}, 60)  # its zombie belongs to process 1

    @pytest.mark.skipif(os.geteuid() != 0, reason="only root can start a process 1")
    def test_process_1_reaps_children_of_command(self) -> None:
        script = (
            "import os; from activities.adapters.ssh.proxy import ProxySocket\n"
            "proxy = ProxySocket('sh -c \"sleep 600 & echo started; wait\"', '/bin/sh')\n"
            "proxy.recv(1); proxy.close(); print(*filter(str.isdigit, os.listdir('/proc')))"
        )
        argv = ["unshare", "--pid", "--fork", "--mount-proc", sys.executable, "-c", script]
        assert subprocess.check_output(argv, text=True, timeout=60) == "1\n"

    def test_much_standard_error_does_not_block(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy
    ) -> None:
        command = f'sh -c "head -c 1000000 /dev/zero >&2; exec {proxy.format_command()}"'
        assert run(hosts, route_to(servers, proxy_command=command)) == "quorate"

    def test_command_that_dies_is_reaped_and_started_again(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy
    ) -> None:
        node = route_to(servers, proxy_command=proxy.format_command())
        run(hosts, node)
        os.kill(proxy.list_pids()[0], signal.SIGKILL)
        wait_until(lambda: not proxy.list_remaining() and not hosts.is_logged_in(node), 60)
        assert run(hosts, node) == "quorate"

    def test_command_that_dies_during_remote_command_is_named(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy
    ) -> None:
        node = route_to(servers, proxy_command=proxy.format_command())
        run(hosts, node)

        def kill_proxy(_progress: str) -> None:
            for pid in proxy.list_remaining():
                os.kill(pid, signal.SIGKILL)

        with pytest.raises(Unreachable, match="connection broke.*the proxy command ended with signal 9"):
            hosts.run(node, "commands", "wc -c", repeat(b"x" * 100), kill_proxy, 30)

    def test_connections_leave_no_process_descriptor_or_thread(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy
    ) -> None:
        def count_resources() -> tuple[int, int]:
            return len(list(Path("/proc/self/fd").iterdir())), threading.active_count()

        descriptors, threads = count_resources()
        for _ in range(3):
            run(hosts, route_to(servers, proxy_command=proxy.format_command()))
            with pytest.raises(Denied):
                run(hosts, servers[2].as_user("stranger", proxy_command=proxy.format_command()))
            with pytest.raises(Unreachable):
                run(hosts, route_to(servers, proxy_command="false"))
            hosts.close()
        assert (len(proxy.list_pids()), proxy.list_remaining()) == (6, [])
        wait_until(lambda: count_resources()[0] <= descriptors and count_resources()[1] <= threads, 60)

    @pytest.mark.long
    def test_idle_connection_stays_until_command_hangs(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr("activities.adapters.ssh.proxy.ASK_S", 0.2)
        node = route_to(servers, proxy_command=proxy.format_command())
        assert run(hosts, node, "sleep 3; echo still there") == "still there"
        os.kill(proxy.list_pids()[0], signal.SIGSTOP)
        wait_until(lambda: not proxy.list_remaining() and not hosts.is_logged_in(node), 20)
        assert run(hosts, node) == "quorate"

    @pytest.mark.long
    def test_upload_to_command_that_hangs_fails(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr("activities.adapters.ssh.proxy.STALLED_S", 1.0)

        def stop_and_send() -> Iterator[bytes]:
            yield b"x"  # sshd opens its window only when the command runs; until then, nothing goes into the pipe
            os.kill(proxy.list_pids()[0], signal.SIGSTOP)
            yield b"x" * 1_000_000

        node = route_to(servers, proxy_command=proxy.format_command())
        with pytest.raises(Unreachable, match="has read nothing for 1 s"):
            hosts.run(node, "bulk", "wc -c", stop_and_send(), ignore_tick, 30)
        assert proxy.list_remaining() == []

    @pytest.mark.long
    def test_dead_machine_is_noticed_while_command_waits(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        for name in ("SILENT_S", "ANSWER_S"):
            monkeypatch.setattr(f"activities.adapters.ssh.sessions.{name}", 0.5)

        def cut_route(_progress: str) -> None:
            proxy.script.write_text("raise SystemExit(1)")
            os.kill(proxy.list_pids()[0], signal.SIGSTOP)

        node = route_to(servers, proxy_command=proxy.format_command())
        with pytest.raises(Unreachable, match="accepts no new one"):
            hosts.run(node, "commands", "sleep 8", (), cut_route, 30)
        assert proxy.list_remaining() == []

    def test_other_machine_behind_command_is_refused(
        self, servers: list[OpenSsh], hosts: SshHosts, proxy: LoggingProxy
    ) -> None:
        with pytest.raises(HostKeyChanged):
            run(hosts, route_to(servers, proxy_command=proxy.format_command(f"%h {servers[0].port}")))
        assert proxy.list_remaining() == []


def test_host_key_is_pinned_under_alias_alone(servers: list[OpenSsh], hosts: SshHosts, tmp_path: Path) -> None:
    with pytest.raises(HostKeyUnknown, match="no key is pinned for compute.1 in"):
        run(hosts, route_to(servers, host_key_alias="compute.1"))
    (tmp_path / "pins").write_text(f"compute.1 {(servers[2].etc / 'ssh/host_key.pub').read_text()}")
    node = route_to(servers, host_key_alias="compute.1", known_hosts=f"{tmp_path}/pins")
    assert run(hosts, node) == "quorate"
    subprocess.run(["sh", "-c", f"{format_ssh_command(node)} true"], stdin=subprocess.DEVNULL, check=True, timeout=60)


@pytest.mark.parametrize(
    ("login_shell", "shell"), [("/bin/zsh", "/bin/zsh"), ("", "/bin/sh"), ("/usr/sbin/nologin", "/bin/sh")]
)
def test_proxy_runs_in_login_shell_if_that_runs_commands(login_shell: str, shell: str) -> None:
    assert choose_proxy_shell(login_shell) == shell
