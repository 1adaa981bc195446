"""kubeadm on containerd 1.6, and on one whose daemon mounts the images, as since 2.2, and without `ctr`.

The nodes have no etcdutl.
"""

import json

import pytest

from deploy.lab.binaries import ETCD
from deploy.lab.lab import wreck
from deploy.lab.process import poll_until
from deploy.lab.ready import connect_etcd
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.e2e.rolling_work import edit_cluster
from tests.support.etcd.etcd_mirror import serve_etcd_release

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.kubeadm]
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
LEFTOVERS = (
    "{ ls /run; ctr -n k8s.io snapshots ls; cat /proc/mounts; } 2>&1 | grep -E 'quorate-image|mount-manager' || :"
)


@pytest.fixture
def cli(version):
    for lab in run_lab("ctd", members=1, control_plane="static-pods", variant="containerd-2" * (version == "2.4")):
        assert run_on_node(lab, "ctr version").count(f"Version:  {version}.") == 2
        yield from run_daemon_with_backup(lab)


def read_tool_check(cli):
    checks = json.loads(cli.run("doctor", cli.cluster, "-o", "json").stdout)["checks"]
    return next(each for each in checks if each["id"] == "restore-tool")


def restore_and_list_commands(cli):
    result = cli.restore(*OVERRIDE)
    assert result["outcome"] == "restored"
    assert poll_until(lambda: not run_on_node(cli.lab, LEFTOVERS), 60), run_on_node(cli.lab, LEFTOVERS)
    return " ".join(command for _, command in cli.acts(result["operation"]))


@pytest.mark.parametrize("version", ["1.6", "2.4"])
def test_restore_takes_its_tool_from_the_image(cli):
    assert read_tool_check(cli)["ok"]
    assert "images mount" in restore_and_list_commands(cli)


@pytest.mark.parametrize("version", ["2.4"])
def test_restore_takes_the_fetched_tool_if_the_image_yields_none(cli, tmp_path):
    run_on_node(cli.lab, "mount --make-private /run")
    check, refusal = read_tool_check(cli), cli.restore(*OVERRIDE, exit_code=4)["error"]
    assert (check["ok"], "fetch-etcd" in check["next"], "fetch-etcd" in refusal["next"]) == (False, True, True)
    with serve_etcd_release(tmp_path, ETCD["3.6"].version) as mirror:
        cli.json("fetch-etcd", cli.cluster, *mirror.options.split())
    assert read_tool_check(cli)["ok"]
    assert "images mount" not in restore_and_list_commands(cli)


@pytest.fixture
def cli_without_ctr():
    for lab in run_lab("noctr", control_plane="static-pods"):
        for number in range(len(lab.nodes)):
            run_on_node(lab, "rm /usr/bin/ctr", number)
        yield from run_daemon_with_backup(lab)


def test_member_joins_and_stopped_data_is_read_with_the_fetched_etcd(cli_without_ctr, tmp_path):
    cli, (first, second, third) = cli_without_ctr, cli_without_ctr.lab.nodes
    replace = ("replace-member", cli.cluster, third.name, "--confirm", cli.cluster)
    wreck(cli.lab, "wipe", third.name)
    assert "fetch-etcd" in cli.json(*replace, exit_code=4)["error"]["next"]
    with serve_etcd_release(tmp_path, ETCD["3.6"].version) as mirror:
        cli.json("fetch-etcd", cli.cluster, *mirror.options.split())
    assert cli.json(*replace)["outcome"] == "replaced"

    connect_etcd(cli.lab, first.client_url).call("POST", "/v3/kv/put", {"key": "bGF0ZQ==", "value": "MQ=="})
    for kind, node in (("stop", first), ("wipe", second), ("wipe", third)):
        wreck(cli.lab, kind, node.name)
    assert cli.restore("--from-member", first.name)["outcome"] == "restored"
    for number, node in enumerate(cli.lab.nodes):
        assert (
            connect_etcd(cli.lab, node.client_url).call("POST", "/v3/kv/range", {"key": "bGF0ZQ=="})["count"] == "1"
        )
        assert not run_on_node(cli.lab, "find /var/lib/quorate -type f -name 'etcd*' -size +1M", number)


def test_stopped_member_is_read_with_the_etcd_of_the_inventory():
    for lab in run_lab("noctr", members=1, control_plane="static-pods"):
        run_on_node(lab, "rm /usr/bin/ctr")
        for cli in run_daemon_with_backup(lab):
            with edit_cluster(cli) as cluster:
                cluster["etcd"]["programs"] = str(ETCD["3.6"].folder)
            url, late = lab.nodes[0].client_url, {"key": "bGF0ZQ=="}
            connect_etcd(lab, url).call("POST", "/v3/kv/put", {**late, "value": "MQ=="})
            wreck(lab, "stop", lab.nodes[0].name)
            assert cli.restore("--from-member", lab.nodes[0].name)["outcome"] == "restored"
            assert connect_etcd(lab, url).call("POST", "/v3/kv/range", late)["count"] == "1"
