"""Three nodes with one trouble are one line, and nothing that differs is lost in it."""

from pathlib import Path

from quorate.cluster.outage_causes import OutageCause
from quorate.common.advice import Advice, advise, decode_advice
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.recovery_options import offer_cause_removal
from quorate.diagnosis.rules import collect_findings, merge_findings, merge_options
from quorate.engine.recovery_option import RecoveryOption
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.probe import NodeState, UnitState
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import inventory
from tests.support.state_changes import build_state


def expired(member: str, days: str = "1.0") -> Finding:
    text = f"the certificate /pki/server.crt expired {days} days ago"
    return Finding(
        "cause-not-removed", "FAIL", text, "remove it first", Advice(f"ssh {member} renew", comment="then restart")
    ).name_member(member)


def test_equal_findings_of_several_nodes_are_merged() -> None:
    (found,) = merge_findings([expired("a"), expired("b"), expired("c")])
    assert found.message == "a, b, c: the certificate /pki/server.crt expired 1.0 days ago"
    assert str(found.advice) == "ssh a renew  # then restart; the same on b, c"


def test_other_members_are_named_before_a_second_command() -> None:
    commands = {name: f"ssh {name} df -h  # free space, then: quorate inspect demo" for name in "ab"}
    causes = [OutageCause(name, "disk-full", "full", decode_advice(commands[name])) for name in "ab"]
    (way,) = merge_options(map(offer_cause_removal, causes), causes)
    assert way.command == "ssh a df -h  # the same on b; free space, then: quorate inspect demo"


def test_different_findings_stay_separate_and_ordered() -> None:
    disk = Finding("disk-low", "WARN", "3 GiB free", "etcd needs more", Advice("ssh b df -h")).name_member("b")
    quorum = Finding("quorum-lost", "FAIL", "quorum is lost: 0 of 3 members answer", "", advise("restore", "demo"))
    found = merge_findings([quorum, expired("a"), disk, expired("b", "2.0"), quorum])
    assert [each.message.partition(":")[0] for each in found] == ["quorum is lost", "a", "b", "b", "quorum is lost"]


def test_equal_recovery_options_of_several_nodes_are_merged() -> None:
    causes = [OutageCause(name, "disk-full", "its disk is full", Advice(f"ssh {name}")) for name in "abc"]
    ways = list(map(offer_cause_removal, causes))
    backup = RecoveryOption("backup", "restore the newest backup: demo/1", "an hour", "quorate restore demo")
    (cause, other) = merge_options([*ways, backup], causes)
    assert (cause.what, cause.command) == ("remove the cause: a, b, c: its disk is full", "ssh a  # the same on b, c")
    assert other == backup
    (lost,) = merge_findings(
        [Finding("quorum-lost", "FAIL", "quorum is lost", "", cause.advice, (*ways, backup))], causes
    )
    assert lost.ways == (cause, backup)


def test_certificate_expired_on_all_members_is_one_finding(tmp_path: Path) -> None:
    now, day = BACKUP_TIME.timestamp(), 86400.0
    unit = UnitState("etcd.service", "loaded", "failed", argv=("/usr/bin/etcd",))
    ended = {"/pki/peer.crt": (Certificate("CN=etcd", now - 9 * day, now - day),)}
    seen = build_state(
        nodes=dict.fromkeys("abc", NodeState(now=now, units={"etcd.service": unit})),
        etcd=dict.fromkeys("abc", NoAnswer("refused")),
        manifests=(manifest(),),
        certificates=dict.fromkeys("abc", ended),
    )
    found = collect_findings(DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, BACKUP_TIME))
    (cause,) = (each for each in found if each.id == "cause-not-removed")
    (lost,) = (each for each in found if each.id == "quorum-lost")
    assert cause.message.startswith("a, b, c: the certificate /pki/peer.crt expired")
    assert [way.id for way in lost.ways].count("remove-cause") == 1
