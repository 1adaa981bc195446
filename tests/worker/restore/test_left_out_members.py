"""Who is left out is told by the records of operations, whatever version has written them."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from quorate.cluster.outside_members import LeftOutMember
from quorate.common.audit import canonical_json
from quorate.common.errors import Unreachable
from quorate.etcd.members import EtcdTarget, ListedMember
from tests.fakes.machine import FakeHosts
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.monitoring.daemon_metrics import MonitoredCluster
from tests.support.operations_on_fakes import machine_without_scheduler
from tests.support.waiting import wait_until
from worker.state.recorded_nodes import LeftOutRecords

FIRST, SECOND = "restore-01M8MTFAYM5RFTMDZ3GRPBQR92", "restore-01M9MTFAYM5RFTMDZ3GRPBQR92"
REPLACED = "replace-member-01M9MTFAYM5RFTMDZ3GRPBQR92"


def record(root: Path, operation: str, outcome: str = "", *, step: str = "", **chosen: Any) -> None:
    """As the released version writes them, with more fields than are read."""
    home = root / operation
    (home / "audit").mkdir(parents=True, exist_ok=True)
    whole = {"cluster": "demo", "cluster_id": "c0ffee", "runbook": operation.rpartition("-")[0], **chosen}
    (home / "plan.json").write_text(canonical_json({"chosen": whole, "losses": []}))
    (home / "audit/one.jsonl").write_text(f'{{"event":"intent","seq":1,"step":"{step}"}}\n')
    if outcome:
        (home / "outcome.json").write_text(json.dumps({"operation": operation, "outcome": outcome}))


def shares(*names: str) -> list[dict[str, str]]:
    return [{"member": name} for name in names]


def test_members_stay_left_out_until_restored_or_replaced(tmp_path: Path) -> None:
    records = LeftOutRecords(tmp_path)
    assert records.read_members("demo") == {}
    record(tmp_path, FIRST, "restored", shares=shares("a"), without=["b", "c"])
    left = LeftOutMember(FIRST, "c0ffee")
    assert records.read_members("demo") == LeftOutRecords(tmp_path).read_members("demo") == {"b": left, "c": left}
    assert records.read_members("other") == {}
    record(tmp_path, REPLACED, "replaced", shares=shares("a", "b"), replaced={"member": "b"})
    assert records.read_members("demo") == {"c": left}
    record(tmp_path, SECOND, "restored", shares=shares("a", "b", "c"))
    assert records.read_members("demo") == {}


def test_members_count_as_left_out_from_start_of_restored_etcd(tmp_path: Path) -> None:
    records = LeftOutRecords(tmp_path)
    for step, out in (("claim", set[str]()), ("start", {"c"})):
        record(tmp_path, FIRST, step=step, shares=shares("a", "b"), without=["c"])
        assert set(records.read_members("demo")) == out
    for outcome, out in (("held", {"c"}), ("undone", set[str]())):
        record(tmp_path, FIRST, outcome, step="start", shares=shares("a", "b"), without=["c"])
        assert set(LeftOutRecords(tmp_path).read_members("demo")) == out


def test_refused_or_unreadable_restores_leave_out_no_member(tmp_path: Path) -> None:
    record(tmp_path, FIRST, "refused", shares=shares("a"), without=["b"])
    record(tmp_path, SECOND, "restored", shares=shares("a"), without=["b"])
    (tmp_path / SECOND / "plan.json").write_text("{half")
    assert LeftOutRecords(tmp_path).read_members("demo") == {}


class Alone:
    """Member a is the restored cluster, and lists nobody else."""

    @contextmanager
    def at(self, target: EtcdTarget) -> Iterator[Any]:
        if target.name != "a":
            raise Unreachable(f"{target.name} does not answer")
        yield SimpleNamespace(look=lambda: etcd_status("a", members=(ListedMember("a", "a", ("https://a",), ()),)))


def test_daemon_fences_returning_left_out_nodes_and_notifies(tmp_path: Path) -> None:
    site = MonitoredCluster(tmp_path)
    record(site.settings.operations, FIRST, "restored", shares=shares("a"), without=["b", "c"])
    exporter, machines = site.exporter(), {name: machine_without_scheduler(name) for name in "abc"}
    vars(exporter.monitor.wiring).update(hosts=FakeHosts(machines), short_timeout_etcds=Alone())
    machines["c"].away = True

    def fenced(count: int) -> bool:
        exporter.monitor.watches.check_left_out_nodes()
        return exporter.figure("quorate_left_out_nodes", cluster="demo", state="fenced") == count

    wait_until(lambda: fenced(1), deadline_s=30)
    states = {name: machine.units["etcd.service"].state for name, machine in machines.items()}
    assert states == {"a": "active", "b": "inactive", "c": "active"}
    machines["c"].away = False
    wait_until(lambda: fenced(2), deadline_s=30)
    exporter.monitor.check_records()
    told = sorted(
        notice.why for notice in exporter.monitor.notifier.list_notifications() if notice.outcome == "fenced"
    )
    assert [each[0] for each in told] == ["b", "c"]
    assert exporter.figure("quorate_runs_total", cluster="demo", kind="fence", result="fenced") == 2
    assert exporter.figure("quorate_audit_chain_ok") == 1
