"""Whoever follows the page on how to remove Quorate has nodes on which nothing of it is left."""

import re
import shlex
from collections.abc import Iterator

import pytest

from deploy.lab.lab import Lab, node_exec
from tests.support.e2e.labs import run_daemon_with_backup
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.repository import ROOT

pytestmark = [pytest.mark.lab, pytest.mark.long]
PAGE = ROOT / "runbooks" / "guides" / "remove.md"
NAMED = "find / -xdev -name '*quorate*' -not -path '/proc/*' | sort; systemctl list-units --all --plain 'quorate*'"


def commands(section: int) -> list[str]:
    """Those of one section of the page, without what it says beside them."""
    text = PAGE.read_text().split("\n## ")[section]
    (block,) = re.findall(r"```sh\n(.*?)```", text, re.DOTALL)
    return [line.partition("  ")[0] for line in block.splitlines()]


@pytest.fixture
def used(alone_lab: Lab) -> Iterator[tuple[QuorateCli, str]]:
    """A cluster that was frozen, thawed and restored, and what was on its node before."""
    before = run_on_node(alone_lab, NAMED)
    for quorate in run_daemon_with_backup(alone_lab):
        healthy = ("--confirm", quorate.cluster, "--override-gate", "quorum-healthy", "--reason", "a test")
        quorate.json("freeze", quorate.cluster, *healthy)
        quorate.json("thaw", quorate.cluster, "--confirm", quorate.cluster)
        quorate.json("restore", quorate.cluster, *healthy)
        quorate.backup()
        yield quorate, before


def test_documented_removal_leaves_nothing_on_nodes(used: tuple[QuorateCli, str]) -> None:
    quorate, before = used
    for command in commands(1):
        done = quorate.run(*shlex.split(command.replace("prod", quorate.cluster))[1:])
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    *looks, remove = commands(2)
    for look in looks:
        assert node_exec(quorate.lab, quorate.lab.nodes[0].name, ["sh", "-c", f"{look} 2>/dev/null"])[1] == ""
    run_on_node(quorate.lab, remove)
    assert run_on_node(quorate.lab, NAMED) == before
