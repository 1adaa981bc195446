"""The `next:` lines bring back a control plane of systemd units. `test_next_commands.py` has all wrecks of etcd."""

from collections.abc import Iterator

import pytest

from deploy.lab.lab import digest, wreck
from deploy.lab.ready import find_unready
from tests.support.e2e.advised_recovery import (
    Incident,
    assert_advice_recovers,
    follow_advice_to_its_end,
    prepare_incident,
)
from tests.support.e2e.next_commands import (
    format_session,
    get_open_question,
)
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
WRECKS = [
    ("quorum-loss",),
    ("stop", "stop"),
    ("reinstall", "restart"),
    ("delete-data", "delete-data"),
    ("lose-kubernetes",),
    ("wipe", "lose-kubernetes"),
]


@pytest.fixture
def incident(whole: QuorateCli) -> Iterator[Incident]:
    yield from prepare_incident(whole)


@pytest.mark.parametrize("kinds", WRECKS, ids="-and-".join)
def test_next_lines_recover_control_plane(incident: Incident, kinds: tuple[str, ...]) -> None:
    assert_advice_recovers(incident, kinds)


def test_next_lines_leave_expired_certificate_to_a_person(incident: Incident) -> None:
    """Nobody has given Quorate the authority's key: the trail ends where that is said."""
    lab = incident.product.lab
    wreck(lab, "expire")
    trail = follow_advice_to_its_end(incident.product)
    assert get_open_question(trail[-1].command), format_session(trail)
    wreck(lab, "renew")
    wait_until(lambda: find_unready(lab) == "")
    trail = follow_advice_to_its_end(incident.product)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert digest(lab) == incident.live
