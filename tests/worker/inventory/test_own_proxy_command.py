"""A process runs only the proxy commands of its own inventory, wherever a node's settings come from."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.errors import Denied, Unreachable
from quorate.remote.command import build_node
from tests.support.daemon.edited_inventory import format_inventory
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring


def test_only_proxy_command_of_present_inventory_runs(tmp_path: Path) -> None:
    own, foreign, config = tmp_path / "own", tmp_path / "foreign", tmp_path / "quorate.yaml"
    (tmp_path / "known_hosts").touch()
    ssh = {"proxy_command": f"touch {own}", "known_hosts": f"{tmp_path}/known_hosts"}
    config.write_text(format_inventory({"state_dir": str(tmp_path)}, ssh=ssh))
    wiring = Wiring(load_settings(config), "daemon")
    cluster = wiring.settings.get_cluster("demo")
    node = build_node("demo", cluster, cluster.members[0])
    with pytest.raises(Unreachable, match="the proxy command ended with exit code 0"):
        wiring.hosts.reach(node)
    assert own.exists()

    from_plan = replace(node, ssh=node.ssh.model_copy(update={"proxy_command": f"touch {foreign}"}))
    for connect in (wiring.hosts.reach, wiring.hosts.scan_host_keys):
        with pytest.raises(Denied, match="not in this machine's inventory"):
            connect(from_plan)
    assert not foreign.exists()

    config.write_text(format_inventory({"state_dir": str(tmp_path)}))
    wiring.settings = load_settings(config)
    with pytest.raises(Denied, match="not in this machine's inventory"):
        wiring.hosts.reach(node)
