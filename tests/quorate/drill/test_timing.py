import pytest

from quorate.common.converge import ActRun, Receipt
from quorate.engine.step_results import Delivery, EtcdVerification, KeyListing
from quorate.etcd.data_loss import LossAccount
from quorate.node.facts.probe import NodeState
from quorate.node.facts.static_pods import build_container_stop
from quorate.node.supervision.systemd import SystemdUnit, build_stop_command
from quorate.restore.durations import measure_restore

ETCD = SystemdUnit("etcd", "etcd.service", (2379,), grace_s=0.2)
STOP = str(build_stop_command([ETCD]))
PROOF = str(ETCD.proof(NodeState()))


def test_outage_lasts_from_first_stop_to_first_write() -> None:
    fences = [
        Receipt((ActRun(STOP, 0, started=11.0), ActRun(PROOF, 0, started=11.3))),
        Receipt((ActRun(STOP, 0, started=10.5),)),
    ]
    verified = [Receipt(facts={"first_write": "12.25", "served_revision": "7", "cluster_id": "abc"})]
    found = measure_restore({"fence": fences, "verify": verified})
    assert (found.outage_s, found.served_revision, found.cluster_id) == (1.75, 7, "abc")


def measure_api_outage_s(*stops: ActRun) -> float | None:
    receipts = {"fence-api": [Receipt(stops)], "verify-api": [Receipt(facts={"first_write": "20.0"})]}
    return measure_restore(receipts).api_outage_s


def test_api_outage_does_not_begin_with_stop_of_controller() -> None:
    scheduler = ActRun(str(build_container_stop("kube-scheduler", ("a1",), 2)), 0, started=10.0)
    api_server = ActRun(str(build_container_stop("kube-apiserver", ("a1",), 2)), 0, started=12.0)
    assert measure_api_outage_s(scheduler, api_server) == 8.0


def test_api_outage_is_measured_from_the_receipt_of_an_earlier_release() -> None:
    stop = "crictl ps -q --name '^kube-apiserver$' | xargs -r crictl stop --timeout 2"
    assert measure_api_outage_s(ActRun(stop, 0, started=12.0)) == 8.0


def test_api_outage_is_measured_for_unit_with_other_name() -> None:
    stop = build_stop_command([SystemdUnit("kube-apiserver", "api.service", (6443,))])
    assert measure_api_outage_s(ActRun(str(stop), 0, started=10.0)) == 10.0


def test_restore_of_stopped_cluster_has_no_outage() -> None:
    assert measure_restore({"fence": [Receipt((ActRun(PROOF, 0, started=11.3),))]}).outage_s is None


def test_member_down_after_operation_is_a_finding() -> None:
    released = [Receipt(), Receipt(facts={"down": "b: etcd.service is failed"})]
    assert measure_restore({"undo-claim": released}).findings == (
        "should run, and does not: b: etcd.service is failed",
    )
    assert measure_restore({"release": [Receipt()]}).findings == ()


@pytest.mark.parametrize(
    ("result", "facts"),
    [
        (Delivery(local_copy=True), {"local_copy": "yes"}),
        (
            EtcdVerification("abc", 7, 12.25, hash_kv=5),
            {"cluster_id": "abc", "served_revision": "7", "first_write": "12.25", "disarmed": "", "hash_kv": "5"},
        ),
        (
            KeyListing(listed_at=0, differs=(), loss=LossAccount(1.5)),
            {
                "listed_at": "0",
                "differs": "[]",
                "loss": '{"began_after": 1.5, "began_before": 0.0, "ended_after": 0.0, "ended_before": 0.0, '
                '"revisions": 0}',
            },
        ),
    ],
)
def test_result_of_a_step_is_stored_as_released_versions_store_it(result, facts):
    assert result.encode() == facts
    assert type(result).read([Receipt(facts=facts | {"snapshot": "of/another-step"})]) == result
