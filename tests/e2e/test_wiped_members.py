"""Members that were wiped, and a cluster that we cannot read: whoever follows the advice keeps the data."""

import shlex
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab.lab import digest, load, node_exec
from deploy.lab.pki import create_authority
from tests.support.e2e.etcd_keys import get_key, put_key
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.fast_command import QUORATE
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
WIPE = "systemctl kill -s KILL etcd; rm -rf /var/lib/etcd/default/member"
DATABASE = "test -f /var/lib/etcd/default/member/snap/db"
ON_PURPOSE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")


def told(product: QuorateCli) -> dict[str, Any]:
    """What somebody is told who types `quorate` and nothing else."""
    done = product.json(exit_code=3)
    (found,) = done["clusters"]
    return {each["id"]: each for each in found["findings"]}


def followed(product: QuorateCli, command: str) -> None:
    """As it is printed; the one question is answered with the name of the cluster."""
    words = shlex.split(command.partition("  #")[0])
    argv = [str(QUORATE), *words[1:], "--confirm", product.cluster]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=420, check=False)
    assert done.returncode == 0, f"{command}\n{done.stdout}\n{done.stderr}"


def forms_an_empty_cluster(product: QuorateCli, *nodes: int) -> None:
    """Wiped, and started again as often as it takes: their units still have the ids of the first day."""
    for node in nodes:
        run_on_node(product.lab, WIPE, node)

    def led() -> bool:
        for node in nodes:
            run_on_node(product.lab, "timeout 20 systemctl restart etcd || true", node)
        return "impostor" in str(product.json("inspect", product.cluster, exit_code=3)["findings"])

    wait_until(led, deadline_s=120)


def test_advice_after_two_wiped_members_restores_from_survivor(bare: QuorateCli) -> None:
    load(bare.lab, 4)
    bare.backup()
    bare.restore(*ON_PURPOSE)  # from here on the ids in the units are old ones
    bare.backup()
    wait_until(lambda: put_works(bare))
    before = digest(bare.lab)
    forms_an_empty_cluster(bare, 0, 1)
    names = [node.name for node in bare.lab.nodes]
    serving = told(bare)
    assert shlex.split(serving["impostor"]["next"])[-2:] == ["freeze", bare.cluster]
    followed(bare, serving["impostor"]["next"])
    frozen = told(bare)
    assert "do not thaw it" in frozen["frozen"]["evidence"]
    assert [way["member"] for way in frozen["frozen"]["ways"]] == [names[2], ""]
    refused = bare.json("plan", "restore", bare.cluster, "--from-member", names[0], exit_code=4)
    assert "newcomer" in [gate["id"] for gate in refused["refusals"]]
    assert {each["next"] for each in frozen.values()} == {frozen["frozen"]["next"]}
    followed(bare, frozen["frozen"]["next"])
    assert digest(bare.lab) == before
    assert get_key(bare, "after-the-last-backup") == "x"
    assert bare.json("inspect", bare.cluster)["findings"] == []
    kept = bare.json("plan", "restore", bare.cluster, "--from-kept", newest_restore(bare), *ON_PURPOSE)
    assert kept["from_member"] == names[2]


def newest_restore(product: QuorateCli) -> str:
    return max(each.name for each in (product.state / "operations").glob("restore-*"))


def put_works(product: QuorateCli) -> bool:
    try:
        put_key(product, "after-the-last-backup")
    except AssertionError:
        return False
    return True


def test_wiped_member_in_own_cluster_is_replaced(bare: QuorateCli) -> None:
    bare.restore(*ON_PURPOSE)
    bare.backup()
    before = digest(bare.lab)
    run_on_node(bare.lab, WIPE, 1)
    run_on_node(bare.lab, "systemctl restart --no-block etcd", 1)
    wait_until(lambda: node_exec(bare.lab, bare.lab.nodes[1].name, ["sh", "-c", DATABASE])[0] == 0, poll_s=0.2)
    wait_until(
        lambda: "another cluster" in told(bare)["member-lost"]["ways"][0]["what"]
    )  # it has to hear of it first
    followed(bare, told(bare)["member-lost"]["next"])
    assert bare.json("inspect", bare.cluster)["findings"] == []
    assert digest(bare.lab) == before


def test_expired_client_certificate_is_not_reported_as_lost_quorum(bare: QuorateCli) -> None:
    """The members are never asked to stop: only our own certificate is put right."""
    inventory = yaml.safe_load(bare.config.read_text())
    cert, key = (
        Path(inventory["clusters"][bare.cluster]["etcd"]["tls"][each].removeprefix("file:"))
        for each in ("cert", "key")
    )
    good = cert.read_bytes(), key.read_bytes()
    old = create_authority("etcd-ca").sign("quorate", until=datetime.now(UTC) - timedelta(days=1))
    try:
        cert.write_bytes(old.cert)
        key.write_bytes(old.key)
        unseen = told(bare)
        assert list(unseen) == ["unreadable", "credential-expiring"]
        assert f"it refuses the client certificate {cert}, which expired on" in unseen["unreadable"]["message"]
        refused = bare.restore(exit_code=4)
        assert "unreadable" in refused["error"]["message"]
        printed = bare.run()
        assert "LOST" not in printed.stdout
        assert printed.stderr == ""
    finally:
        cert.write_bytes(good[0])
        key.write_bytes(good[1])
    assert bare.json("inspect", bare.cluster)["findings"] == []
