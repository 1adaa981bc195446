"""The small cluster `demo`: its inventory, its nodes and what its members report."""

import hashlib
from pathlib import Path

import zstandard

from quorate.etcd.members import EtcdStatus, ListedMember
from quorate.inventory.machines import Ssh
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory
from quorate.remote.command import Node

LIVE = "/var/lib/etcd/default"


SSH = Ssh(user="quorate", identity="file:/id", known_hosts="/known_hosts")


DATABASE_BYTES = b"the backup's bytes"


SNAPSHOT_BYTES = DATABASE_BYTES + hashlib.sha256(DATABASE_BYTES).digest()


COMPRESSED_SNAPSHOT = zstandard.compress(SNAPSHOT_BYTES)


INVENTORY = """\
apiVersion: quorate/v1
state_dir: {state}
defaults: {{backup: {{unencrypted: Secrets may lie there for all to read}}}}
stores:
  here: {{directory: {store}}}
clusters:
  demo:
    ssh: {{user: quorate, identity: "file:{state}/id", known_hosts: {state}/known_hosts}}
    etcd: {{data_dir: /var/lib/etcd/default}}
    members:
      - {{name: a, host: 127.0.0.1, peer_urls: ["https://127.0.0.1:1"], client_urls: ["http://127.0.0.1:11"]}}
      - {{name: b, host: 127.0.0.2, peer_urls: ["https://127.0.0.2:1"], client_urls: ["http://127.0.0.2:11"]}}
      - {{name: c, host: 127.0.0.3, peer_urls: ["https://127.0.0.3:1"], client_urls: ["http://127.0.0.3:11"]}}
    backup: {{store: here}}
"""


def inventory(root: Path) -> Inventory:
    """Reached with what ssh finds by itself, so that commands for a node are short."""
    text = INVENTORY.format(state=root / "state", store=root / "store")
    text = text.replace(f"known_hosts: {root}/state/known_hosts", "known_hosts: /etc/ssh/ssh_known_hosts")
    return parse_inventory(text.replace(f'"file:{root}/state/id"', "agent"), "quorate.yaml")


def node(name: str) -> Node:
    return Node(name, f"10.0.0.{ord(name) - 96}", SSH, "/var/lib/quorate", "demo")


def etcd_status(member: str = "1", **changes: object) -> EtcdStatus:
    base = {
        "cluster_id": "c1", "member_id": member, "version": "3.6.14", "revision": 41, "raft_term": 2,
        "raft_index": 50, "raft_applied": 50, "leader": "1", "db_bytes": 10**6, "db_in_use_bytes": 10**6,
        "members": tuple(ListedMember(each, each, (), ()) for each in "123"),
    }  # fmt: skip
    return EtcdStatus(**{**base, **changes})  # type: ignore[arg-type]
