"""Debian's Patroni and PostgreSQL on loopback, with the etcd of a lab as their store."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import yaml

from deploy.lab import apt
from deploy.lab.lab import Lab
from worker.runtime.temporal_server import find_free_port

PACKAGES = ("patroni", "python3-etcd", "python3-idna", "python3-psycopg2", "postgresql")
NOBODY = 65534  # PostgreSQL does not run as root


@dataclass
class PatroniNode:
    name: str
    folder: Path
    port: int
    variables: dict[str, str]
    process: subprocess.Popen | None = None

    def start(self) -> None:
        argv = ["/usr/bin/python3", "-m", "patroni", str(self.folder / "patroni.yaml")]
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(
                argv, env=self.variables, cwd=self.folder, user=NOBODY, group=NOBODY, stdout=log, stderr=log
            )

    def stop(self) -> None:
        """Stop as systemd does. Patroni shuts PostgreSQL down."""
        if self.process:
            self.process.terminate()
            self.process.wait(120)
            self.process = None

    def query(self, statement: str) -> str:
        """Return the answer; "" if the statement has failed."""
        argv = ["psql", "-XAt", "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", "-c", statement]
        done = subprocess.run(argv, env=self.variables, capture_output=True, text=True, check=False, timeout=60)
        return done.stdout.strip()


@contextmanager
def prepare_patroni(lab: Lab, names: tuple[str, ...]) -> Iterator[list[PatroniNode]]:
    """Unpack the programs, and configure nodes that do not run yet."""
    with tempfile.TemporaryDirectory() as temporary:
        folder, programs = Path(temporary), Path(temporary) / "programs"
        folder.chmod(0o755)
        apt.update_index()
        if missing := apt.not_installed(PACKAGES):
            apt.unpack_packages(missing, programs)
        servers = (each for root in (programs, Path("/")) for each in root.glob("usr/lib/postgresql/*/bin"))
        variables = {
            "PATH": ":".join((*map(str, servers), os.defpath)),
            "PYTHONPATH": str(programs / "usr/lib/python3/dist-packages"),
            "LD_LIBRARY_PATH": ":".join(map(str, programs.glob("usr/lib/*-linux-gnu"))),
        }
        nodes = [configure_node(lab, name, folder / name, variables) for name in names]
        try:
            yield nodes
        finally:
            for node in nodes:
                node.stop()
                print((node.folder / "log").read_text()[-4000:])  # noqa: T201 - a failed test shows it


def configure_node(lab: Lab, name: str, folder: Path, variables: dict[str, str]) -> PatroniNode:
    folder.mkdir()
    (folder / "log").touch()
    port, api = find_free_port(), f"127.0.0.1:{find_free_port()}"
    files = {"cacert": lab.etcd.ca, "cert": lab.etcd.cert, "key": lab.etcd.key}
    hosts = [urlsplit(node.client_url).netloc for node in lab.nodes]
    settings = {"ttl": 20, "loop_wait": 2, "retry_timeout": 5, "synchronous_mode": True}
    config = {
        "scope": "db",
        "name": name,
        "restapi": {"listen": api, "connect_address": api},
        "etcd3": {"protocol": "https", "hosts": hosts}
        | {key: shutil.copy(path, f"{folder}/{key}") for key, path in files.items()},
        "bootstrap": {"dcs": settings, "initdb": ["no-sync"]},
        "postgresql": {
            "listen": f"127.0.0.1:{port}",
            "connect_address": f"127.0.0.1:{port}",
            "data_dir": str(folder / "data"),
            "pgpass": str(folder / "pgpass"),
            "parameters": {"unix_socket_directories": str(folder)},
            "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
        },
    }
    (folder / "patroni.yaml").write_text(yaml.safe_dump(config))
    for path in (folder, *folder.iterdir()):
        os.chown(path, NOBODY, NOBODY)
    return PatroniNode(name, folder, port, {**variables, "PGDATA": str(folder / "data")})
