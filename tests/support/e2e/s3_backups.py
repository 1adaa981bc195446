"""A cluster of one member with backups in a bucket that locks."""

import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import boto3
import pytest
import yaml
from pyrage import x25519

from deploy.lab import s3 as lab_s3
from deploy.lab.binaries import VERSITYGW, make_recipe
from tests.support.e2e.quorate_cli import QuorateCli, install_for_one_member
from tests.support.etcd.etcd_processes import EtcdCluster, prepare_etcd
from tests.support.waiting import wait_until


class ClusterWithBucket:
    """One member of etcd, a daemon, a bucket that locks, and a directory for copies."""

    def __init__(self, product: QuorateCli, server: lab_s3.S3, etcd: EtcdCluster) -> None:
        self.product, self.server, self.etcd = product, server, etcd
        self.bucket = boto3.client(
            "s3",
            endpoint_url=server.endpoint,
            aws_access_key_id=server.access_key,
            aws_secret_access_key=server.secret_key,
            region_name="us-east-1",
        )

    def json(self, *words: str, exit_code: int = 0) -> dict[str, Any]:
        return self.product.json(*words, exit_code=exit_code)

    def policy(self, **fields: object) -> None:
        text = yaml.safe_load(self.product.config.read_text())
        text["clusters"]["demo"]["backup"] |= fields
        self.product.config.write_text(yaml.safe_dump(text))
        self.product.reload()

    def backup(self) -> dict[str, Any]:
        return self.product.backup()

    def versions(self, snapshot: str) -> list[tuple[str, str]]:
        name = snapshot.partition("/")[2]
        answer = self.bucket.list_object_versions(Bucket=self.server.bucket, Prefix="quorate/demo/")
        every = [*answer.get("Versions", []), *answer.get("DeleteMarkers", [])]
        return [(each["Key"], each["VersionId"]) for each in every if f"/{name}/" in each["Key"]]

    @property
    def copies(self) -> Path:
        return self.product.config.parent / "store"


@pytest.fixture
def s3_cluster(tmp_path: Path, temporal_binary: Path) -> Iterator[ClusterWithBucket]:
    make_recipe(VERSITYGW, print)
    server = lab_s3.start_store(tmp_path / "s3", f"keeping-{os.getpid()}")
    etcd = prepare_etcd("3.6", tmp_path / "etcd", ("a",), tls=False, data=None)
    etcd.start()
    product = install_for_one_member(tmp_path / "demo", etcd.first.target.url, {"binary": str(temporal_binary)})
    s3_cluster = ClusterWithBucket(product, server, etcd)
    inventory = yaml.safe_load(product.config.read_text())
    for name in ("access_key", "secret_key"):
        (tmp_path / name).write_text(getattr(server, name))
    inventory["stores"]["offsite"] = {
        "s3": {
            "bucket": server.bucket,
            "endpoint": server.endpoint,
            "path_style": True,
            "access_key": f"file:{tmp_path / 'access_key'}",
            "secret_key": f"file:{tmp_path / 'secret_key'}",
        }
    }
    key = x25519.Identity.generate()
    (tmp_path / "age.key").write_text(f"{key}\n")
    inventory["clusters"]["demo"]["backup"] = {
        "store": "offsite",
        "copies": ["here"],
        "recipients": [str(key.to_public())],
        "identities": [f"file:{tmp_path / 'age.key'}"],
        "retention": {"last": 1, "min_verified": 1},
        "bundle": "off",  # there is no machine below this etcd
    }
    product.config.write_text(yaml.safe_dump(inventory))
    try:
        product.up()
        yield s3_cluster
    finally:
        product.down()
        etcd.kill()
        lab_s3.stop_store(tmp_path / "s3")


def back_up_in_next_second(s3_cluster: ClusterWithBucket) -> dict[str, Any]:
    """In a second of its own, which is its name."""
    with s3_cluster.etcd.first.at() as etcd:
        etcd.put("key", str(time.time()).encode())
    began = int(time.time())
    wait_until(lambda: int(time.time()) > began + 1, 5)
    return s3_cluster.backup()
