"""Nodes without a restore tool, with a firewall that does not work, or with certificates that etcd makes itself."""

import re
import shutil

import pytest

from deploy.lab.binaries import ETCD
from deploy.lab.lab import wreck
from quorate.node.firewall.client_firewall import NFT_PATH
from tests.support.cli.terminal_session import run_on_terminal
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.journey import move_console
from tests.support.e2e.new_machine import set_up_machine
from tests.support.e2e.pods import run_on_all_nodes
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.etcd.etcd_mirror import serve_etcd_release

pytestmark = [pytest.mark.lab, pytest.mark.long]
CLOSED_PROXY = {"https_proxy": "http://127.0.0.1:1", "no_proxy": ""}
HIDE_TOOLS = "for tool in etcdutl etcdctl; do rm /usr/local/bin/$tool; mount --bind /dev/null /opt/etcd/$tool; done"
HEALTHY = "--snapshot latest --override-gate quorum-healthy --reason test"


@pytest.fixture(scope="module")
def mirror(tmp_path_factory):
    with serve_etcd_release(tmp_path_factory.mktemp("mirror"), ETCD["3.6"].version) as server:
        yield server


@pytest.fixture(scope="module")
def machine(bare_lab, tmp_path_factory):
    run_on_all_nodes(bare_lab, "sh", "-ec", HIDE_TOOLS)
    with set_up_machine(bare_lab, tmp_path_factory.mktemp("prod") / "home") as machine:
        machine.type(f"quorate init {machine.node} --store ./backups --cluster prod")
        move_console(machine)
        machine.type("quorate up --detach")
        machine.wait_for_first_backup("prod")
        yield machine


@pytest.mark.parametrize(("answer", "exit_code", "message"), [("", 0, "is refused"), ("y", 3, "was not fetched")])
def test_init_downloads_only_after_a_yes(machine, tmp_path, answer, exit_code, message):
    with set_up_machine(machine.lab, tmp_path / "home") as other:
        words = ["init", other.node, "--store", "./backups", "--cluster", "prod", "--ca-keys"]
        answers = [("Download etcd's release", answer), ("Webhook:", "")]
        code, screen = run_on_terminal(words, answers, other.home, other.environment | CLOSED_PROXY)
    screen = " ".join(screen.split())
    assert (code, message in screen, "fetching" in screen) == (exit_code, True, bool(answer)), screen
    assert other.cli.config.exists()


def test_every_up_warns_until_the_advice_of_an_incident_fetches_the_tool(machine, mirror):
    assert machine.type("quorate up --detach").next.startswith("quorate fetch-etcd prod")
    wreck(machine.lab, "quorum-loss")
    fetch, _, comment = machine.type("quorate --fresh", exit_code=3).next.partition("  #")
    restore = f"quorate restore prod --from-member {machine.lab.nodes[2].name}"
    assert (fetch, comment.endswith(restore)) == ("quorate fetch-etcd prod", True)
    assert machine.type(f"{restore} --confirm prod", exit_code=4).next.startswith(fetch)
    assert machine.type(f"{fetch} {mirror.options}").next == restore
    machine.type(f"{restore} --confirm prod")
    warnings = [line for line in machine.type("quorate up --detach").said.splitlines() if "warning" in line]
    assert [each for each in warnings if "reboots" not in each] == []


def test_fetch_reports_a_place_that_has_not_got_the_programs(machine, mirror):
    shutil.rmtree(machine.home / "backups/tools", ignore_errors=True)
    (machine.home / "file").touch()
    write_fields(machine.cli, {"clusters": {"prod": {"etcd": {"programs": f"{machine.home}/file/etcd"}}}})
    assert "has not got the programs" in machine.type(f"quorate fetch-etcd prod {mirror.options}", exit_code=3).said
    assert list((machine.home / "backups/tools").rglob("*.zst"))


def test_node_with_a_broken_firewall_is_named_and_does_not_hold_the_restore(machine, mirror):
    broken, sound, gone = machine.lab.nodes
    machine.run_command(f"quorate fetch-etcd prod {mirror.options}")
    machine.type("quorate backup prod")
    run_on_node(machine.lab, f"mv {NFT_PATH} {NFT_PATH}.real && cp /bin/false {NFT_PATH}")
    wreck(machine.lab, "stop-node", gone.name)
    restore = f"quorate restore prod --without {gone.name} --powered-off {gone.name}=test {HEALTHY}"
    plan = " ".join(machine.type(f"{restore} --dry-run").said.split())
    assert f"systemd cannot load a firewall rule on {broken.name}" in plan
    assert f"on {sound.name}, but can reach {broken.name}" in plan
    result = machine.read_json(f"{restore} --confirm prod")
    assert f"on {sound.name}, but can reach {broken.name}" in str(result["findings"])
    assert gone.address in run_on_node(machine.lab, "nft list ruleset", 1)
    assert gone.address not in run_on_node(machine.lab, f"{NFT_PATH}.real list ruleset")


def test_end_of_a_certificate_that_etcd_has_made_is_shown(alone_lab, tmp_path):
    """etcd keeps a pair that it finds, so one for 20 days stands for one that it has made last year."""
    unit, folder = "/etc/systemd/system/etcd.service", "/var/lib/etcd/default/fixtures/peer"
    flags = "s/--peer-client-cert-auth=true/--peer-auto-tls/; s/--peer-(trusted-ca|cert|key)-file=[^ ]*//"
    run_on_node(alone_lab, f"sed -Ei '{flags}' {unit}; systemctl daemon-reload; systemctl restart etcd")
    pair = f"-keyout {folder}/key.pem -out {folder}/cert.pem"
    run_on_node(alone_lab, f"test -f {folder}/cert.pem; openssl req -x509 -noenc -subj /O=etcd -days 20 {pair}")
    with set_up_machine(alone_lab, tmp_path / "home") as machine:
        machine.type(f"quorate init {machine.node} --store ./backups --cluster prod")
        screen = " ".join(machine.type("quorate inspect prod", exit_code=3).said.split())
    assert re.search("(19|20) d cert.pem .* certificate-soon", screen)
