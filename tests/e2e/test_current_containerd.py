"""kubeadm on a containerd whose daemon mounts the images, as it does since 2.2. The node has no etcdutl."""

import json

import pytest

from deploy.lab.binaries import CONTAINERD, ETCD, make_recipe
from deploy.lab.lab import put_files
from deploy.lab.machine import NodeFile
from deploy.lab.process import poll_until
from deploy.lab.ready import await_ready
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.etcd_mirror import serve_etcd_release

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.kubeadm]
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
LEFTOVERS = (
    "{ ls /run; ctr -n k8s.io snapshots ls; cat /proc/mounts; } 2>&1 | grep -E 'quorate-image|mount-manager' || :"
)


@pytest.fixture(scope="module")
def cli():
    make_recipe(CONTAINERD, print)
    for lab in run_lab("ctd", members=1, control_plane="static-pods"):
        names = [name for name, _ in CONTAINERD.programs]
        put_files(
            lab,
            lab.nodes[0],
            [NodeFile(f"/usr/bin/{each}", CONTAINERD.path(each).read_bytes(), 0o755) for each in names],
        )
        versions = run_on_node(lab, "systemctl restart containerd kubelet; ctr version")
        assert versions.count(CONTAINERD.version) == 2, versions
        await_ready(lab, 120)
        yield from run_daemon_with_backup(lab)


def read_tool_check(cli):
    checks = json.loads(cli.run("doctor", cli.cluster, "-o", "json").stdout)["checks"]
    return next(each for each in checks if each["id"] == "restore-tool")


def restore_and_list_commands(cli):
    result = cli.restore(*OVERRIDE)
    assert result["outcome"] == "restored"
    assert poll_until(lambda: not run_on_node(cli.lab, LEFTOVERS), 60), run_on_node(cli.lab, LEFTOVERS)
    return " ".join(command for _, command in cli.acts(result["operation"]))


def test_restore_takes_its_tool_from_the_image(cli):
    run_on_node(cli.lab, "mount --make-shared /run")  # systemd does that on a machine, but not in a container
    assert read_tool_check(cli)["ok"]
    assert "images mount" in restore_and_list_commands(cli)


def test_restore_takes_the_fetched_tool_if_the_image_yields_none(cli, tmp_path):
    run_on_node(cli.lab, "mount --make-private /run")
    check, refusal = read_tool_check(cli), cli.restore(*OVERRIDE, exit_code=4)["error"]
    assert (check["ok"], "fetch-etcd" in check["next"], "fetch-etcd" in refusal["next"]) == (False, True, True)
    with serve_etcd_release(tmp_path, ETCD["3.6"].version) as mirror:
        cli.json("fetch-etcd", cli.cluster, *mirror.options.split())
    assert read_tool_check(cli)["ok"]
    assert "images mount" not in restore_and_list_commands(cli)
