"""One daemon with a hundred clusters: its threads, its processor time, and how long `quorate` takes.

Each cluster has one member with TLS, no SSH, and a backup every hour. The second and third minute are measured.
"""

import json
import os
import shutil
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from deploy.lab.binaries import ETCD, TEMPORAL, make_recipe
from deploy.lab.errors import LabError
from deploy.lab.pki import create_authority
from deploy.lab.process import last_line, poll_until
from quorate.inventory.backup_policy import UNENCRYPTED_BACKUP_CONSENT
from tests.tools.bench.command import PROGRAM
from tests.tools.bench.rows import Row
from worker.runtime.temporal_server import find_free_port, is_port_open

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.process import Say

CLUSTERS, MEMBERS = 100, 4  # the clusters share so many etcds
THREADS, PROCESSOR_S, COMMAND_S = 100, 5.0, 5.0
SETTLES_S, MEASURED_S = 60, 120
START_S = 20
FOUND = 3  # `quorate` has found something: nobody answers SSH here


@dataclass(frozen=True, slots=True)
class Fleet:
    """What one look at the daemon's process shows."""

    threads: int
    processor_s: float

    @classmethod
    def of(cls, pid: int) -> Fleet:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return cls(int(fields[17]), (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"))


def measure_fleet(say: Say) -> Iterator[Row]:
    for recipe in (ETCD["3.6"], TEMPORAL):
        make_recipe(recipe, say)
    home = Path(tempfile.mkdtemp(prefix="quorate-fleet-"))
    try:
        with ExitStack() as stack:
            urls = [stack.enter_context(run_member(home / f"etcd-{number}")) for number in range(MEMBERS)]
            config = home / "quorate.yaml"
            config.write_text(yaml.safe_dump(build_inventory(home, urls)))
            yield from daemon_rows(config, say)
    finally:
        shutil.rmtree(home, ignore_errors=True)


def daemon_rows(config: Path, say: Say) -> Iterator[Row]:
    run_quorate(config, "up", "--detach", fine=(0, 3))
    try:
        say(f"bench: a daemon with {CLUSTERS} clusters runs; its first minute is not measured")
        time.sleep(SETTLES_S)
        pid = int(json.loads((config.parent / "state" / "daemon.json").read_text())["pid"])
        most, before, began = 0, Fleet.of(pid), time.monotonic()
        while time.monotonic() - began < MEASURED_S:
            most = max(most, Fleet.of(pid).threads)
            time.sleep(1)
        used_s = Fleet.of(pid).processor_s - before.processor_s
        yield Row(f"{CLUSTERS} clusters: threads of the daemon", THREADS, "", most)
        yield Row(f"{CLUSTERS} clusters: processor time a minute", PROCESSOR_S, " s", used_s * 60 / MEASURED_S)
        began = time.monotonic()
        run_quorate(config, fine=(0, FOUND))
        yield Row(f"{CLUSTERS} clusters: `quorate`", COMMAND_S, " s", time.monotonic() - began)
    finally:
        run_quorate(config, "down")


def run_quorate(config: Path, *words: str, fine: tuple[int, ...] = (0,)) -> None:
    done = subprocess.run([PROGRAM, "--config", config, *words], capture_output=True, text=True, check=False)
    if done.returncode not in fine:
        raise LabError(
            f"`quorate {' '.join(words)}` ended with {done.returncode}: {(done.stdout + done.stderr)[-600:]}"
        )


@contextmanager
def run_member(folder: Path) -> Iterator[str]:
    """Run one member with mutual TLS, and give its client URL."""
    ca = create_authority("etcd-ca")
    ca.pair.write(folder, "ca")
    ca.sign("server", hosts=("127.0.0.1",)).write(folder, "server")
    ca.sign("client").write(folder, "client")
    port = find_free_port()
    url, peer = f"https://127.0.0.1:{port}", f"http://127.0.0.1:{find_free_port()}"
    argv = [str(ETCD["3.6"].path("etcd")), "--name", "a", "--data-dir", str(folder / "data"), "--client-cert-auth"]
    argv += ["--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer]
    argv += ["--initial-advertise-peer-urls", peer, "--initial-cluster", f"a={peer}"]
    argv += [
        f"--trusted-ca-file={folder}/ca.crt",
        f"--cert-file={folder}/server.crt",
        f"--key-file={folder}/server.key",
    ]
    with (folder / "etcd.log").open("ab") as log:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        if not poll_until(lambda: is_port_open(port), START_S):
            raise LabError(f"etcd does not start: {last_line(folder / 'etcd.log')}")
        yield url
    finally:
        process.kill()
        process.wait()


def build_inventory(home: Path, urls: list[str], clusters: int = CLUSTERS) -> dict[str, Any]:
    return {
        "apiVersion": "quorate/v1",
        "state_dir": str(home / "state"),
        "temporal": {"binary": str(TEMPORAL.path("temporal"))},
        "stores": {"here": {"directory": str(home / "store")}},
        "clusters": {f"c{number:03}": build_fleet_cluster(home, urls, number) for number in range(clusters)},
    }


def build_fleet_cluster(home: Path, urls: list[str], number: int) -> dict[str, Any]:
    at = number % len(urls)
    pki = {key: f"file:{home}/etcd-{at}/{name}" for key, name in PKI.items()}
    member = {"name": "a", "host": "127.0.0.1", "peer_urls": ["http://127.0.0.1:1"], "client_urls": [urls[at]]}
    return {
        "ssh": {"user": "nobody", "identity": f"file:{home}/id", "known_hosts": f"{home}/known_hosts", "port": 1},
        "etcd": {"data_dir": "/var/lib/etcd/default", "tls": pki},
        "members": [member],
        "backup": {"store": "here", "every": "1h", "schedule": "on", "unencrypted": UNENCRYPTED_BACKUP_CONSENT},
    }


PKI = {"ca": "ca.crt", "cert": "client.crt", "key": "client.key"}
