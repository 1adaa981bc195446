"""One server of K3s as its script installs it: from SQLite to a restore across a rotation of its token."""

import shutil

import pytest
import yaml

from deploy.lab.k3s_files import CONFIG, ROOT
from deploy.lab.k3s_program import ETCD_VERSION
from tests.support.e2e.journey import move_console
from tests.support.e2e.k3s_lab import HEALTHY, K3S_MARKS
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.e2e.rolling_work import temporary_inventory
from tests.support.etcd.etcd_mirror import serve_etcd_release
from worker.daemon.monitoring import credential_watch
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring

pytestmark = K3S_MARKS
NEW_TOKEN, RESTART = "rotated-throwaway-token", "timeout 240 systemctl restart k3s"
FAILING_DROP_IN = "/etc/systemd/system/k3s.service.d/failing.conf"


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    """The first day: each message leads to the next step, until the cluster can be restored."""
    folder = tmp_path_factory.mktemp("k3s")
    for lab in run_lab("k1", shape="k3s", control_plane="distribution", members=1, variant="sqlite"):
        with set_up_machine(lab, folder / "home") as machine, serve_etcd_release(folder, ETCD_VERSION) as mirror:
            init = f"quorate init {machine.node} --store ./backups --cluster prod"
            assert "SQLite" in machine.type(init, exit_code=4).said
            run_on_node(lab, f"sed -i 's/^cluster-init:.*/cluster-init: true/' {CONFIG} && {RESTART}")
            assert "fetch-etcd" in machine.type(init).said
            move_console(machine)
            assert machine.type("quorate up --detach").next.startswith("quorate fetch-etcd prod")
            machine.type(f"quorate fetch-etcd prod {mirror.options}")
            yield machine


def test_old_token_comes_with_the_restore_and_goes_with_a_rollback(machine):
    lab, cli, read_token = machine.lab, machine.cli, f"sed -n 's/^token: \\(.*:\\)*//p' {CONFIG}"
    old_token = run_on_node(lab, read_token)
    restore = ("restore", "prod", "--snapshot", cli.json("backup", "prod")["snapshot"], "--confirm", "prod", *HEALTHY)
    cli.down()  # its follower would take a backup with the new token at once
    run_on_node(lab, f"k3s token rotate --token {old_token} --new-token {NEW_TOKEN}")
    assert "is newer than that of" in cli.run("doctor", "--verbose", "prod").stdout
    cli.up()
    run_on_node(lab, f"sed -i s/{old_token}/{NEW_TOKEN}/ {CONFIG} && {RESTART}")
    assert "--with-old-token" in str(cli.json(*restore, exit_code=4)["refusals"])

    fail_with_old_token = f"[Service]\\nExecStartPre=/bin/grep -q rotated {CONFIG}\\n"
    run_on_node(
        lab, f"printf '{fail_with_old_token}' | install -Dm644 /dev/stdin {FAILING_DROP_IN}; systemctl daemon-reload"
    )
    held = cli.json(*restore, "--with-old-token", exit_code=10)
    assert cli.json("rollback", held["operation"], exit_code=9)["outcome"] == "undone"
    assert run_on_node(lab, read_token) == NEW_TOKEN

    run_on_node(lab, f"rm {FAILING_DROP_IN}; systemctl daemon-reload")
    shutil.rmtree(machine.home / "backups/tools")  # `etcd.programs` still has it
    result = cli.json(*restore, "--with-old-token")
    assert "valid again" in str(result["findings"])
    assert run_on_node(lab, read_token) == old_token
    assert run_on_node(lab, f"cat {ROOT}/server/token.before-{result['operation']}") == NEW_TOKEN
    recorded = b"".join(path.read_bytes() for path in (machine.home / "state").rglob("*") if path.is_file())
    assert [token for token in (old_token, NEW_TOKEN) if token.encode() in recorded] == []


def test_own_certificates_follow_those_of_the_server(machine, monkeypatch):
    wiring = Wiring(load_settings(machine.cli.config), chain="cli")
    before = wiring.credential_expiry.read_expiries(wiring.settings.get_cluster("prod"))
    run_on_node(machine.lab, f"systemctl stop k3s && k3s certificate rotate && {RESTART}")
    monkeypatch.setattr(credential_watch, "RENEW_BEFORE_S", 400 * 86400)
    credential_watch.renew_own_credentials(wiring, "prod")
    wiring.hosts.close()
    after = wiring.credential_expiry.read_expiries(wiring.settings.get_cluster("prod"))
    assert {kind for kind in before if after[kind] > before[kind]} == {"etcd-client", "kubeconfig"}
    machine.type("quorate backup prod")
    machine.cli.run("inspect", "prod", "--wait")  # `doctor` fails until the controllers have their Leases again
    assert "is newer than" not in machine.type("quorate doctor prod --verbose").said


def test_doctor_calls_a_token_unknown_that_it_cannot_read(machine):
    token = f"{ROOT}/server/token"
    run_on_node(machine.lab, f"mv {token} {token}.away")
    try:
        assert "it is unknown whether the token was rotated" in " ".join(
            machine.cli.run("doctor", "--verbose", "prod").stdout.split()
        )
    finally:
        run_on_node(machine.lab, f"mv {token}.away {token}")


def test_doctor_names_the_agent_of_rancher(machine):
    run_on_node(machine.lab, "systemd-run --unit=rancher-system-agent sleep 600")
    try:
        assert "the gate rancher-agent" in machine.type("quorate doctor prod --verbose", exit_code=3).said
    finally:
        run_on_node(machine.lab, "systemctl stop rancher-system-agent")


def test_stopped_server_is_read_with_the_etcd_of_the_store(machine, tmp_path):
    cli = machine.cli
    with temporary_inventory(cli), serve_etcd_release(tmp_path, ETCD_VERSION) as mirror:
        inventory = yaml.safe_load(cli.config.read_text())
        cluster = inventory["clusters"]["prod"]
        del cluster["etcd"]["programs"]
        cli.config.write_text(yaml.safe_dump(inventory))
        machine.type(f"quorate fetch-etcd prod {mirror.options}")
        run_on_node(machine.lab, "k3s kubectl create configmap late && systemctl stop k3s")
        result = cli.json("restore", "prod", "--from-member", cluster["members"][0]["name"], "--confirm", "prod")
    assert result["outcome"] == "restored"
    assert run_on_node(machine.lab, "k3s kubectl get configmap late -o name") == "configmap/late"
