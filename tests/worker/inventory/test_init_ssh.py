"""`quorate init` reaches nodes as ssh does, and asks only about host keys that the user has not pinned."""

from dataclasses import replace
from pathlib import Path

import paramiko
import pytest

from quorate.remote.ssh_destination import SshDestination
from tests.fakes.sshd import sshd
from tests.support.cli.in_process_cli import Capture
from worker.__main__ import run_command_line
from worker.service.setup.destinations import Destinations, SshFlags, choose_inventory_host

pytestmark = pytest.mark.slow

CONFIG = """\
Host cp1
  HostName 10.0.0.1
Host cp2
  HostName 10.0.0.2
  User lee
Host other-site
  HostName 10.0.0.3
  ProxyJump far
Host etcd-4
  ProxyCommand tunnel %n %p
Host cloud-1
  ProxyCommand session --target one
Host cloud-2
  HostName 10.1.0.2
  ProxyCommand session --target two
Host cp?
  ProxyJump bastion
  Port 2222
Host *
  User kim
  IdentityFile {home}/id
  UserKnownHostsFile {home}/user_hosts
"""


@pytest.fixture
def flags(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SshFlags:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    paramiko.ECDSAKey.generate().write_private_key_file(str(tmp_path / "id"))
    (tmp_path / "config").write_text(CONFIG.format(home=tmp_path))
    return SshFlags("cp1", config_file=tmp_path / "config")


def describe(route: SshDestination) -> str:
    way = [*(f"{hop.user}@{hop.host_name}" for hop in route.hops), *filter(None, [route.proxy_command])]
    return " > ".join([*way, f"{route.user}@{route.host_name}:{route.port}"])


def test_default_of_port_flag_does_not_override_the_port_of_an_alias(flags: SshFlags, tmp_path: Path) -> None:
    key = paramiko.ECDSAKey.generate()
    with sshd(key) as machine:
        (tmp_path / "config").write_text(
            f"Host here\n  HostName 127.0.0.1\n  Port {machine.port}\n" + CONFIG.format(home=tmp_path)
        )
        (tmp_path / "user_hosts").write_text(f"[127.0.0.1]:{machine.port} {key.get_name()} {key.get_base64()}\n")
        run_command_line(
            ["init", "here", "--ssh-config", str(flags.config_file), "--out", str(tmp_path / "quorate.yaml")]
        )
    assert machine.logins


def test_alias_needs_no_user_and_its_address_becomes_the_host(flags: SshFlags) -> None:
    first = Destinations(flags).first
    assert (describe(first), choose_inventory_host(first)) == ("kim@bastion > kim@10.0.0.1:2222", "10.0.0.1")


def test_flags_win_over_configuration_and_jump_host_takes_account_of_node(flags: SshFlags) -> None:
    first = Destinations(replace(flags, destination="ann@cp2", port=22, jump="gate", identity="agent")).first
    assert describe(first) == "ann@gate > ann@10.0.0.2:22"
    assert [each.key for machine in (first, *first.hops) for each in machine.identities] == ["agent", "agent"]


@pytest.mark.parametrize(
    ("host", "member", "route"),
    [
        ("10.0.0.2", "etcd-2", "kim@bastion > lee@10.0.0.2:2222"),  # its own alias
        ("10.0.0.3", "etcd-3", "kim@bastion > kim@10.0.0.3:2222"),  # not the alias in another network
        ("10.0.0.4", "etcd-4", "tunnel etcd-4 %p > kim@etcd-4:22"),  # its name
    ],
)
def test_other_member_is_reached_by_its_alias_or_name_or_like_the_first(
    flags: SshFlags, host: str, member: str, route: str
) -> None:
    destinations = Destinations(flags)
    best = destinations.list_routes(host, member, destinations.first)[0]
    assert (describe(best), best.host) == (route, host)


def test_proxy_command_that_leads_to_one_node_is_not_used_for_another(flags: SshFlags) -> None:
    destinations = Destinations(replace(flags, destination="cloud-1"))
    routes = destinations.list_routes("10.1.0.2", "etcd-2", destinations.first)
    assert list(map(describe, routes)) == ["session --target two > kim@10.1.0.2:22", "kim@10.1.0.2:22"]


@pytest.mark.parametrize(
    ("marker", "is_same_key", "is_pinned"), [("", True, True), ("", False, False), ("@revoked ", True, False)]
)
def test_host_key_needs_no_question_only_if_user_has_pinned_it(
    flags: SshFlags, tmp_path: Path, capsys: Capture, *, marker: str, is_same_key: bool, is_pinned: bool
) -> None:
    key = paramiko.ECDSAKey.generate()
    known = key if is_same_key else paramiko.ECDSAKey.generate()
    with sshd(key) as machine:
        line = f"[127.0.0.1]:{machine.port} {known.get_name()} {known.get_base64()}\n"
        (tmp_path / "user_hosts").write_text(marker + line)
        words = ["--ssh-config", str(flags.config_file), "--out", str(tmp_path / "quorate.yaml")]
        code = run_command_line(["init", f"127.0.0.1:{machine.port}", *words])
    pins, message = tmp_path / "known_hosts", capsys.readouterr().err
    assert (code, pins.exists() and pins.read_text()) == ((6, line) if is_pinned else (2, False))
    assert ("has another host key" in message, bool(machine.logins)) == (not is_pinned, is_pinned)
