"""How a restore is told to people: what it has taken away and brought back."""

import pytest

from quorate.backup_runbooks.verify import VerifyResult
from quorate.common.quantities import format_age_limit
from quorate.drill.prove import ProveResult
from quorate.engine.operation import OperationResult
from quorate.etcd.key_differences import KINDS_MAX, KeyDifference, compare_keys, limit_differences
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import NODE_COMMANDS, get_runbook
from tests.support.cli.documented_answers import documented_rows, undocumented
from worker.cli.views.results import format_differences, render_prove_result, render_store_result
from worker.cli.views.terminal import ViewStyle
from worker.service.json.results import result_json
from worker.service.text.results import NO_DIFFERENCES

HEADING = "  differences  compared with just before the restore:"
PODS = KeyDifference("pods", 2, 0, 1, ("-/registry/pods/a/x", "</registry/pods/a/y"))


@pytest.mark.parametrize(
    ("message", "lines"),
    [
        ({}, []),
        ({"differences": ()}, [f"  differences  {NO_DIFFERENCES}"]),
        ({"undiffered": "nobody answered"}, ["  differences  unknown: nobody answered"]),
        (
            {"differences": (PODS,)},
            [HEADING, "    pods  2 removed: a/x and 1 more", "    pods  1 reverted: a/y"],
        ),
    ],
)
def test_restore_result_lists_key_differences_by_kind(message: dict[str, object], lines: list[str]) -> None:
    result = OperationResult("restore-1", Outcome.RESTORED, "demo/x-41", 41, **message)  # type: ignore[arg-type]
    assert list(format_differences(result)) == lines


@pytest.mark.parametrize("command", sorted(NODE_COMMANDS))
def test_result_has_only_fields_that_the_manual_lists(command: str) -> None:
    result = OperationResult(f"{command}-1", get_runbook(command).success, "demo/x-41", 41)
    assert undocumented(result_json(result, str), documented_rows()[f"quorate {command}"]) == {}


def test_verification_without_work_prints_no_zero_counts() -> None:
    said = render_store_result(VerifyResult("verify-1", "sound", newest="demo/x-41"), ViewStyle())
    assert "none was due; `--all` verifies them all again" in said
    assert "0 sound" not in said


def print_differences(before: dict[str, int], after: dict[str, int]) -> list[str]:
    differences = limit_differences(compare_keys(before, after))
    result = OperationResult("restore-1", Outcome.RESTORED, "demo/x-41", 41, differences=differences)
    return [" ".join(line.split()) for line in format_differences(result)][1:]


def test_differences_begin_with_workloads_and_end_with_one_line_for_events_and_leases() -> None:
    changed = ["minions/cp1", "leases/kube-system/x", "masterleases/10.0.0.1", "ranges/serviceips"]
    changed += [f"configmaps/{name}" for name in ("a/a", "a/b", "a/c", "kube-system/kubeadm-config")]
    removed = [*(f"events/shop/{n}" for n in range(30)), "services/specs/shop/web", "services/endpoints/shop/web"]
    removed += ["cert-manager.io/certificates/shop/tls"]
    before = {f"/registry/{name}": 2 for name in (*changed, *removed)}
    after = {f"/registry/{name}": 1 for name in (*changed, "deployments/shop/web")}
    assert print_differences(before, after) == [
        "deployments 1 brought back: shop/web",
        "configmaps 4 reverted: kube-system/kubeadm-config, a/a, a/b and 1 more",
        "services and endpoints 2 removed: shop/web (endpoints), shop/web",
        "nodes 1 reverted: cp1",
        "certificates.cert-manager.io 1 removed: shop/tls",
        "33 routine records of Kubernetes, such as events and leases, also changed",
    ]


def test_keys_of_other_clients_are_not_taken_for_kubernetes_events() -> None:
    assert print_differences({"events/order-1": 2}, {}) == ["keys in events 1 removed: events/order-1"]


def test_one_deployment_is_named_among_many_larger_kinds() -> None:
    before = {f"/registry/example.io/kind{kind}/a/{n}": 2 for kind in range(KINDS_MAX + 5) for n in range(2)}
    lines = print_differences(before, {"/registry/deployments/shop/web": 1})
    assert (lines[0], lines[-1]) == ("deployments 1 brought back: shop/web", "6 more kinds 12 removed")


def test_good_proof_says_in_plain_words_that_the_copy_is_isolated() -> None:
    facts = {"api_server": "v1.34.1", "keys": "sre-1", "readyz_s": "21.72", "namespaces": "4", "secrets": "1"}
    facts |= {"way_out": "10.0.0.9: Network is unreachable"}
    text = render_prove_result(ProveResult("prove-1", "proved", snapshot="demo/x-41", facts=facts), ViewStyle())
    assert "isolated: yes" in text
    assert "v1.34.1 was ready after 21.7 s" in text
    assert "4 namespaces and 1 secret\n" in text
    assert [word for word in ("way_out", "unreachable", "readyz_s") if word in text] == []


def test_proof_that_ended_before_the_network_check_claims_no_isolation() -> None:
    result = ProveResult("prove-1", "proved", snapshot="demo/x-41", facts={"hash": "7", "revision": "41"})
    assert "isolated" not in render_prove_result(result, ViewStyle())


@pytest.mark.parametrize(
    ("seconds", "limit"), [(41.2, "42 s"), (169.5, "2 min 50 s"), (610, "11 min"), (180, "3 min"), (90001, "1 d 2 h")]
)
def test_upper_bound_of_lost_time_is_rounded_up(seconds: float, limit: str) -> None:
    assert format_age_limit(seconds) == limit
