"""An inventory of many clusters on loopback, and the daemon's watch of it, to which a test reports the polls."""

import json
import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

from quorate.backup.catalogue import BackupIndex
from quorate.etcd.data_loss import LossEstimate
from quorate.inventory.backup_policy import UNENCRYPTED_BACKUP_CONSENT
from tests.support.backup.manifests import manifest
from tests.support.cluster.cluster_states import HEALTHY
from worker.daemon.monitoring.fleet_watch import FleetWatch
from worker.inventory_file import Settings, load_settings
from worker.runtime.wiring import Wiring


@contextmanager
def open_port(*, hangs: bool) -> Iterator[int]:
    """A port that accepts connections and never answers, or one that refuses them."""
    with closing(socket.socket()) as server:
        server.bind(("127.0.0.1", 0))
        if hangs:
            server.listen(512)
        yield server.getsockname()[1]


def write_fleet_inventory(root: Path, ports: dict[str, int]) -> Settings:
    """Each cluster has one member. Every second one is for staging, and every third one has the label region=eu."""
    for name in ("state", "store"):
        (root / name).mkdir(mode=0o700, exist_ok=True)
    (root / "known_hosts").touch()
    clusters = {
        name: {
            "environment": "staging" if number % 2 else "production",
            "labels": {"region": "us" if number % 3 else "eu"},
            "ssh": {
                "user": "quorate",
                "port": port,
                "identity": f"file:{root}/id",
                "known_hosts": f"{root}/known_hosts",
            },
            "etcd": {"data_dir": f"/var/lib/etcd/{name}", "unit": f"etcd-{name}.service"},
            "members": [
                {
                    "name": "a",
                    "host": "127.0.0.1",
                    "peer_urls": [f"http://127.0.0.1:{20000 + number}"],
                    "client_urls": [f"http://127.0.0.1:{port}"],
                }
            ],
            "backup": {"store": "here", "unencrypted": UNENCRYPTED_BACKUP_CONSENT},
        }
        for number, (name, port) in enumerate(ports.items())
    }
    stores = {"here": {"directory": f"{root}/store"}}
    inventory = {"apiVersion": "quorate/v1", "state_dir": f"{root}/state", "stores": stores, "clusters": clusters}
    (root / "quorate.yaml").write_text(json.dumps(inventory))
    return load_settings(root / "quorate.yaml")


def build_backup_index(age_s: float = 60.0) -> BackupIndex:
    return BackupIndex(
        (manifest().model_copy(update={"created_at": datetime.now(UTC) - timedelta(seconds=age_s)}),), {}
    )


def build_healthy_watch(settings: Settings) -> FleetWatch:
    """Every poll has found all well. No thread runs before `follow_inventory`."""
    watch = FleetWatch(Wiring(settings, "daemon"), lambda _cluster: None)
    watch.watch_clusters()
    watch.record_operations(())
    for name in settings.inventory.clusters:
        watch.record_members(name, HEALTHY.etcd, LossEstimate(50, 60))
        watch.record_catalogue(name, build_backup_index(), {})
    watch.publish_fleet()
    return watch
