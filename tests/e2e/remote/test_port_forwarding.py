"""Nodes whose sshd forwards no port: members are asked, backed up and verified directly."""

import json
from collections.abc import Iterator

import pytest

from deploy.lab.lab import load
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node

pytestmark = [pytest.mark.lab, pytest.mark.long]
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
SETTINGS = "/etc/ssh/sshd_config.d/00-hardened.conf"
RESTART = "systemctl reset-failed ssh; systemctl restart ssh"


@pytest.fixture
def hardened(bare: QuorateCli) -> Iterator[QuorateCli]:
    """The daemon is started anew: a connection keeps the settings that it was begun with."""
    numbers = range(len(bare.lab.machines))
    bare.down()
    try:
        for number in numbers:
            run_on_node(bare.lab, f"echo AllowTcpForwarding no >{SETTINGS}; {RESTART}", number)
        bare.up()
        yield bare
    finally:
        for number in numbers:
            run_on_node(bare.lab, f"rm {SETTINGS}; {RESTART}", number)


def test_cluster_is_restored_without_ssh_port_forwarding(hardened: QuorateCli) -> None:
    load(hardened.lab, 4)
    checks = json.loads(hardened.run("doctor", hardened.cluster, "-o", "json").stdout)["checks"]
    said = {each["said"] for each in checks if each["id"] == "forwarding"}
    assert said == {"sshd does not forward ports: etcd is reached directly"}
    revision = hardened.backup()["revision"]
    result = hardened.restore(*OVERRIDE)
    assert (result["outcome"], result["revision"]) == ("restored", revision)
    assert not [path for node in hardened.lab.nodes for path in list_leftovers(hardened, node)]
