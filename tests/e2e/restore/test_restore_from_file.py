"""A dead cluster under systemd is restored from a file of `etcdctl snapshot save`, which Quorate has never seen."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.lab.lab import Lab, wreck
from deploy.lab.wreck import read_node_file
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from tests.support.e2e.etcd_keys import etcdctl_argv, put_key
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
ON_NODE, ETCDCTL, KEYS = "/var/backups/etcd/nightly.db", " ".join(etcdctl_argv()), 40
LIVE = "/var/lib/etcd/default"
SILENCE = "table inet t { chain in { type filter hook input priority 0; tcp dport { 2379, 2380 } drop; }; }"


@pytest.fixture
def cli(bare_lab: Lab) -> Iterator[QuorateCli]:
    made = QuorateCli(bare_lab, Path(bare_lab.config))
    yield made
    made.down()


def test_file_is_not_restored_beside_members_that_the_inventory_lacks(cli: QuorateCli, tmp_path: Path) -> None:
    lab, file = cli.lab, tmp_path / "snapshot.db"
    run_on_node(lab, f"{ETCDCTL} snapshot save /root/early.db")
    file.write_bytes(read_node_file(lab, lab.nodes[0], "/root/early.db"))
    entry = yaml.safe_load(cli.config.read_text())["clusters"][cli.cluster]
    plan = ("plan", "restore", cli.cluster, "--snapshot", str(file))
    run_on_node(lab, f"systemctl stop etcd; mv {LIVE} /root/aside")
    try:
        with temporary_cluster_fields(cli, members=entry["members"][:1]):
            (gate,) = cli.json(*plan, exit_code=4)["refusals"]
            assert gate["id"] == "member-outside"
            assert [node.name in gate["evidence"] for node in lab.nodes[1:]] == [True, True]
            for number in (1, 2):
                run_on_node(lab, f"systemctl stop etcd; nft '{SILENCE}'", number)
            assert [each["id"] for each in cli.json(*plan, exit_code=4)["refusals"]] == ["member-unchecked"]
            for number in (1, 2):
                run_on_node(lab, "nft delete table inet t", number)
            assert cli.json(*plan)["refusals"] == []
    finally:
        run_on_node(lab, f"mv /root/aside {LIVE}")
        for number in range(len(lab.nodes)):
            run_on_node(lab, "nft delete table inet t || true; systemctl start --no-block etcd", number)
    wait_until(lambda: cli.json("inspect", cli.cluster, exit_code=3)["quorum"]["holds"])


def test_dead_cluster_is_restored_from_a_file_of_this_machine(cli: QuorateCli, tmp_path: Path) -> None:
    lab, file = cli.lab, tmp_path / "snapshot.db"
    run_on_node(lab, f"for n in $(seq {KEYS}); do {ETCDCTL} put /kept/$n x; done")
    run_on_node(lab, f"mkdir -p {Path(ON_NODE).parent} && {ETCDCTL} snapshot save {ON_NODE}")
    put_key(cli, "/kept/too-late")
    snapshot = read_node_file(lab, lab.nodes[0], ON_NODE)
    for node in lab.nodes:
        wreck(lab, "wipe", node.name)

    assert f"--snapshot {lab.nodes[0].name}:{ON_NODE}" in cli.run("inspect", cli.cluster, "-o", "json").stdout
    file.write_bytes(snapshot[:-5000])
    assert cli.restore("--snapshot", str(file), exit_code=7)["error"]["kind"] == "corrupt"
    file.write_bytes(snapshot)
    digest = cli.restore("--snapshot", str(file), "--dry-run")["plan"]["digest"]
    assert cli.json("snapshots", "ls", cli.cluster)["snapshots"] == []

    result = cli.restore("--snapshot", str(file))
    assert (result["outcome"], result["revision"], result["loss"]) == ("restored", KEYS + 1, None)
    recorded = (cli.state / "operations" / result["operation"] / "plan.json").read_text()
    assert get_type_adapter(Plan).validate_json(recorded).chosen.digest() == digest
    for number in range(len(lab.nodes)):
        keys = run_on_node(lab, f"{ETCDCTL} get /kept/ --prefix --keys-only", number).split()
        assert set(keys) == {f"/kept/{each}" for each in range(1, KEYS + 1)}
    report = json.loads(cli.run("report", "latest", "-f", "json").stdout)["document"]
    assert (report["operation"], report["rpo"]["most_s"]) == (result["operation"], None)
