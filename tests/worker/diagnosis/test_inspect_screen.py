"""The screen of `quorate inspect`, as it stands on a terminal of 120 columns, and of 100."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer, NoDaemon, QuorateError, StillRunning, Unreachable
from quorate.common.quantities import format_short_duration
from quorate.diagnosis.change_log import estimate_least_loss
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.rules import collect_advice, collect_findings
from quorate.etcd.latencies import ClusterVitals, MemberLatencies
from quorate.etcd.members import ListedMember
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.probe import NodeState, UnitState
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cli.command_lines import API_SERVER_UNIT, cluster_with_api_servers, node_with_flags
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.state_changes import build_state, change_state
from worker.cli.common.context import CliContext
from worker.cli.views.inspect import render_cluster
from worker.cli.views.status import render_overview
from worker.cli.views.terminal import TextColours, ViewStyle, measure_text, prepare_for_terminal, wrap_text
from worker.service.diagnosis.cluster_health import ClusterHealth, summarize_health
from worker.service.diagnosis.overview import Overview, ServerState
from worker.service.json.health import build_inspection_answer

GIB, MIB = 2**30, 2**20
HERE = CliContext()
NAMES = ("etcd-eu-1", "etcd-eu-2", "etcd-eu-3", "etcd-eu-4", "etcd-eu-5")
SILENT = NoAnswer("etcd-eu-3 (10.0.0.3:22) does not answer: timed out")


def machine(days: float) -> NodeState:
    server = UnitState(API_SERVER_UNIT, "loaded", "active", pid=8)
    seen = node_with_flags("--quota-backend-bytes=8589934592", spaces={LIVE: 41 * GIB}, cpus=4, memory_bytes=16 * GIB)
    return replace(seen, now=BACKUP_TIME.timestamp(), units={**seen.units, API_SERVER_UNIT: server})


def member(number: int, **more: object) -> Any:
    sizes = {"db_bytes": 812 * MIB, "db_in_use_bytes": 520 * MIB, "quota_bytes": 8 * GIB, "revision": 184_220_317}
    listed = tuple(ListedMember(str(place), name, (), ()) for place, name in enumerate(NAMES, 1))
    return etcd_status(str(number), **{"members": listed, **sizes, **more})


def seen() -> ClusterState:
    ends = {"/etc/etcd/pki/server.crt": (Certificate("etcd", 0.0, BACKUP_TIME.timestamp() + 86400 * 203),)}
    quick = ((0.001, 50.0), (0.002, 99.0), (0.004, 100.0), (float("inf"), 100.0))
    etcd = {name: member(number) for number, name in enumerate(NAMES, 1)}
    etcd["etcd-eu-2"] = member(2, revision=184_220_309, raft_index=99, raft_applied=91)
    return build_state(
        nodes={**{name: machine(203) for name in NAMES}, "etcd-eu-3": SILENT},
        etcd={**etcd, "etcd-eu-3": NoAnswer("etcd-eu-3: timed out")},
        reads={name: 184_220_317 for name in NAMES if name != "etcd-eu-3"},
        certificates={name: ends for name in NAMES if name != "etcd-eu-3"},
        manifests=(manifest(revision=184_220_100),),
        vitals=ClusterVitals({"etcd-eu-1": MemberLatencies(fsyncs=quick)}, {"u": "1.34.1"}, 812),
    )


def looked(tmp_path: Path, what: ClusterState) -> ClusterHealth:
    cluster = cluster_with_api_servers(tmp_path)
    template = cluster.members[0]
    members = tuple(template.model_copy(update={"name": name}) for name in what.etcd)
    case = DiagnosisContext("production-eu", cluster.model_copy(update={"members": members}), what, BACKUP_TIME)
    newest = case.newest
    loss = estimate_least_loss(newest, (), None, BACKUP_TIME.timestamp() + 60) if newest else None
    return ClusterHealth(case, collect_findings(case), loss, collect_advice(case))


GOLDEN = """\
production-eu  production  FAIL  quorum holds, 4 of 5 answer
cluster id c1 · 2026-11-21 10:45:00Z
etcd 3.6.14 · Kubernetes 1.34.1, 812 nodes
a restore now loses at most 1 min of writes · never proved by a restore

MEMBER     ROLE      HEALTH  REVISION   LAG  DB       IN USE   OF QUOTA         ALARMS  VERSION
etcd-eu-1  leader    ok      184220317  0    812 MiB  520 MiB  10 % of 8.0 GiB  -       3.6.14
etcd-eu-2  follower  ok      184220309  8    812 MiB  520 MiB  10 % of 8.0 GiB  -       3.6.14
etcd-eu-3  -         silent  -          -    -        -        -                -       -
etcd-eu-4  follower  ok      184220317  0    812 MiB  520 MiB  10 % of 8.0 GiB  -       3.6.14
etcd-eu-5  follower  ok      184220317  0    812 MiB  520 MiB  10 % of 8.0 GiB  -       3.6.14

NODE       SSH     ETCD UNIT  DISK FREE  FSYNC P99  CERTIFICATE ENDS
etcd-eu-1  ok      active     41.0 GiB   2.0 ms     203 d  server.crt
etcd-eu-2  ok      active     41.0 GiB   -          203 d  server.crt
etcd-eu-3  silent  -          -          -          -
etcd-eu-4  ok      active     41.0 GiB   -          203 d  server.crt
etcd-eu-5  ok      active     41.0 GiB   -          203 d  server.crt

NODE       KUBE-APISERVER
etcd-eu-1  active
etcd-eu-2  active
etcd-eu-3  -
etcd-eu-4  active
etcd-eu-5  active

BACKUP                           AGE    REVISION   SIZE  OUTCOME
demo/20261121T104500Z-184220100  0.0 s  184220100  50 B  verified

advice, not urgent: machine-small. To read it, add --verbose.

production-eu  FAIL member-lost: etcd-eu-3 is lost, the quorum holds
  etcd-eu-3  etcd does not answer, and SSH to the node fails
  The other members serve: do NOT restore, that would discard the data of a working cluster
  remedy, if it is gone for good and has a new host in the inventory: replace-member, 14 steps; it asks first
    quorate replace-member production-eu etcd-eu-3

  find out why etcd-eu-3 does not answer; loses nothing

to learn more, add --verbose, or run: quorate page member-lost
next: quorate doctor production-eu
      # if etcd-eu-3 is off for good, write a new machine into the inventory under a new name, and run: \
quorate hosts ls production-eu"""


def test_inspect_screen_of_five_members_fits_120_columns(tmp_path: Path) -> None:
    text = render_cluster(looked(tmp_path, seen()), ViewStyle(HERE.format_advice, TextColours(), 120))
    assert text == GOLDEN


@pytest.mark.parametrize("columns", [80, 100, 120])
def test_inspect_screen_exceeds_width_only_for_commands(tmp_path: Path, columns: int) -> None:
    """Names of twelve letters, as many members as anybody has."""
    text = render_cluster(looked(tmp_path, seen()), ViewStyle(HERE.format_advice, TextColours(on=True), columns))
    wide = [line for line in text.splitlines() if measure_text(line) > columns and "run: quorate" not in line]
    assert wide == []


def test_inspect_screen_without_colours_is_plain_text(tmp_path: Path) -> None:
    plain = render_cluster(looked(tmp_path, seen()), ViewStyle(HERE.format_advice, is_verbose=True))
    assert "\x1b" not in prepare_for_terminal(plain)
    assert (
        max(measure_text(line) for line in plain.splitlines()) > 120
    )  # nothing is broken where nothing needs to fit


def test_inspect_screen_shows_silent_members_as_unknown(tmp_path: Path) -> None:
    nobody = replace(
        seen(),
        nodes=dict.fromkeys(NAMES, SILENT),
        etcd=dict.fromkeys(NAMES, SILENT),
        reads={},
        vitals=ClusterVitals(),
    )
    text = render_cluster(looked(tmp_path, nobody), ViewStyle(HERE.format_advice, TextColours(), 120))
    assert "quorum unknown, 0 of 5 answer" in text
    assert "etcd unknown · Kubernetes unknown" in text
    assert text.count("silent  ") >= 10


def test_inspect_screen_heading_lists_different_etcd_versions(tmp_path: Path) -> None:
    mixed = replace(seen(), etcd={**seen().etcd, "etcd-eu-5": member(5, version="3.5.30")})
    text = render_cluster(looked(tmp_path, mixed), ViewStyle(HERE.format_advice, TextColours(), 120))
    assert "etcd 3.6.14 (etcd-eu-1, etcd-eu-2, etcd-eu-4), 3.5.30 (etcd-eu-5)" in text


def test_inspect_json_agrees_with_screen(tmp_path: Path) -> None:
    said = build_inspection_answer(looked(tmp_path, seen())).to_json(HERE.format_advice)
    first, second, silent, *_ = said["members"]
    assert (first["behind"], second["behind"], silent.get("behind")) == (0, 8, None)
    assert first["fsync_p99_s"] == pytest.approx(0.002)
    assert second["fsync_p99_s"] is None
    assert first["machine"]["disk_free_bytes"] == 41 * GIB
    assert first["machine"]["certificate"] == {"path": "/etc/etcd/pki/server.crt", "days_left": 203.0}
    assert silent["node"] == {"reachable": False, "error": SILENT.reason}
    assert silent["machine"] is None
    assert set(first["node"]) == {"reachable", "claim", "units"}  # nothing that changes by itself
    assert said["versions"]["kubernetes"] == {"u": "1.34.1"}
    assert said["kubernetes_nodes"] == 812
    assert [each["id"] for each in said["findings"]] == ["member-lost"]
    assert [each["id"] for each in said["advice"]] == ["machine-small"]


def test_advice_does_not_change_cluster_state(tmp_path: Path) -> None:
    well = seen()
    well = replace(
        well,
        nodes=dict.fromkeys(NAMES, machine(203)),
        etcd={**well.etcd, "etcd-eu-3": member(3)},
        reads=dict.fromkeys(NAMES, 184_220_317),
    )
    found = looked(tmp_path, well)
    assert (found.findings, found.state) == ((), "OK")
    assert [each.id for each in found.notes] == ["machine-small"]
    *_, note, verdict = render_cluster(found, ViewStyle(HERE.format_advice, TextColours(), 100)).split("\n\n")
    *said, following = note.splitlines()
    assert said == [
        "production-eu  NOTE machine-small: too small for 812 Kubernetes nodes: 4 CPUs and 16 GiB on",
        "   etcd-eu-1, etcd-eu-2, etcd-eu-3, etcd-eu-4, etcd-eu-5",
        "   8 CPUs and 32 GiB are recommended for etcd alone",
    ]
    assert following.startswith("   command: ssh ")
    assert following.endswith("quorate@127.0.0.1 sudo free -h")
    assert verdict == "no problems found"


@pytest.mark.parametrize(
    ("seconds", "words"), [(0.00084, "0.8 ms"), (0.0094, "9.4 ms"), (0.022, "22 ms"), (1.26, "1.3 s")]
)
def test_short_duration_is_formatted_in_two_digits(seconds: float, words: str) -> None:
    assert format_short_duration(seconds) == words


@pytest.mark.parametrize(
    ("text", "columns", "lines"),
    [
        ("   one two three", 0, ["   one two three"]),
        ("   one two three", 16, ["   one two three"]),
        ("   one two three", 12, ["   one two", "   three"]),
        ("1. one two", 8, ["1. one", "   two"]),
        ("a-word-that-is-longer next", 8, ["a-word-that-is-longer", "   next"]),
    ],
)
def test_long_lines_are_wrapped_between_words_and_indented(text: str, columns: int, lines: list[str]) -> None:
    assert wrap_text(text, columns) == "\n".join(lines)


def test_status_screen_fits_80_columns(tmp_path: Path) -> None:
    """But for commands, which are pasted whole."""
    text = render_overview(
        Overview((summarize_health(looked(tmp_path, seen())),), ServerState({"production-eu": "restore-1"})),
        ViewStyle(HERE.format_advice, TextColours(on=True), 80),
    )
    wide = [line for line in text.splitlines() if measure_text(line) > 80 and "run: quorate" not in line]
    assert wide == []
    assert "\n    rpo now: " in text


def test_findings_of_several_clusters_name_their_cluster_and_share_one_next_command(tmp_path: Path) -> None:
    cluster = summarize_health(looked(tmp_path, change_state(seen(), manifests=())))
    text = render_overview(Overview((cluster, replace(cluster, name="other")), ServerState({})), ViewStyle())
    assert all(f"{name}  FAIL {each.id}: " in text for name in (cluster.name, "other") for each in cluster.findings)
    assert text.count("next: ") == 1


@pytest.mark.parametrize("screen", ["quorate", "quorate inspect"])
def test_status_screen_ends_with_command_of_most_urgent_finding(tmp_path: Path, screen: str) -> None:
    silent = looked(tmp_path, change_state(seen(), manifests=()))
    later = replace(silent.findings[0], id="later", level="WARN", advice=advise("doctor"))
    found = replace(silent, findings=(*silent.findings, later))
    text = (
        render_overview(
            Overview((summarize_health(found),), ServerState({})), ViewStyle(HERE.format_advice, TextColours())
        )
        if screen == "quorate"
        else render_cluster(found, ViewStyle(HERE.format_advice, TextColours()))
    )
    urgent = found.findings[0]
    assert urgent.level == "FAIL"
    assert text.splitlines()[-3:] == [
        f"to learn more, add --verbose, or run: quorate page {urgent.id}",
        f"next: {urgent.advice.format_command()}",
        f"      # {urgent.advice.format_comment()}",
    ]


@pytest.mark.parametrize(
    ("trouble", "last"),
    [
        (NoDaemon("no daemon", next=advise("up --detach")), "next: quorate doctor production-eu"),
        (Unreachable("Temporal at far:7233 does not answer", next=advise("doctor")), "next: quorate doctor"),
        (StillRunning("the daemon runs, but is slow", next=advise("watch")), "next: quorate doctor production-eu"),
    ],
    ids=["no daemon", "a silent server", "a slow daemon"],
)
def test_status_screen_names_obstacle_to_backups_above_the_next_command(
    tmp_path: Path, trouble: QuorateError, last: str
) -> None:
    lines = render_overview(
        Overview((summarize_health(looked(tmp_path, seen())),), ServerState(error=trouble)),
        ViewStyle(HERE.format_advice, TextColours()),
    ).splitlines()
    lines = [each for each in lines if not each.lstrip().startswith("#")]
    assert lines[-1] == last
    assert any(line.startswith(str(trouble)) for line in lines[-3:])
