"""The daemon mends real members by itself, and leaves alone what its guards forbid."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest

from activities.adapters.etcd.client import GrpcEtcds
from activities.adapters.local.local_secrets import LocalSecrets
from activities.cluster.queries import try_asking
from deploy.lab.leaf_certificates import sign_again
from quorate.common.errors import QuorateError
from quorate.diagnosis.cluster_size import FRAGMENTED_BYTES_MIN, is_fragmented
from quorate.remote.command import Ticket
from tests.support.e2e import rolling_work as work
from tests.support.e2e.cluster_health import wait_until_healthy
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.remedies import assert_mended, watch_for_an_hour
from tests.support.e2e.replaced_member import etcd_target
from tests.support.e2e.rolling_work import on_node
from tests.support.etcd.full_etcd import fill
from tests.support.monitoring.webhook_server import run_webhook_server
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.inputs import make_operation_id

pytestmark = [pytest.mark.lab, pytest.mark.long]
QUOTA_MIB = 64


@pytest.fixture(scope="module")
def mended() -> Iterator[QuorateCli]:
    for quorate in work.run_changing_lab("m", members=3, quota_mib=QUOTA_MIB, spares=1):
        work.name_authority(quorate)
        yield quorate


def test_daemon_starts_a_failed_member_once_and_then_only_proposes(mended: QuorateCli) -> None:
    node, address = mended.lab.nodes[2], mended.lab.folder / "webhook"
    try:
        with run_webhook_server() as hook, work.temporary_inventory(mended):
            address.write_text(hook.url)
            with work.edit_cluster(mended) as cluster:
                cluster["remedies"] = "act"
            mended.config.write_text(
                mended.config.read_text() + f"notify: {{webhooks: [{{url: 'file:{address}'}}]}}\n"
            )
            mended.down()
            work.fail_etcd(mended, node)
            mended.up()
            wait_until(lambda: bool(hook.bodies), 400, 1)
            assert hook.bodies[0]["outcome"] == "mending", hook.bodies
            work.assert_whole(mended, mended.json("watch", hook.bodies[0]["operation"]), "started")
            work.fail_etcd(mended, node)
            wait_until(lambda: len(hook.bodies) > 1, 400, 1)
        assert hook.bodies[1]["next"] == f"quorate start-member {mended.cluster} {node.name}"
        assert "budget: it has run within the hour" in hook.bodies[1]["why"]
        assert on_node(mended, node, "systemctl is-failed etcd") == "failed"
    finally:
        on_node(mended, node, "systemctl start etcd")
        mended.down()
        mended.up()


def test_member_that_a_person_has_stopped_and_two_failed_ones_are_left_alone(mended: QuorateCli) -> None:
    _, stopped, failed = mended.lab.nodes
    try:
        on_node(mended, stopped, "systemctl stop etcd")
        assert watch_for_an_hour(mended).notices == ()
        work.fail_etcd(mended, failed)
        assert watch_for_an_hour(mended).notices == ()
    finally:
        for node in (stopped, failed):
            on_node(mended, node, "systemctl start --no-block etcd")
    wait_until_healthy(mended)


def test_node_that_only_the_daemon_cannot_reach_is_left_alone(mended: QuorateCli) -> None:
    node, chain = mended.lab.nodes[1], "add chain inet test in { type filter hook input priority 0; }"
    on_node(mended, node, f"nft 'add table inet test; {chain}; add rule inet test in tcp dport {{ 22, 2379 }} drop'")
    try:
        assert watch_for_an_hour(mended).start_notices == ()
    finally:
        on_node(mended, node, "nft delete table inet test")


def test_member_that_has_failed_without_its_data_is_replaced(mended: QuorateCli) -> None:
    work.fail_etcd(mended, mended.lab.nodes[1])
    on_node(mended, mended.lab.nodes[1], "rm -r /var/lib/etcd/default")
    assert_mended(mended, "data_lost", "replaced")


def test_certificate_that_ends_soon_is_renewed(mended: QuorateCli) -> None:
    node, path = mended.lab.nodes[0], "/etc/etcd/pki/server.crt"
    ending = sign_again(
        mended.lab.folder / "pki", on_node(mended, node, f"cat {path}"), datetime.now(UTC) + timedelta(days=20)
    )
    on_node(mended, node, f"cat >{path} <<'EOF'\n{ending}EOF")
    assert_mended(mended, "certificate", "rotated")
    assert on_node(mended, node, f"cat {path}") != ending.strip()


def test_learner_that_an_operation_has_left_is_removed(mended: QuorateCli) -> None:
    wiring = Wiring(load_settings(mended.config), "test")
    ticket = Ticket(make_operation_id("scale"), 1, 1, "add")
    with wiring.services.etcds.at(etcd_target(mended.lab, mended.lab.nodes[0]), ticket) as etcd:
        wait_until(lambda: isinstance(try_asking(etcd.add_learner, (mended.lab.spares[0].peer_url,)), str), poll_s=1)
    assert_mended(mended, "learner", "scaled")


def test_quota_that_is_full_of_free_pages_is_freed(mended: QuorateCli) -> None:
    with GrpcEtcds(LocalSecrets({})).at(etcd_target(mended.lab, mended.lab.nodes[0])) as etcd:
        with pytest.raises(QuorateError, match="database space exceeded"):
            fill(etcd, QUOTA_MIB << 20)
        assert "of the quota or more are in use" in watch_for_an_hour(mended).notices[0].why
        for back in (2, 1, 0):  # as --auto-compaction-retention does
            etcd.compact(etcd.linearizable_revision() - back)
        assert_mended(mended, "nospace", "maintained")
        assert etcd.put("again", b"")


@pytest.fixture
def roomy() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("n", members=3)


def test_much_free_space_is_released_only_in_the_window(roomy: QuorateCli) -> None:
    def format_window(first_h: int, last_h: int) -> str:
        return "-".join(f"{datetime.now(UTC) + timedelta(hours=hours):%H:%M}" for hours in (first_h, last_h))

    with GrpcEtcds(LocalSecrets({})).at(etcd_target(roomy.lab, roomy.lab.nodes[0])) as etcd:
        fill(etcd, FRAGMENTED_BYTES_MIN // 2)
        etcd.compact(etcd.linearizable_revision())
        wait_until(lambda: bool(etcd.put("counted", b"")) and is_fragmented(etcd.look()), poll_s=1)
        outside = watch_for_an_hour(roomy, window=format_window(3, 5))
        assert outside.start_notices == ()
        assert "remedies.window" in outside.notices[0].why
        assert_mended(roomy, "fragmented", "maintained", window=format_window(-2, 2))
        assert etcd.look().db_bytes < FRAGMENTED_BYTES_MIN // 10
