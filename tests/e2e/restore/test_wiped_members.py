"""Members that were wiped, and a cluster that we cannot read: whoever follows the advice keeps the data."""

import json
import shlex
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab.lab import digest, load, node_exec
from deploy.lab.pki import create_authority
from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.backup_policy import temporary_backup_policy
from tests.support.e2e.etcd_keys import etcdctl_argv, find_highest_revision, get_key, put_key
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
WIPE = "systemctl kill -s KILL etcd; rm -rf /var/lib/etcd/default/member"
DATABASE = "test -f /var/lib/etcd/default/member/snap/db"
COPY_DATA = "rm -rf /root/old; cp -a /var/lib/etcd/default/member /root/old"
PUT_DATA_BACK = "rm -rf /var/lib/etcd/default/member; cp -a /root/old /var/lib/etcd/default/member"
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
    assert [way["member"] for way in frozen["frozen"]["ways"]] == [names[2], "", names[0]]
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


def put_works(product: QuorateCli, node: int = 0) -> bool:
    try:
        put_key(product, "after-the-last-backup", node)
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


def restart_members(product: QuorateCli, script: str) -> None:
    """Run the script on all nodes while their members stand still, as if the machines had lost their power."""
    for command in ("systemctl kill -s STOP etcd", f"{script}; systemctl kill -s KILL etcd"):
        for node in range(3):
            run_on_node(product.lab, command, node)
    for node in range(3):
        run_on_node(product.lab, "systemctl restart --no-block etcd", node)
    wait_until(lambda: all(put_works(product, node) for node in range(3)), poll_s=0.2)


def roll_back_machines(product: QuorateCli, lost_key: str) -> int:
    """Copy the data of all members, write a key, and put the copies back. Return the revision that is lost."""
    restart_members(product, COPY_DATA)
    for _ in range(5):
        put_key(product, lost_key)
    revision = find_highest_revision(product)
    verify = ("snapshots", "verify", product.cluster, "--revision", str(revision))
    wait_until(lambda: product.run(*verify).returncode == 0, 60, poll_s=1)
    restart_members(product, PUT_DATA_BACK)
    assert get_key(product, lost_key) == ""
    return revision


def list_outcomes(product: QuorateCli) -> list[str]:
    listed = product.run("snapshots", "ls", product.cluster, "-o", "json").stdout
    return [each["outcome"] for each in json.loads(listed)["snapshots"]]


def test_advice_after_a_rollback_of_all_machines_restores_the_last_state_before_it(bare: QuorateCli) -> None:
    with temporary_backup_policy(bare.lab, continuous={"every": "1s"}):
        wait_until(
            lambda: bare.run("snapshots", "verify", bare.cluster, "--at", "latest").returncode == 0, 60, poll_s=1
        )
        revision = roll_back_machines(bare, "before-the-rollback")
        wait_until(lambda: "suspect" in list_outcomes(bare), 60, poll_s=1)
        for _ in range(10):
            put_key(bare, "after-the-rollback")
        assert bare.json("backup", bare.cluster, exit_code=3)["outcome"] == "suspect"
        followed(bare, told(bare)["impostor"]["next"])
        frozen = told(bare)["frozen"]
        assert [way["id"] for way in frozen["ways"]] == ["moment", "backup", "suspect-state"]
        assert all("went back" in way["loses"] for way in frozen["ways"])
        assert f"--revision {revision}" in frozen["next"]
        followed(bare, frozen["next"])
        assert (get_key(bare, "before-the-rollback"), get_key(bare, "after-the-rollback")) == ("x", "")
        wait_until(lambda: bare.run("backup", bare.cluster).returncode == 0, 60, poll_s=1)

        roll_back_machines(bare, "given-up")
        assert "--accept" in told(bare)["impostor"]["evidence"]
        accept = ("backup", bare.cluster, "--accept", "it is a test")
        wait_until(lambda: "accepts that" in bare.run(*accept).stdout, 60, poll_s=1)
        wait_until(lambda: bare.run("backup", bare.cluster).returncode == 0, 60, poll_s=1)
        assert json.loads(bare.run("inspect", bare.cluster, "-o", "json").stdout)["quorum"]["state"] == "holds"


@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_compacted_history_hides_no_rollback_while_the_daemon_was_down(bare: QuorateCli, is_rolled_back) -> None:
    with temporary_backup_policy(bare.lab, continuous={"every": "1s"}):
        wait_until(lambda: bare.run("backup", bare.cluster).returncode == 0, 60, poll_s=1)
        restart_members(bare, COPY_DATA)
        put_key(bare, "only-in-the-log")
        verify = ("snapshots", "verify", bare.cluster, "--revision", str(find_highest_revision(bare)))
        wait_until(lambda: bare.run(*verify).returncode == 0, 60, poll_s=1)
        count = len(list_outcomes(bare))
        bare.down()
        restart_members(bare, PUT_DATA_BACK if is_rolled_back else "true")
        for number in range(12):
            put_key(bare, f"unwatched-{number}")
        run_on_node(bare.lab, shlex.join(etcdctl_argv("compact", str(find_highest_revision(bare)))))
        suspects = list_outcomes(bare).count("suspect")
        bare.up()
        wait_until(lambda: len(list_outcomes(bare)) > count, 120, poll_s=2)
        assert (list_outcomes(bare).count("suspect") > suspects) == is_rolled_back
        if is_rolled_back:
            assert f"revision {verify[-1]} " in told(bare)["impostor"]["evidence"]
            accept = ("backup", bare.cluster, "--accept", "it is a test")
            wait_until(lambda: "accepts that" in bare.run(*accept).stdout, 60, poll_s=1)


def test_daemon_records_a_rollback_without_a_change_log_before_the_next_scheduled_backup(bare: QuorateCli) -> None:
    with temporary_backup_policy(bare.lab, schedule={"every": "24h"}):
        restart_members(bare, COPY_DATA)
        for _ in range(5):
            put_key(bare, "backed-up")
        wait_until(lambda: bare.run("backup", bare.cluster).returncode == 0, 60, poll_s=1)
        count = list_outcomes(bare).count("suspect")
        restart_members(bare, PUT_DATA_BACK)
        wait_until(lambda: list_outcomes(bare).count("suspect") > count, 120, poll_s=2)
        for _ in range(10):
            put_key(bare, "beyond-the-backup")
        assert "impostor" in told(bare)
        assert bare.json("backup", bare.cluster, "--accept", "it is a test", exit_code=3)["outcome"] == "degraded"
