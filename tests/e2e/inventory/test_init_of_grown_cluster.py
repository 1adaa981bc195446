"""A newcomer meets a cluster that has grown as kubeadm makes it: each node's flags list only those before it.

Without its data, the first node founds an empty cluster, and the others create empty databases and fail.
"""

import pytest

from deploy.lab.lab import wreck
from deploy.lab.wreck import read_node_file
from tests.support.e2e.etcd_keys import etcdctl_argv
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.quorate_cli import run_on_node

pytestmark = [pytest.mark.lab, pytest.mark.long]
ETCDCTL, KEYS = " ".join(etcdctl_argv()), 40


@pytest.fixture
def lab():
    yield from run_lab("gr", control_plane="none")


def write_joining_flags(lab, number):
    members = ",".join(f"{each.name}={each.peer_url}" for each in lab.nodes[: number + 1])
    edit = f"s#-cluster=[^ ]*#-cluster={members}#; s#-state=new#-state={'existing' if number else 'new'}#"
    run_on_node(
        lab, f"sed -i '{edit}' $(systemctl show -p FragmentPath --value etcd); systemctl daemon-reload", number
    )


def test_first_node_that_has_begun_anew_does_not_hide_the_cluster(lab, tmp_path):
    run_on_node(lab, f"for n in $(seq {KEYS}); do {ETCDCTL} put /kept/$n x; done; {ETCDCTL} snapshot save /root/s.db")
    snapshot = read_node_file(lab, lab.nodes[0], "/root/s.db")
    for number, node in enumerate(lab.nodes):
        wreck(lab, "wipe", node.name)
        write_joining_flags(lab, number)
    run_on_node(lab, "! systemctl start etcd", 2)
    run_on_node(lab, "! systemctl start etcd", 1)
    with set_up_machine(lab, tmp_path / "home") as machine:
        init = f"quorate init {lab.spec.account}@{lab.nodes[2].address} --cluster prod"
        assert machine.type(init, exit_code=3).next.startswith("quorate restore prod --snapshot FILE")

    run_on_node(lab, "systemctl start etcd")
    with set_up_machine(lab, tmp_path / "later") as machine:
        (machine.home / "s.db").write_bytes(snapshot)
        assert machine.type(init, exit_code=3).next.startswith("quorate restore prod --snapshot FILE")
        restore = "quorate restore prod --snapshot ./s.db --confirm prod"
        assert "may have begun anew" in machine.type(restore, exit_code=4).said
        machine.type(f"{restore} --override-gate quorum-healthy --reason empty")
    for number in range(len(lab.nodes)):
        assert len(run_on_node(lab, f"{ETCDCTL} get /kept/ --prefix --keys-only", number).split()) == KEYS
