"""Start and stop the parts of the simulated fleet, and its daemon."""

import io
import os
import resource
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import paramiko

from deploy.lab import s3
from deploy.lab.binaries import TEMPORAL, VERSITYGW, make_recipe
from deploy.lab.errors import LabError
from deploy.lab.pki import create_authority
from deploy.lab.process import poll_until
from deploy.lab.ssh import ssh_key, write_identity
from tests.tools.bench.command import PROGRAM, Quorate
from tests.tools.bench.simulation.etcd import MEMBER_NAMES, RELEASE, run_etcd
from tests.tools.bench.simulation.first_backups import copy_first_backup
from tests.tools.bench.simulation.inventory import InventoryWriter, SimulatedCluster
from tests.tools.bench.simulation.node import ReplayingNode
from tests.tools.bench.simulation.sshd import run_sshd
from worker.inventory_file import load_settings
from worker.runtime.daemon_status import get_log_path, is_daemon_ready
from worker.service.daemon.start import read_log_tail

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from deploy.lab.process import Say

CLUSTERS, DATABASE_MIB = 1000, 1
START_S, STOP_S = 900, 60


@dataclass(frozen=True, slots=True)
class FleetSize:
    clusters: int = CLUSTERS
    hanging: int = 0  # of those
    mib: int = DATABASE_MIB


@dataclass(frozen=True, slots=True)
class SimulatedFleet:
    """The first cluster has an etcd of its own, and all others share a second one."""

    home: Path
    clusters: tuple[SimulatedCluster, ...]

    @property
    def config(self) -> str:
        return str(self.home / "quorate.yaml")

    @property
    def answering_names(self) -> list[str]:
        return [each.name for each in self.clusters if not each.silent_urls]

    def list_pids(self) -> list[int]:
        """List the processes of the simulation. This one serves SSH."""
        members = (member.pid for each in self.clusters[:2] for member in each.etcd.members)
        return [os.getpid(), int((self.home / "s3/pid").read_text()), *members]


@contextmanager
def simulate_fleet(size: FleetSize, say: Say) -> Iterator[SimulatedFleet]:
    """Run the clusters and the store in a temporary folder. Each cluster has a backup, and no daemon runs yet."""
    if not 0 <= size.hanging < size.clusters - 1:
        raise LabError("the simulated fleet needs at least two clusters that do not hang")
    for recipe in (RELEASE, TEMPORAL, VERSITYGW):
        make_recipe(recipe, say)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    began, authority = time.monotonic(), create_authority("etcd-ca")
    with ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-fleet-")))
        own, shared = (stack.enter_context(run_etcd(home / name, authority)) for name in ("own", "shared"))
        silent_urls = tuple(stack.enter_context(open_silent_port()) for _ in MEMBER_NAMES)
        clusters = tuple(
            SimulatedCluster(at, shared if at else own, silent_urls if at >= size.clusters - size.hanging else ())
            for at in range(size.clusters)
        )
        stack.callback(s3.stop_store, home / "s3")
        store = s3.start_store(home / "s3", "fleet")
        writer = InventoryWriter(home, authority, store, *stack.enter_context(run_nodes(home, clusters)))
        fleet = SimulatedFleet(home, clusters)
        store_first_backups(fleet, writer)
        for etcd in (own, shared):
            etcd.write_values(size.mib)
        writer.write_inventory(clusters, is_scheduled=True)
        say(f"bench: {size.clusters} clusters are simulated after {time.monotonic() - began:.0f} s: {fleet.config}")
        yield fleet


@contextmanager
def open_silent_port() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"https://127.0.0.1:{listener.getsockname()[1]}"


@contextmanager
def run_nodes(home: Path, clusters: Sequence[SimulatedCluster]) -> Iterator[tuple[int, str]]:
    """Serve SSH for the clusters that answer. Yield the port and the public host key."""
    members = {
        host: member for each in clusters if not each.silent_urls for host, member in each.members_by_host.items()
    }
    nodes = {member.root: ReplayingNode(member) for each in clusters[:2] for member in each.etcd.members}
    host_pair, client_pair = ssh_key(), ssh_key()
    write_identity(home, client_pair)
    host_key, client_key = (
        paramiko.Ed25519Key.from_private_key(io.StringIO(each.private.decode())) for each in (host_pair, client_pair)
    )
    nodes_by_host = {host: nodes[member.root] for host, member in members.items()}
    with run_sshd(nodes_by_host, host_key=host_key, client_key=client_key) as port:
        yield port, host_pair.public.decode()


def store_first_backups(fleet: SimulatedFleet, writer: InventoryWriter) -> None:
    own, shared, *others = fleet.clusters
    writer.write_inventory((own, shared), is_scheduled=False)
    with run_daemon(fleet):
        for cluster in (own, shared):
            Quorate(fleet).read("backup", cluster.name)
    copy_first_backup(Path(fleet.config), shared.name, (each.name for each in others))


@contextmanager
def run_daemon(fleet: SimulatedFleet) -> Iterator[float]:
    """Run `quorate up`, and yield the seconds until it was ready."""
    settings = load_settings(Path(fleet.config))
    settings.state.mkdir(mode=0o700, exist_ok=True)
    log_path, began = get_log_path(settings), time.monotonic()
    with log_path.open("ab") as log:
        environment = Quorate(fleet).environment
        process = subprocess.Popen([PROGRAM, "up"], env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        poll_until(lambda: process.poll() is not None or is_daemon_ready(settings), START_S)
        if not is_daemon_ready(settings):
            raise LabError(f"the daemon does not start:\n{read_log_tail(log_path)}")
        yield time.monotonic() - began
    finally:
        process.terminate()
        if not poll_until(lambda: process.poll() is not None, STOP_S):
            process.kill()
            process.wait()
