"""Operations on three servers of the stand-in for RKE2."""

import pytest

from deploy.lab import rke2 as rke2_files
from deploy.lab.distribution_stand_ins import RKE2
from deploy.lab.lab import wreck
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.stand_ins import UNTRIED, StandInTests, add_secret, list_readable, run_operation

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]


class TestRke2(StandInTests):
    shape, stand_in = "rke2", RKE2

    def test_wiped_first_server_joins_again_although_its_api_server_outlived_the_unit(
        self, quorate: QuorateCli
    ) -> None:
        lab, read_name = quorate.lab, f"cat {rke2_files.DATA_DIR}/name"
        secret, name = add_secret(lab), run_on_node(lab, read_name)
        wreck(lab, "wipe", lab.nodes[0].name)
        run_on_node(lab, "kill -KILL $(pidof etcd); pidof kube-apiserver")  # etcd would go on with its deleted files
        result = run_operation(quorate, "replace-member", lab.nodes[0].name, *UNTRIED)
        assert (result["outcome"], list_readable(lab, secret)) == ("replaced", [secret])
        assert run_on_node(lab, read_name) != name
        assert run_on_node(lab, "ls /etc/rancher/rke2/config.yaml.d") == ""
