"""Quorate reads the settings and the token of a K3s or RKE2 server as the server does."""

from pathlib import Path

import pytest

from quorate.node.distributions.server_settings import (
    ARGUMENTS_SOURCE,
    ENVIRONMENT_SOURCE,
    add_config_files,
    parse_unit_settings,
)
from quorate.node.distributions.server_state import parse_token_password
from tests.support.k3s_data import LocalServer

CA_HASH = "ab" * 32


@pytest.fixture
def server(tmp_path: Path) -> LocalServer:
    server = LocalServer(tmp_path)
    server.write_unit()
    return server


@pytest.mark.parametrize(
    ("token", "password"),
    [
        ("plain", "plain"),
        ("with::two:colons", "with::two:colons"),
        (f"K10{CA_HASH}::server:pass:word", "pass:word"),
        ("K10::server:word", "word"),
        ("K10server:word", "word"),
        ("K10abc::server:word", ""),
        (f"K10{CA_HASH}::server:", ""),
        (f"K10{CA_HASH}::abcdef.0123456789abcdef", ""),
        ("abcdef.0123456789abcdef", ""),
    ],
)
def test_password_of_each_token_format(token: str, password: str) -> None:
    assert parse_token_password(token) == password


def test_each_place_of_the_token_wins_over_the_one_before(server: LocalServer) -> None:
    def read_token() -> tuple[str, str]:
        state = server.read_state()
        return state.password, state.token.source

    path = server.write_file("data/server/token", f"K10{CA_HASH}::server:written\n")
    assert read_token() == ("written", str(path))
    server.write_unit(environment="K3S_TOKEN=variable")
    assert read_token() == ("variable", ENVIRONMENT_SOURCE)
    server.write_file("unit.env", "K3S_TOKEN='from file'\n")
    assert read_token() == ("from file", ENVIRONMENT_SOURCE)
    path = server.write_file("config.yaml", "token: 1234\n")
    assert read_token() == ("1234", str(path))
    path = server.write_file("config.yaml.d/20-late.YML", "token+: late\n")
    server.write_file("config.yaml.d/10-early.yaml", "token: early\n")
    server.write_file("config.yaml.d/30-copy.yaml.bak", "token: copy\n")
    assert read_token() == ("late", str(path))
    server.write_unit("--cluster-init -t -argument")
    assert read_token() == ("-argument", ARGUMENTS_SOURCE)
    path = server.write_file("secret", " filed \n")
    server.write_file("config.yaml", f"token-file: {path}\n")
    assert read_token() == ("filed", str(path))


@pytest.mark.parametrize(
    ("written", "token"),
    [
        ("0123", "83"),
        ("'0123'", "0123"),
        ("!!str 0123", "0123"),
        ("0189", "189"),
        ("1_000", "1000"),
        ("0x1F", "31"),
        ("1.10", "1.1"),
        ("12e3", "12000"),
        ("12e34", "1.2e+35"),
        ("12e3456", "12e3456"),
        ("123456789012345678901234", "1.2345678901234569e+23"),
        ("1:20", "1:20"),
        ("2026-01-02", "2026-01-02"),
        ("y", "true"),
        ("' spaced '", "spaced"),
        ("|\n  block\n", "block"),
        (">\n  folded\n", "folded"),
        ("!vault tagged", "tagged"),
        ("first\n---\ntoken: second", "first"),
        ("first\ntoken+: second\ntoken: third", "third"),
    ],
)
def test_value_is_read_as_the_parser_of_k3s_reads_it(written: str, token: str) -> None:
    settings = parse_unit_settings("k3s", ("/usr/local/bin/k3s", "server"), {})
    settings = add_config_files(settings, {settings.config_file: f"token: {written}\n"})
    assert (settings.get_value("token"), settings.problems) == (token, ())


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_configuration_that_windows_has_saved_is_read(server: LocalServer, encoding: str) -> None:
    server.write_file("config.yaml", "token: caf\xe9\r\n".encode(encoding))
    assert server.read_state().password == "caf\xe9"


@pytest.mark.parametrize("content", [b"# caf\xe9\ntoken: a\n", b"- token: a\n", b"token=a\n"])
def test_configuration_that_k3s_rejects_is_a_problem(server: LocalServer, content: bytes) -> None:
    path = server.write_file("config.yaml", content)
    (problem,) = server.read_state().settings.problems
    assert problem.startswith(f"{path} is not valid YAML")


def test_missing_token_file_gives_no_token_although_another_is_set(server: LocalServer) -> None:
    server.write_file("config.yaml", f"token: other\ntoken-file: {server.root}/gone\n")
    assert server.read_state().password == ""


def test_rke2_has_its_own_variables_and_paths() -> None:
    settings = parse_unit_settings(
        "rke2", ("/usr/bin/rke2", "server"), {"RKE2_URL": "https://lb:9345", "K3S_TOKEN": "foreign"}
    )
    assert (settings.config_file, settings.server_dir) == (
        "/etc/rancher/rke2/config.yaml",
        "/var/lib/rancher/rke2/server",
    )
    assert (settings.join_port, settings.get_value("token")) == (9345, "")


def test_settings_come_from_arguments_and_files(server: LocalServer) -> None:
    server.write_unit(f"--disable-etcd -d {server.root}/moved --server=https://lb")
    server.write_file("config.yaml", "node-name: Alpha\nnode-ip: [192.0.2.7]\ncluster-reset: false\n")
    state = server.read_state()
    assert (state.etcd_dir, state.node_name) == (f"{server.root}/moved/server/db/etcd", "alpha")
    assert "192.0.2.7" in state.addresses
    assert [state.settings.is_enabled(name) for name in ("disable-etcd", "cluster-reset")] == [True, False]
    assert state.settings.join_port == 443


def test_no_text_of_a_state_has_the_token(server: LocalServer) -> None:
    server.write_unit("--token hunter2")
    server.write_file("config.yaml", "token: [hunter2\n")
    state = server.read_state()
    assert "is not valid YAML" in state.settings.problems[0]
    assert "hunter2" not in repr(state)


def test_unit_that_starts_a_script_has_unknown_settings(server: LocalServer) -> None:
    server.write_unit(program="/opt/start.sh")
    assert "does not start k3s itself" in server.read_state().settings.problems[0]


def test_tombstone_counts_only_in_a_mount_point(server: LocalServer) -> None:
    server.write_file("data/server/db/etcd/tombstone", "")
    assert not server.read_state().keeps_tombstone
    server.write_file("bin/mountpoint", "#!/bin/sh\n").chmod(0o755)
    assert server.read_state().keeps_tombstone
