"""What only looks like lost quorum is told from what a survey brings."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_findings
from quorate.diagnosis.startup import is_member_starting
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.firewall.block_removed import BLOCK_RULES_FILE, BlockedAddresses, BlockRule
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.node.supervision.log_errors import format_log_line
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.state_changes import build_state, change_state

NOW = BACKUP_TIME.timestamp()
DAY = 86400.0
ARGV = ("/usr/bin/etcd", "--listen-peer-urls=https://10.0.0.2:2380", "--listen-client-urls=https://10.0.0.2:2379")
UNIT = UnitState("etcd.service", "loaded", "failed", user="etcd", group="etcd", argv=ARGV)
DATA = {LIVE: PathState("directory", "etcd:etcd", "700", "1", 4096)}
SOUND = NodeState(
    now=NOW,
    units={"etcd.service": UNIT},
    paths=DATA,
    spaces={LIVE: 10**10},
    signs=NodeDiagnostics(addresses=frozenset({"127.0.0.1", "10.0.0.2"})),
)
DOWN = build_state(
    nodes=dict.fromkeys("abc", SOUND), etcd=dict.fromkeys("abc", NoAnswer("refused")), manifests=(manifest(),)
)
FULL = etcd_status("2", leader="", alarms=(("2", "NOSPACE"),))
GOOD = Certificate("CN=b", NOW - DAY, NOW + 100 * DAY)


def with_b(node: NodeState, **changes: object) -> ClusterState:
    return change_state(DOWN, nodes={**DOWN.nodes, "b": node}, **changes)  # type: ignore[arg-type]


def words(*said: str) -> NodeState:
    return replace(SOUND, signs=replace(SOUND.signs, words=said))


def certified(certificate: Certificate) -> ClusterState:
    return replace(DOWN, certificates={"b": {"/pki/peer.crt": (certificate, GOOD)}})


BIND = '{"level":"fatal","msg":"it failed","error":"listen tcp 10.0.0.2:2380: cannot assign requested address"}'
PORTS = ("127.0.0.2:1", "127.0.0.2:11")
LISTENS = replace(SOUND, listening=frozenset({1, 11}))
SILENT_PEER = {"a": dict(zip(PORTS, ("silent", "open"), strict=True)), "c": dict.fromkeys(PORTS, "open")}


def test_stopped_member_alone_has_no_outage_cause(tmp_path: Path) -> None:
    assert find_outage_causes(inventory(tmp_path).clusters["demo"], certified(GOOD)) == ()


@pytest.mark.parametrize(
    ("seen", "key", "message"),
    [
        (certified(replace(GOOD, not_after=NOW - 3 * DAY)), "certificate", "/pki/peer.crt expired 3.0 days ago"),
        (with_b(replace(SOUND, signs=replace(SOUND.signs, unfit_keys=("/k",)))), "certificate", "/k is damaged"),
        (certified(replace(GOOD, not_before=NOW + DAY)), "certificate", "not yet valid by the node's clock"),
        (
            with_b(replace(SOUND, signs=NodeDiagnostics(absent=("/pki/server.crt",)))),
            "certificate",
            "which does not exist",
        ),
        (
            with_b(replace(SOUND, signs=NodeDiagnostics(addresses=frozenset({"127.0.0.1", "10.0.0.7"})))),
            "address",
            "no interface has the address 10.0.0.2; the node has 10.0.0.7",
        ),
        (with_b(replace(SOUND, spaces={LIVE: 10**6})), "disk", f"0 MiB free at {LIVE}"),
        (
            with_b(replace(words("write /x: no space left on device"), spaces={})),
            "disk",
            "its disk is full: last log line: write /x: no space left on device",
        ),
        (
            with_b(replace(SOUND, paths={LIVE: PathState("directory", "root:root", "700", "1", 1)})),
            "owner",
            f"{LIVE} belongs to root:root; etcd runs as etcd",
        ),
        (
            with_b(words('{"level":"fatal","msg":"open db: permission denied"}')),
            "owner",
            "open db: permission denied",
        ),
        (
            with_b(replace(SOUND, units={"etcd.service": replace(UNIT, result="oom-kill")})),
            "memory",
            "killed because memory ran out",
        ),
        (with_b(words("etcd.service: Failed with result 'oom-kill'.")), "memory", "Failed with result 'oom-kill'"),
        (
            with_b(words('{"level":"fatal","msg":"invalid downgrade; server version is lower"}')),
            "version",
            "last log line: invalid downgrade",
        ),
        (
            with_b(
                words('{"level":"fatal","msg":"conflicting environment variable","environment-variable":"ETCD_X"}')
            ),
            "settings",
            "last log line: conflicting environment variable: ETCD_X",
        ),
        (
            with_b(words('{"level":"warn","msg":"failed to verify flags","error":"expected IP in URL for binding"}')),
            "settings",
            "failed to verify flags: expected IP in URL for binding",
        ),
        (
            with_b(
                replace(
                    SOUND,
                    units={"etcd.service": replace(UNIT, argv=(*ARGV, "--enable-v2=true"))},
                    signs=replace(SOUND.signs, words=("flag provided but not defined: -enable-v2",)),
                )
            ),
            "flag",
            "etcd does not start, since it has no flag --enable-v2",
        ),
        (with_b(LISTENS, dials=SILENT_PEER), "firewall", "it listens on 127.0.0.2:1, but a gets no answer"),
        (
            replace(DOWN, etcd={**DOWN.etcd, "a": etcd_status("1", leader=""), "b": FULL}),
            "alarm",
            "NOSPACE",
        ),
    ],
)
def test_outage_cause_names_affected_member(seen: ClusterState, key: str, message: str, tmp_path: Path) -> None:
    (cause,) = find_outage_causes(inventory(tmp_path).clusters["demo"], seen)
    assert (cause.member, cause.id) == ("b", key)
    assert message in cause.what


@pytest.mark.parametrize(
    "seen",
    [
        with_b(replace(LISTENS, claim="restore-1 3 1 start nodes.start"), dials=SILENT_PEER),  # the rule is ours
        with_b(replace(SOUND, signs=NodeDiagnostics(words=()))),  # nobody could tell its addresses
        with_b(
            replace(
                SOUND, units={"etcd.service": replace(UNIT, argv=(*ARGV[:1], "--listen-peer-urls=http://0.0.0.0:1"))}
            )
        ),
        with_b(replace(SOUND, paths={LIVE: PathState("symbolic link", "root:root", "777", "1", 1)})),
        with_b(
            replace(
                SOUND,
                units={"etcd.service": replace(UNIT, user="", group="")},
                paths={LIVE: PathState("directory", "x:x", "700", "1", 1)},
            )
        ),
        with_b(SOUND, dials=SILENT_PEER),  # it does not listen
        with_b(LISTENS, dials={"a": dict.fromkeys(PORTS, "untried")}),
        replace(with_b(words("permission denied")), etcd={**DOWN.etcd, "b": etcd_status("2", leader="")}),
        with_b(words("write /x: no space left on device")),  # somebody has made room
        with_b(NoAnswer("no route")),  # type: ignore[arg-type]
    ],
)
def test_inconclusive_signs_are_no_outage_cause(seen: ClusterState, tmp_path: Path) -> None:
    assert find_outage_causes(inventory(tmp_path).clusters["demo"], seen) == ()


def test_inspect_lists_outage_cause_first_with_its_removal(tmp_path: Path) -> None:
    settings = inventory(tmp_path).clusters["demo"]
    seen = certified(replace(GOOD, not_after=NOW - DAY))
    first, lost, *_ = collect_findings(DiagnosisContext("demo", settings, seen, BACKUP_TIME))
    assert (first.id, lost.id) == ("cause-not-removed", "quorum-lost")
    assert str(first.advice) == str(lost.advice) == "quorate rotate-certificates demo"
    seen = certified(replace(GOOD, not_after=NOW - DAY, authority=True))
    first, *_ = collect_findings(DiagnosisContext("demo", settings, seen, BACKUP_TIME))
    assert " quorate@127.0.0.2 sudo openssl x509 " in str(first.advice)  # an authority cannot be renewed by a command
    assert " -in /pki/peer.crt  # issue a new one" in str(first.advice)


def test_lost_member_finding_contains_outage_cause(tmp_path: Path) -> None:
    settings = inventory(tmp_path).clusters["demo"]
    wrong = replace(SOUND, paths={LIVE: PathState("directory", "root:root", "700", "1", 1)})
    up = {"a": etcd_status("1"), "b": NoAnswer("refused"), "c": etcd_status("3")}
    seen = replace(with_b(wrong), etcd=up, reads={"a": 41, "c": 41})
    (lost,) = collect_findings(DiagnosisContext("demo", settings, seen, BACKUP_TIME))
    assert lost.id == "member-lost"
    assert str(lost.advice).startswith("ssh ")
    assert f" quorate@127.0.0.2 sudo sh -c \"'chown -R etcd:etcd {LIVE}; " in str(lost.advice)
    assert "; systemctl reset-failed etcd" in str(lost.advice)


@pytest.mark.parametrize(
    ("word", "message"),
    [
        (BIND, "it failed: listen tcp 10.0.0.2:2380: cannot assign requested address"),
        ("etcd.service: Failed with result 'oom-kill'.", "etcd.service: Failed with result 'oom-kill'."),
    ],
)
def test_log_line_is_reduced_to_its_message(word: str, message: str) -> None:
    assert format_log_line(word) == message


@pytest.mark.parametrize(
    ("host", "covered"),
    [
        ("10.0.0.1", True), ("::ffff:10.0.0.1", True), ("[fd00::1]", True), ("a.example", True), ("A.Example", True),
        ("x.wild.example", True), ("y.x.wild.example", False), ("wild.example", False), ("10.0.0.2", False),
    ],
)  # fmt: skip
def test_certificate_name_matching_equals_that_of_go(host: str, covered: bool) -> None:
    names = ("a.example", "*.wild.example", "10.0.0.1", "fd00:0::1")
    assert Certificate("", 0, 1, names).covers(host) is covered


def format_block_rule(address: str) -> str:
    rule = BlockRule(BlockedAddresses((address,), (1, 2), "etcd.service"), "/home")
    return rule.shut_out(NodeState(paths={NFT_PATH: PathState("file", "root:root", "755", "1", 1)}), 0)[0].stdin


@pytest.mark.parametrize(("blocked", "causes"), [("127.0.0.1", []), ("127.0.0.9", ["firewall"])])
def test_own_rule_against_a_left_out_node_is_no_cause(tmp_path: Path, blocked: str, causes: list[str]) -> None:
    seen = with_b(replace(LISTENS, texts={BLOCK_RULES_FILE: format_block_rule(blocked)}), dials=SILENT_PEER)
    assert [each.id for each in find_outage_causes(inventory(tmp_path).clusters["demo"], seen)] == causes


@pytest.mark.parametrize("size_bytes", [0, 100, -3])
def test_damaged_rule_against_left_out_nodes_is_a_cause(tmp_path: Path, size_bytes: int) -> None:
    seen = with_b(replace(LISTENS, texts={BLOCK_RULES_FILE: format_block_rule("127.0.0.9")[:size_bytes]}))
    (cause,) = find_outage_causes(inventory(tmp_path).clusters["demo"], seen)
    assert (cause.id, "02-quorate-absent.conf" in cause.advice.command) == ("block-rule", True)


def test_member_that_is_restarting_is_awaited_and_not_taken_for_a_firewall(tmp_path: Path) -> None:
    cluster = inventory(tmp_path).clusters["demo"]
    paths = {**DATA, f"{LIVE}/member/snap/db": PathState("file", "etcd:etcd", "600", "1", 4096)}
    stopping = replace(LISTENS, paths=paths, units={"etcd.service": replace(UNIT, state="deactivating")})
    seen = with_b(stopping, dials=SILENT_PEER)
    assert find_outage_causes(cluster, seen) == ()
    assert is_member_starting(cluster, cluster.members[1], seen)
