"""A real daemon with a webhook. Its cluster has three etcd members on loopback, and real S3 servers as stores."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.e2e.two_stores import StoreServer, run_store_server
from tests.support.etcd.etcd_processes import EtcdCluster, run_etcd
from tests.support.monitoring.webhook_server import WebhookServer, run_webhook_server
from tests.support.waiting import wait_until
from worker.state.daemon_notes import read_follower_states


@dataclass(frozen=True)
class AlertingDaemon:
    product: QuorateCli
    etcd: EtcdCluster
    stores: tuple[StoreServer, ...]
    hook: WebhookServer

    def wait_for_messages(self, count: int) -> list[Any]:
        wait_until(lambda: len(self.hook.bodies) >= count, deadline_s=240, poll_s=0.1)
        return self.hook.bodies


@contextmanager
def run_alerting_daemon(
    folder: Path, temporal_binary: Path, *, store_names: tuple[str, ...] = ("first", "second"), **policy: object
) -> Iterator[AlertingDaemon]:
    """Yield when the change log has its first full backup."""
    with ExitStack() as stack:
        stores = {name: stack.enter_context(run_store_server(folder / name)) for name in store_names}
        etcd = stack.enter_context(run_etcd("3.6", folder / "etcd", ("a", "b", "c")))
        hook = stack.enter_context(run_webhook_server())
        product = install_for_one_member(folder / "demo", "", {"binary": str(temporal_binary)})
        inventory, key = yaml.safe_load(product.config.read_text()), AgeKeyFile(folder)
        (folder / "url").write_text(hook.url)
        inventory["notify"] = {"webhooks": [{"url": f"file:{folder / 'url'}"}]}
        inventory["stores"] = {name: each.settings for name, each in stores.items()}
        members = [
            {"name": each.name, "client_urls": [each.target.url], "peer_urls": [get_peer_url(each.argv)]}
            for each in etcd.members
        ]
        backup = {"store": store_names[0], "copies": list(store_names[1:]), "continuous": "on", **policy}
        backup |= {"recipients": [key.recipient], "identities": [key.reference]}
        inventory["clusters"]["demo"] = {"members": members, "backup": backup}
        product.config.write_text(yaml.safe_dump(inventory))
        stack.callback(product.down)
        product.up()
        wait_until(lambda: any(each.has_backup for each in read_follower_states(product.state).values()), poll_s=0.2)
        yield AlertingDaemon(product, etcd, tuple(stores.values()), hook)


def get_peer_url(argv: list[str]) -> str:
    return argv[argv.index("--listen-peer-urls") + 1]
