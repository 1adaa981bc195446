"""A webhook that blocks writes, a refused kubeconfig and a Lease that stands still are findings."""

import json
from dataclasses import replace

import pytest

from quorate.common.errors import CredentialUnreadable, Denied, Forbidden, NoAnswer
from quorate.diagnosis.advisor import list_causes
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.control_plane import diagnose_kubernetes_api
from quorate.inventory.machines import Kubernetes
from quorate.kubernetes.api_health import ApiHealth, LeaderLease, parse_leader_lease, parse_webhook_rejection
from quorate.node.facts.probe import UnitState
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cli.command_lines import API_SERVER_UNIT, cluster_with_api_servers
from tests.support.cluster.cluster_states import HEALTHY, NO_ANSWER, QUORUM_LOST, node_with_etcd

NOW = 1000.0
UNITS = {**node_with_etcd().units, API_SERVER_UNIT: UnitState(API_SERVER_UNIT, "loaded", "active", pid=8)}
SERVING = replace(HEALTHY, nodes=dict.fromkeys("abc", replace(node_with_etcd(), now=NOW, units=UNITS)))
FRESH = ApiHealth({"kube-scheduler": LeaderLease("a_1", NOW - 2)})
STALE = ApiHealth({"kube-scheduler": LeaderLease("a_1", NOW - 75)})
FAILED_CALL = 'Internal error occurred: failed calling webhook "all.example.com": service "gone" not found'


def diagnose(tmp_path, *answers, seen=SERVING, waited=False):
    apis = {f"https://{number}": each for number, each in enumerate(answers)}
    kubernetes = Kubernetes(kubeconfig="file:/k", api_urls=("https://127.0.0.1:6443",))
    settings = cluster_with_api_servers(tmp_path).model_copy(update={"kubernetes": kubernetes})
    case = DiagnosisContext("demo", settings, seen, BACKUP_TIME, waited, apis)
    return list(diagnose_kubernetes_api(case))


@pytest.mark.parametrize(
    ("answers", "ids"),
    [
        ((FRESH,), []),
        ((ApiHealth(),), []),
        ((FRESH, NO_ANSWER), []),
        ((STALE, FRESH), []),
        ((STALE,), ["leader-stale"]),
        ((NoAnswer("401", Denied.kind),), ["kubeconfig-refused"]),
        ((NoAnswer("403", Forbidden.kind), NO_ANSWER), ["kubeconfig-refused"]),
        ((NoAnswer("no such file", CredentialUnreadable.kind),), ["no-kubeconfig"]),
        ((NO_ANSWER, NO_ANSWER), ["api-unreachable"]),
    ],
)
def test_answers_of_api_servers_give_findings(tmp_path, answers, ids):
    assert [each.id for each in diagnose(tmp_path, *answers)] == ids


@pytest.mark.parametrize(
    ("answer", "later"), [(STALE, "quorate page leader-stale"), (NO_ANSWER, "quorate page api-unreachable")]
)
def test_kubernetes_gets_time_to_come_back_once(tmp_path, answer, later):
    advice = [str(diagnose(tmp_path, answer, waited=each)[0].advice) for each in (False, True)]
    assert advice == ["quorate inspect demo --wait", later]


@pytest.mark.parametrize("seen", [QUORUM_LOST, replace(SERVING, etcd={**SERVING.etcd, "c": NO_ANSWER})])
def test_silent_members_explain_a_silent_api(tmp_path, seen):
    assert diagnose(tmp_path, NO_ANSWER, seen=seen) == []


@pytest.mark.parametrize(
    ("configurations", "command"),
    [
        (("validatingwebhookconfiguration/all",), "kubectl delete validatingwebhookconfiguration/all"),
        ((), "kubectl get validatingwebhookconfiguration,mutatingwebhookconfiguration -o yaml"),
    ],
)
def test_webhook_is_named_with_its_removal_and_explains_the_lease(tmp_path, configurations, command):
    rejection = parse_webhook_rejection("leases", json.dumps({"message": FAILED_CALL}))
    assert rejection
    blocked = replace(STALE, rejection=replace(rejection, configurations=configurations))
    (cause,) = list_causes(diagnose(tmp_path, blocked))
    assert cause.message == "the admission webhook all.example.com blocks writes"
    assert cause.advice.format_command() == f"{command} --kubeconfig /k --server https://0"


@pytest.mark.parametrize(("health", "ids"), [(FRESH, []), (STALE, ["webhook-blocks", "leader-stale"])])
def test_denial_counts_only_if_the_leaders_cannot_write_either(tmp_path, health, ids):
    rejection = parse_webhook_rejection("leases", json.dumps({"message": 'admission webhook "p" denied the request'}))
    assert [each.id for each in diagnose(tmp_path, replace(health, rejection=rejection))] == ids


def test_clock_that_is_ahead_makes_no_lease_stale(tmp_path):
    ahead = replace(SERVING, nodes={**SERVING.nodes, "c": replace(SERVING.reachable["c"], now=NOW + 90)})
    assert diagnose(tmp_path, FRESH, seen=ahead) == []


@pytest.mark.parametrize("answer", ["", "<html>", "[]", '{"message": "pods is forbidden"}'])
def test_other_rejections_name_no_webhook(answer):
    assert parse_webhook_rejection("pods", answer) is None


@pytest.mark.parametrize("lease", [{}, {"spec": {"renewTime": None}}, {"spec": {"renewTime": "soon"}}])
def test_lease_without_a_time_is_not_judged(lease):
    assert parse_leader_lease(lease) is None
