"""K3s with another data directory and a load balancer: a restore, and a lost site whose store has no restore tool."""

import shutil

import pytest

from deploy.lab.k3s_files import CONFIG, ROOT, get_root
from deploy.lab.k3s_program import ETCD_VERSION
from deploy.lab.lab import wreck
from deploy.lab.virtual_ip import SECOND_HOST, get_virtual_ip
from deploy.lab.workloads import create_volume
from tests.support.e2e.backup_policy import find_stored_objects
from tests.support.e2e.journey import begin_journey, move_console
from tests.support.e2e.k3s_lab import HEALTHY, K3S_MARKS
from tests.support.e2e.lab_secrets import create_secret, read_secret
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.etcd.etcd_mirror import serve_etcd_release
from tests.tools.year.installer import ask_installer

pytestmark = K3S_MARKS


@pytest.fixture(scope="module")
def mirror(tmp_path_factory):
    with serve_etcd_release(tmp_path_factory.mktemp("mirror"), ETCD_VERSION) as server:
        yield server


@pytest.fixture(scope="module")
def journey(tmp_path_factory, mirror):
    for lab in run_lab("km", shape="k3s", control_plane="distribution", members=1, spares=1, variant="moved"):
        with begin_journey(lab, tmp_path_factory.mktemp("k3s")) as journey:
            journey.init_options = mirror.options
            journey.protect()
            yield journey


def test_installer_still_works_after_a_restore(journey):
    lab = journey.lab
    create_volume(lab, lab.nodes[0])
    snapshot = journey.machine.cli.json("backup", "prod")["snapshot"]
    create_secret(lab, "after-the-backup", "lost")
    journey.machine.cli.json("restore", "prod", "--snapshot", snapshot, "--confirm", "prod", *HEALTHY)
    assert read_secret(lab, lab.nodes[0], "after-the-backup") is None
    assert ask_installer(lab, 0) == []
    assert run_on_node(lab, f"ls -d {ROOT}/server 2>/dev/null || true") == ""


def test_lost_site_gets_a_new_endpoint_and_fetches_its_tool(journey, mirror):
    lab, (spare,) = journey.lab, journey.lab.spares
    old, new = get_virtual_ip(spare), get_virtual_ip(spare, SECOND_HOST)
    run_on_node(lab, f"echo 'tls-san: [{old}]' >> {CONFIG}")
    create_secret(lab, "at-the-old-site", "kept")
    journey.back_up()
    journey.type("quorate down")
    wreck(lab, "stop-node", lab.nodes[0].name)
    for path in find_stored_objects(lab, "tools"):
        shutil.rmtree(path)

    with set_up_machine(lab, journey.machine.home.with_name("new-site")) as machine:
        shutil.copy(journey.machine.home / "prod-age.key", machine.home)
        node = f"{lab.spec.account}@{spare.address}"
        init = f"quorate init {node} --from prod --store {journey.store} --age-key prod-age.key"
        assert "quorate fetch-etcd prod-new" in machine.type(machine.type(init, exit_code=2).next).said
        move_console(machine)
        advised = machine.type("quorate up --detach").next
        assert "--endpoint" in advised
        restore = f"{advised.partition('  #')[0]} --endpoint {old}={new} --confirm prod-new"
        fetch = machine.type(restore, exit_code=4).next.partition("  #")[0]
        assert machine.type(f"{fetch} {mirror.options}").next == advised
        machine.type(restore)

    assert read_secret(lab, spare, "at-the-old-site") == "kept"
    certificate = f"{get_root(lab.spec)}/server/tls/serving-kube-apiserver.crt"
    for command in (f"cat {CONFIG}", f"openssl x509 -noout -ext subjectAltName -in {certificate}"):
        text = run_on_node(lab, command, 1)
        assert (new in text, old in text) == (True, False), text
