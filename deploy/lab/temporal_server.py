"""A Temporal server as companies run it: Temporal's own program on PostgreSQL, with mutual TLS everywhere."""

import os
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from deploy.lab import postgresql
from deploy.lab.binaries import TEMPORAL, TEMPORAL_SERVER, make_recipe
from deploy.lab.errors import LabError
from deploy.lab.pki import create_authority
from deploy.lab.process import last_line, poll_until
from worker.runtime.temporal_server import find_free_port

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.postgresql import PostgreSql
    from deploy.lab.process import Say

START_S = 60
STOP_S = 15
CALL_S = 30
RETENTION = "90d"
DATABASES = ("temporal", "visibility")  # also the names of their schemas
SERVICES = ("frontend", "history", "matching", "worker")
SERVER_NAME = "temporal.lab"


@dataclass(slots=True)
class TemporalServer:
    """One process with all services; `pki` has ca.crt, and client.crt and client.key for whoever asks it."""

    folder: Path
    database: PostgreSql
    ports: dict[str, tuple[int, int]] = field(
        default_factory=lambda: {name: (find_free_port(), find_free_port()) for name in SERVICES}
    )
    process: subprocess.Popen[bytes] | None = None

    @property
    def pki(self) -> Path:
        return self.folder / "pki"

    @property
    def log(self) -> Path:
        return self.folder / "temporal.log"

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.ports['frontend'][0]}"

    def start(self) -> None:
        """Also after a kill: it goes on where it was."""
        argv = [str(TEMPORAL_SERVER.path("temporal-server")), "--root", str(self.folder), "--config", "config"]
        argv += ["--env", "lab", "--allow-no-auth", "start"]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        if not poll_until(lambda: self.serves() or self.ended(), START_S, 0.5) or self.ended():
            raise LabError(f"the Temporal server does not start: {last_line(self.log)}")

    def kill(self) -> None:
        """As a lost machine does it."""
        if self.process:
            self.process.kill()
            self.process.wait()

    def stop(self) -> None:
        if self.process and not self.ended():
            self.process.terminate()
            try:
                self.process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                self.kill()

    def ended(self) -> bool:
        return self.process is not None and self.process.poll() is not None

    def serves(self) -> bool:
        return self.command("operator", "cluster", "health").returncode == 0

    def make_namespace(self, name: str) -> None:
        made = self.command("operator", "namespace", "create", "--namespace", name, "--retention", RETENTION)
        if made.returncode:
            raise LabError(f"the namespace {name} cannot be made: {made.stderr.strip()[-300:]}")

    def command(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run Temporal's own command line against it."""
        files = {"ca": "ca.crt", "cert": "client.crt", "key": "client.key"}
        tls = [word for flag, name in files.items() for word in (f"--tls-{flag}-path", str(self.pki / name))]
        argv = [str(TEMPORAL.path("temporal")), *words, "--address", self.address, *tls]
        return subprocess.run(argv, capture_output=True, text=True, check=False, timeout=CALL_S)


@contextmanager
def run_temporal(folder: Path, namespace: str, say: Say) -> Iterator[TemporalServer]:
    """Run a new server with one namespace; PostgreSQL and the server end with the block."""
    for recipe in (TEMPORAL_SERVER, TEMPORAL):
        make_recipe(recipe, say)
    with postgresql.run_postgresql(say) as database:
        server = TemporalServer(folder, database)
        write_certificates(server.pki)
        (folder / "config").mkdir()
        (folder / "config" / "lab.yaml").write_text(yaml.safe_dump(build_settings(server)))
        for name in DATABASES:
            lay_schema(database, name)
        try:
            server.start()
            server.make_namespace(namespace)
            yield server
        finally:
            server.stop()


def write_certificates(pki: Path) -> None:
    ca = create_authority("temporal-ca")
    ca.pair.write(pki, "ca")
    ca.sign("server", hosts=("127.0.0.1", SERVER_NAME)).write(pki, "server")
    ca.sign("client").write(pki, "client")


def lay_schema(database: PostgreSql, name: str) -> None:
    """The schema is in Temporal's tool."""
    tool = [str(TEMPORAL_SERVER.path("temporal-sql-tool")), "--plugin", "postgres12", "--endpoint", "127.0.0.1"]
    tool += ["--port", str(database.port), "--user", database.user, "--db", name]
    schema, secret = f"postgresql/v12/{name}", {**os.environ, "SQL_PASSWORD": database.password}
    for words in (("create",), ("setup-schema", "-v", "0.0"), ("update-schema", "--schema-name", schema)):
        done = subprocess.run([*tool, *words], env=secret, capture_output=True, text=True, check=False)
        if done.returncode:
            raise LabError(f"temporal-sql-tool {words[0]} exited {done.returncode}: {done.stderr.strip()[-300:]}")


def build_settings(server: TemporalServer) -> dict[str, Any]:
    """As in config/development-postgres12.yaml of Temporal's repository, and TLS."""
    services = {
        name: {"rpc": {"grpcPort": grpc, "membershipPort": membership, "bindOnLocalHost": True}}
        for name, (grpc, membership) in server.ports.items()
    }
    cluster = {"enabled": True, "initialFailoverVersion": 1, "rpcName": "frontend", "rpcAddress": server.address}
    return {
        "log": {"stdout": True, "level": "warn"},
        "persistence": {
            "defaultStore": "temporal",
            "visibilityStore": "visibility",
            "numHistoryShards": 4,
            "datastores": {name: {"sql": build_sql_settings(server.database, name)} for name in DATABASES},
        },
        "global": {
            "membership": {"maxJoinDuration": "30s", "broadcastAddress": "127.0.0.1"},
            "tls": build_tls_settings(server.pki),
        },
        "services": services,
        "clusterMetadata": {
            "enableGlobalNamespace": False,
            "failoverVersionIncrement": 10,
            "masterClusterName": "active",
            "currentClusterName": "active",
            "clusterInformation": {"active": cluster},
        },
    }


def build_sql_settings(database: PostgreSql, name: str) -> dict[str, Any]:
    return {
        "pluginName": "postgres12",
        "databaseName": name,
        "connectAddr": f"127.0.0.1:{database.port}",
        "connectProtocol": "tcp",
        "user": database.user,
        "password": database.password,
        "maxConns": 20,
        "maxIdleConns": 20,
        "maxConnLifetime": "1h",
    }


def build_tls_settings(pki: Path) -> dict[str, Any]:
    """Both sides show a certificate, between the services too."""
    own = {"certFile": str(pki / "server.crt"), "keyFile": str(pki / "server.key")}
    asked = {"serverName": SERVER_NAME, "rootCaFiles": [str(pki / "ca.crt")]}
    both = {"server": {**own, "requireClientAuth": True, "clientCaFiles": [str(pki / "ca.crt")]}, "client": asked}
    return {"internode": both, "frontend": both, "systemWorker": {**own, "client": asked}}
