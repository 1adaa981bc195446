"""A member that was installed anew is replaced: started again and again it would never join the others."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.etcd.database.wal import LogPosition
from quorate.node.facts.diagnostics import NodeDiagnostics
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.member_states import STOPPED_NODE, serving_cluster_of

BOOTSTRAPPED = '{"level":"fatal","msg":"discovery failed","error":"member 48d has already been bootstrapped"}'


@pytest.mark.parametrize(
    ("disk", "message", "way", "why"),
    [
        (LogPosition("c1", "3", 2, 50, 50), "", "start", ""),
        (
            LogPosition("c1", "99", 2, 3, 3),
            "",
            "replace-member",
            "its data is of member 99, which the cluster does not list",
        ),
        (NoAnswer("no log"), BOOTSTRAPPED, "replace-member", "member 48d has already been bootstrapped"),
        (
            LogPosition("c1", "3", 2, 3, 3),
            "panic: tocommit(17) is out of range [lastIndex(3)]",
            "replace-member",
            "(17)",
        ),
    ],
)
def test_member_refused_by_others_leads_to_its_replacement(
    disk: LogPosition | NoAnswer, message: str, way: str, why: str, tmp_path: Path
) -> None:
    seen = serving_cluster_of("rrs", disks={"c": disk})
    seen = replace(
        seen,
        nodes={**seen.nodes, "c": replace(STOPPED_NODE, signs=NodeDiagnostics(words=(message,) if message else ()))},
    )
    (found,) = find_recovery_options(
        DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME)
    )
    assert (found.id, found.member) == (way, "c")
    assert why in found.what
