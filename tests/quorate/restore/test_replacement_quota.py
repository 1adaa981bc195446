"""`replace-member` does not bring back a member whose alarm NOSPACE would stop the writes of all."""

import pytest

from quorate.engine.options import ReplacementOptions
from quorate.restore.replace_member import plan_replace_member
from tests.support.rolling.rolling_states import etcd_node, observe, request, settings

GIB = 1 << 30
LARGE = (f"--quota-backend-bytes={8 * GIB}",)


@pytest.mark.parametrize(
    ("own", "others", "size_gib", "is_refused"),
    [((), LARGE, 5, True), (LARGE, LARGE, 7, False), ((), LARGE, 1, False), ((), (), 2, False)],
)
def test_smaller_quota_that_the_database_fills_is_refused(own, others, size_gib: int, is_refused: bool) -> None:
    nodes = {name: etcd_node(name, flags=others) for name in "ab"}
    nodes["c"] = etcd_node("c", "failed", data=False, flags=own)
    seen = observe(down="c", nodes=nodes, db_bytes=size_gib * GIB, quota_bytes=0)
    plan = plan_replace_member(request(settings(), ReplacementOptions("c")), seen, {})
    assert [(gate.id, gate.overridable) for gate in plan.refusals] == [("quota", True)] * is_refused
