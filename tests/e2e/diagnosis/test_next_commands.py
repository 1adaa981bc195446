"""Whoever follows only the last `next:` line on the screen gets the cluster back, with all that could be saved."""

from collections.abc import Iterator
from signal import SIGINT

import pytest

from deploy.lab.lab import digest, wreck
from deploy.lab.wreck import run_checked
from tests.support.e2e.advised_recovery import (
    Incident,
    assert_advice_recovers,
    follow_advice_to_its_end,
    prepare_incident,
)
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.next_commands import (
    format_session,
)
from tests.support.e2e.node_programs import TOOL_PATH, slow_restore_tool
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.running_operations import wait_for_operation
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
WRECKS = [
    ("quorum-loss",),
    ("impostor",),
    ("restart",),
    ("stop",),
    ("wipe",),
    ("reinstall",),
    ("delete-data",),
    ("stop", "stop"),
    ("wipe", "wipe"),
    ("reinstall", "reinstall"),
    ("delete-data", "delete-data"),
    ("reinstall", "restart"),
    ("quorum-loss", "restart"),
    ("impostor", "restart"),
]


@pytest.fixture
def incident(bare: QuorateCli) -> Iterator[Incident]:
    yield from prepare_incident(bare)


@pytest.mark.parametrize("kinds", WRECKS, ids="-and-".join)
def test_next_lines_recover_etcd_cluster(incident: Incident, kinds: tuple[str, ...]) -> None:
    assert_advice_recovers(incident, kinds)


def test_next_lines_replace_differing_member_after_backup(incident: Incident) -> None:
    """Its etcd serves what is damaged, and notices nothing."""
    with temporary_cluster_fields(incident.product, backup={"compare_mib": 1024}):
        wreck(incident.product.lab, "corrupt")
        incident.product.json("backup", incident.product.cluster, exit_code=3)
        trail = follow_advice_to_its_end(incident.product)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert digest(incident.product.lab) == incident.live, format_session(trail)


@pytest.mark.parametrize("stopped", ["command", "operation"])
def test_next_lines_complete_interrupted_restore(incident: Incident, stopped: str) -> None:
    """With Ctrl-C, after which it goes on, or with `quorate cancel`, after which it has to begin anew."""
    product, source = incident.product, incident.product.lab.nodes[2]
    wreck(product.lab, "quorum-loss")
    with product.begin_restore("--from-member", source.name) as waiting:
        with slow_restore_tool(product, source):
            operation = wait_for_operation(product, waiting)
            wait_until(lambda: is_staging(product, operation))
            if stopped == "command":
                waiting.send_signal(SIGINT)
                waiting.communicate()
            else:
                product.json("cancel", operation)
        run_checked(product.lab, source, "mv", f"{TOOL_PATH}.real", TOOL_PATH)
        waiting.communicate()
    trail = follow_advice_to_its_end(product)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert digest(product.lab) == incident.live, format_session(trail)


def is_staging(product: QuorateCli, operation: str) -> bool:
    return any("snapshot restore" in " ".join(each.get("argv", ())) for each in product.trail(operation))
