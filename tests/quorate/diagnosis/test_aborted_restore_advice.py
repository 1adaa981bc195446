"""The advice after a restore was aborted while its members joined."""

import pytest

from quorate.cluster.state import Lineage
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import advise_restore_despite_claim
from quorate.etcd.database.wal import LogPosition
from quorate.node.facts.probe import NodeState, PathState, UnitState
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import LIVE, inventory
from tests.support.state_changes import build_state

BUMPED = 10**9


def advise_without_quorum(tmp_path, *, is_aborted, is_admitted):
    """Both voters are stopped, and the log of b goes further than that of a."""
    unit = UnitState("etcd.service", "loaded", "inactive", argv=("/usr/bin/etcd",))
    paths = {f"{LIVE}/member/snap/db": PathState("regular file", "etcd:etcd", "600", "1", 99)}
    nodes = {
        name: NodeState(now=1.0, units={unit.unit: unit}, paths=paths if name in "ab" else {}, claim="restore-1 9 1")
        for name in "abc"
    }
    disks = {
        name: LogPosition("c2", name, 2, at, at, BUMPED + at, BUMPED + at) for name, at in (("a", 20), ("b", 30))
    }
    seen = build_state(
        nodes,
        dict.fromkeys("abc", NoAnswer("connection refused")),
        manifests=(manifest(300),),
        disks=disks,
        lineages=(Lineage("restore-1", "c1", "c2", BUMPED, 300, is_admitted=is_admitted),),
    )
    settings = inventory(tmp_path).clusters["demo"]
    return advise_restore_despite_claim(
        DiagnosisContext("demo", settings, seen, BACKUP_TIME, is_claim_aborted=is_aborted)
    )


def test_newest_data_of_the_new_cluster_is_advised_after_an_abort(tmp_path):
    advice = advise_without_quorum(tmp_path, is_aborted=True, is_admitted=True)
    assert advice.format_command() == "quorate restore demo --from-member b --override-gate claimed --reason why"


@pytest.mark.parametrize(("is_aborted", "is_admitted"), [(False, True), (True, False)])
def test_no_restore_is_advised_while_an_adoption_can_go_on_or_back(tmp_path, is_aborted, is_admitted):
    assert advise_without_quorum(tmp_path, is_aborted=is_aborted, is_admitted=is_admitted) is None
