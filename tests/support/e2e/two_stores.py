"""A daemon whose cluster has two real S3 servers, each of which a test can stop or freeze."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from pyrage import x25519

from deploy.lab import s3 as lab_s3
from deploy.lab.binaries import VERSITYGW, make_recipe
from deploy.lab.process import start_detached
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster, run_etcd
from tests.support.waiting import wait_until


@dataclass(frozen=True)
class StoreServer:
    folder: Path
    server: lab_s3.S3

    @property
    def pid(self) -> int:
        return int((self.folder / "pid").read_text())

    @property
    def settings(self) -> dict[str, Any]:
        keys = {name: f"file:{self.folder / name}" for name in ("access_key", "secret_key")}
        return {"s3": {"bucket": self.server.bucket, "endpoint": self.server.endpoint, "path_style": True, **keys}}

    @contextmanager
    def freeze(self) -> Iterator[None]:
        os.kill(self.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.pid, signal.SIGCONT)

    @contextmanager
    def stop(self) -> Iterator[None]:
        argv = Path(f"/proc/{self.pid}/cmdline").read_text().split("\0")[:-1]
        keys = {"ROOT_ACCESS_KEY": self.server.access_key, "ROOT_SECRET_KEY": self.server.secret_key}
        lab_s3.stop_store(self.folder)
        yield
        (self.folder / "pid").write_text(f"{start_detached(argv, self.folder / 'versitygw.log', env=keys)}\n")
        wait_until(lambda: lab_s3.is_answering(self.folder, self.server), 15)

    @contextmanager
    def use_wrong_key(self) -> Iterator[None]:
        (self.folder / "secret_key").write_text("wrong")
        yield
        (self.folder / "secret_key").write_text(self.server.secret_key)


@contextmanager
def run_store_server(folder: Path) -> Iterator[StoreServer]:
    make_recipe(VERSITYGW, print)
    try:
        yield StoreServer(folder, lab_s3.start_store(folder, f"{folder.name}-{os.getpid()}"))
    finally:
        lab_s3.stop_store(folder)


@dataclass(frozen=True)
class TwoStores:
    product: QuorateCli
    etcd: EtcdCluster
    first: StoreServer
    second: StoreServer

    def write_key(self, key: str) -> int:
        with self.etcd.first.at() as etcd:
            etcd.put(key, b"value")
            return etcd.linearizable_revision()

    def list_backups(self, *more: str) -> dict[str, Any]:
        listing: dict[str, Any] = yaml.safe_load(
            self.product.run("snapshots", "ls", "demo", *more, "-o", "json").stdout
        )
        return listing

    def list_ids(self, store: str) -> list[str]:
        return [each["snapshot"] for each in self.list_backups("--store", store)["snapshots"]]

    def find_newest_revision(self, *more: str) -> int | None:
        """Fold the newest moment, and return its revision."""
        done = self.product.run("snapshots", "verify", "demo/latest", "--at", "latest", *more, "-o", "json")
        revision: int | None = yaml.safe_load(done.stdout).get("revision")
        return revision


@contextmanager
def run_two_stores(folder: Path, temporal_binary: Path, **policy: object) -> Iterator[TwoStores]:
    with (
        run_store_server(folder / "first") as first,
        run_store_server(folder / "second") as second,
        run_etcd("3.6", folder / "etcd") as etcd,
    ):
        product = install_for_one_member(folder / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
        inventory, key = yaml.safe_load(product.config.read_text()), x25519.Identity.generate()
        (folder / "age.key").write_text(f"{key}\n")
        inventory["stores"] = {"first": first.settings, "second": second.settings}
        inventory["clusters"]["demo"]["backup"] = {
            "store": "first",
            "copies": ["second"],
            "recipients": [str(key.to_public())],
            "identities": [f"file:{folder / 'age.key'}"],
            "bundle": "off",  # there is no machine below this etcd
            **policy,
        }
        product.config.write_text(yaml.safe_dump(inventory))
        try:
            product.up()
            yield TwoStores(product, etcd, first, second)
        finally:
            product.down()


@pytest.fixture
def two_stores(tmp_path: Path, temporal_binary: Path) -> Iterator[TwoStores]:
    with run_two_stores(tmp_path, temporal_binary) as stores:
        yield stores
