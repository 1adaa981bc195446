"""What a scrape of the daemon tells, and that it tells the same after a restart."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from threading import Barrier

import pytest
from pyrage import x25519
from temporalio.testing import ActivityEnvironment

from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.local.audit_files import FileJournals
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.stores.directory_store import DirectoryStore
from activities.engine.record_writer import RecordWriter
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.pki import create_authority
from deploy.lab.process import poll_until
from quorate.backup.catalogue import MANIFEST_FILE, join_key
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.common.errors import BadInput, Unreachable
from quorate.engine.operation_records import RecordFile
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.machines import Kubernetes
from quorate.inventory.parser import parse_inventory
from quorate.monitoring.metric_definitions import BACKUP_STATES, METRICS
from quorate.monitoring.metrics import (
    MetricSample,
    list_outcomes,
    sample_active_operations,
)
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.backup.signing import SIGNING_KEY
from tests.support.cluster.demo_cluster import INVENTORY, inventory
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.monitoring.daemon_metrics import (
    DRILL_OUTCOME,
    OBJECTIVES_AND_WEBHOOK,
    MetricsExporter,
    MonitoredCluster,
    UnreachableStores,
    backup_manifest,
    parse_metrics,
    scrape,
    select_quorate_metrics,
)
from tests.support.monitoring.webhook_server import WebhookServer, run_webhook_server
from worker.daemon.monitoring.metrics_server import MetricBoard, SavedCatalogueSamples, serve_metrics
from worker.daemon.monitoring.temporal_watch import measure_schedules
from worker.daemon.process.health import DaemonReadiness
from worker.runtime.credential_expiry import CredentialExpiry
from worker.runtime.wiring import Wiring
from worker.service.inputs import make_operation_id
from worker.state.operation_record import parse_start_time
from worker.state.state_files import read_json_object

pytestmark = pytest.mark.slow

LOOKED = {  # they are the time of a look, or grow with it
    "quorate_catalogue_read_timestamp_seconds",
    "quorate_clock_last_tick_timestamp_seconds",
    "quorate_rpo_current_seconds",
    "quorate_schedule_next_run_timestamp_seconds",
    "quorate_state_free_bytes",
}


@pytest.fixture
def hook() -> Iterator[WebhookServer]:
    with run_webhook_server() as made:
        yield made


@pytest.fixture
def site(tmp_path: Path) -> MonitoredCluster:
    return MonitoredCluster(tmp_path, OBJECTIVES_AND_WEBHOOK)


def lasting(exporter: MetricsExporter) -> dict[object, float]:
    return {key: value for key, value in select_quorate_metrics(exporter.scrape()).items() if key[0] not in LOOKED}


class TestCatalogue:
    def test_metrics_describe_newest_verified_backup(self, site: MonitoredCluster) -> None:
        site.keep(backup_manifest(0, 41))
        site.keep(backup_manifest(60, 50, stored_bytes=7, duration_s=2.5, keys={"": 30, "/registry/": 20}))
        site.keep(backup_manifest(120, 5, outcome="suspect", findings=("its revision is 5",)))
        exporter = site.exporter()
        exporter.look()
        assert exporter.figure("quorate_snapshot_last_success_timestamp_seconds", cluster="demo") == (
            BACKUP_TIME.timestamp() + 60
        )
        assert exporter.figure("quorate_snapshot_last_attempt_timestamp_seconds", cluster="demo") == (
            BACKUP_TIME.timestamp() + 120
        )
        assert exporter.figure("quorate_snapshot_revision", cluster="demo") == 50
        assert exporter.figure("quorate_snapshot_keys", cluster="demo") == 30
        assert exporter.figure("quorate_snapshot_duration_seconds", cluster="demo") == 2.5
        assert exporter.figure("quorate_snapshot_size_bytes", cluster="demo", stage="stored") == 7
        assert exporter.figure("quorate_snapshot_suspect_since_success", cluster="demo") == 1

    def test_suspect_metric_is_reset_by_newer_good_backup(self, site: MonitoredCluster) -> None:
        site.keep(backup_manifest(0, 5, outcome="suspect", findings=("its revision is 5",)))
        site.keep(backup_manifest(60, 50))
        exporter = site.exporter()
        exporter.look()
        assert exporter.figure("quorate_snapshot_suspect_since_success", cluster="demo") == 0
        assert exporter.figure("quorate_snapshots", cluster="demo", state="suspect") == 1

    def test_degraded_backup_counts_as_success_but_not_as_verified(self, site: MonitoredCluster) -> None:
        site.keep(backup_manifest(0, 41))
        site.keep(backup_manifest(60, 50, outcome="degraded", findings=("b did not answer",)))
        exporter = site.exporter()
        exporter.look()
        assert exporter.figure("quorate_snapshot_last_success_timestamp_seconds", cluster="demo") == (
            BACKUP_TIME.timestamp() + 60
        )
        assert (
            exporter.figure("quorate_snapshot_last_verified_timestamp_seconds", cluster="demo")
            == BACKUP_TIME.timestamp()
        )

    def test_damaged_and_untrusted_backups_are_not_counted_as_success(self, tmp_path: Path) -> None:
        key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIG5RVM0Ty3lKnZLJ0qhEJhWNFYV0c5Fq4VxJ2Qm8ZL1c"
        site = MonitoredCluster(tmp_path, f"    trust: [{key}]\n")
        site.keep(backup_manifest(0, 41))
        broken = backup_manifest(60, 50)
        where = tmp_path / "store" / broken.directory
        where.mkdir(parents=True)
        (where / MANIFEST_FILE).write_text("{}")
        exporter = site.exporter()
        exporter.look()
        figures = {
            state: exporter.figure("quorate_snapshots", cluster="demo", state=state) for state in BACKUP_STATES
        }
        assert figures == {"verified": 0, "degraded": 0, "suspect": 0, "quarantined": 0, "doubted": 1, "damaged": 1}
        assert exporter.figure("quorate_snapshot_last_success_timestamp_seconds", cluster="demo") == 0

    def test_missing_snapshot_object_is_noticed_with_cached_manifest(self, site: MonitoredCluster) -> None:
        kept = site.keep(backup_manifest(0, 41))
        exporter = site.exporter()
        exporter.look()
        (site.root / "store" / kept.key).unlink()
        exporter.look()
        assert exporter.figure("quorate_snapshots", cluster="demo", state="damaged") == 1
        assert exporter.figure("quorate_snapshots", cluster="demo", state="verified") == 0

    def test_monitoring_reads_each_manifest_once(self, site: MonitoredCluster) -> None:
        kept = site.keep(backup_manifest(0, 41))
        exporter = site.exporter()
        exporter.look()
        manifest = site.root / "store" / join_key(kept.directory, MANIFEST_FILE)
        before = manifest.stat()
        manifest.write_bytes(b"x" * before.st_size)
        os.utime(manifest, ns=(before.st_atime_ns, before.st_mtime_ns))  # as it was, for whoever only lists it
        exporter.look()
        assert exporter.figure("quorate_snapshots", cluster="demo", state="verified") == 1

    def test_quarantined_backup_counts_only_after_new_proof(self, site: MonitoredCluster) -> None:
        site.keep(backup_manifest(0, 41))
        bad = site.keep(backup_manifest(60, 50))
        exporter = site.exporter()
        store = DirectoryStore(str(site.root / "store"))
        write_mark(
            store,
            Mark(bad.directory, MarkKind.QUARANTINED, BACKUP_TIME + timedelta(hours=1), "tester", "verify-1"),
            SIGNING_KEY,
        )
        exporter.look()
        assert (
            exporter.figure("quorate_snapshot_last_success_timestamp_seconds", cluster="demo")
            == BACKUP_TIME.timestamp()
        )
        assert exporter.figure("quorate_snapshots", cluster="demo", state="quarantined") == 1
        write_mark(
            store,
            Mark(bad.directory, MarkKind.RESTORED, BACKUP_TIME + timedelta(hours=2), "tester", "drill-1"),
            Wiring(site.settings, "cli").signing_key,  # only a trusted mark ends a quarantine
        )
        exporter.look()
        newest = BACKUP_TIME.timestamp() + 60
        assert exporter.figure("quorate_snapshot_last_success_timestamp_seconds", cluster="demo") == newest
        assert exporter.figure("quorate_snapshots", cluster="demo", state="verified") == 2
        for name in ("recheck", "restored"):
            figures = exporter.figure(f"quorate_snapshot_last_{name}_timestamp_seconds", cluster="demo")
            assert figures == BACKUP_TIME.timestamp() + 7200

    def test_hidden_objects_are_exported(self, site: MonitoredCluster) -> None:
        kept = site.keep(backup_manifest(0, 41))
        exporter = site.exporter()
        exporter.look()
        assert exporter.figure("quorate_hidden_objects", cluster="demo", store="here") == 0
        store = MemoryStore()
        store.put(kept.key, (b"x",), lambda _: None)
        store.hide(kept.key)
        exporter.use(MemoryStores(store))
        exporter.monitor.clusters[0].primary_store.count_hidden_objects()
        assert exporter.figure("quorate_hidden_objects", cluster="demo", store="here") == 1

    def test_backup_that_only_a_copy_has_counts_and_the_first_store_lags(self, site: MonitoredCluster) -> None:
        older, newer = site.keep(backup_manifest(0, 41)), site.keep(backup_manifest(60, 50), "far")
        exporter = site.exporter()
        exporter.look()
        for each in (exporter, site.exporter()):  # the second one is a daemon that has only the saved samples
            newest = each.figure("quorate_snapshot_last_success_timestamp_seconds", cluster="demo")
            first = each.figure("quorate_copy_last_success_timestamp_seconds", cluster="demo", store="here")
            assert (first, newest) == (older.created_at.timestamp(), newer.created_at.timestamp())
            assert each.monitor.clusters[0].measured_backup == newer

    def test_copy_metrics_are_exported_per_store(self, site: MonitoredCluster) -> None:
        site.keep(backup_manifest(0, 41), "far")
        site.keep(backup_manifest(0, 41))
        site.keep(backup_manifest(60, 50))
        exporter = site.exporter()
        exporter.look()
        copied = exporter.figure("quorate_copy_last_success_timestamp_seconds", cluster="demo", store="far")
        assert copied == BACKUP_TIME.timestamp()
        assert exporter.figure("quorate_store_reachable", cluster="demo", store="far") == 1
        assert exporter.figure("quorate_snapshots", cluster="demo", state="verified") == 2


class TestClock:
    def test_possible_data_loss_is_exported_as_interval(self, site: MonitoredCluster) -> None:
        kept = site.keep(backup_manifest(time.time() - 1000 - BACKUP_TIME.timestamp(), 41))
        exporter = site.exporter()
        since = kept.created_at.timestamp()
        seen = {41: 290, 42: 310, 99: 650}  # each the last of its five minutes, so that none is forgotten
        looks = [RevisionSample(since + at, since + at, "c1", revision, led=True) for revision, at in seen.items()]
        exporter.monitor.wiring.revision_samples.add("demo", tuple(looks))
        exporter.look()
        least = exporter.figure("quorate_rpo_current_seconds", cluster="demo", bound="least")
        most = exporter.figure("quorate_rpo_current_seconds", cluster="demo", bound="most")
        assert least is not None
        assert most is not None
        assert least == 650 - 310
        assert 0 < most - (1000 - 290) < 60
        assert exporter.figure("quorate_cluster_revision", cluster="demo") == 100

    def test_silent_member_is_exported_by_name(self, site: MonitoredCluster) -> None:
        site.cluster.silent = {"b"}
        exporter = site.exporter()
        exporter.look()
        figures = [exporter.figure("quorate_target_reachable", cluster="demo", host=m, check="etcd") for m in "abc"]
        assert figures == [1, 0, 1]


class TestRecords:
    def test_run_counters_start_at_zero_for_every_outcome(self, site: MonitoredCluster) -> None:
        exporter = site.exporter()
        exporter.look()
        found = {key: value for key, value in exporter.scrape().items() if key[0] == "quorate_runs_total"}
        wanted = {(kind, end) for kind, ends in list_outcomes().items() for end in ends}
        assert {(dict(labels)["kind"], dict(labels)["result"]) for _, labels in found} == wanted
        assert set(found.values()) == {0}

    def test_resumed_operation_counts_once_per_outcome(self, site: MonitoredCluster) -> None:
        home = site.record(make_operation_id("restore"), {"outcome": "held"})
        (home / "outcome-7.json").write_text('{"outcome": "restored"}')
        site.record(make_operation_id("hosts-trust"), {"outcome": "failed"})
        exporter = site.exporter()
        for end in ("held", "restored"):
            assert exporter.figure("quorate_runs_total", cluster="demo", kind="restore", result=end) == 1

    def test_failed_run_is_counted_for_its_cluster(self, site: MonitoredCluster) -> None:
        operations, operation = site.settings.operations, make_operation_id("backup")
        journals = FileJournals(operations, "one", time.time)
        entry = RecordFile(operation, "demo", site.settings.get_store("demo"), "outcome.json", '{"outcome":"failed"}')
        ledger = RecordWriter(operations, journals.at, MemoryStores(MemoryStore()))
        ActivityEnvironment().run(ledger.seal_record, entry)
        exporter = site.exporter()
        assert exporter.figure("quorate_runs_total", cluster="demo", kind="backup", result="failed") == 1
        assert exporter.figure("quorate_audit_chain_ok") == 1

    def test_failed_backup_counts_as_attempt(self, site: MonitoredCluster) -> None:
        kept, operation = site.keep(backup_manifest()), make_operation_id("backup")
        exporter = site.exporter()
        exporter.look()
        site.record(operation, {"outcome": "failed"})
        exporter.look()
        attempt = exporter.figure("quorate_snapshot_last_attempt_timestamp_seconds", cluster="demo")
        assert attempt == parse_start_time(operation) > kept.created_at.timestamp()
        assert exporter.figure("quorate_runs_total", cluster="demo", kind="backup", result="failed") == 1

    def test_changed_sealed_audit_trail_is_exported(self, site: MonitoredCluster) -> None:
        home = site.record(make_operation_id("backup"), {"outcome": "failed"})
        exporter = site.exporter()
        assert exporter.figure("quorate_audit_chain_ok") == 1
        assert exporter.figure("quorate_audit_trails", state="sealed") == 1
        trail = home / "audit" / "one.jsonl"
        trail.write_text(trail.read_text().replace('"ls"', '"rm"'))
        exporter.look()
        assert exporter.figure("quorate_audit_chain_ok") == 0

    def test_open_audit_trail_is_not_checked(self, site: MonitoredCluster) -> None:
        home = site.record(make_operation_id("backup"), {"outcome": "failed"})
        trail = home / "audit" / "one.jsonl"
        trail.write_text("\n".join(trail.read_text().splitlines()[:2]) + '\n{"cut')
        exporter = site.exporter()
        assert exporter.figure("quorate_audit_chain_ok") == 1
        assert exporter.figure("quorate_audit_trails", state="open") == 1

    def test_running_and_waiting_operations_are_exported_by_kind(self) -> None:
        restore = [("demo", "restore")]
        figures = {(f.name, f.labels): f.value for f in sample_active_operations(["demo"], restore, restore, restore)}
        assert figures["quorate_run_active", ("demo", "restore")] == 1
        assert figures["quorate_run_held", ("demo", "restore")] == 1
        assert figures["quorate_run_awaiting_approval", ("demo", "restore")] == 1
        assert figures["quorate_run_active", ("demo", "backup")] == 0


class TestSchedules:
    def test_schedule_metrics_show_missed_runs_and_next_run(self, site: MonitoredCluster) -> None:
        exporter = site.exporter()
        assert exporter.figure("quorate_schedule_missed_total", cluster="demo") == 3
        assert exporter.figure("quorate_schedule_paused", cluster="demo") == 0
        assert (
            exporter.figure("quorate_schedule_next_run_timestamp_seconds", cluster="demo") == BACKUP_TIME.timestamp()
        )
        assert exporter.figure("quorate_schedule_expected_interval_seconds", cluster="demo") == 3600

    def test_paused_schedule_has_no_next_run_metric(self, site: MonitoredCluster) -> None:
        ((want, standing),) = site.schedules.values()
        assert standing
        paused = {"one": (want, replace(standing, is_paused=True, next_run_at=None)), "orphan": (None, standing)}
        figures = {figure.name: figure.value for figure in measure_schedules(paused)}
        assert figures["quorate_schedule_paused"] == 1
        assert "quorate_schedule_next_run_timestamp_seconds" not in figures


class TestRestart:
    def test_daemon_restart_changes_no_metric(self, site: MonitoredCluster) -> None:
        site.keep(backup_manifest(0, 41))
        site.keep(backup_manifest(60, 50, outcome="degraded", findings=("b did not answer",)))
        site.record(make_operation_id("backup"), {"outcome": "failed"})
        exporter = site.exporter()
        exporter.look()
        before = lasting(exporter)
        exporter = site.exporter()
        exporter.look()
        assert lasting(exporter) == before
        assert len(before) > 40

    def test_daemon_restart_without_store_keeps_backup_metrics(self, site: MonitoredCluster) -> None:
        site.keep(backup_manifest(0, 41))
        exporter = site.exporter()
        exporter.look()
        before = {key: value for key, value in lasting(exporter).items() if "snapshot" in key[0]}  # type: ignore[index]
        exporter = site.exporter()
        exporter.use(UnreachableStores())
        figures = lasting(exporter)
        assert {key: figures.get(key) for key in before} == before
        with pytest.raises(Unreachable, match="store"):
            exporter.look()
        figures = lasting(exporter)
        assert {key: figures.get(key) for key in before} == before
        assert exporter.figure("quorate_store_reachable", cluster="demo", store="here") == 0
        assert exporter.figure("quorate_rpo_current_seconds", cluster="demo", bound="most") is not None

    def test_every_metric_has_labels_and_help(self, tmp_path: Path) -> None:
        site = MonitoredCluster(tmp_path, OBJECTIVES_AND_WEBHOOK, has_change_log=True)
        site.keep(backup_manifest())
        site.record(make_operation_id("drill"), DRILL_OUTCOME)
        exporter = site.exporter()
        exporter.look()
        text = exporter.text
        for metric in METRICS:
            assert f"# HELP {metric.name}" in text
            if metric.name.startswith("quorate_step_"):
                continue  # only while a step fails: test_monitor.py
            assert any(name.startswith(metric.name) for name, _ in parse_metrics(text)), metric.name

    def test_expiry_of_etcd_certificates_is_exported(self, site: MonitoredCluster) -> None:
        exporter = site.exporter()
        exporter.look()
        for kind in ("etcd-client", "etcd-ca"):
            at = exporter.figure("quorate_credential_expiry_timestamp_seconds", cluster="demo", kind=kind)
            assert at is not None
            assert at > BACKUP_TIME.timestamp()

    def test_backup_decryptability_and_prune_interval_are_exported(self, site: MonitoredCluster) -> None:
        exporter = site.exporter()
        exporter.look()
        assert exporter.figure("quorate_backup_can_be_opened", cluster="demo") == 1
        assert exporter.figure("quorate_retention_expected_interval_seconds", cluster="demo") == 3600
        (site.root / "age.key").write_text(f"{x25519.Identity.generate()}\n")
        exporter.look()
        assert exporter.figure("quorate_backup_can_be_opened", cluster="demo") == 0

    def test_expiry_of_ssh_and_kubernetes_credentials_is_exported(self, tmp_path: Path) -> None:
        ca = create_authority("kubernetes")
        pair = ca.sign("admin")
        (tmp_path / "kubeconfig").write_bytes(
            format_kubeconfig("https://127.0.0.1:6443", ca.pair.cert, pair, "admin")
        )
        for argv in (
            ("-t", "ed25519", "-N", "", "-f", "ca"),
            ("-t", "ed25519", "-N", "", "-f", "id"),
            ("-s", "ca", "-I", "quorate", "-n", "quorate", "-V", "+1d", "id.pub"),
        ):
            subprocess.run(["ssh-keygen", "-q", *argv], cwd=tmp_path, check=True)
        demo = inventory(tmp_path).clusters["demo"]
        demo = demo.model_copy(
            update={
                "ssh": demo.ssh.model_copy(update={"certificate": f"file:{tmp_path}/id-cert.pub"}),
                "kubernetes": Kubernetes.model_validate(
                    {"kubeconfig": f"file:{tmp_path}/kubeconfig", "api_urls": ["https://127.0.0.1:6443"]}
                ),
            }
        )
        found = CredentialExpiry(LocalSecrets({}), X509Reader()).read_expiries(demo)
        assert found["ssh"] == pytest.approx(time.time() + 86400, abs=120)
        assert found["kubeconfig"] > time.time()
        (tmp_path / "id-cert.pub").write_text("nothing")
        (tmp_path / "kubeconfig").unlink()
        assert CredentialExpiry(LocalSecrets({}), X509Reader()).read_expiries(demo) == {}


def test_catalogue_figures_of_100_clusters_are_saved_concurrently(tmp_path: Path) -> None:
    daemon, together = SavedCatalogueSamples(tmp_path / "figures.json"), Barrier(100)

    def read_store(number: int) -> None:
        together.wait()
        for at in range(3):
            found = backup_manifest(at, number)
            daemon.save(f"c{number} in here", found, [MetricSample("quorate_snapshot_revision", (f"c{number}",), at)])

    with ThreadPoolExecutor(100) as pool:
        list(pool.map(read_store, range(100)))
    assert not daemon.path.exists()
    daemon.write_file()
    after = SavedCatalogueSamples(tmp_path / "figures.json")
    for number in range(100):
        latest, figures = after.load(f"c{number} in here")
        assert latest == backup_manifest(2, number)
        assert [figure.value for figure in figures] == [2]


class TestAddress:
    def test_taken_metrics_port_is_named(self) -> None:
        with serve_metrics(MetricBoard(), "127.0.0.1", 0, DaemonReadiness()) as port:
            again = serve_metrics(MetricBoard(), "127.0.0.1", port, DaemonReadiness())
            with pytest.raises(Unreachable, match=f"127.0.0.1:{port}"), again:
                pass
            assert "quorate_build_info" in scrape(f"http://127.0.0.1:{port}/metrics")

    @pytest.mark.parametrize(
        "listen", ["127.0.0.1", "9642", "host:99999", "http://host:9642", "a@host:1", "host:1/x"]
    )
    def test_invalid_metrics_address_is_refused(self, tmp_path: Path, listen: str) -> None:
        text = INVENTORY.format(state=tmp_path, store=tmp_path) + f'metrics: {{listen: "{listen}"}}\n'
        with pytest.raises(BadInput, match="host:port"):
            parse_inventory(text, "quorate.yaml")

    @pytest.mark.parametrize(("listen", "host"), [("127.0.0.1:9642", "127.0.0.1"), ("[::1]:9642", "::1")])
    def test_metrics_address_may_be_ipv4_or_ipv6(self, tmp_path: Path, listen: str, host: str) -> None:
        text = INVENTORY.format(state=tmp_path, store=tmp_path) + f'metrics: {{listen: "{listen}"}}\n'
        found = parse_inventory(text, "quorate.yaml").metrics
        assert found
        assert (found.host, found.port) == (host, 9642)


@pytest.mark.server
@pytest.mark.long
def test_revision_metrics_of_real_etcd_survive_daemon_restart(
    tmp_path: Path, temporal_binary: Path, hook: WebhookServer
) -> None:
    (tmp_path / "url").write_text(hook.url)
    more = f'temporal: {{binary: {temporal_binary}}}\nmetrics: {{listen: "127.0.0.1:0"}}\n'
    site = MonitoredCluster(tmp_path, more + f"notify: {{deadman: file:{tmp_path}/url}}\n")
    site.keep(backup_manifest())
    config, state = tmp_path / "quorate.yaml", tmp_path / "state"
    with run_etcd("3.6", tmp_path / "etcd") as etcd:
        text = config.read_text().replace("http://127.0.0.1:11", etcd.first.target.url)
        text = text.replace("schedule: on", 'schedule: {cron: "0 4 1 1 *"}')  # not while we look
        config.write_text(text)
        with etcd.first.at() as member:
            revision = member.put("a", b"1")
        told = [daemon(config, state, revision) for _ in range(2)]
    assert told[0] == told[1]
    assert [method for method, *_ in hook.calls] == ["GET", "GET"], "the dead man's switch, once a start"


def daemon(config: Path, state: Path, revision: int) -> dict[object, float]:
    """From its start until its figures are whole; those that last."""
    with (state / "log").open("ab") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", "worker", "--config", str(config), "up"], stdout=log, stderr=log, env=os.environ
        )
    try:
        assert poll_until(lambda: "metrics" in read_json_object(state / "daemon.json"), 60), (
            state / "log"
        ).read_text()[-3000:]
        address = f"http://{read_json_object(state / 'daemon.json')['metrics']}"
        assert [scrape(f"{address}/{path}") for path in ("healthz", "readyz")] == ["ok\n", "ok\n"]
        url = f"{address}/metrics"

        def whole() -> bool:
            """Each look has been taken once."""
            found = parse_metrics(scrape(url))
            looks = {
                "quorate_target_reachable",
                "quorate_run_active",
                "quorate_runs_total",
                "quorate_schedule_paused",
                "quorate_hidden_objects",
                "quorate_credential_expiry_timestamp_seconds",
            }
            reachable = [value for (name, _), value in found.items() if name == "quorate_store_reachable"]
            clock = found.get(("quorate_cluster_revision", (("cluster", "demo"),))) == revision
            attempt = found.get(("quorate_snapshot_last_attempt_timestamp_seconds", (("cluster", "demo"),)))
            return (
                clock
                and attempt == BACKUP_TIME.timestamp()
                and reachable == [1, 1]
                and looks <= {name for name, _ in found}
            )

        assert poll_until(whole, 60), scrape(url) + (state / "log").read_text()[-3000:]
        found = select_quorate_metrics(parse_metrics(scrape(url)))
        return {key: value for key, value in found.items() if key[0] not in LOOKED}
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(60)
