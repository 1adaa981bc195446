"""Backup, wreck, restore, proof: on real nodes, with the commands that people type."""

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.lab import Lab, digest, load, node_exec, wreck
from tests.support.e2e.cluster_health import power_cycle_all_nodes
from tests.support.e2e.drafted_inventory import (
    draft_inventory,
    existing_credentials,
    host_key_fingerprints,
    omit_protection,
)
from tests.support.e2e.etcd_keys import etcdctl_argv, find_highest_revision, get_key, put_key
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.returning_members import LabMember, has_lost_elections, run_kept_data
from tests.support.e2e.write_load import WriteLoad
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
TLS = ("ca", "cert", "key")
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")


@pytest.mark.long
def test_restore_after_quorum_loss_recovers_whole_backup(bare: QuorateCli, tmp_path: Path) -> None:
    load(bare.lab, 8)
    before = digest(bare.lab)
    backup = bare.backup()
    put_key(bare, "after-the-backup")
    highest = find_highest_revision(bare)
    wreck(bare.lab, "quorum-loss")
    drawn = draft_inventory(
        bare.lab, tmp_path, *existing_credentials(bare.lab)
    )  # somebody may hear of Quorate only now
    differing = drawn.differing(bare.lab)
    assert (drawn.code, "stores.local" in differing, omit_protection(differing)) == (3, True, set())
    inspected = bare.json("inspect", bare.cluster, exit_code=3)
    assert any("restore" in (finding.get("next") or "") for finding in inspected["findings"])
    result = bare.restore()
    assert (result["outcome"], result["snapshot"]) == ("restored", backup["snapshot"])
    assert digest(bare.lab) == before
    assert get_key(bare, "after-the-backup") == ""
    assert [(each["kind"], each["gone"], each["names"]) for each in result["differences"]] == [
        ("after-the-backup", 1, ["-after-the-backup"])
    ]  # read from the kept data of the one member that was left
    assert result["served_revision"] > highest
    for node in range(3):
        put_key(bare, f"/through/{node}", node)
    assert bare.json("inspect", bare.cluster)["findings"] == []
    assert bare.run("audit", "verify", result["operation"]).returncode == 0


@pytest.mark.long
def test_repeated_restore_never_serves_a_revision_twice(bare: QuorateCli) -> None:
    snapshot = bare.backup()["snapshot"]
    served = []
    for _ in range(2):
        result = bare.restore("--snapshot", snapshot, *HEALTHY)
        put_key(bare, "/more")
        served += [result["served_revision"], find_highest_revision(bare)]
    assert served == sorted(served)
    assert len(set(served)) == 4


@pytest.mark.long
def test_restored_cluster_survives_power_loss_of_all_nodes(bare: QuorateCli) -> None:
    bare.backup()
    bare.restore(*HEALTHY)
    power_cycle_all_nodes(bare)


def test_restore_over_healthy_quorum_is_refused(bare: QuorateCli) -> None:
    before = digest(bare.lab)
    refused = bare.restore(exit_code=4)
    assert (refused["outcome"], refused["error"]["kind"]) == ("refused", "refused")
    assert "quorum-healthy" in refused["error"]["message"]
    assert digest(bare.lab) == before


def test_clients_cannot_write_before_restore_is_verified(bare: QuorateCli) -> None:
    """A client hammers every member all the time; between the swap and the admission nothing is acknowledged."""
    bare.backup()
    with WriteLoad.of(bare.lab.etcd) as hammer:
        result = bare.restore(*HEALTHY)
        wait_until(lambda: bool(hammer.written) and hammer.written[-1] > time.time() - 1)
    trail = bare.trail(result["operation"])
    hammer.check(trail)


@pytest.mark.long
def test_old_members_never_join_restored_cluster(bare: QuorateCli) -> None:
    never_join(bare)


def never_join(product: QuorateCli) -> None:
    """One alone calls for votes in vain; a majority of them is the old cluster again, beside the restored one."""
    staying, second, third = members = tuple(LabMember(product.lab, number) for number in range(3))
    put_key(product, "/given-up")
    operation = product.restore(*HEALTHY)["operation"]
    put_key(product, "/restored")
    stood = staying.cluster_id, staying.members
    with run_kept_data(product.lab, 2, operation) as since:
        wait_until(lambda: has_lost_elections(third, (staying, second), since), poll_s=0.2)
        assert third.status == {}  # it waits for its own cluster, and serves nobody
        assert staying.puts("/meanwhile")
        assert [(each.cluster_id, each.members) for each in (staying, second)] == [stood, stood]
        assert not any(each.holds("/given-up") for each in (staying, second))
        with run_kept_data(product.lab, 1, operation):
            wait_until(lambda: third.puts("/beside"), poll_s=0.2)
            assert second.cluster_id == third.cluster_id != stood[0]
            wait_until(lambda: (staying.cluster_id, staying.leader) == (stood[0], 0), poll_s=0.2)
            assert (third.holds("/given-up"), third.holds("/restored")) == (True, False)
            found = product.json("inspect", product.cluster, exit_code=3)["findings"]
            assert {"impostor", "mixed-ids"} <= {each["id"] for each in found}
    wait_until(lambda: all(each.leader for each in members), poll_s=0.2)
    assert {(each.cluster_id, each.members) for each in members} == {stood}
    for each in members:
        assert each.holds("/restored")
        assert each.holds("/meanwhile")
        assert not each.holds("/given-up")
        assert not each.holds("/beside")


def test_repeated_restore_plan_has_same_digest_and_changes_nothing(bare: QuorateCli) -> None:
    first, second = (bare.json("plan", "restore", bare.cluster, exit_code=4) for _ in range(2))
    assert first["digest"] == second["digest"]
    for node in bare.lab.nodes:
        assert node_exec(bare.lab, node.name, ["test", "-e", f"/var/lib/quorate/{bare.cluster}/claim"])[0] == 1


def test_inspect_works_without_daemon(bare: QuorateCli) -> None:
    bare.down()
    try:
        assert bare.json("inspect", bare.cluster)["findings"] == []
        assert bare.run("backup", bare.cluster, "-o", "json").returncode == 6
    finally:
        bare.up()


def test_init_finds_all_members_from_one_node(bare: QuorateCli, tmp_path: Path) -> None:
    """With nothing but a key to log in with: host keys by their fingerprints, certificates from a node."""
    drawn = draft_inventory(
        bare.lab, tmp_path, *host_key_fingerprints(bare.lab), "--fetch-pki", str(tmp_path / "pki"), host=1
    )
    files = {f"clusters.{bare.cluster}.{each}" for each in ("ssh.known_hosts", *(f"etcd.tls.{n}" for n in TLS))}
    assert (drawn.code, drawn.differing(bare.lab)) == (0, {*files, "state_dir"})
    found = QuorateCli(bare.lab, drawn.config).json("inspect", bare.cluster, exit_code=3)
    assert [each["id"] for each in found["findings"]] == ["no-backup"]


@pytest.mark.long
def test_earlier_etcd_minor_versions_are_restored(old: QuorateCli, tmp_path: Path) -> None:
    """The tool of 3.4.23 cannot raise the revision: there canary writes do, and leave no key."""
    load(old.lab, 4)
    before = digest(old.lab)
    assert draft_inventory(old.lab, tmp_path, *existing_credentials(old.lab)).differing(old.lab) == set()
    old.backup()
    put_key(old, "after-the-backup")
    highest = find_highest_revision(old)
    wreck(old.lab, "quorum-loss")
    with toolless(old.lab, 2):
        result = old.restore()
    assert result["outcome"] == "restored"
    assert "equip" in {step["id"] for step in result["steps"]}
    assert digest(old.lab) == before
    assert result["served_revision"] > highest
    assert by_canary(old, result["operation"]) == (old.lab.spec.etcd == "3.4")
    assert old.run("audit", "verify", result["operation"]).returncode == 0


@contextlib.contextmanager
def toolless(made: Lab, number: int) -> Iterator[None]:
    """One node has no tool of its own, so it gets the one that a backup has kept."""
    run_on_node(made, "cd /usr/local/bin; mkdir away; mv etcdctl away; mv etcdutl away || true", number)
    try:
        yield
    finally:
        run_on_node(made, "cd /usr/local/bin; mv away/* .; rmdir away", number)


@pytest.mark.long
def test_repeated_restore_with_old_tool_never_serves_a_revision_twice(old: QuorateCli) -> None:
    """Nor does a watch of before go on in silence: what it asks for is compacted."""
    snapshot = old.backup()["snapshot"]
    before, served = digest(old.lab), [find_highest_revision(old)]
    for _ in range(2):
        result = old.restore("--snapshot", snapshot, *HEALTHY)
        assert compacted(old, served[-1])
        assert digest(old.lab) == before
        put_key(old, "/more")
        served += [result["served_revision"], find_highest_revision(old)]
    assert served == sorted(served)
    assert len(set(served)) == 5


@pytest.mark.long
def test_old_members_of_earlier_etcd_versions_never_join(old: QuorateCli) -> None:
    never_join(old)


def by_canary(product: QuorateCli, operation: str) -> bool:
    acts = [command for _, command in product.acts(operation)]
    passed = any(command.startswith("etcd put quorate/canary/") and " until " in command for command in acts)
    assert passed == any(command.startswith("etcd compact ") for command in acts)
    return passed


def compacted(product: QuorateCli, revision: int) -> bool:
    read = etcdctl_argv("get", "/", f"--rev={revision}")
    return all("compacted" in node_exec(product.lab, node.name, read)[1] for node in product.lab.nodes)
