"""A destination is resolved alike by the real `ssh -G` and where ssh is not installed."""

import os
import pwd
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from activities.adapters.ssh.config import SshConfig
from quorate.common.errors import BadInput
from quorate.remote.ssh_destination import SshDestination, SshIdentity, build_ssh_settings

Configure = Callable[..., SshConfig]
NO_SSH = {"PATH": "/nonexistent"}


@pytest.fixture(params=["ssh", "no ssh"])
def configure(request: pytest.FixtureRequest, tmp_path: Path) -> Configure:
    """Write a configuration, in which HERE stands for the test's folder."""

    def write_config(text: str, **environment: str) -> SshConfig:
        (tmp_path / "config").write_text(text.replace("HERE", str(tmp_path)))
        return SshConfig({**({} if request.param == "ssh" else NO_SSH), **environment}, tmp_path / "config")

    return write_config


def list_route(found: SshDestination) -> list[str]:
    return [f"{each.user}@{each.host_name}:{each.port}" for each in (*found.hops, found)]


def test_alias_gives_address_user_and_port(configure: Configure) -> None:
    config = configure(
        "Host cp* !cp9\n HostName %h.lan # why\n Port=2222\n User ann\n HostKeyAlias one\n ConnectTimeout 9\n"
        "Host *\n User bob\n Port 23"
    )
    found = config.resolve("cp1")
    assert (found.host, found.host_key_alias, found.connect_timeout_s) == ("cp1", "one", 9)
    assert list_route(found) == ["ann@cp1.lan:2222"]
    assert list_route(config.resolve("cp9")) == ["bob@cp9:23"]
    assert (config.has_settings("cp1"), config.has_settings("10.0.0.2")) == (True, False)


@pytest.mark.parametrize(
    ("typed", "route"),
    [
        ("kim@cp1", "kim@cp1:23"),
        ("kim@ad.example@cp1", "kim@ad.example@cp1:23"),
        ("ssh://kim@cp1:24", "kim@cp1:24"),
        ("kim@fd00::1", "kim@fd00::1:23"),
        ("[fd00::1]:24", "ann@fd00::1:24"),
    ],
)
def test_typed_user_and_port_win(configure: Configure, typed: str, route: str) -> None:
    assert list_route(configure("User ann\nPort 23").resolve(typed)) == [route]


def test_include_is_read_only_where_its_block_applies(configure: Configure, tmp_path: Path) -> None:
    (tmp_path / "a.conf").write_text("Port 23\nHost cp1\n HostName 10.0.0.1\nHost other\n")
    (tmp_path / "never").write_text("Host *\n Port 99\n")
    config = configure("Host other\n Include HERE/never\nHost cp1\n Include HERE/*.conf HERE/none\n User ann")
    assert list_route(config.resolve("cp1")) == ["ann@10.0.0.1:23"]


def test_match_sees_earlier_host_name_and_user(configure: Configure) -> None:
    config = configure("Host cp1\n HostName a.lan\nMatch host *.lan user kim\n Port 23")
    assert [config.resolve(each).port for each in ("kim@cp1", "ann@cp1", "kim@cp2")] == [23, 22, 22]


def test_only_first_jump_host_brings_its_own_route(configure: Configure) -> None:
    config = configure(
        "Host cp1\n ProxyJump first,kim@second:24,10.0.0.3\n ProxyCommand unused\n"
        "Host first\n ProxyJump ssh://gate:25\nHost second\n HostName 10.0.0.2\n ProxyJump unused\n"
        'Host gate\n ProxyCommand sh -c "nc %h %p"\nHost *\n User ann'
    )
    found = config.resolve("cp1")
    assert list_route(found) == ["ann@gate:25", "ann@first:22", "kim@10.0.0.2:24", "ann@10.0.0.3:22", "ann@cp1:22"]
    assert found.proxy_command == 'sh -c "nc %h %p"'


def test_given_jump_host_replaces_configured_route(configure: Configure) -> None:
    found = configure("Host cp1\n ProxyCommand unused\nHost *\n User ann").resolve("cp1", jump="%r@gate")
    assert (list_route(found), found.proxy_command) == (["ann@gate:22", "ann@cp1:22"], None)


@pytest.mark.parametrize("keyword", ["ProxyJump", "ProxyCommand"])
def test_none_turns_later_route_off(configure: Configure, keyword: str) -> None:
    found = configure(f"Host cp1\n {keyword} none\nHost *\n {keyword} gate").resolve("cp1")
    assert (found.hops, found.proxy_command) == ((), None)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("Host cp1\n ProxyJump gate\nHost gate\n ProxyJump cp1", "circle"),
        ("Port many", "(?i)port"),
        ("Include HERE/config", "(?i)include"),
        ("ProxyCommand nc -F %h %p\nProxyUseFdpass yes", "ProxyUseFdpass"),
        ("HostName a;b", "invalid host name|invalid characters"),
    ],
)
def test_unusable_configuration_is_bad_input(configure: Configure, text: str, reason: str) -> None:
    with pytest.raises(BadInput, match=reason):
        configure(text).resolve("cp1")


@pytest.mark.parametrize("typed", ["-oPort=1", "a;b", "$(id)", "a b", "`id`@cp1", "$USER@cp1", "-l@cp1", "kim@", ""])
def test_name_with_shell_character_never_reaches_ssh(configure: Configure, tmp_path: Path, typed: str) -> None:
    with pytest.raises(BadInput, match="invalid (host|user) name|not an SSH destination"):
        configure('Match exec "touch HERE/asked"').resolve(typed)
    assert not (tmp_path / "asked").exists()


def test_existing_key_files_come_before_agent(configure: Configure, tmp_path: Path) -> None:
    for name in ("my ann", "my ann-cert.pub", "second"):
        (tmp_path / name).touch()
    text = 'User ann\nIdentityFile HERE/missing\nIdentityFile "HERE/my %r"\nIdentityFile ${KEYS}/second'
    assert configure(text, SSH_AUTH_SOCK=f"{tmp_path}/agent", KEYS=str(tmp_path)).resolve("cp1").identities == (
        SshIdentity(f"file:{tmp_path}/my ann", f"file:{tmp_path}/my ann-cert.pub"),
        SshIdentity(f"file:{tmp_path}/my ann"),
        SshIdentity(f"file:{tmp_path}/second"),
        SshIdentity("agent"),
    )


def test_public_key_file_selects_key_of_agent(configure: Configure, tmp_path: Path) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "id"], check=True)
    fingerprint = subprocess.check_output(["ssh-keygen", "-lf", tmp_path / "id.pub"], text=True).split()[1]
    config = configure("IdentityFile HERE/id.pub\nIdentitiesOnly yes", SSH_AUTH_SOCK=f"{tmp_path}/agent")
    assert config.resolve("cp1").identities == (SshIdentity(f"agent:{fingerprint}"),)


def test_destination_without_key_is_bad_input(configure: Configure) -> None:
    with pytest.raises(BadInput, match="there is no key to log in to cp1"):
        build_ssh_settings(configure("IdentityFile HERE/missing").resolve("cp1"))


def test_known_hosts_file_that_knows_machine_comes_first(configure: Configure, tmp_path: Path) -> None:
    (tmp_path / "my hosts").write_text("[cp1]:23 ssh-ed25519 AAAA\n")
    found = configure('Port 23\nUserKnownHostsFile HERE/empty "HERE/my hosts"').resolve("cp1")
    assert found.known_hosts_files == (f"{tmp_path}/my hosts", f"{tmp_path}/empty")


def test_settings_that_are_not_followed_get_warnings(configure: Configure, tmp_path: Path) -> None:
    text = "UserKnownHostsFile /dev/null\nStrictHostKeyChecking no\nIdentityAgent HERE/agent"
    found = configure(text, HOME=str(tmp_path)).resolve("cp1")
    assert found.known_hosts_files == (f"{pwd.getpwuid(os.getuid()).pw_dir}/.ssh/known_hosts",)
    agent, host_key = found.warnings
    assert f"set SSH_AUTH_SOCK to {tmp_path}/agent" in agent
    assert "always pins" in host_key


def test_match_exec_needs_ssh(tmp_path: Path) -> None:
    (tmp_path / "config").write_text("Match exec true\n Port 23")
    assert SshConfig({}, tmp_path / "config").resolve("cp1").port == 23
    with pytest.raises(BadInput, match="ssh is not installed.*Match exec"):
        SshConfig(NO_SSH, tmp_path / "config").resolve("cp1")


@pytest.mark.parametrize(
    "line", ["ProxyCommand ssh -W %h:%p bastion", "RevokedHostKeys HERE/keys", "BindAddress ::1"]
)
def test_setting_that_the_daemon_would_miss_gets_a_warning(configure, line):
    (warning,) = configure(line).resolve("cp1").warnings
    assert line.split()[0] in warning


def test_brackets_in_a_host_pattern_are_no_wildcard(configure):
    assert configure("Host cp[0-9]\n Port 23").resolve("cp1").port == 22
