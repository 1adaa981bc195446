"""Operations on three controllers of the stand-in for k0s."""

from pathlib import Path

import pytest

from deploy.lab import k0s as k0s_files
from deploy.lab.distribution_stand_ins import K0S
from deploy.lab.https import Caller
from deploy.lab.ready import api_identity
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.stand_ins import (
    HEALTHY,
    UNTRIED,
    StandInTests,
    add_secret,
    list_readable,
    list_refusals,
    run_operation,
)

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
MEMBER_OBJECTS = "/apis/etcd.k0sproject.io/v1beta1/etcdmembers"


class TestK0s(StandInTests):
    shape, stand_in = "k0s", K0S

    def test_wiped_first_controller_is_named_by_init_and_replaced(self, quorate: QuorateCli, tmp_path: Path) -> None:
        lab = quorate.lab
        secret = add_secret(lab)
        run_on_node(lab, f"systemctl stop {k0s_files.UNIT}; rm -r {k0s_files.DATA_DIR}")
        with set_up_machine(lab, tmp_path / "home") as machine:
            refused = machine.type(f"quorate init {machine.node} --store ./backups --cluster prod", exit_code=4)
        assert "has lost its data" in " ".join(refused.said.split())
        result = run_operation(quorate, "replace-member", lab.nodes[0].name, *UNTRIED)
        assert (result["outcome"], list_readable(lab, secret)) == ("replaced", [secret])

    def test_backup_in_which_a_member_leaves_is_refused(self, quorate: QuorateCli) -> None:
        lab = quorate.lab
        api, path = Caller(lab.nodes[0].api_url, api_identity(lab)), f"{MEMBER_OBJECTS}/{lab.nodes[1].name}"
        api.call("PUT", path, api.call("GET", path) | {"spec": {"leave": True}})
        quorate.backup()
        api.call("PUT", path, api.call("GET", path) | {"spec": {"leave": False}})
        refusals = list_refusals(quorate, *HEALTHY, *UNTRIED)
        quorate.backup()
        assert refusals == ["member-leaves"]
