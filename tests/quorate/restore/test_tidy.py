"""`quorate tidy`: only names of ours, nothing young, and never a last copy that may still be wanted."""

import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from temporalio.testing import WorkflowEnvironment

from quorate.common.errors import Busy, Refusal
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.leftovers import (
    Leftover,
    LeftoverRemoval,
    build_kept_pair_listing,
    build_leftover_listing,
    list_live_paths,
    parse_kept_pairs,
    parse_leftover_name,
    parse_leftovers,
)
from quorate.restore import tidy
from quorate.runbooks.table import get_exit_code
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.state_changes import change_state

OLD = "restore-01M7ZK75000000000000000000"  # 2026-11-21
OLDER = "restore-01M5000000000000000000000A"
NOW = datetime(2027, 3, 1, tzinfo=UTC)
DAY_S = 86400.0


def kept(operation: str = OLD, kind: str = "before", node: str = "a") -> Leftover:
    tail = f".before-{operation}" if kind == "before" else f".quorate-{operation}-g1"
    return Leftover(node, f"{LIVE}{tail}", kind, operation, 10)


@pytest.fixture
def offline(tmp_path: Path) -> OperationsOnFakes:
    return OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]


class TestNames:
    @pytest.mark.parametrize(
        ("path", "found"),
        [
            (f"{LIVE}.before-{OLD}", ("before", OLD)),
            (f"{LIVE}.quorate-{OLD}-g1", ("quorate", OLD)),
            (f"{LIVE}.quorate-{OLD}-g12", ("quorate", OLD)),
            (LIVE, None),
            (f"{LIVE}.before-yesterday", None),
            (f"{LIVE}.before-restore-1", None),
            (f"{LIVE}.before-{OLD}-g1", None),
            (f"{LIVE}.before-{OLD}.bak", None),
            (f"{LIVE}.before-{OLD}\n", None),
            (f"{LIVE}.quorate-{OLD}", None),
            (f"{LIVE}.quorate-{OLD}-g1.part", None),
            (f"{LIVE}2.before-{OLD}", None),
            (f"{LIVE}/member.before-{OLD}", None),
        ],
    )
    def test_tidy_recognizes_only_complete_leftover_names(self, path: str, found: tuple[str, str] | None) -> None:
        assert parse_leftover_name(path, LIVE) == found

    def test_leftover_age_is_age_of_its_operation(self) -> None:
        assert datetime.fromtimestamp(kept().began, UTC).date().isoformat() == "2026-11-21"

    def test_leftovers_are_listed_with_size(self, tmp_path: Path) -> None:
        lives = list_live_paths(str(tmp_path / "default"))
        (tmp_path / f"default.before-{OLD}").mkdir()
        (tmp_path / f"default.before-{OLD}" / "db").write_bytes(b"x" * 70000)
        (tmp_path / "default" / f"member.quorate-{OLD}-g1").mkdir(parents=True)
        (tmp_path / "default.precious").write_text("x")
        printed = subprocess.run(
            build_leftover_listing(lives).argv, capture_output=True, text=True, check=True
        ).stdout
        found = {Path(each.path).name: each for each in parse_leftovers("a", printed, lives)}
        assert set(found) == {f"default.before-{OLD}", f"member.quorate-{OLD}-g1"}
        assert found[f"default.before-{OLD}"].size_bytes >= 70000
        gone = build_leftover_listing(list_live_paths(str(tmp_path / "nowhere" / "default")))
        assert subprocess.run(gone.argv, capture_output=True, text=True, check=True).stdout == ""

    def test_replaced_certificates_are_listed_beside_the_real_files(self, tmp_path: Path) -> None:
        rotation = OLD.replace("restore", "rotate-certificates")
        (tmp_path / "real").mkdir()
        for name in (f"etcd.crt.before-{rotation}", "etcd.crt.before-yesterday", "etcd.crt"):
            (tmp_path / "real" / name).write_text("x")
        (tmp_path / "server.crt").symlink_to(tmp_path / "real" / "etcd.crt")
        listing = build_kept_pair_listing((str(tmp_path / "server.crt"), str(tmp_path / "missing.key")))
        printed = subprocess.run(listing.argv, capture_output=True, text=True, check=True).stdout
        (found,) = parse_kept_pairs("a", printed)
        assert (found.path, found.operation) == (f"{tmp_path}/real/etcd.crt.before-{rotation}", rotation)
        there = NodeState(paths={found.path: PathState("regular file", "etcd:etcd", "600", "1", 1)})
        assert LeftoverRemoval((LIVE,), (found.path,)).remove(there, 0)

    def test_tidy_refuses_paths_not_created_by_quorate(self) -> None:
        path = kept().path
        there = NodeState(paths={path: PathState("directory", "etcd:etcd", "700", "1", 1)})
        acts = LeftoverRemoval((LIVE,), (path,)).remove(there, 0)
        assert [act.argv[:2] for act in acts] == [("rm", "-rf")]  # type: ignore[union-attr]
        assert LeftoverRemoval((LIVE,), (path,)).remove(NodeState(), 0) == ()
        with pytest.raises(Refusal, match="not from Quorate"):
            LeftoverRemoval((LIVE,), (path, LIVE)).remove(there, 0)


class TestKeptLeftovers:
    copies = (kept(), kept(OLDER), kept(kind="quorate"))

    def judged(self, offline: OperationsOnFakes, *, backed_up: bool = True, **changes: object) -> dict[str, str]:
        at = manifest().model_copy(update={"created_at": NOW - timedelta(days=1 if backed_up else 365)})
        seen = change_state(offline.seen, manifests=(at,))
        seen = change_state(seen, **changes)  # type: ignore[arg-type]
        rows = tidy.decide_leftovers(offline.request("tidy", overrides=()), seen, self.copies, NOW.timestamp())
        return {row.kept.path: row.stays for row in rows}

    def test_tidy_removes_old_data_of_healthy_backed_up_cluster(self, offline: OperationsOnFakes) -> None:
        assert set(self.judged(offline).values()) == {""}

    @pytest.mark.parametrize(
        ("changes", "message"),
        [
            ({"backed_up": False}, "no verified backup of this cluster is newer"),
            (
                {"manifests": (manifest(cluster_id="c9").model_copy(update={"created_at": NOW}),)},
                "no verified backup",
            ),
            (
                {"manifests": (manifest().model_copy(update={"created_at": NOW, "outcome": "degraded"}),)},
                "no verified",
            ),
            ({"reads": {"a": 41, "b": 41}}, "only 2 of 3 members serve"),
            ({"reads": {}}, "only 0 of 3"),
            (
                {"etcd": {"a": etcd_status("1"), "b": etcd_status("2"), "c": etcd_status("3", cluster_id="c2")}},
                "one cluster",
            ),
            ({"etcd": {n: etcd_status(n, alarms=(("1", "CORRUPT"),)) for n in "abc"}}, "an alarm is raised"),
        ],
    )
    def test_tidy_keeps_last_copy_of_each_kind_otherwise(
        self, offline: OperationsOnFakes, changes: dict[str, object], message: str
    ) -> None:
        found = self.judged(offline, **changes)  # type: ignore[arg-type]
        assert found[kept(OLDER).path] == ""
        assert message in found[kept().path]
        assert message in found[kept(kind="quorate").path]

    def test_tidy_keeps_recent_data_by_given_age(self, offline: OperationsOnFakes) -> None:
        soon = kept().began + 2 * DAY_S
        rows = tidy.decide_leftovers(offline.request("tidy"), offline.seen, (kept(), kept(OLDER)), soon)
        assert {row.kept.operation: row.stays for row in rows} == {OLD: "it is not older than 30 days", OLDER: ""}
        later = {"older_than_s": DAY_S}
        rows = tidy.decide_leftovers(offline.request("tidy", **later), offline.seen, (kept(), kept(OLDER)), soon)
        assert "it is the last one on a" in rows[0].stays

    def test_tidy_refuses_claimed_nodes(self, offline: OperationsOnFakes) -> None:
        offline.machines["b"].claim = ("restore-1", 4, 1)
        with pytest.raises(Busy, match="restore-1 has claimed b"):
            tidy.decide_leftovers(offline.request("tidy"), offline.seen, self.copies, NOW.timestamp())

    def test_tidy_digest_covers_removed_paths(self, offline: OperationsOnFakes) -> None:
        digests = set()
        for copies in (self.copies, self.copies[1:2]):
            rows = tuple(tidy.LeftoverDecision(each, 1.0) for each in copies)
            plan = tidy.plan_tidy(offline.request("tidy"), offline.seen, rows)
            assert [share.member for share in plan.chosen.shares] == ["a"]
            digests.add(plan.chosen.digest())
        assert len(digests) == 2


@pytest.mark.server
async def test_tidy_removes_only_approved_paths(temporal: WorkflowEnvironment, tmp_path: Path) -> None:
    rows = (tidy.LeftoverDecision(kept(), 1.0), tidy.LeftoverDecision(kept(OLDER), 1.0, "it stays"))
    fakes = OperationsOnFakes(temporal.client, tmp_path, rows=rows)
    for operation in (OLD, OLDER):
        fakes.machines["a"].files[f"{LIVE}.before-{operation}/member/snap/db"] = "kept"
        fakes.machines["a"].directories.add(f"{LIVE}.before-{operation}")
    live = fakes.live
    async with fakes.worker():
        result = await fakes.run("tidy")
    assert (result.outcome, get_exit_code(result), result.error) == ("tidied", 0, None)
    assert not fakes.machines["a"].exists(f"{LIVE}.before-{OLD}")
    assert fakes.machines["a"].exists(f"{LIVE}.before-{OLDER}")
    assert fakes.live == live
    assert [machine.claim for machine in fakes.machines.values()] == [None] * 3
