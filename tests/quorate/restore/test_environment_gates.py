"""What stands around a cluster closes a gate of its own, and changes no digest."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_findings
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate
from quorate.etcd.members import ListedMember
from quorate.inventory.machines import Kubernetes
from quorate.inventory.models import Cluster
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.diagnostics import NodeDiagnostics, SecretFile
from quorate.node.facts.probe import NodeState, UnitState
from quorate.restore.gates import list_restore_gates
from quorate.restore.runbook import plan_restore
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.state_changes import build_state, change_state

NOW = BACKUP_TIME.timestamp()
DAY = 86400.0
CERT, PEER = "/pki/server.crt", "/pki/peer.crt"
ARGV = ("/usr/bin/etcd", f"--data-dir={LIVE}", f"--cert-file={CERT}", f"--peer-cert-file={PEER}")
UNIT = UnitState("etcd.service", "loaded", "active", argv=ARGV)
SOUND = NodeState(
    now=NOW,
    units={"etcd.service": UNIT},
    spaces={LIVE: 10**12},
    tools={"/usr/local/bin/etcdutl": "3.6.14"},
    signs=NodeDiagnostics(addresses=frozenset({"127.0.0.1"}), us="10.0.0.99"),
)
GOOD = Certificate("CN=b", NOW - DAY, NOW + 100 * DAY, ("127.0.0.1", "127.0.0.2", "127.0.0.3"))
FILES = {CERT: (GOOD,), PEER: (GOOD,)}
DOWN = build_state(
    nodes=dict.fromkeys("abc", SOUND),
    etcd=dict.fromkeys("abc", NoAnswer("refused")),
    manifests=(manifest(),),
    certificates=dict.fromkeys("abc", FILES),
)
SA = SecretFile("service-account-key-file", "/k/sa.pub", "1" * 64)
SIGNING = SecretFile("service-account-signing-key-file", "/k/sa.key", "2" * 64)
ENCRYPTION = SecretFile("encryption-provider-config", "/k/enc.yaml", "3" * 64)


def with_b(node: NodeState) -> ClusterState:
    return replace(DOWN, nodes={**DOWN.nodes, "b": node})


def told(signs: NodeDiagnostics, *argv: str) -> NodeState:
    units = {"etcd.service": replace(UNIT, argv=(*ARGV, *argv))}
    return replace(SOUND, units=units, signs=replace(signs, addresses=SOUND.signs.addresses, us=SOUND.signs.us))


def keys(**by_node: tuple[SecretFile, ...]) -> ClusterState:
    return replace(DOWN, nodes={name: told(NodeDiagnostics(keys=by_node.get(name, ()))) for name in "abc"})


def certified(path: str, certificate: Certificate) -> ClusterState:
    return replace(DOWN, certificates={**DOWN.certificates, "b": {**FILES, path: (certificate,)}})


def calls(*addresses: str) -> ClusterState:
    return with_b(told(NodeDiagnostics(clients=dict.fromkeys(addresses, 2))))


def large(node: NodeState, size_bytes: int) -> ClusterState:
    return change_state(with_b(node), manifests=(manifest().model_copy(update={"size_bytes": size_bytes}),))


LEARNS = etcd_status("2", leader="", members=(ListedMember("2", "b", (), (), learner=True),))
MIB = 2**20


def shut(seen: ClusterState, settings: Cluster) -> tuple[Gate, ...]:
    return list_restore_gates(settings, seen, seen.manifests[-1])


@pytest.mark.parametrize(
    ("seen", "gate", "message"),
    [
        (
            certified(PEER, replace(GOOD, not_after=NOW + DAY / 4)),
            "certificate",
            "b: /pki/peer.crt expires in 0.2 days",
        ),
        (
            certified(PEER, replace(GOOD, names=("b.example",))),
            "certificate",
            "b: /pki/peer.crt is not valid for 127.0.0.2: its names are b.example",
        ),
        (with_b(replace(SOUND, now=NOW + 31)), "clock-skew", "differ by 31 s: a +0 s, b +31 s, c +0 s"),
        (
            large(told(NodeDiagnostics(), f"--quota-backend-bytes={1000 * MIB}"), 801 * MIB),
            "quota",
            "quota: 80 % of 1000 MiB on b",
        ),
        (replace(DOWN, etcd={**DOWN.etcd, "b": LEARNS}), "learner", "b is a learner"),
        (calls("10.9.9.9", "10.0.0.99"), "unknown-clients", "does not list: 10.9.9.9 at b"),
        (
            with_b(told(NodeDiagnostics(overrides="/events#https://10.0.0.5:2379"))),
            "second-etcd",
            "another etcd: /events#https://10.0.0.5:2379 (b)",
        ),
        (
            keys(a=(ENCRYPTION,), b=(replace(ENCRYPTION, sha256=""),)),
            "encryption-key-missing",
            "b has no /k/enc.yaml, which is set in --encryption-provider-config",
        ),
        (
            keys(a=(ENCRYPTION, SA), b=(ENCRYPTION, SA), c=(SA,)),
            "encryption-key-missing",
            "differs between nodes: a, b sha256 333333333333…; c not set",
        ),
        (
            keys(a=(SA, SIGNING), b=(SA, SIGNING), c=(replace(SA, sha256="4" * 64), SIGNING)),
            "pki-differs",
            "--service-account-key-file differs between nodes: a, b sha256 111111111111…; c sha256 4",
        ),
    ],
)
def test_each_environment_problem_closes_an_overridable_gate(
    seen: ClusterState, gate: str, message: str, tmp_path: Path
) -> None:
    (found,) = shut(seen, inventory(tmp_path).clusters["demo"])
    assert (found.id, found.overridable) == (gate, True)
    assert message in found.evidence


@pytest.mark.parametrize(
    "seen",
    [
        DOWN,
        certified("/pki/other.crt", replace(GOOD, names=())),  # not one that is shown to anybody
        with_b(replace(SOUND, now=NOW + 29)),
        large(told(NodeDiagnostics(), f"--quota-backend-bytes={1000 * MIB}"), 799 * MIB),
        large(told(NodeDiagnostics(), "--quota-backend-bytes=$QUOTA"), 10 * MIB),
        calls("127.0.0.1", "127.0.0.3", "10.0.0.99"),
        change_state(calls("10.9.9.9"), own_addresses=frozenset({"10.9.9.9"})),
        keys(a=(ENCRYPTION, SA), b=(ENCRYPTION, SA)),  # c runs no API server
        keys(a=(SA, replace(SA, sha256="5" * 64)), b=(replace(SA, sha256="5" * 64), SA)),
    ],
)
def test_sound_environment_closes_no_gate(seen: ClusterState, tmp_path: Path) -> None:
    assert shut(seen, inventory(tmp_path).clusters["demo"]) == ()


def test_default_etcd_quota_is_two_gibibytes(tmp_path: Path) -> None:
    (found,) = shut(large(SOUND, 1700 * MIB), inventory(tmp_path).clusters["demo"])
    assert "83 % of 2048 MiB on a, 83 % of 2048 MiB on b" in found.evidence


def test_external_api_server_in_inventory_is_no_unknown_client(tmp_path: Path) -> None:
    there = Kubernetes(kubeconfig="file:/k", api_urls=("https://10.9.9.9:6443",))
    settings = inventory(tmp_path).clusters["demo"].model_copy(update={"kubernetes": there})
    assert shut(calls("10.9.9.9"), settings) == ()


def test_inspect_warns_of_certificate_before_it_expires(tmp_path: Path) -> None:
    seen = certified(PEER, replace(GOOD, not_after=NOW + DAY))
    seen = replace(seen, etcd={name: etcd_status(name) for name in "abc"}, reads=dict.fromkeys("abc", 41))
    (found,) = collect_findings(DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME))
    assert (found.id, found.level, found.message) == ("certificate", "WARN", "b: /pki/peer.crt expires in 1.0 days")
    assert str(found.advice) == "quorate rotate-certificates demo"


def test_certificate_valid_for_two_days_is_mentioned_in_restore_plan(tmp_path: Path) -> None:
    seen, whole = certified(PEER, replace(GOOD, not_after=NOW + 2 * DAY)), inventory(tmp_path)
    assert shut(seen, whole.clusters["demo"]) == ()
    request = OperationRequest("r", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions())
    assert "renew /pki/peer.crt on b: it expires in 2.0 days" in plan_restore(request, seen).afterwards


def test_restore_digest_ignores_environment_measurements(tmp_path: Path) -> None:
    whole = inventory(tmp_path)
    request = OperationRequest("r", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions())
    digests = {
        plan_restore(request, seen).chosen.digest()
        for seen in (DOWN, calls("10.9.9.9"), keys(a=(SA,)), certified(PEER, replace(GOOD, not_after=NOW - DAY)))
    }
    assert len(digests) == 1


def test_restore_plan_shows_time_span_of_lost_writes(tmp_path: Path) -> None:
    whole = inventory(tmp_path)
    request = OperationRequest("r", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions())
    later = replace(DOWN, nodes=dict.fromkeys("abc", replace(SOUND, now=NOW + 3 * 3600 + 300)))
    text = "every write after 2026-11-21 10:45:00Z (revision 41): at most 3 h 5 min of writes so far"
    assert plan_restore(request, later).losses[0] == text
    assert plan_restore(request, later).chosen.digest() == plan_restore(request, DOWN).chosen.digest()
