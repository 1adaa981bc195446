"""Azurite, Microsoft's emulator of Azure Blob Storage, on loopback. npm installs it into the lab's cache."""

import base64
import os
import secrets
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from activities.adapters.local.local_secrets import LocalSecrets
from deploy.lab.pki import create_authority
from deploy.lab.process import last_line, poll_until
from quorate.inventory.stores import Azure
from tests.support.npm import install_npm_packages
from worker.runtime.store_wiring import load_azure_stores
from worker.runtime.temporal_server import find_free_port

if TYPE_CHECKING:
    from activities.adapters.stores.azure_store import AzureStore

VERSION = "3.38.0"
PACKAGE = Path(__file__).with_name("azurite_package")  # pins every package of npm, with its hash
PROGRAM = "node_modules/azurite/dist/src/blob/main.js"
ACCOUNT, CONTAINER = "quoratetest", "backups"
START_S = 120


@dataclass(frozen=True)
class Azurite:
    port: int
    key: str
    ca: str

    @property
    def endpoint(self) -> str:
        return f"https://127.0.0.1:{self.port}/{ACCOUNT}"

    def open_store(self, prefix: str, *, secret: str = "", **fields: object) -> AzureStore:
        """Open a store with the account key, unless `fields` name another credential. `secret` is `env:SECRET`."""
        credential = {} if {"sas", "managed_identity"} & fields.keys() else {"account_key": "env:SECRET"}
        place = {"account": ACCOUNT, "container": CONTAINER, "prefix": prefix, "endpoint": self.endpoint}
        settings = Azure.model_validate({**place, "ca": self.ca, **credential, **fields})
        return load_azure_stores(LocalSecrets({"SECRET": secret or self.key})).at(settings)

    def make_sas(self, permissions: str = "rcwdl", *, lasts: timedelta = timedelta(days=1)) -> str:
        from azure.storage.blob import generate_container_sas

        ends = datetime.now(UTC) + lasts
        return generate_container_sas(ACCOUNT, CONTAINER, self.key, permission=permissions, expiry=ends)


def install_azurite() -> Path:
    return install_npm_packages("azurite", VERSION, PACKAGE) / PROGRAM


@contextmanager
def run_azurite(folder: Path) -> Iterator[Azurite]:
    """Run it with TLS, a key of its own and one container. It takes tokens too, and checks no signature of one."""
    program, authority = install_azurite(), create_authority("azurite-ca")
    (folder / "ca.crt").write_bytes(authority.pair.cert)
    authority.sign("azurite", hosts=("127.0.0.1",)).write(folder, "server")
    server = Azurite(find_free_port(), base64.b64encode(secrets.token_bytes(64)).decode(), str(folder / "ca.crt"))
    argv = ["node", str(program), "--disableTelemetry", "--blobHost", "127.0.0.1", "--blobPort", str(server.port)]
    argv += ["--inMemoryPersistence", "--silent", "--oauth", "basic", "--cert", "server.crt", "--key", "server.key"]
    environment = {"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": f"{ACCOUNT}:{server.key}"}
    log = folder / "azurite.log"
    with log.open("wb") as sink:
        process = subprocess.Popen(
            argv, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=sink, stderr=sink
        )
    try:
        assert poll_until(lambda: process.poll() is not None or is_listening(server.port), START_S), last_line(log)
        assert process.poll() is None, last_line(log)
        server.open_store("any").client.create_container()
        yield server
    finally:
        process.kill()
        process.wait()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def confine_to_loopback(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove this machine's settings for Azure and for proxies, and fail the test before it dials another host."""
    for name in list(os.environ):
        if name.upper().startswith(("AZURE_", "IDENTITY_", "IMDS_", "MSI_")) or name.upper().endswith("_PROXY"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("AZURE_POD_IDENTITY_AUTHORITY_HOST", f"http://127.0.0.1:{find_free_port()}")
    resolve = socket.getaddrinfo

    def resolve_loopback(host: str, *others: Any, **options: Any) -> Any:
        if host != "127.0.0.1":
            pytest.fail(f"the test tried to reach {host}")
        return resolve(host, *others, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_loopback)
