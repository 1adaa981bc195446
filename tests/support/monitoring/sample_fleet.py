"""Sample fleets, diagnosed by the real rules, and a source of fleets that a test can set."""

import time
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path

from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.rules import collect_findings
from quorate.engine.operation import AwaitedApproval, Hold, HoldChoice
from quorate.etcd.data_loss import LossEstimate
from quorate.inventory.models import Cluster, Inventory
from tests.support.backup.manifests import manifest
from tests.support.cluster.cluster_states import HEALTHY, QUORUM_LOST
from tests.support.cluster.demo_cluster import inventory
from tests.support.state_changes import change_state
from worker.runtime.operations_client import OperationRun, OperationStatus
from worker.service.diagnosis.cluster_health import ClusterHealth, summarize_health
from worker.service.diagnosis.cluster_summary import ClusterSummary
from worker.service.diagnosis.fleet import Fleet

HOSTILE_NAME = "<script>alert(1)</script>"
HOSTILE_TEXT = '"><img src=x onerror=alert(1)> {{ 7*7 }} \u202egnp.exe'
LATE_BACKUP_S = 3 * 86400


@dataclass
class SettableFleetSource:
    fleet: Fleet = field(default_factory=Fleet)
    version: int = 1
    requested_surveys: list[str] = field(default_factory=list)
    server_queries: list[str] = field(default_factory=list)

    def set_fleet(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.version += 1

    def get_fleet(self) -> Fleet:
        return self.fleet

    def get_version(self, cluster: str = "") -> int:
        return self.version

    def request_survey(self, cluster: str) -> None:
        self.requested_surveys.append(cluster)

    def request_server_query(self, cluster: str = "") -> None:
        self.server_queries.append(cluster)


@cache
def get_demo_settings() -> Cluster:
    return inventory(Path("/srv/quorate")).clusters["demo"]


def build_health(name="demo", survey: ClusterState = HEALTHY, *, backup_age_s=600, **settings) -> ClusterHealth:
    """`settings` are fields of the cluster, such as `environment` and `labels`."""
    now = datetime.now(UTC)
    backup = manifest().model_copy(update={"cluster": name, "created_at": now - timedelta(seconds=backup_age_s)})
    if not survey.store_error:
        survey = change_state(survey, manifests=(backup,), proved_at=now - timedelta(hours=5))
    context = DiagnosisContext(name, get_demo_settings().model_copy(update=settings), survey, now)
    return ClusterHealth(context, collect_findings(context), LossEstimate(backup_age_s - 10, backup_age_s))


def build_open_operation(cluster: str, kind="restore", **status) -> OperationStatus:
    operation = f"{kind}-{cluster}-1"
    run = OperationRun(operation, cluster, kind, "ada", f"{cluster}/{kind}", "run-1", time.time() - 120, "running")
    return OperationStatus(run, **status)


def build_fleet(*clusters: ClusterHealth | ClusterSummary, **fields) -> Fleet:
    """A cluster that is given as a summary has had no survey."""
    surveys = {each.name: each for each in clusters if isinstance(each, ClusterHealth)}
    summaries = {each.name: summarize_health(each) if each.name in surveys else each for each in clusters}
    times = ("operations_observed_at", "schedules_observed_at", "records_observed_at", "published_at")
    return Fleet(summaries, surveys, **dict.fromkeys(times, time.time()) | fields)


def build_mixed_fleet() -> Fleet:
    """Every state, a restore that waits for approval, a held one, and a running backup."""
    awaiting = AwaitedApproval("3f9a1c07be52", 2, ("ada",), time.time() + 3600, ("ada", "kim"))
    hold = Hold(1, "start", "etcd on b did not start", (HoldChoice.RETRY, HoldChoice.ROLLBACK), time.time() - 60)
    return build_fleet(
        build_health("demo", environment="staging"),
        build_health("prod-eu", QUORUM_LOST, environment="production", labels={"region": "eu", "team": "shop"}),
        build_health("prod-us", QUORUM_LOST, environment="production", labels={"region": "us"}),
        build_health("staging", backup_age_s=LATE_BACKUP_S, environment="staging", labels={"region": "eu"}),
        ClusterSummary("edge", "production", unknown_reasons=("the members have not been asked yet",)),
        open_operations=(
            build_open_operation("prod-eu", awaiting=awaiting),
            build_open_operation("prod-us", hold=hold),
            build_open_operation("staging", "backup"),
        ),
    )


def build_hostile_fleet() -> Fleet:
    health = build_health(HOSTILE_NAME, labels={HOSTILE_TEXT: HOSTILE_TEXT})
    finding = Finding("member-lost", "FAIL", HOSTILE_TEXT, HOSTILE_TEXT, advise("inspect", HOSTILE_NAME))
    held = build_open_operation(HOSTILE_NAME, hold=Hold(1, "start", HOSTILE_TEXT, (HoldChoice.RETRY,), time.time()))
    return build_fleet(replace(health, findings=(finding,)), open_operations=(held,))


def build_large_fleet(count=1000) -> Fleet:
    """Of every 100 clusters, 1 has lost its quorum and 4 have a late backup."""
    return build_fleet(
        *(
            build_health(
                f"cluster-{number:04}",
                QUORUM_LOST if number % 100 == 7 else HEALTHY,
                backup_age_s=LATE_BACKUP_S if number % 25 == 3 else 600,
                environment="staging" if number % 4 == 0 else "production",
                labels={"region": ("eu", "us", "asia")[number % 3]},
            )
            for number in range(count)
        )
    )


def build_fleet_inventory(fleet: Fleet, root: Path) -> Inventory:
    """An inventory with the clusters of the fleet. It is not validated, so it may have hostile names."""
    clusters = {
        name: get_demo_settings().model_copy(update={"environment": each.environment, "labels": each.labels})
        for name, each in fleet.clusters.items()
    }
    return inventory(root).model_copy(update={"clusters": clusters})
