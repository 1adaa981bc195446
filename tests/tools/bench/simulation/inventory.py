"""The inventory of the simulated fleet, with a client certificate and a `known_hosts` for each cluster."""

from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import TYPE_CHECKING, Any

import yaml

from deploy.lab.age import OURS, make_recipients
from deploy.lab.binaries import TEMPORAL
from deploy.lab.s3 import REGION
from tests.tools.bench.fleet import PKI
from tests.tools.bench.simulation.etcd import DATA_DIR, RELEASE

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from deploy.lab.pki import Authority
    from deploy.lab.spec import S3
    from tests.tools.bench.simulation.etcd import EtcdProcesses, MemberProcess

FIRST_HOST = IPv4Address("127.1.0.1")
BACKUP_EVERY_S = 3600
REGIONS = ("eu", "us", "ap")


@dataclass(frozen=True, slots=True)
class SimulatedCluster:
    """One entry of the inventory. With `silent_urls` it hangs: neither its members nor its nodes answer."""

    number: int
    etcd: EtcdProcesses
    silent_urls: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        return f"c{self.number:04}"

    @property
    def members_by_host(self) -> dict[str, MemberProcess]:
        return {str(FIRST_HOST + 4 * self.number + at): member for at, member in enumerate(self.etcd.members)}


@dataclass(frozen=True, slots=True)
class InventoryWriter:
    home: Path
    authority: Authority
    store: S3
    ssh_port: int
    host_key: str

    def write_inventory(self, clusters: Iterable[SimulatedCluster], *, is_scheduled: bool) -> None:
        keys = {name: f"file:{self.home}/s3/{name}" for name in ("access_key", "secret_key")}
        bucket = {"endpoint": self.store.endpoint, "bucket": self.store.bucket, "region": REGION, "path_style": True}
        (self.home / "clusters").mkdir(exist_ok=True)
        for cluster in clusters:
            entry = {"clusters": {cluster.name: self._write_cluster(cluster)}}
            (self.home / "clusters" / f"{cluster.name}.yaml").write_text(yaml.safe_dump(entry))
        inventory = {
            "apiVersion": "quorate/v1",
            "state_dir": str(self.home / "state"),
            "temporal": {"binary": str(TEMPORAL.path("temporal"))},
            "metrics": {"listen": "127.0.0.1:0"},
            "console": {"listen": "127.0.0.1:0"},
            "stores": {"offsite": {"s3": bucket | keys}},
            "defaults": self._build_defaults(is_scheduled=is_scheduled),
            "include": ["clusters/*.yaml"],
        }
        (self.home / "quorate.yaml").write_text(yaml.safe_dump(inventory))

    def _build_defaults(self, *, is_scheduled: bool) -> dict[str, Any]:
        return {
            "ssh": {
                "user": "quorate",
                "identity": f"file:{self.home}/id_ed25519",
                "port": self.ssh_port,
                "sudo": False,
            },
            "etcd": {"data_dir": DATA_DIR, "restore_tool": str(RELEASE.path("etcdutl"))},
            "backup": {
                "store": "offsite",
                "every": f"{BACKUP_EVERY_S}s",
                "recipients": list(make_recipients(self.home)),
                "identities": [f"file:{self.home / OURS}"],
                "bundle": {"ca_keys": True},
                **({"schedule": "on"} if is_scheduled else {}),
            },
        }

    def _write_cluster(self, cluster: SimulatedCluster) -> dict[str, Any]:
        """Write a cluster's keys, and return its entry. With its own certificate it can share no connection."""
        folder, members = self.home / "keys" / cluster.name, cluster.members_by_host
        self.authority.sign(cluster.name).write(folder, "client")
        (folder / "ca.crt").write_bytes(self.authority.pair.cert)
        (folder / "known_hosts").write_text(
            "".join(f"[{host}]:{self.ssh_port} {self.host_key}\n" for host in members)
        )
        return {
            "environment": "staging" if cluster.number % 5 == 1 else "production",
            "labels": {"region": REGIONS[cluster.number % len(REGIONS)]},
            "ssh": {"known_hosts": str(folder / "known_hosts")},
            "etcd": {"tls": {key: f"file:{folder / name}" for key, name in PKI.items()}},
            "members": [
                {
                    "name": member.name,
                    "host": host,
                    "peer_urls": [member.peer_url],
                    "client_urls": [cluster.silent_urls[at] if cluster.silent_urls else member.client_url],
                }
                for at, (host, member) in enumerate(members.items())
            ],
        }
