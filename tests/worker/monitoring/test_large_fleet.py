"""The work of the daemon for a large fleet is bounded, and a cluster that hangs delays no other."""

import asyncio
import gzip
import os
import resource
import socket
import threading
import time
import urllib.request
from collections import Counter
from contextlib import closing
from dataclasses import replace
from datetime import timedelta

import pytest
from temporalio import activity
from temporalio.common import RawValue

from activities.backup.scheduled_run import PreflightActivities
from quorate.common.operation_ids import format_operation_id
from quorate.engine.temporal_names import get_run_workflow_id
from quorate.inventory.daemon_settings import LARGE_FLEET_ABOVE
from quorate.monitoring.metrics import MetricSample, sample_active_operations
from tests.support.daemon.daemon_workers import wait_for_answer
from tests.support.daemon.queues import PLACES_QUEUE, SCHEDULED_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from tests.support.monitoring.daemon_metrics import (
    MetricsExporter,
    MonitoredCluster,
    backup_manifest,
    parse_metrics,
    select_quorate_metrics,
)
from tests.support.waiting import wait_until
from worker.daemon.first_backup import FirstBackups
from worker.daemon.monitoring.metrics_server import serve_metrics
from worker.daemon.monitoring.monitor import DaemonMonitor
from worker.daemon.monitoring.pacing import DEFAULT_PACING, get_pacing
from worker.daemon.monitoring.periodic_checks import THREADS, PeriodicCheck
from worker.daemon.monitoring.records import RecordSummary, update_summary
from worker.daemon.monitoring.schedule_watch import UNCHANGED_AT_ONCE, ScheduleWatch
from worker.daemon.process.health import raise_descriptor_limit
from worker.daemon.temporal.schedules import reconcile_schedules
from worker.runtime.daemon_status import read_first_backups
from worker.runtime.operations_client import OperationsClient
from worker.runtime.temporal_connection import order_search_attributes
from worker.runtime.wiring import Wiring
from worker.service.schedules.schedule_status import list_schedule_ids, read_schedule_status
from worker.service.schedules.wanted_schedules import list_wanted_schedules
from workflows.backup import Backup
from workflows.scheduled_runs import ScheduledBackup

SCHEDULED_BACKUPS = DEFAULT_PACING.scheduled_backups
NAMES = ("demo", *(f"c{number}" for number in range(LARGE_FLEET_ABOVE)))


@pytest.fixture
def site(tmp_path):
    return MonitoredCluster(tmp_path)


def change_clusters(settings, names, *, port=0, **backup):
    """Give these names a copy of `demo`, with another client port or backup policy."""
    demo = settings.get_cluster("demo")
    urls = {"client_urls": (f"http://127.0.0.1:{port}",)} if port else {}
    members = tuple(each.model_copy(update=urls) for each in demo.members)
    cluster = demo.model_copy(update={"members": members, "backup": demo.backup.model_copy(update=backup)})
    clusters = settings.inventory.clusters | dict.fromkeys(names, cluster)
    return replace(settings, inventory=settings.inventory.model_copy(update={"clusters": clusters}))


def build_scheduled_fleet(site, scheduled_count, **backup):
    """`demo` gets no schedule, because other tests count its runs on the same server."""
    settings, schedule = (
        change_clusters(site.settings, NAMES, schedule=None),
        site.settings.get_cluster("demo").backup.schedule,
    )
    return change_clusters(settings, NAMES[1 : scheduled_count + 1], schedule=schedule, every=30 * 86400.0, **backup)


def build_monitor(settings):
    monitor = DaemonMonitor(Wiring(settings, "daemon"), OperationsClient(settings, None), None)
    monitor.build_watches()
    monitor.check_records()
    return monitor


def record_run(site, kind, outcome, *, cluster="demo", number=1):
    return site.record(format_operation_id(kind, 10**12 + number, 0), {"outcome": outcome}, cluster).name


def test_interval_of_running_check_grows_only_in_large_fleet(site):
    monitor = build_monitor(site.settings)
    check = replace(monitor.watches.by_name["demo"].catalogue_checks[0], spread=False)
    for count, interval_s in ((1, 60), (100, 60), (1000, 600)):
        monitor.wiring.settings = change_clusters(site.settings, [f"c{number}" for number in range(1, count)])
        assert check.choose_interval_s() == interval_s


def test_hanging_clusters_take_no_threads_and_delay_no_poll(site):
    with socket.create_server(("127.0.0.1", 0), backlog=200) as silent, socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        settings = change_clusters(site.settings, NAMES[:39], port=silent.getsockname()[1])
        monitor = build_monitor(change_clusters(settings, ["last"], port=refusing.getsockname()[1]))
        threads = set(threading.enumerate())
        polls = replace(
            monitor.watches.polls, clients=replace(monitor.watches.polls.clients, timeout_s=600), every_s=0.05
        )
        *hanging, last = monitor.clusters
        with closing(polls):
            polls.replace_monitors(monitor.clusters)
            for _ in range(3):
                last.statuses = {}
                wait_until(lambda: len(last.statuses) == 3)
            (thread,) = set(threading.enumerate()) - threads
            assert not any(each.statuses for each in hanging)
            open_files = len(os.listdir("/proc/self/fd"))  # noqa: PTH208
            polls.replace_monitors([last])
            wait_until(lambda: len(os.listdir("/proc/self/fd")) < open_files - 100)  # noqa: PTH208
        wait_until(lambda: not thread.is_alive())


def test_polls_touch_no_file_until_their_ticks_are_saved_together(site):
    exporter = site.exporter()
    monitor, clock = exporter.monitor, exporter.monitor.wiring.revision_samples
    for silent in (set(), {"b"}, {"a", "b", "c"}):
        site.cluster.silent = silent
        exporter.poll(monitor.clusters[0])
    assert not clock.path.exists()
    monitor.watches.save_ticks()
    assert [each.revision for each in clock.since("demo", 0)] == [100, 100]


def test_large_fleet_exports_what_has_occurred_and_the_zeros_that_alerts_need(site):
    record_run(site, "maintain", "maintained")
    exporter = MetricsExporter(build_monitor(change_clusters(site.settings, NAMES)))
    held = [("demo", "restore")]
    exporter.monitor.board.publish("active", sample_active_operations(NAMES, held, held))
    series = {(name, *dict(labels).values()): value for (name, labels), value in exporter.scrape().items()}
    assert series["quorate_runs_total", "demo", "maintain", "maintained"] == 1
    assert series["quorate_run_held", "demo", "restore"] == 1
    assert series["quorate_run_last_timestamp_seconds", "c1", "prune", "pruned"] == 0
    assert sum(key[0].startswith("quorate_run") and "c1" in key for key in series) == 25


def test_scrape_of_large_fleet_has_the_samples_that_the_library_would_write(site):
    monitor = build_monitor(change_clusters(site.settings, NAMES))
    monitor.board.publish("odd", [MetricSample("quorate_drill_rto_seconds", ("demo", 'a"\\\n%s ü'), 1e-9)])
    with serve_metrics(monitor.board, "127.0.0.1", 0, monitor.readiness) as port:
        request = urllib.request.Request(f"http://127.0.0.1:{port}/metrics", headers={"Accept-Encoding": "gzip"})
        with urllib.request.urlopen(request, timeout=60) as answer:
            series = parse_metrics(gzip.decompress(answer.read()).decode())
    assert select_quorate_metrics(series) == select_quorate_metrics(MetricsExporter(monitor).scrape())
    assert ("process_open_fds", ()) in series


def test_new_record_renews_only_the_summary_and_the_catalogue_of_its_cluster(site):
    record_run(site, "backup", "failed", cluster="c1")
    failure = record_run(site, "backup", "failed", number=2)
    monitor = build_monitor(change_clusters(site.settings, NAMES))
    before = monitor.records.summary.clusters
    record_run(site, "backup", "verified", number=3)
    monitor.records.history.remove_records([failure])
    monitor.check_records()
    summary = monitor.records.summary
    assert [name for name in NAMES if summary.clusters[name] is not before[name]] == ["demo"]
    assert summary.clusters == update_summary(RecordSummary(), summary.operations, monitor.wiring.settings).clusters
    requested = [
        check.name for each in monitor.watches.by_name.values() for check in each.checks if check.is_requested
    ]
    assert requested == ["catalogue of demo in here", "catalogue of demo in far"]


def test_large_fleet_keeps_only_the_newest_manifest_in_memory(site):
    backups = [site.keep(backup_manifest(number, number)) for number in (1, 2)]
    store = build_monitor(change_clusters(site.settings, NAMES)).clusters[0].primary_store
    store.read_catalogue()
    assert (store.newest_backup, store.index, store.cached_index.manifests_by_key) == (backups[1], None, None)
    assert store.is_readable
    assert len(store.read_index().manifests) == 2


def test_hanging_store_fails_for_all_its_clusters_and_leaves_threads_for_others(site):
    monitor, may_end, has_run = (
        build_monitor(change_clusters(site.settings, NAMES[:6])),
        threading.Event(),
        threading.Event(),
    )
    hanging = [PeriodicCheck("read", may_end.wait, 3600, store) for store in ("here", "a", "b", "c") * 4]
    with closing(monitor.watches.pool) as pool:
        pool.start()
        pool.replace_checks(hanging)
        wait_until(lambda: len(pool.started_at) == THREADS)
        pool.replace_checks([*hanging, PeriodicCheck("read", has_run.set, 3600, "far")])
        pool.blocked_s = 0
        monitor.check_obstacles()
        wait_until(has_run.is_set)
        assert {(store.store_name, bool(store.error)) for each in monitor.clusters for store in each.stores} == {
            ("here", True),
            ("far", False),
        }
    may_end.set()


def test_limit_of_open_files_is_raised_only_if_the_members_need_it(site):
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (1024, limits[1]))
        for names, expected in ((["demo"], 1024), (NAMES, min(2424, limits[1]))):
            raise_descriptor_limit(get_pacing(change_clusters(site.settings, names).inventory).descriptors)
            assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] == expected
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


async def wait_until_listed(settings, client):
    """The server's list is a moment late, and the clean-up deletes only the schedules that it has."""
    names, wanted = OperationsClient(settings, client).names, list_wanted_schedules(settings)

    async def lists_all():
        return set(await list_schedule_ids(client, names)) >= wanted.keys()

    await wait_for_answer(lists_all)


@pytest.mark.server
async def test_daemon_expects_a_backup_when_the_server_does(site, client):
    settings = build_scheduled_fleet(site, 1)
    await reconcile_schedules(settings, client)
    await wait_until_listed(settings, client)
    (wanted,) = list_wanted_schedules(settings).values()
    assert (await read_schedule_status(client, wanted.id)).next_run_at == round(wanted.find_backup_after(time.time()))


@pytest.mark.server
async def test_only_changed_schedules_and_a_few_others_are_asked_for(site, client):
    settings, digests = build_scheduled_fleet(site, UNCHANGED_AT_ONCE + 3), {}
    await reconcile_schedules(settings, client, digests)
    watch = ScheduleWatch(OperationsClient(settings, client))
    watch.follow_settings(settings)

    async def reads_few():
        before = dict(watch.read_at)
        has_all = (await watch.read_round()).keys() >= watch.wanted.keys()  # the server's list is a moment late
        return has_all and len(watch.read_at.items() - before.items()) == UNCHANGED_AT_ONCE

    await wait_for_answer(reads_few)
    paused_id, edited_id = (watch.operations.names.schedule(name) for name in ("c1", "c2"))
    await client.get_schedule_handle(paused_id).pause()

    async def sees_pause_out_of_turn():
        watch.read_at[paused_id] = float("inf")
        return (await watch.read_round())[paused_id][1].is_paused

    await wait_for_answer(sees_pause_out_of_turn)
    edited = change_clusters(
        settings, ["c2"], schedule=settings.get_cluster("c2").backup.schedule, every=20 * 86400.0
    )
    assert await reconcile_schedules(edited, client, digests) == {edited_id: "changed"}


@pytest.mark.server
async def test_schedule_that_was_seen_missing_is_read_before_unread_ones(site, client, monkeypatch):
    monkeypatch.setattr("worker.daemon.monitoring.schedule_watch.CHANGED_AT_ONCE", 1)
    settings = build_scheduled_fleet(site, UNCHANGED_AT_ONCE + 3)
    watch = ScheduleWatch(OperationsClient(settings, client))
    watch.follow_settings(settings)
    (schedule_id,) = await watch.read_cluster("c1")
    await reconcile_schedules(settings, client)
    await wait_until_listed(settings, client)
    assert (await watch.read_round())[schedule_id][1] is not None


@pytest.mark.server
async def test_first_backups_of_large_fleet_begin_one_after_another(site, client):
    settings = build_scheduled_fleet(site, 5, first_at_once=True)
    await reconcile_schedules(settings, client)

    async def count_outcomes():
        outcomes = Counter(each.outcome for each in read_first_backups(settings))
        return outcomes["running"] and outcomes

    with FirstBackups(Wiring(settings, "daemon"), OperationsClient(settings, client)) as backups:
        backups.follow_inventory()
        assert await wait_for_answer(count_outcomes) == {"running": 1, "checking": 4}
    assert read_first_backups(settings) == ()


@pytest.mark.server
async def test_scheduled_backup_waits_for_those_that_advance_but_not_for_those_that_hang(site, client):
    reports, is_advancing = Counter(), True

    @activity.defn(name="backup.choose")
    async def choose_member(_: RawValue) -> None:
        while True:
            reports[activity.info().workflow_id] += is_advancing
            activity.heartbeat(reports[activity.info().workflow_id])
            await asyncio.sleep(0.1)

    async def has_reports(backup_count, least):
        return len(reports) >= backup_count and max(reports.values()) >= least

    places = PreflightActivities(order_search_attributes, stalled_s=3.0)
    async with (
        build_worker(
            client, task_queue=PLACES_QUEUE, activities=[places.place], max_concurrent_activities=SCHEDULED_BACKUPS
        ),
        build_worker(
            client,
            task_queue=SCHEDULED_QUEUE,
            workflows=[ScheduledBackup, Backup],
            activities=[choose_member],
            max_heartbeat_throttle_interval=timedelta(seconds=0.2),
        ),
    ):
        for each in list_wanted_schedules(build_scheduled_fleet(site, SCHEDULED_BACKUPS + 1)).values():
            await client.start_workflow(
                each.workflow, each.due, id=get_run_workflow_id(each.id), task_queue=SCHEDULED_QUEUE
            )
        await wait_for_answer(lambda: has_reports(SCHEDULED_BACKUPS, 60))
        assert len(reports) == SCHEDULED_BACKUPS
        is_advancing = False
        await wait_for_answer(lambda: has_reports(SCHEDULED_BACKUPS + 1, 0))
