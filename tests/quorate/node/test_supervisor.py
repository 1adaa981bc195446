from dataclasses import replace

import pytest

from quorate.common.converge import Wait
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.supervision.supervised_processes import NodeServices
from quorate.node.supervision.systemd import SystemdUnit, build_stop_command

ETCD = SystemdUnit("etcd", "etcd.service", (2379,), grace_s=0.5)
ALONE = NodeServices((ETCD,))
THERE = PathState("regular file", "root:root", "644", "1", 0)
BARRED = UnitState("etcd.service", "loaded", "active", "running", 7, drop_ins=(ETCD.drop_in,))


def node(unit: UnitState, *, files: bool = True, port: bool = False, unit_name: str = "etcd.service") -> NodeState:
    paths = dict.fromkeys((ETCD.drop_in, ETCD.flag), THERE) if files else {}
    return NodeState(paths=paths, units={unit_name: unit}, listening=frozenset({2379} if port else ()))


def acts(left: object) -> list[str]:
    return [str(act) for act in left] if isinstance(left, tuple) else [f"await {left.reason}"]  # type: ignore[attr-defined]


def test_unit_is_barred_before_it_is_stopped() -> None:
    running = replace(BARRED, drop_ins=())
    assert acts(ALONE.fence(node(running, files=False), 0))[-1] == "systemctl daemon-reload"


STOP = (
    "sh -c 'timeout 0.5 systemctl stop etcd.service || "
    "{ systemctl kill --signal=SIGKILL etcd.service; systemctl stop etcd.service; }'"
)
PROOF = "sh -c '! systemctl start etcd.service'"


@pytest.mark.parametrize(
    ("unit", "left"),
    [
        (BARRED, [STOP, PROOF]),
        (replace(BARRED, state="activating", pid=0), [STOP, PROOF]),  # between two restarts of its own
        (replace(BARRED, state="deactivating"), [STOP, PROOF]),
        (replace(BARRED, state="failed", pid=0), [PROOF]),
        (replace(BARRED, state="inactive", pid=0, assert_failed=True), []),
    ],
)
def test_fence_proves_that_unit_cannot_start(unit: UnitState, left: list[str]) -> None:
    assert acts(ALONE.fence(node(unit), 0)) == left


class TestForgottenUnit:
    """One that is not enabled and that nothing refers to: what became of its last start is not kept."""

    GONE = replace(BARRED, state="inactive", pid=0, file_state="disabled")
    FLAG = replace(THERE, inode="5")

    def forgotten(self, refused: PathState | None) -> NodeState:
        seen = node(self.GONE)
        names = {ETCD.drop_in: THERE, ETCD.flag: self.FLAG} | ({ETCD.refused: refused} if refused else {})
        return replace(seen, paths=names)

    def test_refused_start_of_forgotten_unit_is_recorded_beside_flag(self) -> None:
        (proof,) = acts(ALONE.fence(self.forgotten(None), 0))
        assert f"ln -fT {ETCD.flag} {ETCD.refused}" in proof
        assert acts(ALONE.fence(self.forgotten(self.FLAG), 0)) == []

    def test_enabled_unit_that_systemd_has_forgotten_is_proved_by_the_message(self) -> None:
        seen = replace(self.forgotten(None), units={"etcd.service": replace(self.GONE, file_state="enabled")})
        (proof,) = acts(ALONE.fence(seen, 0))
        assert f"ln -fT {ETCD.flag} {ETCD.refused}" in proof

    def test_refusal_recorded_for_earlier_bar_does_not_count(self) -> None:
        assert len(acts(ALONE.fence(self.forgotten(replace(THERE, inode="4")), 0))) == 1

    def test_recorded_refusal_is_removed_with_flag(self) -> None:
        seen = self.forgotten(self.FLAG)
        assert acts(ETCD.unbar(seen, 0))[0] == f"rm -f {ETCD.drop_in} {ETCD.flag} {ETCD.refused}"
        assert acts(ALONE.start(seen, 0))[0] == f"rm -f {ETCD.flag} {ETCD.refused}"
        alone = replace(
            seen, paths={ETCD.refused: self.FLAG}, units={"etcd.service": replace(self.GONE, drop_ins=())}
        )
        assert acts(ETCD.unbar(alone, 0))[0] == f"rm -f {ETCD.drop_in} {ETCD.flag} {ETCD.refused}"


def test_unit_with_open_port_is_not_fenced_yet() -> None:
    gone = replace(BARRED, state="inactive", pid=0, assert_failed=True)
    assert isinstance(ALONE.fence(node(gone, port=True), 9), Wait)


@pytest.mark.parametrize("unit", [replace(BARRED, drop_ins=()), replace(BARRED, stale=True)])
def test_bar_is_effective_only_after_systemd_reload(unit: UnitState) -> None:
    assert acts(ETCD.bar(node(unit), 0))[-1] == "systemctl daemon-reload"


def test_bar_files_without_reload_can_be_removed() -> None:
    assert acts(ETCD.unbar(node(replace(BARRED, drop_ins=())), 0)) == [
        f"rm -f {ETCD.drop_in} {ETCD.flag}",
        "systemctl daemon-reload",
    ]


START = "sh -c 'timeout 10 systemctl start etcd.service || [ $? = 124 ]'"


@pytest.mark.parametrize(
    ("state", "port", "left"),
    [
        ("inactive", False, [START]),
        ("failed", False, ["systemctl reset-failed etcd.service", START]),
        ("activating", True, ["await etcd.service is activating: no answer yet"]),
        ("active", False, ["await etcd.service is active: no answer yet"]),
        ("active", True, []),
    ],
)
def test_unit_start_waits_for_active_state_and_port(state: str, port: bool, left: list[str]) -> None:
    pid = 0 if state in {"inactive", "failed"} else 7
    assert acts(ALONE.start(node(replace(BARRED, state=state, pid=pid), files=False, port=port), 0)) == left


def test_resume_does_not_start_unit_that_did_not_run() -> None:
    stopped = node(replace(BARRED, state="inactive", pid=0), files=False)
    assert ALONE.resume(stopped, 0) != ()
    assert NodeServices((replace(ETCD, before="failed"),)).resume(stopped, 0) == ()


def test_undo_does_not_start_unit_that_systemd_starts_itself() -> None:
    """As kube-controller-manager after the API server, which takes its time."""
    waits = node(replace(BARRED, state="inactive", pid=0, queued=True), files=False)
    assert NodeServices((replace(ETCD, before="activating"),)).resume(waits, 0) == ()


def test_units_barred_together_need_one_reload() -> None:
    other = SystemdUnit("kube-scheduler", "kube-scheduler.service", (10259,))
    seen = NodeState(units={u: UnitState(u, "loaded", "active") for u in ("etcd.service", "kube-scheduler.service")})
    done = acts(NodeServices((ETCD, other)).bar(seen, 0))
    assert done.count("systemctl daemon-reload") == 1
    assert done[-1] == "systemctl daemon-reload"


def test_fence_proof_waits_until_all_units_stopped() -> None:
    api = SystemdUnit("kube-apiserver", "kube-apiserver.service", (6443,))
    gone = replace(BARRED, state="failed", pid=0)
    stopping = replace(BARRED, unit=api.unit, state="deactivating", drop_ins=(api.drop_in,))
    paths = dict.fromkeys((ETCD.drop_in, ETCD.flag, api.drop_in, api.flag), THERE)
    seen = NodeState(paths=paths, units={ETCD.unit: gone, api.unit: stopping})
    first, *others = acts(NodeServices((ETCD, api)).fence(seen, 0))
    assert first.startswith("sh -c 'timeout 2 systemctl stop kube-apiserver.service || ")
    assert others == [PROOF, "sh -c '! systemctl start kube-apiserver.service'"]


def test_units_stopped_together_get_longest_grace_period() -> None:
    slow = SystemdUnit("kube-apiserver", "kube-apiserver.service", grace_s=2)
    assert str(build_stop_command([ETCD, slow])).startswith(
        "sh -c 'timeout 2 systemctl stop etcd.service kube-apiserver.service || "
    )


def test_unit_without_grace_period_is_killed_at_once() -> None:
    kill = "systemctl kill --signal=SIGKILL etcd.service; systemctl stop etcd.service"
    assert str(build_stop_command([replace(ETCD, grace_s=0)])) == f"sh -c '{kill}'"


@pytest.mark.parametrize(
    ("before", "now", "down"),
    [
        ("active", BARRED, ()),
        ("active", replace(BARRED, state="failed", pid=0), ("etcd.service is failed",)),
        ("active", replace(BARRED, state="activating", sub="auto-restart", pid=0), ("etcd.service is activating",)),
        ("activating", replace(BARRED, state="activating", sub="start"), ()),
        ("activating", replace(BARRED, state="inactive", pid=0), ("etcd.service is inactive",)),
        ("failed", replace(BARRED, state="failed", pid=0), ()),
    ],
)
def test_units_that_no_longer_run_are_named(before: str, now: UnitState, down: tuple[str, ...]) -> None:
    assert NodeServices((replace(ETCD, before=before),)).down(node(now)) == down
