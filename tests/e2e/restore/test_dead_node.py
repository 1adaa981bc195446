"""A dead node of kubeadm is replaced by a blank machine, with the old address and with another one."""

import re

import pytest

from deploy.lab.lab import READY_S, add_blank_machine, put_files, remove_container, wreck
from deploy.lab.machine import NodeFile
from deploy.lab.node_access import get_container, run_checked
from deploy.lab.quorate_yaml import build_member_entry
from deploy.lab.ready import await_ready
from tests.support.e2e.lab_secrets import create_secret, read_secret
from tests.support.e2e.next_commands import type_command
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.e2e.rolling_work import BUSY_MACHINE, edit_cluster, list_members, run_changing_lab
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]


@pytest.fixture(scope="module")
def quorate():
    yield from run_changing_lab("dn", members=3, control_plane="static-pods", spares=1, variant="virtual-ip")


def type_and_print(quorate, command):
    typed = type_command(quorate, command)
    print(typed)  # noqa: T201 - a failed test shows the whole session
    return typed


def confirm_advice(quorate, typed, runbook):
    assert typed.next.startswith(f"quorate {runbook} "), typed
    done = type_and_print(quorate, f"{typed.next} --confirm {quorate.cluster}")
    assert done.exit_code == 0, done
    return done


def test_blank_machine_with_the_old_address_becomes_the_member(quorate):
    lab, dead = quorate.lab, quorate.lab.nodes[1]
    create_secret(lab, "before-the-death", "kept")
    remove_container(get_container(lab, dead))
    add_blank_machine(lab, 2)
    run_on_node(lab, "umount /etc/hostname && hostnamectl set-hostname spare", 1)  # Docker has mounted that file
    misnamed = type_and_print(quorate, f"quorate lay {lab.name} --node {dead.name} --confirm {lab.name}")
    assert (misnamed.exit_code, "has the host name spare" in " ".join(misnamed.said.split())) == (4, True), misnamed
    assert type_and_print(quorate, misnamed.next).exit_code == 0
    laid = confirm_advice(quorate, type_and_print(quorate, "quorate --fresh"), "lay")
    keys = re.findall(r"/etc/kubernetes/pki/\S*ca\.key", " ".join(laid.said.split()).rpartition("finding copy")[2])
    assert "/etc/kubernetes/pki/ca.key" in keys
    put_files(
        lab, dead, [NodeFile(path, run_checked(lab, lab.nodes[0], "cat", path).encode(), 0o600) for path in keys]
    )
    refused = type_and_print(quorate, f"{laid.next} --confirm {lab.name}")
    assert refused.next.endswith("systemctl start kubelet.service")  # no package has started it
    assert type_and_print(quorate, refused.next).exit_code == 0
    confirm_advice(quorate, type_and_print(quorate, "quorate --fresh"), "replace-member")
    await_ready(lab, READY_S)
    assert read_secret(lab, dead, "before-the-death") == "kept"
    run_on_node(lab, "pidof keepalived && pidof haproxy", 1)


def test_blank_machine_with_another_address_takes_over_by_a_migration(quorate):
    lab, dead, (spare,) = quorate.lab, quorate.lab.nodes[2], quorate.lab.spares
    create_secret(lab, "before-the-move", "kept")
    wreck(lab, "stop-node", dead.name)
    migration = f"quorate migrate {lab.name} --remove {dead.name}"

    with edit_cluster(quorate) as cluster:
        cluster["members"][2] = {**build_member_entry(spare), "name": dead.name}
    assert migration in type_and_print(quorate, "quorate --fresh").next
    refused = type_and_print(quorate, f"quorate lay {lab.name} --node {dead.name} --confirm {lab.name}")
    assert (refused.exit_code, migration in refused.next) == (4, True), refused
    assert run_on_node(lab, "ls -A /etc/kubernetes/manifests 2>/dev/null || true", lab.machines.index(spare)) == ""

    with edit_cluster(quorate) as cluster:
        cluster["members"][2:] = map(build_member_entry, (dead, spare))
        cluster["kubernetes"]["api_urls"].append(spare.api_url)
    assert type_and_print(quorate, "quorate --fresh").next == migration
    result = quorate.json(*migration.split()[1:], "--confirm", lab.name, *BUSY_MACHINE)
    assert f"no pod of the virtual IP runs on {spare.name}" in str(result["findings"])
    assert list_members(quorate) == [*lab.nodes[:2], spare]
    assert read_secret(lab, spare, "before-the-move") == "kept"
    wait_until(lambda: type_and_print(quorate, "quorate --fresh").exit_code == 0, poll_s=2)
