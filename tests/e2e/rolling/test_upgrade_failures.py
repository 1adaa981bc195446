"""Upgrades that fail, are cancelled or go back, on real nodes."""

from collections.abc import Iterator

import pytest

from deploy.lab.binaries import make_recipe
from deploy.lab.etcd_release import OF_KUBEADM
from deploy.lab.https import Caller
from deploy.lab.ready import etcd_identity
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.replaced_member import read_status
from tests.support.e2e.rolling_work import (
    DROP_IN,
    assert_whole,
    begin_runbook,
    list_members,
    list_refusals,
    on_node,
    override,
    run_runbook,
    start_only_if,
    temporary_inventory,
)
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def three() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("u", members=3, etcd="3.6", sandbox=True)


def test_release_of_another_version_restarts_nothing(three: QuorateCli) -> None:
    started = [on_node(three, node, "pidof etcd") for node in list_members(three)]
    result = run_runbook(three, "upgrade", "3.7.99", *work.name_release("3.7")[1:], exit_code=9)
    assert "is 3.7." in result["error"]["message"]
    assert [on_node(three, node, "pidof etcd") for node in list_members(three)] == started


@pytest.mark.parametrize("minor", ["3.7", "3.5"])
def test_second_member_that_fails_brings_all_back_to_the_old_version(three: QuorateCli, minor: str) -> None:
    first, second, _ = sorted(list_members(three), key=lambda node: node.name)
    before = work.read_versions(three)
    with work.lose_no_write(three), start_only_if(three, second, "test -L /usr/local/bin/etcd"):
        result = run_runbook(three, "upgrade", *work.name_release(minor), exit_code=9)
    assert [step["id"] for step in result["steps"] if step["state"] == "failed"] == [f"restart:{second.name}"]
    assert_whole(three, result, "undone")
    assert work.read_versions(three) == before
    assert on_node(three, first, "readlink /usr/local/bin/etcd") == "/opt/etcd/etcd"
    wait_until(lambda: read_status(three.lab, first).storage_version == "3.6.0", poll_s=1)


def test_scheduled_backup_runs_during_a_soak_and_a_cancel_goes_back(three: QuorateCli) -> None:
    patch, before = OF_KUBEADM["3.6"], work.read_versions(three)
    make_recipe(patch, print)
    with temporary_inventory(three):
        with work.edit_cluster(three) as cluster:
            cluster["backup"]["schedule"] = {"cron": "0 0 1 1 *"}
        three.down()
        three.up()
        with begin_runbook(
            three, "upgrade", patch.version, "--release", str(patch.folder), "--soak", "1h"
        ) as running:
            assert running.reach("clear")
            wait_until(
                lambda: (
                    "before the last member" in str(three.run("watch", running.operation, "--wait-timeout", "20s"))
                ),
                600,
            )
            assert work.read_versions(three) == {*before, patch.version}
            backup = three.json("schedule", "run-now", three.cluster)["operation"]
            assert three.json("watch", backup)["outcome"] == "verified"
            three.run("cancel", running.operation)
            assert_whole(three, running.finish(9), "undone")
    assert work.read_versions(three) == before


def test_cluster_goes_back_to_3_5_and_up_to_3_7_and_is_restored(three: QuorateCli) -> None:
    work.upgrade(three, *work.name_release("3.5"))
    assert list_refusals(three, "upgrade", "3.4.45", *work.name_release("3.5")[1:]) == ["no-downgrade"]
    work.upgrade(three, *work.name_release("3.6"))
    work.upgrade(three, *work.name_release("3.7"))
    assert three.restore(*override("quorum-healthy"))["outcome"] == "restored"


@pytest.fixture
def before_3_6() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("y", members=1, etcd="3.5")


def test_key_of_the_v2_api_stops_an_upgrade_before_any_restart(before_3_6: QuorateCli) -> None:
    quorate, (node,) = before_3_6, before_3_6.lab.nodes
    restart, setting = "systemctl daemon-reload; systemctl restart etcd", "Environment=ETCD_ENABLE_V2=true"
    on_node(quorate, node, f"printf '[Service]\\n{setting}\\n' | install -D -m 0644 /dev/stdin {DROP_IN}; {restart}")
    Caller(node.client_url, etcd_identity(quorate.lab), 30).call("PUT", "/v2/keys/flannel?value=1", None, (201,))
    on_node(quorate, node, f"rm {DROP_IN}; {restart}")
    started = on_node(quorate, node, "pidof etcd")
    words = (*work.name_release("3.6"), *override("single-member", "no-rehearsal"))
    result = run_runbook(quorate, "upgrade", *words, exit_code=9)
    assert "etcd 3.6 does not start with keys of the v2 API" in result["error"]["message"]
    assert on_node(quorate, node, "pidof etcd") == started
    assert_whole(quorate, result, "undone")


def test_last_member_that_fails_holds_the_upgrade_until_a_retry(before_3_6: QuorateCli) -> None:
    quorate, (node,), (version, *release) = before_3_6, before_3_6.lab.nodes, work.name_release("3.6")
    with start_only_if(quorate, node, "false"):
        held = run_runbook(
            quorate, "upgrade", version, *release, *override("single-member", "no-rehearsal"), exit_code=10
        )
    assert held["error"]["message"].startswith(f"held at step restart:{node.name}")
    assert f"retry {held['operation']}" in held["error"]["next"]
    quorate.json("retry", held["operation"])
    assert_whole(quorate, quorate.json("watch", held["operation"]), "upgraded")
    assert work.read_versions(quorate) == {version}
