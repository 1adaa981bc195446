"""Kubernetes' image of etcd 3.6.4 has no restore tool, so a sandbox on a member takes the one in the store."""

import pytest

from deploy.lab.etcd_release import get_release, restore_tool
from deploy.lab.machine import NodeFile, pack_files
from deploy.lab.wreck import get_container
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.member_sandbox import list_sandbox_leftovers
from tests.support.e2e.rolling_work import on_node

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.kubeadm]


def test_image_without_a_restore_tool_is_a_finding_until_a_backup_has_stored_one() -> None:
    for lab in run_lab("sbk", control_plane="static-pods", shape="kubeadm"):
        for cli in run_daemon(lab):
            proof = ("snapshots", "verify", cli.cluster, "--restore", "--on-member")
            cli.backup()
            assert "no-restore-tool" in cli.run("-o", "json").stdout
            assert "page no-restore-tool" in cli.json(*proof, exit_code=4)["error"]["next"]
            tool = NodeFile(restore_tool(lab.spec), get_release(lab.spec).path("etcdutl").read_bytes(), 0o755)
            get_container(lab, lab.nodes[0]).put_archive("/", pack_files([tool]))
            cli.backup()
            on_node(cli, lab.nodes[0], f"rm {tool.path}")
            assert "no-restore-tool" not in cli.run("-o", "json").stdout
            assert cli.json(*proof)["outcome"] == "proved"
            assert list_sandbox_leftovers(cli) == []
