"""Whose data is that of the cluster that was: by its id, its revision and its log, whether a member runs or not."""

from dataclasses import replace
from datetime import timedelta

import pytest

from quorate.cluster.history import ClusterHistory, MemberData, find_cluster_id
from quorate.cluster.state import Lineage
from quorate.common.errors import NoAnswer
from quorate.etcd.database.wal import LogPosition
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.state_changes import build_state

FAR = 10**9
RESTORED = (Lineage("restore-1", "c0", "c1", FAR + 800),)
FIRST = manifest(800, "c0")
SECOND = manifest(FAR + 850, "c1").model_copy(update={"created_at": BACKUP_TIME + timedelta(hours=1)})
ONCE_RESTORED = ClusterHistory((FIRST, SECOND), (FIRST, SECOND), RESTORED)
NEVER_RESTORED = ClusterHistory((FIRST,), (FIRST,))
ACCEPTED = manifest(9, "c0").model_copy(
    update={
        "created_at": BACKUP_TIME + timedelta(hours=2),
        "outcome": "degraded",
        "findings": ("ann accepts that: it was set up anew",),
    }
)


def data(cluster_id: str, revision: int, index: int = 0, member: str = "a") -> MemberData:
    return MemberData(member, cluster_id, revision, 2, index or revision + 9)


@pytest.mark.parametrize(
    ("known", "member", "message"),
    [
        # Wiped, and started again by its unit, which still has the ids of the first day.
        (NEVER_RESTORED, data("c0", 25), "backup demo/20261121T104500Z-800 of the same cluster has revision 800"),
        (ONCE_RESTORED, data("c0", 25), "has revision 800"),
        # As far as the backup or further: what was there all the time.
        (NEVER_RESTORED, data("c0", 800), ""),
        (ONCE_RESTORED, data("c1", FAR + 850, index=61), ""),
        (ONCE_RESTORED, data("c1", FAR + 840, index=61), "has revision 1000000850"),  # the backup has all of it
        # A new id alone makes no newcomer: whoever restored by hand began with the revision of a snapshot.
        (ONCE_RESTORED, data("c9", 790, index=12), ""),
        (ONCE_RESTORED, data("c9", 300), "started empty; the original cluster, c1, was at revision 1000000850"),
        (ClusterHistory(), data("c9", 300), ""),
        # Without a backup the revision clock knows how far a cluster was; a member may lag behind that.
        (ClusterHistory(clock={"c0": 800}), data("c0", 25), "the same cluster was already at revision 800"),
        (ClusterHistory(clock={"c0": 800}), data("c0", 790), ""),
        (ClusterHistory(clock={"c0": 25, "c1": FAR + 800}), data("c0", 25), "c1, was at revision 1000000800"),
        # Somebody has said that the cluster fell back on purpose.
        (ClusterHistory((FIRST, ACCEPTED), (FIRST, ACCEPTED)), data("c0", 12), ""),
        # Nobody could read its database.
        (ONCE_RESTORED, data("c0", 0, index=61), ""),
    ],
)
def test_member_with_newer_data_than_cluster_is_recognized(
    known: ClusterHistory, member: MemberData, message: str
) -> None:
    found = known.newcomer(member)
    assert message in found
    assert bool(found) is bool(message)


def test_nearly_empty_member_with_same_ids_is_the_new_one() -> None:
    wiped, survivor = data("c0", 25), data("c0", 810, member="b")
    assert "b has revision 810" in ClusterHistory().newcomer(wiped, (survivor,))
    assert ClusterHistory().newcomer(survivor, (wiped,)) == ""


def test_data_replaced_by_restore_is_recognized_as_old() -> None:
    old, new = data("c0", 845), data("c1", FAR + 900, member="b")
    assert "c0, which restore-1 has replaced; see b" in ONCE_RESTORED.replaced(old, (new,))
    assert "see backup demo/" in ONCE_RESTORED.replaced(old, ())
    assert ONCE_RESTORED.replaced(new, (old,)) == ""


def test_data_is_replaced_once_clients_were_admitted_to_its_successor() -> None:
    old, without_backup = data("c0", 845), replace(ONCE_RESTORED, counting=(FIRST,))
    assert without_backup.replaced(old, ()) == "a belongs to cluster c0, which restore-1 has replaced"
    unadmitted = replace(without_backup, lineages=(replace(RESTORED[0], is_admitted=False),))
    assert unadmitted.replaced(old, ()) == ""  # it is the furthest that there is


@pytest.mark.parametrize(
    ("known", "current"),
    [
        (ClusterHistory(), ""),
        (NEVER_RESTORED, "c0"),
        (replace(NEVER_RESTORED, lineages=RESTORED), "c1"),  # restored, and not backed up since
        (ONCE_RESTORED, "c1"),
        (replace(ONCE_RESTORED, lineages=(*RESTORED, Lineage("restore-2", "c1", "c0", 0))), "c0"),  # a circle ends
        (ClusterHistory(clock={"c0": 7, "c1": 9}), "c1"),
        (ClusterHistory(lineages=RESTORED), "c1"),
    ],
)
def test_last_cluster_id_is_derived_from_backups_and_restores(known: ClusterHistory, current: str) -> None:
    assert known.current == current


@pytest.mark.parametrize(("ids", "message"), [(("c1", "c1"), "c1"), (("c1", "c0"), ""), ((), "")])
def test_cluster_id_is_read_from_disks_without_answers(ids: tuple[str, ...], message: str) -> None:
    disks = {name: LogPosition(cluster_id=each) for name, each in zip("ab", ids, strict=False)}
    seen = build_state(nodes={}, etcd=dict.fromkeys("ab", NoAnswer("refused")), disks=dict(disks))
    assert find_cluster_id(seen) == message
