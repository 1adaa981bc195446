"""The life of a cluster of K3s, from `init` to the loss of its site."""

import pytest

from deploy.lab.k3s import list_pod_processes
from deploy.lab.k3s_program import ETCD_VERSION
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.k3s_lab import run_k3s_lab
from tests.support.etcd.etcd_mirror import serve_etcd_release

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm]


@pytest.fixture(scope="module")
def journey(tmp_path_factory):
    folder = tmp_path_factory.mktemp("k3s")
    for lab in run_k3s_lab("j3", spares=1):
        with serve_etcd_release(folder, ETCD_VERSION) as mirror, begin_journey(lab, folder) as journey:
            journey.init_options = mirror.options  # K3s has no etcdutl
            yield journey


def test_init_and_up_protect_the_cluster(protected):
    protected.check_protection()


def test_advised_restore_of_a_lost_quorum_loses_no_write_and_no_pod(protected):
    pods = list_pod_processes(protected.lab)
    assert all(pods.values())
    protected.recover_lost_quorum()
    assert list_pod_processes(protected.lab) == pods


def test_lost_site_comes_back_on_a_blank_machine_with_every_write(protected):
    protected.recover_lost_site_with_control_plane()
