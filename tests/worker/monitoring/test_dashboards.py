"""The dashboards of deploy/grafana: every query is one, and names series that a daemon or etcd exports."""

import re
from datetime import UTC, datetime
from itertools import combinations
from pathlib import Path

import pytest
import yaml

from activities.adapters.stores.directory_store import DirectoryStore
from deploy.lab.process import poll_until
from quorate.backup.marks import Mark, MarkKind, write_mark
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.backup.signing import SIGNING_KEY
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.monitoring.daemon_metrics import (
    DRILL_OUTCOME,
    OBJECTIVES_AND_WEBHOOK,
    MonitoredCluster,
    backup_manifest,
    find_missing_series,
    list_series,
)
from tests.support.monitoring.grafana_dashboards import DASHBOARDS, list_queried_series, list_queries
from tests.support.monitoring.prometheus_rules import run_promtool
from tests.support.monitoring.prometheus_server import run_prometheus
from tests.support.repository import ROOT
from worker.daemon.monitoring.metrics_server import serve_metrics
from worker.daemon.process.health import DaemonReadiness
from worker.service.inputs import make_operation_id

NAMES = sorted(DASHBOARDS)


def test_dashboards_for_recoverability_and_etcd_exist() -> None:
    assert NAMES == ["etcd", "recoverability"]


def test_recoverability_dashboard_uses_only_exported_series(tmp_path: Path) -> None:
    site = MonitoredCluster(tmp_path, OBJECTIVES_AND_WEBHOOK, has_change_log=True)
    site.keep(backup_manifest())
    site.record(make_operation_id("drill"), DRILL_OUTCOME)
    exporter = site.exporter()
    exporter.look()
    assert list_queried_series(DASHBOARDS["recoverability"]) - list_series(exporter.text) == set()


@pytest.mark.server
def test_etcd_dashboard_uses_only_exported_series(tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path, ("a", "b", "c")) as cluster:
        urls = [f"{member.target.url}/metrics" for member in cluster.members]
        assert find_missing_series(list_queried_series(DASHBOARDS["etcd"]), urls) == set()


@pytest.mark.parametrize("name", NAMES)
class TestBoard:
    def test_dashboard_panels_do_not_overlap_and_have_queries(self, name: str) -> None:
        panels = DASHBOARDS[name]["panels"]
        assert len({panel["id"] for panel in panels}) == len(panels)
        assert all(panel["title"] and panel["targets"] for panel in panels)
        for one, other in combinations([panel["gridPos"] for panel in panels], 2):
            beside = one["x"] + one["w"] <= other["x"] or other["x"] + other["w"] <= one["x"]
            assert beside or one["y"] + one["h"] <= other["y"] or other["y"] + other["h"] <= one["y"]

    def test_dashboard_lets_user_choose_datasource(self, name: str) -> None:
        assert {panel["datasource"]["uid"] for panel in DASHBOARDS[name]["panels"]} == {"${datasource}"}
        assert "datasource" in {each["name"] for each in DASHBOARDS[name]["templating"]["list"]}

    def test_dashboard_uses_all_its_variables(self, name: str) -> None:
        known = {each["name"] for each in DASHBOARDS[name]["templating"]["list"]}
        used = set(re.findall(r"\$\{?(\w+)", " ".join(list_queries(DASHBOARDS[name]))))
        assert used == known - {"datasource"}

    @pytest.mark.server
    def test_dashboard_queries_are_valid_promql(self, name: str, tmp_path: Path) -> None:
        """promtool takes it as a rule."""
        rules = [
            {"record": f"panel:{number}", "expr": re.sub(r"\$(\w+)", "any", query)}
            for number, query in enumerate(list_queries(DASHBOARDS[name]))
        ]
        (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "panels", "rules": rules}]}))
        done = run_promtool("check", "rules", "rules.yaml", folder=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr


EMPTY = {  # where all is well, or nothing of the kind was done yet
    'sum by (cluster, kind, result) (increase(quorate_runs_total{cluster=~"$cluster"}[1d])) > 0',
    'sum by (cluster, kind) (quorate_run_active{cluster=~"$cluster"}) > 0',
}
SEEN_S = 60


@pytest.mark.server
def test_real_prometheus_answers_dashboard_queries_without_alerts(
    tmp_path: Path,
) -> None:
    site = MonitoredCluster(tmp_path, OBJECTIVES_AND_WEBHOOK, has_change_log=True)
    now = datetime.now(UTC).replace(microsecond=0)
    for where in ("store", "far"):
        kept = site.keep(backup_manifest((now - BACKUP_TIME).total_seconds()), where)
        store = DirectoryStore(str(tmp_path / where))
        for kind in (MarkKind.VERIFIED, MarkKind.RESTORED):
            write_mark(store, Mark(kept.directory, kind, now, "tester", "verify-1"), SIGNING_KEY)
    site.record(make_operation_id("prune"), {"outcome": "pruned"})
    site.record(make_operation_id("drill"), DRILL_OUTCOME)
    exporter = site.exporter()
    exporter.look()
    rules = [ROOT / "deploy" / "prometheus" / f"{name}.yaml" for name in ("quorate", "etcd")]
    with (
        run_etcd("3.6", tmp_path / "etcd", ("a", "b", "c")) as cluster,
        serve_metrics(exporter.monitor.board, "127.0.0.1", 0, DaemonReadiness()) as port,
    ):
        jobs = {
            "quorate": [f"127.0.0.1:{port}"],
            "etcd": [member.target.url.removeprefix("http://") for member in cluster.members],
        }
        with run_prometheus(tmp_path, jobs, rules) as prometheus:
            asked = [query for name in NAMES for query in list_queries(DASHBOARDS[name]) if query not in EMPTY]

            def silent() -> list[str]:
                return [each for each in asked if not prometheus.ask(re.sub(r"\$(\w+)", ".*", each))]

            poll_until(lambda: not silent(), SEEN_S)
            assert silent() == []

            def ours() -> set[str]:
                return {name for name in prometheus.alerts() if name.startswith("Quorate")}

            poll_until(lambda: not ours(), SEEN_S)  # rules that were judged before the first scrape are judged again
            assert ours() == set()
