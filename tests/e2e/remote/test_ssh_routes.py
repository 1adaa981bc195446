"""A real member is backed up and restored through two jump hosts, and through a proxy command."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from deploy.lab.lab import Lab
from tests.support.e2e.etcd_keys import get_key, put_key
from tests.support.e2e.labs import run_lab
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.remote.openssh import openssh
from tests.support.remote.proxy_commands import LoggingProxy
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
CLOSE_CLIENT_PORT = (
    "nft 'add table inet test; add chain inet test in { type filter hook input priority 0; }; "
    "add rule inet test in iifname != lo tcp dport 2379 drop'"
)


@pytest.fixture(scope="module")
def single() -> Iterator[Lab]:
    """One member whose etcd answers only on its own node."""
    for made in run_lab("hops", members=1, control_plane="none"):
        run_on_node(made, CLOSE_CLIENT_PORT)
        yield made


def set_route(made: Lab, **route: object) -> None:
    inventory = yaml.safe_load(Path(made.config).read_text())
    inventory["clusters"][made.name]["ssh"] |= {"forward": True, "jump": None, "proxy_command": None, **route}
    Path(made.config).write_text(yaml.safe_dump(inventory))


def check_backup_and_restore(quorate: QuorateCli, key: str) -> None:
    put_key(quorate, f"{key}-before")
    assert quorate.backup()["outcome"] == "verified"
    put_key(quorate, f"{key}-after")
    assert quorate.restore(*OVERRIDE)["outcome"] == "restored"
    assert (get_key(quorate, f"{key}-before"), get_key(quorate, f"{key}-after")) == ("x", "")


def test_backup_and_restore_pass_two_jump_hosts(single: Lab, tmp_path: Path) -> None:
    with ExitStack() as stack:
        servers = [
            stack.enter_context(openssh(tmp_path / user, accounts={user: "/bin/sh"})) for user in ("ann", "bob")
        ]
        login = {"port", "user", "identity", "known_hosts"}
        set_route(single, jump=[{"host": "127.0.0.1", **each.node.ssh.model_dump(include=login)} for each in servers])
        quorate = QuorateCli(single, Path(single.config))
        stack.callback(quorate.down)
        quorate.up()
        assert [each["equal"] for each in quorate.json("hosts", "ls")["hosts"]] == [True] * 3
        checks = json.loads(quorate.run("doctor", "-o", "json").stdout)["checks"]
        assert [each["ok"] for each in checks if each["id"] in {"jump", "ssh"}] == [True] * 3
        check_backup_and_restore(quorate, "hops")


def test_backup_and_restore_pass_proxy_command(single: Lab, tmp_path: Path) -> None:
    proxy = LoggingProxy(tmp_path)
    set_route(single, proxy_command=proxy.format_command(), connect_timeout_s=20)
    quorate = QuorateCli(single, Path(single.config))
    try:
        quorate.up()
        assert quorate.json("hosts", "ls")["equal"]
        check_backup_and_restore(quorate, "proxy")
    finally:
        quorate.down()
    assert proxy.list_pids()
    wait_until(lambda: not proxy.list_remaining(), 20)
