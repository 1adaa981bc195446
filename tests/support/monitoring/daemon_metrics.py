"""A daemon's figures as a scrape sees them: a store and records on disk, in-memory etcd."""

import asyncio
import time
import urllib.request
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Any

from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families
from pyrage import x25519

from activities.adapters.stores.directory_store import DirectoryStore
from activities.cluster.queries import try_asking
from deploy.lab.pki import create_authority
from deploy.lab.process import poll_until
from quorate.backup.catalogue import SNAPSHOT_FILE, Manifest, format_snapshot_directory, get_snapshot_id, join_key
from quorate.common.audit import GENESIS_HASH, canonical_json, chain_record
from quorate.common.errors import QuorateError, Unreachable
from quorate.continuous.follower_state import FollowerState
from quorate.etcd.members import build_etcd_target
from quorate.inventory.stores import Store as StoreSettings
from quorate.monitoring.metrics import sample_active_operations
from quorate.ports import ObjectStore, ObjectStores
from tests.fakes.etcd import FakeCluster
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.backup.signing import sign_on_machine
from tests.support.cluster.demo_cluster import INVENTORY
from worker.daemon.monitoring.cluster_monitor import ClusterMonitor
from worker.daemon.monitoring.metrics_server import build_registry
from worker.daemon.monitoring.monitor import DaemonMonitor
from worker.daemon.monitoring.temporal_watch import measure_schedules
from worker.inventory_file import Settings, load_settings
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import Wiring
from worker.service.schedules.schedule_status import ScheduleStatus
from worker.service.schedules.wanted_schedules import WantedSchedule, list_wanted_schedules

Scrape = dict[tuple[str, tuple[tuple[str, str], ...]], float]
METRIC_PREFIX = "quorate_"
OBJECTIVES_AND_WEBHOOK = """\
    objectives: {rto: 15m, rpo: 1h, restore_proof: 1d}
    drills: {scenarios: {restore-sandbox: 1d}}
notify: {webhooks: [{form: json, url: "env:NOWHERE"}]}
"""  # of an inventory that figures are about


def backup_manifest(at_s: float = 0.0, revision: int = 41, **changes: Any) -> Manifest:
    made = manifest(revision)
    at = BACKUP_TIME + timedelta(seconds=at_s)
    where = format_snapshot_directory("demo", made.cluster_id, at, revision)
    said = {"id": get_snapshot_id(where), "key": join_key(where, SNAPSHOT_FILE), "created_at": at, **changes}
    return Manifest.model_validate({**made.model_dump(), **said})


DRILL_OUTCOME = {"scenario": "restore-sandbox", "outcome": "passed", "clock": {"declared": 1.0, "quorum": 3.0}}


class MonitoredCluster:
    """A machine with an inventory, its state directory, two stores that are directories, and a cluster."""

    def __init__(self, root: Path, more: str = "", *, has_change_log: bool = False) -> None:
        self.root, self.cluster = root, FakeCluster(id="c1", revision=100)
        (root / "state").mkdir()
        (root / "store").mkdir()
        (root / "far").mkdir()
        ca = create_authority("ca")
        ca.pair.write(root, "ca")
        ca.sign("client").write(root, "client")
        tls = f"tls: {{ca: file:{root}/ca.crt, cert: file:{root}/client.crt, key: file:{root}/client.key}}"
        text = INVENTORY.format(state=root / "state", store=root / "store").replace(
            "etcd: {data_dir: /var/lib/etcd/default}", f"etcd: {{data_dir: /var/lib/etcd/default, {tls}}}"
        )
        key = x25519.Identity.generate()
        (root / "age.key").write_text(f"{key}\n")
        sealed = f"recipients: [{key.to_public()}], identities: ['file:{root}/age.key']"
        policy = f"{{store: here, copies: [far], schedule: on, retention: {{last: 9}}, {sealed}}}"
        policy = policy.replace("schedule: on", "schedule: on, continuous: on") if has_change_log else policy
        copied = text.replace("{store: here}", policy)
        copied = copied.replace("stores:\n", f"stores:\n  far: {{directory: {root / 'far'}}}\n")
        (root / "quorate.yaml").write_text(copied + more)

    @property
    def settings(self) -> Settings:
        return load_settings(self.root / "quorate.yaml")

    def keep(self, made: Manifest, where: str = "store") -> Manifest:
        made, store = sign_on_machine(made, self.root / "state"), DirectoryStore(str(self.root / where))
        store.put(made.key, (b"x" * made.stored_bytes,), lambda _: None)
        store.put(made.manifest_key, (made.encode(),), lambda _: None)
        return made

    def record(self, operation: str, outcome: dict[str, Any], cluster: str = "demo") -> Path:
        """As an operation that is over leaves it, its trail sealed."""
        home = self.root / "state" / "operations" / operation
        (home / "audit").mkdir(parents=True)
        (home / "cluster").write_text(cluster)
        (home / "outcome.json").write_text(canonical_json(outcome))
        last, lines = GENESIS_HASH, []
        acts = ({"event": "begin", "chain": "one", "follows": {}}, {"event": "intent", "argv": ["ls"]})
        for seq, act in enumerate(acts):
            linked = chain_record({**act, "seq": seq, "time": "2026-11-21T10:46:00.000+00:00"}, last)
            lines, last = [*lines, canonical_json(linked)], linked["hash"]
        seal = {"event": "seal", "heads": {"one.jsonl": last}, "seq": 2, "time": "2026-11-21T10:47:00.000+00:00"}
        lines.append(canonical_json(chain_record(seal, last)))
        (home / "audit" / "one.jsonl").write_text("\n".join(lines) + "\n")
        return home

    @property
    def schedules(self) -> dict[str, tuple[WantedSchedule | None, ScheduleStatus | None]]:
        """As a server would have them that has missed three runs."""
        there = ScheduleStatus(
            "",
            "",
            "",
            is_paused=False,
            note="",
            next_run_at=BACKUP_TIME.timestamp(),
            missed_count=3,
            skipped_count=0,
            is_running=False,
        )
        return {id_: (want, there) for id_, want in list_wanted_schedules(self.settings).items()}

    def exporter(self) -> MetricsExporter:
        """As one daemon has it, from its start to its end; Temporal is not asked."""
        wiring = Wiring(self.settings, "cli")
        vars(wiring)["etcds"] = self.cluster
        wiring.follower_states["demo"] = FollowerState("demo", time.time(), has_backup=True, complete_at=time.time())
        monitor = DaemonMonitor(wiring, OperationsClient(self.settings, None), asyncio.new_event_loop())  # type: ignore[arg-type]
        monitor.build_watches()
        monitor.check_records()
        monitor.board.publish("active", sample_active_operations(["demo"], [], []))
        monitor.board.publish("schedules", measure_schedules(self.schedules))
        return MetricsExporter(monitor)


class UnreachableStores:
    """A store that does not answer."""

    def at(self, _: StoreSettings) -> ObjectStore:
        raise Unreachable("the store does not answer")


class MetricsExporter:
    def __init__(self, monitor: DaemonMonitor) -> None:
        self.monitor = monitor

    @property
    def text(self) -> str:
        return generate_latest(build_registry(self.monitor.board)).decode()

    def look(self) -> None:
        """Everything once, as the threads do; what fails is the figures' to tell."""
        for each in self.monitor.clusters:
            self.poll(each)
            for store in each.stores:
                each.read_catalogue(store)
                store.count_hidden_objects()
            each.check_credentials()
        self.monitor.watches.check_left_out_nodes()
        self.monitor.check_records()
        self.monitor.check_obstacles()
        self.monitor.watches.save_ticks()
        self.monitor.watches.saved_samples.write_file()

    def notify(self, number: int = 0, *, polls: bool = True) -> None:
        """Run all checks on which a notification depends, and send to one webhook."""
        monitor = self.monitor
        monitor.check_records()
        for each in monitor.clusters:
            if polls:
                self.poll(each)
            for store in (store for store in each.stores if store.read_started_at is None):
                with suppress(QuorateError):
                    each.read_catalogue(store)
        monitor.check_obstacles()
        monitor.notifier.causes.check_causes()
        monitor.notifier.send_notifications(monitor.notifier.receivers[number])

    def poll(self, monitor: ClusterMonitor) -> None:
        cluster, read_status = monitor.cluster, self.monitor.watches.polls.clients.read_status
        statuses = {each.name: try_asking(read_status, build_etcd_target(cluster, each)) for each in cluster.members}
        monitor.record_poll(statuses, asked_at=time.time(), heard_at=time.time())

    def use(self, stores: ObjectStores) -> None:
        vars(self.monitor.wiring)["stores"] = stores

    def scrape(self) -> Scrape:
        return parse_metrics(self.text)

    def figure(self, name: str, **labels: str) -> float | None:
        return self.scrape().get((name, tuple(sorted(labels.items()))))


def scrape(url: str) -> str:
    with urllib.request.urlopen(url, timeout=10) as answer:
        return str(answer.read().decode())


def parse_metrics(text: str) -> Scrape:
    samples = (each for family in text_string_to_metric_families(text) for each in family.samples)
    return {(each.name, tuple(sorted(each.labels.items()))): each.value for each in samples}


def list_series(text: str) -> set[str]:
    """Of every series that there is, as a query names it."""
    return {name for name, _ in parse_metrics(text)}


def select_quorate_metrics(found: Scrape) -> Scrape:
    """Ours; not what the process says of itself."""
    return {key: value for key, value in found.items() if key[0].startswith(METRIC_PREFIX)}


def find_missing_series(wanted: set[str], urls: list[str]) -> set[str]:
    """Which of these series none of them exports, once they had time: etcd probes its peers now and then."""

    def left() -> set[str]:
        return wanted - set[str]().union(*(list_series(scrape(url)) for url in urls))

    poll_until(lambda: not left(), 30)
    return left()
