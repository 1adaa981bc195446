"""`init`, the bundle, imports and a restore by hand, on a K3s with another unit name and another `data-dir`."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.k3s_files import CONFIG, ROOT
from deploy.lab.lab import Lab
from deploy.lab.wreck import read_node_file, run_checked
from tests.support.e2e.inventory_edits import temporary_fields
from tests.support.e2e.k3s_lab import HEALTHY, K3S_MARKS, run_k3s_lab
from tests.support.e2e.new_machine import NewMachine, set_up_machine
from tests.support.e2e.quorate_cli import run_on_node
from worker.inventory_file import load_settings

pytestmark = K3S_MARKS
UNIT, MOVED_ROOT, TOKEN = "k3s-edge.service", "/srv/k3s", "a-token-among-the-arguments"
AUDIT_POLICY, AUDIT_LOG = "/srv/audit-policy.yaml", "/srv/audit.log"
KUBECTL = "k3s kubectl"
# A new cluster in the other directory. The token is an argument of the unit, as the installer may write it.
REINSTALL = f"""set -e
systemctl disable --now k3s.service
mkdir -p {MOVED_ROOT}/agent {MOVED_ROOT}/server
cp -a {ROOT}/agent/images {ROOT}/agent/etc {MOVED_ROOT}/agent/
cp -a {ROOT}/server/manifests {MOVED_ROOT}/server/
rm -r {ROOT}/server
sed -i '/^token:/d' {CONFIG}
echo 'data-dir: {MOVED_ROOT}' >>{CONFIG}
printf 'apiVersion: audit.k8s.io/v1\\nkind: Policy\\nrules: [level: None]\\n' >{AUDIT_POLICY}
mkdir -p {CONFIG}.d
echo 'kube-apiserver-arg+: [audit-policy-file={AUDIT_POLICY}, audit-log-path={AUDIT_LOG}]' >{CONFIG}.d/audit.yaml
cd /etc/systemd/system
sed 's/k3s server$/k3s server --token {TOKEN}/' k3s.service >{UNIT}
rm k3s.service
systemctl daemon-reload
timeout 240 systemctl enable --now {UNIT}
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    for made in run_k3s_lab("ki", members=1):
        run_checked(made, made.nodes[0], "sh", "-c", REINSTALL)
        yield made


@pytest.fixture(scope="module")
def machine(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NewMachine]:
    with set_up_machine(lab, tmp_path_factory.mktemp("k3s") / "home") as made:
        made.type(f"quorate init {made.node} --store ./backups --cluster prod")
        text = made.cli.config.read_text()
        made.cli.config.write_text(text.replace('continuous: "on"', 'continuous: "off"'))  # it takes backups itself
        made.type("quorate up --detach")
        made.wait_for_backup("prod")
        yield made


def save_snapshot(machine: NewMachine, name: str, *flags: str) -> Path:
    lab, node = machine.lab, machine.lab.nodes[0]
    run_checked(lab, node, "k3s", "etcd-snapshot", "save", "--name", name, *flags)
    path = run_checked(lab, node, "find", f"{MOVED_ROOT}/server/db/snapshots", "-name", f"{name}-*").strip()
    copy = machine.home / Path(path).name
    copy.write_bytes(read_node_file(lab, node, path))
    return copy


def test_init_finds_unit_and_directory_and_the_first_backup_has_the_token(machine: NewMachine) -> None:
    cluster = load_settings(machine.cli.config).get_cluster("prod")
    assert (cluster.etcd.unit, cluster.etcd.data_dir) == (UNIT, f"{MOVED_ROOT}/server/db/etcd")
    assert [each.name for each in cluster.members] == [machine.lab.nodes[0].name]
    shown = machine.type("quorate snapshots show prod/latest").said
    assert (f"{MOVED_ROOT}/server/token" in shown, f"/etc/systemd/system/{UNIT}" in shown) == (True, True)
    assert (AUDIT_POLICY in shown, AUDIT_LOG in shown) == (True, False)
    checked = machine.cli.run("doctor", "--verbose")
    assert "would come back only if the new ones have etcdutl" in checked.stdout  # and nothing else is missing
    assert checked.stderr == ""
    files = (each for each in machine.home.rglob("*") if each.is_file())
    assert [each for each in files if TOKEN.encode() in each.read_bytes()] == []


@pytest.mark.parametrize(("name", "flags"), [("plain", ()), ("packed", ("--etcd-snapshot-compress",))])
def test_import_takes_the_snapshots_of_k3s(machine: NewMachine, name: str, flags: tuple[str, ...]) -> None:
    file = save_snapshot(machine, name, *flags)
    assert file.name.endswith(".zip") is bool(flags)
    imported = machine.cli.json("snapshots", "import", str(file), "prod", exit_code=3)
    assert imported["snapshot"] in machine.type("quorate snapshots ls prod").said


def test_imported_snapshot_is_restored_into_the_other_directory(machine: NewMachine) -> None:
    lab, cli = machine.lab, machine.cli
    run_on_node(lab, f"{KUBECTL} create secret generic older --from-literal=value=kept")
    file = save_snapshot(machine, "wanted", "--etcd-snapshot-compress")
    run_on_node(lab, f"{KUBECTL} create secret generic younger --from-literal=value=lost")
    snapshot = cli.json("snapshots", "import", str(file), "prod", exit_code=3)["snapshot"]
    programs = load_settings(Path(lab.config)).get_cluster(lab.name).etcd.programs
    with temporary_fields(cli, {"clusters": {"prod": {"etcd": {"programs": programs}}}}):
        cli.json("backup", "prod")  # it stores the restore tool
        result = cli.json("restore", "prod", "--snapshot", snapshot, "--confirm", "prod", *HEALTHY)
    assert (result["outcome"], run_on_node(lab, f"{KUBECTL} get secrets -o name")) == ("restored", "secret/older")
    assert run_on_node(lab, f"ls -d {MOVED_ROOT}/server/db/etcd.before-{result['operation']}")
    cli.json("backup", "prod")


def test_backups_are_still_shown_after_the_restore_of_k3s_itself(machine: NewMachine) -> None:
    lab, node = machine.lab, machine.lab.nodes[0]
    path = f"{MOVED_ROOT}/server/db/snapshots/{save_snapshot(machine, 'own').name}"
    reset = f"k3s server --token {TOKEN} --cluster-reset --cluster-reset-restore-path={path}"
    start = f"timeout 240 systemctl start {UNIT}"
    run_checked(lab, node, "sh", "-c", f"systemctl stop {UNIT} && timeout 240 {reset} && {start}")
    (cluster,) = json.loads(machine.cli.run("-o", "json").stdout)["clusters"]
    findings = [each["id"] for each in cluster["findings"]]
    assert (cluster["newest_backup"] is not None, "backup-other-id" in findings) == (True, True), findings
    machine.cli.run("backup", "prod")
    (cluster,) = json.loads(machine.cli.run("-o", "json").stdout)["clusters"]
    assert "backup-other-id" not in [each["id"] for each in cluster["findings"]]
