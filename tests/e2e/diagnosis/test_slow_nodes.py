"""On nodes with a twentieth of a core, the `next:` lines lead to the truth and never to a needless restore."""

import re

import pytest

from deploy.lab.lab import digest, load, wreck
from tests.support.e2e.next_commands import (
    TypedCommand,
    follow_next_lines,
    format_session,
    list_advised_overrides,
    type_command,
)
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.slow_nodes import slow_down_nodes

pytestmark = [pytest.mark.lab, pytest.mark.long]
CORES = 0.05
FALSE_ALARMS = re.compile(
    r"quorum-lost|quorum LOST|member-lost|majority-unreachable|no-quorum|no quorum|switched on|ways to recover"
    r"|restore from"
)


def follow_longer_look(product: QuorateCli, command: str) -> tuple[TypedCommand, ...]:
    """Type the command, and then its `next:` line if that waits longer."""
    first = type_command(product, command)
    return (first, type_command(product, first.next)) if "--timeout" in first.next else (first,)


@pytest.mark.parametrize(
    "command",
    [
        "quorate",
        "quorate inspect {cluster}",
        "quorate doctor {cluster}",
        "quorate backup {cluster}",
        "quorate maintain {cluster} --dry-run",
    ],
)
def test_slow_healthy_cluster_is_not_reported_as_lost(bare: QuorateCli, command: str) -> None:
    with slow_down_nodes(bare.lab, cores=CORES, busy_loops=1):
        trail = follow_longer_look(bare, command.format(cluster=bare.cluster))
    session = format_session(trail)
    assert [found for each in trail for found in FALSE_ALARMS.findall(each.said)] == [], session
    assert trail[-1].exit_code == 0 or re.search("changed: not-worth-it$", trail[-1].said, re.MULTILINE), session


def test_slow_healthy_cluster_is_not_restored(bare: QuorateCli) -> None:
    with slow_down_nodes(bare.lab, cores=CORES, busy_loops=1):
        refused = bare.restore(exit_code=4)
    assert "quorum-healthy" in {gate["id"] for gate in refused["refusals"]}


@pytest.mark.parametrize("frozen", [False, True], ids=["running", "frozen"])
def test_next_lines_recover_lost_quorum_on_slow_nodes(bare: QuorateCli, frozen: bool) -> None:
    load(bare.lab, 1, seed=1 + frozen)
    before = digest(bare.lab)
    wreck(bare.lab, "quorum-loss")
    if frozen:
        bare.json("freeze", bare.cluster, "--confirm", bare.cluster)
    with slow_down_nodes(bare.lab, cores=CORES, busy_loops=1):
        looks = follow_longer_look(bare, "quorate")
    with slow_down_nodes(bare.lab, cores=CORES, busy_loops=0):
        trail = follow_next_lines(bare)
    session = format_session((*looks, *trail))
    assert "restore from" in looks[-1].said, session
    assert not any("majority-unreachable" in each.said for each in (*looks, *trail)), session
    assert list_advised_overrides(trail) == [], session
    assert trail[-1].exit_code == 0 or trail[-2].exit_code == 0, session
    assert bare.run("--timeout", "60s", "inspect", bare.cluster).returncode == 0, session
    assert digest(bare.lab) == before, session
