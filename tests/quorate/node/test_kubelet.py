"""A kubelet is restarted once by a restore, where one runs."""

import pytest

from quorate.common.converge import Wait
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.supervision.process_restart import KubeletRestart

KNOWN = KubeletRestart("/home")
MARK = PathState("regular file", "root:root", "600", "1", 0)


def seen(state: str, *, load: str = "loaded", marked: bool = False) -> NodeState:
    return NodeState(
        units={KUBELET_UNIT: UnitState(KUBELET_UNIT, load, state)}, paths={KNOWN.mark: MARK} if marked else {}
    )


def test_running_kubelet_is_restarted_once() -> None:
    acts = KNOWN.restart(seen("active"), 0)
    assert [act.argv[0] for act in acts] == ["systemctl", "install"]  # type: ignore[union-attr]
    assert KNOWN.restart(seen("active", marked=True), 0) == ()


@pytest.mark.parametrize("there", [seen("inactive"), seen("inactive", load="not-found"), NodeState()])
def test_stopped_kubelet_is_not_started(there: NodeState) -> None:
    assert KNOWN.restart(there, 0) == ()


def test_kubelet_restart_is_awaited() -> None:
    assert isinstance(KNOWN.restart(seen("activating", marked=True), 0), Wait)
