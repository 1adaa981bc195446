"""A cluster is lost with all its machines, and comes back on the lab's spares under another name."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.lab.lab import Lab, Node, node_exec, wreck
from deploy.lab.lost_site import NEW
from deploy.lab.process import poll_until
from deploy.lab.quorate_yaml import build_authority_entry, build_member_entry
from tests.support.e2e.backup_policy import change_backup_policy, find_stored_objects
from tests.support.e2e.etcd_keys import find_highest_revision, put_key
from tests.support.e2e.inventory_edits import trust_keys
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_site import blank_spares, check_undo_of_failed_swap, init_at_new_site
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.waiting import wait_until
from worker.service.setup.keys import read_signing_key

pytestmark = [pytest.mark.lab, pytest.mark.long]

LAID = "/etc/etcd /etc/kubernetes /var/lib/quorate/fence /etc/systemd/system/*/etcd.service"
LIST_FILES = f"find {LAID} ! -type d ! -name '.*' 2>/dev/null"
WAIT_S = 240


@pytest.fixture(params=["systemd-1-1", "systemd-1-3", pytest.param("static-pods-1-1", marks=pytest.mark.kubeadm)])
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    """A control plane, the number of its members, and the number of spares, which have only the programs."""
    control_plane, members, spares = request.param.rsplit("-", 2)
    for made in run_lab("ls", members=int(members), spares=int(spares), control_plane=control_plane):
        if control_plane == "systemd":
            blank_spares(made)
        yield made


def back_up_old_site(lab: Lab) -> tuple[str, str]:
    """Return the ids of a backup without the keys of the authorities, and of a later one with them."""
    quorate = QuorateCli(lab, Path(lab.config))
    inventory = yaml.safe_load(quorate.config.read_text())
    try:
        quorate.up()
        keyless = quorate.backup()["snapshot"]
        inventory["clusters"][lab.name]["backup"]["bundle"] = {"ca_keys": True}
        if lab.spec.control_plane == "systemd":  # no node has the key of etcd's authority
            inventory["clusters"][lab.name]["etcd"]["authority"] = build_authority_entry(lab.spec)
        quorate.config.write_text(yaml.safe_dump(inventory))
        quorate.reload()
        assert run_kubectl(lab, lab.nodes[0], "create", "secret", "generic", "kept", "--from-literal=a=b")
        return keyless, quorate.backup()["snapshot"]
    finally:
        quorate.down()


def install_at_new_site(lab: Lab) -> QuorateCli:
    """Write an inventory that has only the new cluster. The state and etcd's client certificate are lost."""
    home, inventory = lab.folder / "new", yaml.safe_load(Path(lab.config).read_text())
    home.mkdir()
    entry = inventory["clusters"].pop(lab.name)
    entry["members"] = [build_member_entry(each) for each in lab.spares]
    entry["kubernetes"]["api_urls"] = [each.api_url for each in lab.spares]
    entry["etcd"]["tls"] = {name: f"file:{home}/pki/{name}.pem" for name in ("ca", "cert", "key")}
    if lab.spec.control_plane == "static-pods":
        entry["kubernetes"]["kubeconfig"] = f"file:{home}/admin.conf"
    inventory |= {"state_dir": str(home / "state"), "clusters": {NEW: entry}}
    (home / "quorate.yaml").write_text(yaml.safe_dump(inventory))
    quorate = QuorateCli(lab, home / "quorate.yaml")
    trust_keys(quorate, read_signing_key(lab.folder / "state"))
    return quorate


def run_kubectl(lab: Lab, node: Node, *words: str) -> str:
    """Return the output of kubectl on a node, as the lab's administrator; "" if it fails."""
    assert lab.kubeconfig
    script = 'printf %s "$0" > /run/admin.conf; kubectl --kubeconfig /run/admin.conf "$@"'
    argv = ["sh", "-c", script, Path(lab.kubeconfig).read_text(), "--server", node.api_url, *words]
    exit_code, output = node_exec(lab, node, argv)
    return "" if exit_code else output.strip()


def count_controllers(lab: Lab, node: Node) -> int:
    return len(node_exec(lab, node, ["pidof", "kube-controller-manager", "kube-scheduler"])[1].split())


def list_refusals(quorate: QuorateCli, snapshot: str) -> set[str]:
    refused = quorate.json("restore", NEW, "--snapshot", snapshot, "--confirm", NEW, exit_code=4)
    return {gate["id"] for gate in refused["refusals"]}


def test_lost_cluster_serves_on_new_machines_and_controllers_wait_for_a_thaw(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    keyless, whole = back_up_old_site(lab)
    if len(lab.spares) > 1:  # a systemd node has no admin.conf, so the kubeconfig is named
        quorate = init_at_new_site(lab, lab.folder / "new", monkeypatch, f"--kubeconfig={lab.kubeconfig}")
    else:
        quorate = install_at_new_site(lab)
    latest, first = f"{lab.name}/latest", lab.spares[0]
    assert "no-ca-keys" in list_refusals(quorate, keyless)
    assert list_refusals(quorate, latest) == {"old-site-answers"}
    for node in lab.nodes:
        wreck(lab, "stop-node", node.name)
    try:
        quorate.up()
        shown = quorate.run("plan", "restore", NEW, "--snapshot", latest, "--verbose").stdout
        assert "afterwards load balancer and DNS" in shown
        check_undo_of_failed_swap(quorate, latest, data_dir_pattern="/var/lib/etcd", find_command=LIST_FILES)
        result = quorate.json("restore", NEW, "--snapshot", latest, "--confirm", NEW)
        assert (result["outcome"], result["snapshot"]) == ("restored", whole)
        assert [each for each in result["findings"] if "has not got" in each or "delete node ls" in each] == []
        assert result["next"].endswith(f"thaw {NEW}")
        for node in lab.spares:
            assert run_kubectl(lab, node, "get", "secret", "kept", "-o", "jsonpath={.data.a}") == "Yg=="
            assert count_controllers(lab, node) == 0
        if lab.spec.control_plane == "static-pods":
            names = {f"node/{each.name}" for each in lab.spares}
            for selector in ((), ("-l", "node-role.kubernetes.io/control-plane")):
                assert set(run_kubectl(lab, first, "get", "nodes", "-o", "name", *selector).split()) == names
            record = run_kubectl(lab, first, "get", "configmap", "-n", "kube-system", "kubeadm-config", "-o", "yaml")
            assert f"controlPlaneEndpoint: {first.address}:6443" in record
        assert "the controllers stay stopped until you release them" in quorate.run("inspect", NEW).stdout

        wreck(lab, "reboot", first.name)
        assert poll_until(lambda: bool(run_kubectl(lab, first, "get", "--raw", "/readyz")), WAIT_S)
        assert count_controllers(lab, first) == 0
        assert quorate.json("thaw", NEW, "--confirm", NEW)["outcome"] == "thawed"
        assert [count_controllers(lab, node) for node in lab.spares] == [2] * len(lab.spares)
        assert quorate.json("backup", NEW)["outcome"] in {"verified", "degraded"}
        again = quorate.run("restore", NEW, "--snapshot", latest, "--confirm", NEW)
        assert (again.returncode, "only onto blank machines" in again.stderr) == (2, True)
    finally:
        quorate.down()


def write_after_backup(lab: Lab) -> tuple[str, int]:
    """Create a Secret that only the change log has. Return the first of two backups, and a revision with it."""
    change_backup_policy(lab, continuous={"every": "1s"}, bundle={"ca_keys": True})
    quorate = QuorateCli(lab, Path(lab.config))
    inventory = yaml.safe_load(quorate.config.read_text())
    inventory["clusters"][lab.name]["etcd"]["authority"] = build_authority_entry(lab.spec)
    quorate.config.write_text(yaml.safe_dump(inventory))
    try:
        quorate.up()
        earlier = quorate.backup()["snapshot"]
        put_key(quorate, "/between")
        quorate.backup()
        assert run_kubectl(lab, lab.nodes[0], "create", "secret", "generic", "late", "--from-literal=a=b")
        revision = find_highest_revision(quorate)
        put_key(quorate, "/later")
        verify = ("snapshots", "verify", lab.name, "--revision", str(revision + 1))
        wait_until(lambda: quorate.run(*verify).returncode == 0, poll_s=1)
        return earlier, revision
    finally:
        quorate.down()


@pytest.mark.parametrize("lab", ["systemd-1-1"], indirect=True)
def test_writes_after_the_backup_come_back_from_the_change_log_of_the_lost_cluster(lab: Lab) -> None:
    earlier, revision = write_after_backup(lab)
    wreck(lab, "stop-node", lab.nodes[0].name)
    quorate, restore = install_at_new_site(lab), ("restore", NEW, "--snapshot", f"{lab.name}/latest")
    try:
        quorate.up()
        assert "`--at latest` would save" in "".join(quorate.json("plan", *restore)["losses"])
        assert "log continues" in "".join(quorate.json("plan", *restore, "--revision", str(revision))["losses"])
        beyond = quorate.run("plan", *restore, "--revision", str(revision + 10**6))
        assert (beyond.returncode, f"{' '.join(restore)} --revision" in beyond.stderr) == (2, True), beyond.stderr
        result = quorate.json("restore", NEW, "--snapshot", earlier, "--at", "latest", "--confirm", NEW)
        assert result["moment"]["backup"] == earlier
        assert (result["outcome"], result["moment"]["revision"] > revision) == ("restored", True)
        assert result["moment"]["chain"], "the moment is no plain backup"
        assert run_kubectl(lab, lab.spares[0], "get", "secret", "late", "-o", "jsonpath={.data.a}") == "Yg=="
        assert not find_stored_objects(lab, "folded/*/*")
    finally:
        quorate.down()
