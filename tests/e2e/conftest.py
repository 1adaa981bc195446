"""One lab a shape, kept for all tests of a module, and servers on loopback for tests that need no lab."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.lab import Lab
from deploy.lab.process import poll_until
from tests.support.e2e.k3s_lab import run_k3s_lab
from tests.support.e2e.labs import run_daemon, run_daemon_with_backup, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import name_authority
from tests.support.etcd.etcd_processes import EtcdCluster, prepare_etcd
from worker.runtime.temporal_server import find_free_port, is_port_open


@pytest.fixture(scope="module")
def bare_lab() -> Iterator[Lab]:
    """Three members of etcd 3.6, no control plane."""
    yield from run_lab("e", members=3, etcd="3.6", control_plane="none")


@pytest.fixture(scope="module")
def bare(bare_lab: Lab) -> Iterator[QuorateCli]:
    yield from run_daemon_with_backup(bare_lab)


@pytest.fixture(scope="module")
def without_backup() -> Iterator[QuorateCli]:
    """Three members, two spares and a sandbox. The first runbook has to take a backup itself."""
    for lab in run_lab("k", members=3, etcd="3.6", control_plane="none", spares=2, sandbox=True):
        for quorate in run_daemon(lab):
            name_authority(quorate)
            yield quorate


@pytest.fixture(scope="module")
def alone_lab() -> Iterator[Lab]:
    """One member of etcd 3.6, no control plane."""
    yield from run_lab("c", members=1, etcd="3.6", control_plane="none")


@pytest.fixture(scope="module")
def whole_lab() -> Iterator[Lab]:
    """Three members of etcd 3.6 with a control plane on each node."""
    yield from run_lab("w", members=3, etcd="3.6", control_plane="systemd")


@pytest.fixture(scope="module")
def whole(whole_lab: Lab) -> Iterator[QuorateCli]:
    yield from run_daemon_with_backup(whole_lab)


@pytest.fixture(scope="module")
def kubeadm_lab() -> Iterator[Lab]:
    """Three members as kubeadm makes them."""
    yield from run_lab("s", members=3, etcd="3.6", control_plane="static-pods")


@pytest.fixture(scope="module")
def kubeadm(kubeadm_lab: Lab) -> Iterator[QuorateCli]:
    yield from run_daemon_with_backup(kubeadm_lab)


@pytest.fixture(scope="module")
def k3s_lab() -> Iterator[Lab]:
    """Three servers and an agent of real K3s, with a running pod on each. Only for tests with K3S_MARKS."""
    yield from run_k3s_lab()


@pytest.fixture(scope="module")
def k3s(k3s_lab: Lab) -> Iterator[QuorateCli]:
    yield from run_daemon_with_backup(k3s_lab)


@pytest.fixture(scope="module", params=[pytest.param("3.5", marks=pytest.mark.long), "3.4"])
def old(request: pytest.FixtureRequest) -> Iterator[QuorateCli]:
    for made in run_lab("o", members=3, etcd=request.param, control_plane="none"):
        yield from run_daemon_with_backup(made)


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[EtcdCluster]:
    cluster = prepare_etcd("3.6", tmp_path / "etcd", ("a",), tls=False, data=None)
    cluster.start()
    yield cluster
    cluster.kill()


@pytest.fixture
def temporal_address(temporal_binary: Path) -> Iterator[str]:
    port = find_free_port()
    argv = [str(temporal_binary), "server", "start-dev", "--headless", "--port", str(port), "--log-level", "error"]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL) as server:
        try:
            assert poll_until(lambda: is_port_open(port), 120)
            yield f"127.0.0.1:{port}"
        finally:
            server.terminate()
