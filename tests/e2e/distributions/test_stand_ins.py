"""k0s and RKE2 on the lab's stand-ins: real etcd and API servers, which outlive the unit that has started them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab import rke2 as rke2_files
from deploy.lab.checks import api_ready
from deploy.lab.lab import READY_S, Lab
from deploy.lab.virtual_ip import get_virtual_ip
from quorate.engine.options import RestoreOptions
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.stand_ins import HEALTHY, UNTRIED, add_secret, list_readable
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.inputs import Requester
from worker.service.operations.plan_and_run import make_plan
from worker.service.operations.requests import build_request

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm]
MOVED_ROOT = "/var/lib/edge"
# The node also gets a ctr on its path, which does not know the socket of RKE2.
MOVE_RKE2 = f"""
pkill --exact kubelet
{rke2_files.ROOT}/bin/crictl --runtime-endpoint {rke2_files.SOCKET} --timeout 60s rmp --all --force
systemctl stop {rke2_files.UNIT}
rm {rke2_files.MANIFESTS}/*
mv {rke2_files.ROOT} {MOVED_ROOT}
echo 'data-dir: {MOVED_ROOT}' >>/etc/rancher/rke2/config.yaml
ln -s {MOVED_ROOT}/bin/ctr /usr/local/bin/ctr
timeout {READY_S} systemctl start {rke2_files.UNIT}
"""


@pytest.fixture
def single_rke2() -> Iterator[Lab]:
    yield from run_lab("m", shape="rke2", control_plane="distribution", members=1)


def test_rke2_with_another_data_dir_is_found_and_restored(single_rke2: Lab, tmp_path: Path) -> None:
    lab, data_dir = single_rke2, f"{MOVED_ROOT}/server/db/etcd"
    run_on_node(lab, MOVE_RKE2)
    older, name = add_secret(lab), run_on_node(lab, f"cat {data_dir}/name")
    with set_up_machine(lab, tmp_path / "home") as machine:
        machine.type(f"quorate init {machine.node} --store ./backups --cluster {lab.name}")
        quorate = machine.cli
        assert load_settings(quorate.config).get_cluster(lab.name).etcd.data_dir == data_dir
        programs = load_settings(Path(lab.config)).get_cluster(lab.name).etcd.programs
        changes = {"etcd": {"programs": programs}, "backup": {"continuous": "off"}}
        write_fields(quorate, {"clusters": {lab.name: changes}})
        quorate.up()
        machine.wait_for_backup(lab.name)
        younger = add_secret(lab)
        result = quorate.restore(*HEALTHY, *UNTRIED)
    assert (result["outcome"], list_readable(lab, older, younger)) == ("restored", [older])
    assert run_on_node(lab, f"cat {data_dir}/name; stat -c ' %U' {data_dir}/member") == f"{name} etcd"
    assert "cleanup in progress: kube-scheduler" in run_on_node(lab, f"journalctl -u {rke2_files.UNIT}")
    traces = f"ls -d {rke2_files.ROOT} {MOVED_ROOT}/force-restart {MOVED_ROOT}/agent/*quorate* 2>/dev/null; true"
    assert run_on_node(lab, f"set +e; {traces}") == ""


@pytest.fixture(scope="module")
def single_k0s() -> Iterator[QuorateCli]:
    for lab in run_lab("m0", shape="k0s", control_plane="distribution", members=1):
        yield from run_daemon(lab)


def test_single_controller_of_k0s_is_restored_from_its_backup(single_k0s: QuorateCli) -> None:
    older = add_secret(single_k0s.lab)
    single_k0s.backup()
    younger = add_secret(single_k0s.lab)
    result = single_k0s.restore(*HEALTHY, *UNTRIED)
    assert (result["outcome"], list_readable(single_k0s.lab, older, younger)) == ("restored", [older])


def test_plan_closes_the_ports_in_the_configuration_of_k0s(single_k0s):
    config = "/etc/k0s/k0s.yaml"
    single_k0s.backup()
    run_on_node(single_k0s.lab, f"cp {config} {config}.usual; echo '  api: {{k0sApiPort: 9555}}' >> {config}")
    try:
        wiring = Wiring(load_settings(single_k0s.config), chain="cli")
        request = build_request(wiring.settings, "restore", single_k0s.cluster, Requester(), RestoreOptions())
        assert 9555 in make_plan(wiring, "restore", request).chosen.shares[0].clients.ports
        wiring.hosts.close()
    finally:
        run_on_node(single_k0s.lab, f"mv {config}.usual {config}")


def test_stopped_controller_of_k0s_gives_up_the_virtual_ip(single_k0s):
    lab, address = single_k0s.lab, get_virtual_ip(single_k0s.lab.nodes[0])
    wait_until(lambda: api_ready(lab, f"https://{address}:6443"), poll_s=0.5)
    single_k0s.json("freeze", lab.name, "--confirm", lab.name, *HEALTHY, *UNTRIED)
    assert address not in run_on_node(lab, "ip address; nft list ruleset")
