"""The page of one cluster. It shows what the daemon knows, and does not wait for a node."""

import time
from collections.abc import Sequence

from starlette.responses import Response

from quorate.backup.catalogue import Manifest
from quorate.common.advice import Advice
from quorate.diagnosis.advisor import list_causes
from quorate.diagnosis.finding import Finding
from quorate.drill.runbook import DataLoss
from quorate.engine.recovery_option import RecoveryOption
from quorate.monitoring.metrics import RunOutcome
from quorate.report.input import get_operation_title
from quorate.report.objectives import is_objective_met
from quorate.runbooks.table import ROUTINE_KINDS, get_abilities
from worker.console.operation_view import get_outcome_tone
from worker.console.pages.backups import find_backup_refusal
from worker.console.request import ConsoleRequest
from worker.console.routes import Page, link_plan
from worker.service.answer import Answer
from worker.service.diagnosis.cluster_health import ClusterHealth
from worker.service.diagnosis.cluster_summary import ClusterSummary, NewestBackup
from worker.service.json.health import read_recent_inspection
from worker.service.text import health as health_text
from worker.service.text.remedies import describe_remedy

RUNS_SHOWN = 8
TONE_BY_STATE = {"ok": "good", "active": "good", "silent": "bad", "failed": "bad", "not serving": "bad"}


async def show_cluster(request: ConsoleRequest) -> Response:
    name, fleet = request.path["cluster"], request.fleet
    if not request.is_refresh:  # a page that stays open must not log in to the nodes every 10 s
        request.fleet_source.request_survey(name)
    settings, health = request.settings.get_cluster(name), fleet.find_health(name)
    cluster = fleet.clusters.get(name) or ClusterSummary(
        name, settings.environment, settings.labels, unknown_reasons=("this daemon does not watch the cluster yet",)
    )
    loss = DataLoss(cluster.loss.least_s, cluster.loss.most_s) if cluster.loss else DataLoss()
    runs = fleet.list_finished_runs(name)
    return request.render(
        "cluster.html",
        of=name,
        cluster=cluster,
        settings=settings,
        health=health,
        causes=list_causes(cluster.findings),
        find_advised_way=find_advised_way,
        link_plan=link_plan,
        meets_rpo=is_objective_met(loss, cluster.rpo_objective_s),
        is_proof_recent=is_proof_recent(cluster),
        running=[each for each in fleet.open_operations if each.run.cluster == name],
        backups=list_newest_backups(cluster, health),
        runs=choose_shown_runs(runs),
        backup_operations={run.snapshot: run.operation for run in runs if get_abilities(run.kind).stores_backup},
        backup_refusal=find_backup_refusal(request),
        text=health_text,
        describe_remedy=describe_remedy,
        get_cell_tone=get_cell_tone,
        get_outcome_tone=get_outcome_tone,
        get_title=get_operation_title,
        list_further_advice=list_further_advice,
    )


async def read_inspection_json(request: ConsoleRequest) -> Answer:
    return await read_recent_inspection(request.fleet_source, request.path["cluster"])


def is_proof_recent(cluster: ClusterSummary) -> bool | None:
    """Compare the age of the last proof with its objective; None if either is unknown."""
    if not (cluster.store.is_known and cluster.proof_objective_s):
        return None
    proved_at = cluster.store.proved_at
    return bool(proved_at and time.time() - proved_at.timestamp() <= cluster.proof_objective_s)


def list_newest_backups(cluster: ClusterSummary, health: ClusterHealth | None) -> list[Manifest | NewestBackup]:
    """List those of the last survey, and the one that the daemon may have found since."""
    backups: list[Manifest | NewestBackup] = [*reversed(health.survey.manifests)] if health else []
    if (newest := cluster.store.newest) and all(each.id != newest.id for each in backups):
        backups.insert(0, newest)
    return backups[: health_text.BACKUPS_SHOWN]


def choose_shown_runs(newest_first: Sequence[RunOutcome]) -> list[RunOutcome]:
    """List the newest restores, then other work, then one routine run of each kind and result."""
    runs: dict[object, RunOutcome] = {}
    for run in newest_first:
        runs.setdefault((run.kind, run.result) if run.kind in ROUTINE_KINDS else run.operation, run)
    restores = [run for run in runs.values() if get_abilities(run.kind).restores_cluster][: RUNS_SHOWN // 2]
    return sorted(runs.values(), key=lambda run: (run not in restores, run.kind in ROUTINE_KINDS))[:RUNS_SHOWN]


def find_advised_way(finding: Finding) -> RecoveryOption | None:
    """Find the way that the finding advises; None if something else has to be done first."""
    return next((way for way in finding.ways if way.advice.words == finding.advice.words), None)


def list_further_advice(finding: Finding) -> list[Advice]:
    """List the commands of a finding that its ways to recover do not show already."""
    remedies = [finding.remedy.advice.with_comment("")] if finding.remedy else []
    commands = {each.format_command(): each for each in (*remedies, finding.advice) if each}
    ways = {way.advice.format_command() for way in finding.ways}
    return [advice for command, advice in commands.items() if command not in ways]


def get_cell_tone(text: str | None) -> str:
    if isinstance(text, health_text.StateWord):
        return TONE_BY_STATE.get(text, "warn")
    return "bad" if text and isinstance(text, health_text.AlarmNames) else ""


ROUTES = (Page("/clusters/{cluster}", show_cluster, json=read_inspection_json),)
