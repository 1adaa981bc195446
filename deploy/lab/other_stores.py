"""The S3 servers of other makers, each on loopback and with one empty bucket."""

import json
import os
import secrets
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from deploy.lab import engine, image
from deploy.lab.binaries import VERSITYGW, make_recipe
from deploy.lab.conda import install_conda_packages
from deploy.lab.errors import LabError
from deploy.lab.process import poll_until
from deploy.lab.s3 import connect_store, start_store, stop_store
from deploy.lab.spec import LABEL, S3
from worker.runtime.temporal_server import find_free_port

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

PACKAGES = {
    "minio": ("minio-server=2025.01.20.14.49.07", "minio-client=2025.08.13.08.35.41"),
    "seaweedfs": ("seaweedfs=4.18",),
    "rclone": ("rclone=1.73.3",),
}
STORES = ("versitygw", *PACKAGES, "radosgw")
START_S = 120


@contextmanager
def run_store(kind: str, folder: Path) -> Iterator[S3]:
    folder.mkdir(parents=True, exist_ok=True)
    if kind == "versitygw":
        make_recipe(VERSITYGW, print)
        try:
            yield start_store(folder, "life")
        finally:
            stop_store(folder)
        return
    port = find_free_port()
    store = S3(f"http://127.0.0.1:{port}", "quorate-life", secrets.token_hex(10), secrets.token_hex(20))
    with run_ceph(store, port) if kind == "radosgw" else run_server(kind, store, port, folder):
        if not poll_until(lambda: takes_objects(store), START_S, 0.3):
            raise LabError(f"{kind} takes no object after {START_S} s; see {folder}")
        yield store


def find_program(kind: str, name: str) -> str:
    return str(install_conda_packages(kind, PACKAGES[kind], print) / "bin" / name)


@contextmanager
def run_server(kind: str, store: S3, port: int, folder: Path) -> Iterator[None]:
    data, address = folder / "data", f"127.0.0.1:{port}"
    data.mkdir()
    environment = {"HOME": str(folder), "PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"}
    if kind == "minio":
        argv = [find_program(kind, "minio"), "server", "--address", address, str(data)]
        environment |= {"MINIO_ROOT_USER": store.access_key, "MINIO_ROOT_PASSWORD": store.secret_key}
        environment |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_SCANNER_SPEED": "fastest"}
    elif kind == "rclone":
        keys = f"{store.access_key},{store.secret_key}"
        argv = [find_program(kind, "rclone"), "serve", "s3", "--addr", address, "--auth-key", keys, str(data)]
    else:
        parts = ("master", "volume", "filer")
        ports = [f"-{part}.port{grpc}={find_free_port()}" for part in parts for grpc in ("", ".grpc")]
        argv = [find_program(kind, "weed"), "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-dir={data}", *ports]
        argv += ["-s3", f"-s3.port={port}", f"-s3.port.grpc={find_free_port()}", "-s3.port.iceberg=0"]
        argv += ["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=100"]
        environment |= {"AWS_ACCESS_KEY_ID": store.access_key, "AWS_SECRET_ACCESS_KEY": store.secret_key}
    with (
        (folder / "server.log").open("wb") as log,
        subprocess.Popen(argv, cwd=folder, env=environment, stdout=log, stderr=log) as server,
    ):
        try:
            yield
        finally:
            server.kill()


@contextmanager
def run_ceph(store: S3, port: int) -> Iterator[None]:
    client = engine.connect_engine(print)
    container = client.containers.run(
        image.derive_image(client, "ceph", image.node_image(client, print), image.HERE / "ceph", print),
        detach=True,
        labels={LABEL: "ceph"},
        ports={"7480/tcp": ("127.0.0.1", port)},
        environment={"ACCESS_KEY": store.access_key, "SECRET_KEY": store.secret_key},
    )
    try:
        yield
    finally:
        print(container.logs(tail=10).decode(errors="replace"))
        container.remove(force=True, v=True)


def takes_objects(store: S3) -> bool:
    client = connect_store(store)
    try:
        if not client.list_buckets()["Buckets"]:
            client.create_bucket(Bucket=store.bucket)
        client.put_object(Bucket=store.bucket, Key="ready", Body=bytes(4096))
        client.delete_object(Bucket=store.bucket, Key="ready")
    except BotoCoreError, ClientError:
        return False
    return True


@dataclass(frozen=True, slots=True)
class MinioAdmin:
    """The administrator of a MinIO. In the words of `mc`, that server is `lab`."""

    store: S3
    folder: Path

    def run_mc(self, *words: str) -> None:
        login = self.store.endpoint.replace("//", f"//{self.store.access_key}:{self.store.secret_key}@")
        environment = {"HOME": str(self.folder), "PATH": os.environ["PATH"], "MC_HOST_lab": login, "MC_UPDATE": "off"}
        subprocess.run([find_program("minio", "mc"), *words], env=environment, check=True)

    def add_user(self, bucket: str, policy: Mapping[str, object]) -> S3:
        """Return the bucket with the keys of a new user who has this policy."""
        name, secret_key = secrets.token_hex(10), secrets.token_hex(20)
        (self.folder / name).write_text(json.dumps(policy))
        self.run_mc("admin", "user", "add", "lab", name, secret_key)
        self.run_mc("admin", "policy", "create", "lab", name, str(self.folder / name))
        self.run_mc("admin", "policy", "attach", "lab", name, "--user", name)
        return replace(self.store, bucket=bucket, access_key=name, secret_key=secret_key)
