"""The daemon's fleet, and the overview that `quorate` makes of it."""

import asyncio
import json
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, closing
from dataclasses import replace

import pytest
import yaml

from quorate.common.advice import advise
from quorate.common.errors import NoAnswer
from quorate.diagnosis.finding import Finding
from quorate.monitoring.metrics import RunOutcome
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.cluster.cluster_states import HEALTHY, QUORUM_LOST
from tests.support.monitoring.sample_fleet import (
    LATE_BACKUP_S,
    build_fleet,
    build_health,
    build_large_fleet,
    build_mixed_fleet,
    build_open_operation,
)
from tests.support.monitoring.watched_fleet import (
    build_backup_index,
    build_healthy_watch,
    open_port,
    write_fleet_inventory,
)
from tests.support.waiting import wait_until
from worker.cli.views.status import render_overview
from worker.cli.views.terminal import ViewStyle
from worker.daemon.inventory_reload import InventoryInForce
from worker.daemon.monitoring.fleet_observations import reduce_survey
from worker.daemon.monitoring.fleet_watch import FleetPublisher
from worker.daemon.monitoring.schedule_watch import UNCHANGED_S, ScheduleFindings
from worker.inventory_file import load_settings
from worker.runtime.daemon_status import RESTART_ADVICE, lock_state_directory, write_status
from worker.runtime.inventory_status import InventoryStatus, write_inventory_status
from worker.service.diagnosis.cluster_summary import ClusterSummary
from worker.service.diagnosis.fleet import NO_FILTER
from worker.service.diagnosis.fleet_file import (
    FLEET_FILE,
    read_overview_without_parsing,
    read_published_overview,
    write_fleet_file,
)
from worker.service.diagnosis.fresh_overview import build_overview
from worker.service.diagnosis.overview import ServerState, build_fleet_overview
from worker.service.json.health import read_recent_inspection
from worker.service.json.overview import build_status_answer
from worker.service.records.operation_history import FinishedOperation
from worker.service.schedules.schedule_status import ScheduleStatus

NAMES = [f"c{number:02}" for number in range(12)]


@pytest.fixture
def closed_port():
    with open_port(hangs=False) as port:
        yield port


@pytest.fixture
def cli(tmp_path, capsys):
    return InProcessCli(tmp_path, capsys)


@pytest.fixture
def settings(cli):
    with ExitStack() as stack:
        yield write_fleet_inventory(cli.root, {name: stack.enter_context(open_port(hangs=False)) for name in NAMES})


@pytest.fixture
def watch(settings):
    """The watch of a running daemon. c03 has lost its quorum, and the backup of c04 is late."""
    with lock_state_directory(settings), closing(build_healthy_watch(settings)) as watch:
        watch.record_members("c03", QUORUM_LOST.etcd, None)
        watch.record_catalogue("c04", build_backup_index(LATE_BACKUP_S), {})
        watch.record_operations([build_open_operation("c05", "backup")])
        watch.publish_fleet()
        watch.exchange_files()
        yield watch


def publish_state(watch, name):
    watch.publish_fleet()
    return watch.get_fleet().clusters[name].state


@pytest.mark.usefixtures("watch")
@pytest.mark.parametrize(
    ("words", "names", "exit_code"),
    [
        ("", NAMES, 3),
        ("--state fail,WARN", ["c03", "c04"], 3),
        ("status --env production -l region=eu", ["c00", "c06"], 0),
        ("--name C1 --label region", ["c10", "c11"], 0),
        ("--label region=eu --label team", [], 0),
    ],
)
def test_filters_select_from_what_the_daemon_knows(cli, words, names, exit_code):
    code, data = cli.json(*words.split())
    assert (code, data["fresh"], [each["cluster"] for each in data["clusters"]]) == (exit_code, False, names)


@pytest.mark.parametrize(
    "words", ["--state broken", "--env prod", "-l region!=eu", "-l =eu", "--env staging backup demo"]
)
def test_invalid_filter_is_refused(cli, words):
    code, out, error = cli(*words.split())
    assert (code, out) == (2, "")
    assert any(word in error for word in words.split()[:2])


@pytest.mark.parametrize("fixture", ["watch", "included_file"])
def test_overview_from_the_daemon_loads_no_adapter_and_no_runbook(settings, request, fixture):
    request.getfixturevalue(fixture)
    command = [sys.executable, "-X", "importtime", "-m", "worker", "--config", str(settings.path)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.stdout.startswith("12 clusters: 1 FAIL, 1 WARN, 10 OK\nas the daemon knows them: members asked")
    modules = {line.split()[-1] for line in result.stderr.splitlines()}
    assert not modules & {"grpc", "paramiko", "temporalio", "quorate.engine.plan", "worker.cli.common.follow"}


def test_fresh_asks_the_selected_nodes_and_does_not_look_for_the_daemons_figures(cli, settings):
    code, out, error = cli("--fresh", "--env", "staging", "-l", "region=eu")
    assert (code, out.splitlines()[0], error) == (3, "2 of 12 clusters: 2 FAIL", "")


def test_without_a_daemon_every_node_is_asked_despite_its_file(cli, settings):
    build_healthy_watch(settings).exchange_files()
    code, data = cli.json("--state", "fail")
    assert (code, data["fresh"], [each["quorum"]["answering"] for each in data["clusters"]]) == (3, True, [0] * 12)


@pytest.mark.usefixtures("watch")
@pytest.mark.parametrize(
    "change", [{"published_at": 1.0}, {"pid": 1}, {"format": 2}, {"clusters": [7]}, {"statuses": {"c00": 7}}]
)
def test_stale_foreign_or_damaged_file_is_not_used(settings, change):
    path = settings.state / FLEET_FILE
    path.write_text(json.dumps(json.loads(path.read_text()) | change))
    assert read_published_overview(settings, NO_FILTER) is None


@pytest.mark.usefixtures("watch")
def test_file_of_a_daemon_that_now_stands_by_is_not_used(settings):
    write_status(settings, standby=True)
    assert read_published_overview(settings, NO_FILTER) is None


@pytest.mark.usefixtures("watch")
def test_cluster_that_the_daemon_does_not_watch_is_unknown(cli, closed_port):
    write_fleet_inventory(cli.root, dict.fromkeys([*NAMES, "new"], closed_port))
    code, out, _ = cli("--state", "unknown")
    assert code == 3
    assert "unknown: new: the daemon does not watch this cluster yet" in out


def publish_inventory_status(settings):
    inventory = InventoryInForce(settings)
    inventory.reload("edit")
    write_inventory_status(settings.state, inventory.status)


@pytest.fixture
def included_file(settings, watch):
    """The file with the clusters of an inventory that is in force."""
    main, path = json.loads(settings.path.read_text()), settings.path.with_name("clusters.yaml")
    path.write_text(yaml.safe_dump({"clusters": main.pop("clusters")}))
    settings.path.write_text(yaml.safe_dump(main | {"include": [path.name]}))
    publish_inventory_status(settings)
    watch.publish_fleet()
    watch.exchange_files()
    return path


@pytest.mark.usefixtures("included_file")
def test_inventory_in_force_gives_the_same_overview_without_parsing(cli, settings):
    overview = read_overview_without_parsing(settings.path, NO_FILTER)
    assert overview == replace(read_published_overview(settings, NO_FILTER), recalled_at=overview.recalled_at)
    assert cli()[1].startswith("12 clusters: 1 FAIL, 1 WARN, 10 OK")


@pytest.mark.usefixtures("included_file")
def test_overview_shows_waiting_operations_without_parsing_the_inventory(settings, watch):
    settings.path.write_text(f"{settings.path.read_text()}console: {{url: 'http://localhost:9999'}}\n")
    publish_inventory_status(settings)
    fleet = replace(watch.get_fleet(), open_operations=build_mixed_fleet().open_operations, published_at=time.time())
    write_fleet_file(load_settings(settings.path), fleet)
    command = [sys.executable, "-X", "importtime", "-m", "worker", "--config", settings.path]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "etcd on b did not start" in result.stdout
    assert read_overview_without_parsing(settings.path, NO_FILTER).console_url == "http://localhost:9999"
    assert "quorate.inventory.assembly" not in result.stderr


@pytest.mark.parametrize("has_daemon_read_it", [False, True])
def test_edit_of_an_included_file_shows_at_once(cli, settings, watch, included_file, has_daemon_read_it):
    included_file.write_text(included_file.read_text().replace("environment:", "enviroment:"))
    if has_daemon_read_it:
        publish_inventory_status(settings)
        watch.publish_fleet()
        watch.exchange_files()
    code, _, error = cli()
    assert (code, "enviroment" in error) == (2, True)


@pytest.mark.usefixtures("included_file")
def test_fleet_from_before_the_last_reload_is_compared_with_the_inventory(settings, watch):
    write_fleet_file(settings, replace(watch.get_fleet(), published_at=time.time() - 1))
    publish_inventory_status(settings)
    assert read_overview_without_parsing(settings.path, NO_FILTER) is None


def test_file_gives_the_same_json_as_the_fleet_with_holds_and_approvals(tmp_path, closed_port):
    fleet = build_mixed_fleet()
    settings = write_fleet_inventory(tmp_path, dict.fromkeys(fleet.clusters, closed_port))
    with lock_state_directory(settings):
        write_fleet_file(settings, fleet)
        overview = read_published_overview(settings, NO_FILTER)
    expected = replace(build_fleet_overview(fleet), recalled_at=overview.recalled_at)
    clusters = build_status_answer(overview).to_json()["clusters"]
    assert clusters == build_status_answer(expected).to_json()["clusters"]
    assert [each["now"]["waits_for"] for each in clusters if each["now"]] == ["approval", "choice"]


def test_overview_leads_to_the_restore_that_waits_and_not_to_a_second_one():
    overview = build_fleet_overview(build_mixed_fleet())
    restore = overview.server.runs["prod-eu"]
    assert f"next: quorate watch {restore}\n      # this operation on prod-eu waits" in render_overview(
        overview, ViewStyle()
    )


@pytest.mark.usefixtures("watch")
def test_schedule_that_differs_until_a_restart_leads_to_the_restart(settings):
    write_inventory_status(settings.state, InventoryStatus("", "unchanged", needs_restart=("temporal",)))
    differs = Finding("schedule-differs", "WARN", "it differs", "", advise("reload"))
    overview = build_overview(settings, [build_health("demo")], ServerState({}, {"demo": (differs,)}))
    assert [each.advice for each in overview.machine_findings] == [RESTART_ADVICE]
    assert (overview.clusters[0].state, overview.has_findings) == ("OK", True)  # as the daemon shows it


def test_large_fleet_fits_one_screen_with_the_worst_first():
    overview = build_fleet_overview(build_large_fleet(200))
    lines = render_overview(overview, ViewStyle(columns=80)).splitlines()
    assert (lines[0], lines[-1]) == ("200 clusters: 2 FAIL, 8 WARN, 190 OK", "next: quorate inspect cluster-0007")
    assert [line.split()[1] for line in lines if line.startswith("cluster-")] == ["FAIL"] * 2 + ["WARN"] * 8 + [
        "OK"
    ] * 10
    assert "WARN backup-late: cluster-0003, cluster-0028, cluster-0053 and 5 more" in lines
    assert len(lines) < 40
    table = render_overview(overview, ViewStyle(is_verbose=True), show_all=True).split("\n\n")[1]
    assert table.count("\ncluster-") == 200


def test_json_of_a_cluster_waits_for_a_survey_and_has_the_fields_of_inspect(cli, watch, monkeypatch):
    monkeypatch.setattr("worker.service.json.health.SURVEY_WAIT_S", 60)
    watch.follow_inventory()
    shown = asyncio.run(read_recent_inspection(watch, "c11")).to_json()
    _, inspected = cli.json("inspect", "c11")
    assert (shown.keys(), shown["quorum"]) == (inspected.keys(), inspected["quorum"])


def test_edited_store_is_unknown_until_it_is_listed(watch, settings):
    settings.path.write_text(settings.path.read_text().replace('/store"', '/other"'))
    watch.wiring.settings = load_settings(settings.path)
    watch.watch_clusters()
    watch.record_members("c00", HEALTHY.etcd, None)
    assert publish_state(watch, "c00") == "unknown"


def test_versions_change_only_for_news(watch):
    before = dict(watch.publisher.versions)
    watch.record_members("c00", HEALTHY.etcd, None)
    watch.publish_fleet()
    assert watch.publisher.versions == before
    watch.record_members("c01", QUORUM_LOST.etcd, None)
    watch.record_operations(())
    watch.publish_fleet()
    assert {name for name, version in watch.publisher.versions.items() if version != before[name]} == {
        "",
        "c01",
        "c05",
    }


def test_fleet_that_is_no_longer_published_becomes_unknown():
    fleet = FleetPublisher(build_fleet(build_health(), published_at=time.time() - 60)).get_fleet()
    assert (fleet.clusters["demo"].state, fleet.are_operations_known) == ("unknown", False)


def test_silent_temporal_makes_running_operations_unknown(watch):
    watch.draft = replace(watch.draft, operations_observed_at=1.0)
    watch.publish_fleet()
    text = render_overview(build_fleet_overview(watch.get_fleet()), ViewStyle())
    assert "has not answered the daemon since 1970-01-01 00:00:01 UTC" in text
    assert "nothing" not in text


@pytest.mark.parametrize(("kind", "state"), [("freeze", "unknown"), ("backup", "OK")])
def test_operation_that_changed_nodes_between_two_queries_calls_for_a_survey(watch, kind, state):
    run = RunOutcome("c00", kind, "done", time.time(), ended=time.time())
    watch.record_history({f"{kind}-1": FinishedOperation((run,))}, ())
    assert publish_state(watch, "c00") == state


def test_diagnosis_stays_while_a_restore_waits_and_its_end_causes_a_survey_at_once(watch):
    def publish_summary(*operations):
        watch.record_operations(operations)
        watch.publish_fleet()
        return watch.get_fleet().clusters["c03"]

    survey = reduce_survey(build_health("c03", QUORUM_LOST), time.time())
    watch.clusters["c03"] = replace(watch.clusters["c03"], survey=survey)
    watch.queue.started_at["c03"] = time.monotonic()
    awaiting = build_mixed_fleet().waiting_operations[0].awaiting
    for status in (build_open_operation("c03"), build_open_operation("c03", awaiting=awaiting)):
        assert publish_summary(status).urgent_finding.ways
    ended = publish_summary()
    assert (ended.state, ended.quorum.state, ended.findings) == ("unknown", "unknown", ())
    watch.run_next_survey()
    assert publish_summary().quorum.observed_at > watch.clusters["c03"].outdated_at


def test_work_for_an_operation_causes_queries_until_the_fleet_shows_it(watch):
    def list_query_times(start):
        times = []
        for now in (start + quarter / 4 for quarter in range(1, 40)):
            if watch.has_operation_news(now):
                watch.queried_at = now
                times.append(now - start)
        return times

    events, restore = watch.wiring.run_events, build_open_operation("c03")
    watch.record_operations(())
    events.begin_activity("run-0", "backup", 100)  # of a large fleet
    assert list_query_times(100) == []
    events.begin_activity(restore.run.run_id, "restore", 110)
    assert list_query_times(110) == [0.25, 0.5, 1, 2, 4, 8]
    watch.record_operations([restore])
    assert list_query_times(120) == []
    events.end_activity(restore.run.run_id, 130)
    assert list_query_times(130) == [0.5, 1, 2, 4, 8]
    watch.record_operations(())
    assert list_query_times(140) == []


def test_restarts_do_not_turn_a_cluster_with_findings_about_its_nodes_ok(settings):
    def summarize(name, level, survey_finding_ids):
        findings = (Finding("quota", level, "", "", advise("doctor")),)
        return ClusterSummary(name, findings=findings, survey_finding_ids=survey_finding_ids)

    summaries = (
        summarize("c00", "FAIL", ("quota",)),
        summarize("c01", "WARN", ("quota",)),
        summarize("c02", "FAIL", ()),
    )
    write_fleet_file(settings, build_fleet(*summaries))
    for _ in range(2):
        watch = build_healthy_watch(settings)
        assert [publish_state(watch, name) for name in NAMES[:3]] == ["unknown", "WARN", "OK"]
        watch.exchange_files()


def test_schedule_differs_only_after_the_daemon_has_stopped_making_progress():
    status = ScheduleStatus("", "hourly", "old", False, "", None, 0, 0, False)
    rules = ScheduleFindings()

    def list_differing(names, now):
        return list(rules.collect_by_cluster({f"quorate/{name}/backup": (None, status) for name in names}, now))

    assert list_differing("abc", 0) == list_differing("bc", UNCHANGED_S) == list_differing("c", 2 * UNCHANGED_S) == []
    assert list_differing("c", 3 * UNCHANGED_S) == list_differing("cd", 3 * UNCHANGED_S + 1) == ["c"]


def test_few_clusters_without_a_console_get_no_threads(tmp_path, closed_port):
    with closing(build_healthy_watch(write_fleet_inventory(tmp_path, {"one": closed_port}))) as watch:
        before = set(threading.enumerate())
        watch.follow_inventory()
        assert set(threading.enumerate()) <= before


def test_cluster_is_surveyed_while_fifty_others_hang_and_nothing_is_recorded(tmp_path, closed_port):
    hanging = [f"hanging-{number}" for number in range(50)]
    with open_port(hangs=True) as port:
        settings = write_fleet_inventory(tmp_path, dict.fromkeys(hanging, port) | {"stopped": closed_port})
        with closing(build_healthy_watch(settings)) as watch:
            for name in hanging:
                watch.record_members(name, {"a": NoAnswer("no answer in time", late=True)}, None)
            watch.record_members("stopped", {"a": NoAnswer("connection refused")}, None)
            watch.follow_inventory()
            wait_until(lambda: "stopped" in watch.get_fleet().surveys, poll_s=0.1)
            fleet = watch.get_fleet()
    assert len(fleet.surveys) < len(hanging) / 2
    assert list(fleet.find_health("stopped").survey.unreachable) == ["a"]
    assert fleet.state_counts["FAIL"] == 51
    assert not list(settings.state.rglob("*.jsonl"))
