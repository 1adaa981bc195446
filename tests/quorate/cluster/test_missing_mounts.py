"""A disk that is not mounted is found by a real shell, is advised first, and closes the gates."""

import os
import shlex
import subprocess
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from activities.engine.step_context import list_needed_directories
from quorate.cluster.state import ClusterState
from quorate.common.errors import Refusal
from quorate.diagnosis.advisor import RUNNING_DAEMON, choose_next
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.remedies import find_remedies
from quorate.diagnosis.rules import collect_findings
from quorate.engine.options import MemberOptions, ReplacementOptions, TidyOptions
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.facts.probe import NodeState, Probe, parse_probe_output
from quorate.node.probe_script import build_probe_script
from quorate.remote import guard
from quorate.remote.command import Command, Ticket
from quorate.remote.mounts import MissingMount
from quorate.restore.replace_gates import REPLACE_GATES, ReplaceContext
from quorate.restore.runbook import plan_restore
from quorate.restore.thaw import plan_thaw
from quorate.restore.tidy import decide_leftovers
from quorate.rolling.start_member import START_GATES, StartContext
from tests.support.cluster.cluster_states import HEALTHY, NO_ANSWER, WIPED_NODE, node_with_etcd
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.cluster.stopped_clusters import RESTORABLE_NODE, cluster_down_with
from tests.support.demo_plans import plan
from tests.support.restore.restore_request import restore_request


@dataclass
class MountTables:
    """Files in place of the tables of this machine. `@` stands for their folder."""

    root: Path

    def write(self, name: str, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_bytes(text.replace("@", str(self.root)).encode())

    def set_up(self, fstab: str, *mounted: str, kind: str = "ext4") -> None:
        self.write("fstab", fstab)
        self.write("mountinfo", "".join(f"36 35 98:0 / {each} rw shared:1 - {kind} /dev/x rw\n" for each in mounted))

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        places = {"/etc/fstab": "fstab", "/proc/self/mountinfo": "mountinfo", "/etc/systemd/system": "etc"}
        for path, name in {**places, "/usr/lib/systemd/system": "lib"}.items():
            script = script.replace(path, str(self.root / name))
        return subprocess.run(["sh", "-c", script], capture_output=True, text=True, timeout=60, check=False)

    def find(self, *directories: str) -> list[str]:
        probe = Probe(directories=tuple(each.replace("@", str(self.root)) for each in directories))
        found = parse_probe_output(self.run(build_probe_script(probe)).stdout).unmounted
        return [each.point.replace(str(self.root), "@") + " stale" * each.is_stale_bind for each in found]


@pytest.fixture
def tables(tmp_path: Path) -> MountTables:
    return MountTables(tmp_path)


@pytest.mark.parametrize(
    ("fstab", "mounted", "missing"),
    [
        ("/dev/b @/my\\040disk ext4 nofail 0 2\n", (), ["@/my disk"]),
        ("/dev/b @/my\\040disk ext4 nofail 0 2\n", ("@/my\\040disk",), []),
        ("  UUID=1\t@//my\\040disk/etcd/\txfs\tnoauto", (), ["@/my disk/etcd"]),
        ("# disks\r\n\r\n/dev/b @/my\\040disk\r\n", (), ["@/my disk"]),
        ("/dev/b @/my\\040disk/etcd/member/wal ext4 defaults\n", (), ["@/my disk/etcd/member/wal"]),
        ("/dev/b @/fast ext4 defaults\n", (), ["@/fast"]),
        ("#/dev/b @/my\\040disk ext4 nofail\n  # /dev/b @/fast\n", (), []),
        ("/dev/a / ext4 defaults\n/dev/s none swap sw\n/dev/b @/my ext4 noauto\n/dev/c @/* ext4 noauto\n", (), []),
        ("/dev/b @/my\\040disk/etcd/backups nfs noauto\n", (), []),
        ("@/pool/etcd @/my\\040disk none bind\n/dev/b @/pool ext4 nofail\n", (), ["@/pool", "@/my disk"]),
        ("@/pool/etcd @/my\\040disk none bind\n", ("@/my\\040disk",), ["@/my disk stale"]),
        ("@/fast @/fast none rbind,nofail\n", ("@/fast",), []),
    ],
)
def test_probe_finds_entries_of_fstab_that_hide_a_directory(
    tables: MountTables, fstab: str, mounted: tuple[str, ...], missing: list[str]
) -> None:
    (tables.root / "fast").mkdir()
    tables.set_up(fstab, "/", *mounted)
    assert tables.find("@/my disk/etcd", "@/fast/wal") == missing


def test_links_are_followed_in_the_directory_and_in_the_entry(tables: MountTables) -> None:
    (tables.root / "data").symlink_to(tables.root / "disk/etcd")
    (tables.root / "alias").symlink_to(tables.root / "disk")
    tables.set_up("/dev/b @/alias ext4 nofail\n")
    assert tables.find("@/data") == ["@/alias"]
    tables.set_up("/dev/b @/alias ext4 nofail\n", "@/disk")
    assert tables.find("@/data") == []


def test_trigger_of_an_automount_is_no_disk(tables: MountTables) -> None:
    tables.set_up("/dev/b @/disk ext4 noauto,x-systemd.automount\n", "@/disk", kind="autofs")
    assert tables.find("@/disk/etcd") == ["@/disk"]


def test_mount_unit_counts_unless_it_is_masked(tables: MountTables) -> None:
    name = f"{tables.root}/etcd-disk"[1:].replace("-", "\\x2d").replace("/", "-") + ".mount"
    tables.set_up("")
    tables.write(f"lib/{name}", "[Mount]\r\nWhat = /dev/b\r\nWhere=@/etcd-disk\r\n")
    assert tables.find("@/etcd-disk/etcd") == ["@/etcd-disk"]
    (tables.root / "etc").mkdir()
    (tables.root / "etc" / name).symlink_to(os.devnull)
    assert tables.find("@/etcd-disk/etcd") == []


def test_guard_runs_nothing_until_the_disk_is_back(tables: MountTables) -> None:
    ticket, written = Ticket("op", 1, 1, "stage", directories=(f"{tables.root}/disk/etcd",)), tables.root / "written"
    line = guard.build_guarded_command(str(tables.root / "lock"), ticket, "look", Command(("touch", str(written))))
    tables.set_up("/dev/b @/disk ext4 nofail\n")
    refused = tables.run(line)
    assert guard.is_guard_refusal(refused.stdout, refused.returncode)
    error = guard.parse_guard_refusal(refused.stdout, "a")
    assert (type(error), f"{tables.root}/disk is not mounted" in str(error)) == (Refusal, True)
    assert not written.exists()
    tables.set_up("/dev/b @/disk ext4 nofail\n", "@/disk")
    assert (tables.run(line).returncode, written.exists()) == (0, True)


def test_only_steps_that_stop_or_claim_run_without_the_disk() -> None:
    whole = plan("restore-1")
    free = {
        step.key
        for step in whole.chosen.steps
        if LIVE not in list_needed_directories(whole.build_step_inputs(step, 1, "ann")[0], step.verb)
    }
    assert free == {"claim", "bar", "fence-api", "fence", "release"}
    undo = whole.build_undo_inputs(whole.get_step("claim"), 1, "ann", kept=False)[0]
    assert list_needed_directories(undo, "nodes.release") == (LIVE,)


def unmount(node: NodeState, point: str = "/var/lib/etcd") -> NodeState:
    return replace(node, unmounted=(MissingMount(point),))


def diagnose(seen: ClusterState, tmp_path: Path) -> DiagnosisContext:
    return DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], seen, datetime.now(UTC))


DENIED = replace(node_with_etcd("failed", data=False), signs=NodeDiagnostics(words=("permission denied",)))
DENIED = replace(DENIED, units={"etcd.service": replace(DENIED.units["etcd.service"], user="etcd")})
ALL_DOWN = replace(
    HEALTHY, nodes=dict.fromkeys("abc", unmount(DENIED)), etcd=dict.fromkeys("abc", NO_ANSWER), reads={}
)
ALL_BENEATH = replace(HEALTHY, nodes=dict.fromkeys("abc", unmount(node_with_etcd())))
ALL_EMPTY = replace(
    ALL_BENEATH,
    etcd={name: etcd_status(str(number), revision=1) for number, name in enumerate("abc", 1)},
    reads=dict.fromkeys("abc", 1),
)
ONE_DOWN = replace(
    HEALTHY,
    nodes={**HEALTHY.nodes, "a": unmount(WIPED_NODE)},
    etcd={**HEALTHY.etcd, "a": NO_ANSWER},
    reads={"b": 41, "c": 41},
)
ONE_EMPTY = replace(
    ONE_DOWN,
    nodes={**HEALTHY.nodes, "a": unmount(node_with_etcd())},
    etcd={**HEALTHY.etcd, "a": etcd_status("9", cluster_id="c9", revision=1, leader="9")},
    reads={"a": 1, "b": 41, "c": 41},
)
ON_A = "ssh quorate@127.0.0.1 sudo"


@pytest.mark.parametrize(
    ("seen", "command"),
    [
        (ALL_DOWN, f"{ON_A} mount /var/lib/etcd"),
        (ONE_DOWN, f"{ON_A} mount /var/lib/etcd"),
        (ALL_EMPTY, "quorate freeze demo"),
        (ONE_EMPTY, f"{ON_A} sh -c \"'systemctl stop etcd.service && mount /var/lib/etcd'\""),
        (ALL_BENEATH, "quorate page not-mounted"),
    ],
)
def test_mount_is_the_cause_and_nothing_else_is_offered(seen: ClusterState, command: str, tmp_path: Path) -> None:
    case = diagnose(seen, tmp_path)
    findings = collect_findings(case)
    assert (findings[0].id, choose_next(findings, RUNNING_DAEMON).format_command()) == ("not-mounted", command)
    assert "cause-not-removed" not in {each.id for each in findings}
    assert not any(way.source for each in findings for way in each.ways)
    assert find_remedies(case) == ()


def test_advised_mount_point_stays_one_word_through_ssh(tmp_path: Path) -> None:
    seen = replace(ONE_DOWN, nodes={**ONE_DOWN.nodes, "a": unmount(WIPED_NODE, "/my $disk")})
    typed = shlex.split(collect_findings(diagnose(seen, tmp_path))[0].advice.format_command())
    assert shlex.split(shlex.split(" ".join(typed[2:]))[-1]) == ["mount", "/my $disk"]


def test_no_override_lets_a_restore_write_beneath_the_mount_point(tmp_path: Path) -> None:
    request = restore_request(tmp_path, overrides=("not-mounted", "cause-not-removed"))
    refusals = plan_restore(request, cluster_down_with(b=unmount(RESTORABLE_NODE))).refusals
    assert [(gate.id, gate.overridable) for gate in refusals] == [("not-mounted", False)]


def test_member_without_its_disk_is_not_replaced_started_thawed_or_tidied(tmp_path: Path) -> None:
    request = restore_request(tmp_path)
    replacement = ReplaceContext(
        replace(request, options=ReplacementOptions(member="a")), ONE_DOWN, {}, request.settings.members[0]
    )
    start = StartContext(replace(request, options=MemberOptions(member="a")), ONE_DOWN, {})
    assert "not-mounted" in {rule.id for rule in REPLACE_GATES if rule.check(replacement)}
    assert {rule.id for rule in START_GATES if rule.check(start)} & {"not-mounted", "no-data"} == {"not-mounted"}
    with pytest.raises(Refusal, match="not-mounted"):
        plan_thaw(request, ONE_DOWN, {})
    with pytest.raises(Refusal, match="not-mounted"):
        decide_leftovers(replace(request, options=TidyOptions()), ONE_DOWN, (), 0.0)


def test_database_beneath_the_mount_point_leaves_the_choice_to_a_person(tmp_path):
    beneath = replace(ALL_DOWN, nodes=dict.fromkeys("abc", unmount(node_with_etcd("inactive"))))
    finding = collect_findings(diagnose(beneath, tmp_path))[0]
    assert finding.advice.format_command() == "quorate page not-mounted"
    assert finding.advice.then.format_command() == f"{ON_A} mount /var/lib/etcd"
    assert "Mounting the disk loses the writes in the database beneath" in finding.evidence
    assert "Keeping that database loses the writes that only the disk has" in finding.evidence
