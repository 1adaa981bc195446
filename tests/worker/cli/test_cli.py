"""The command line without a daemon: every foreseeable error has its exit code, and none a traceback."""

import json
import os
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from activities.adapters.local.sqlite_revision_clock import SqliteRevisionSamples
from activities.adapters.stores.directory_store import DirectoryStore
from quorate.backup.catalogue import MANIFEST_FILE, LiveKeyCounts, ManifestContent, PageCounts
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.common.errors import NoDaemon
from quorate.common.operation_ids import ULID_LETTERS
from quorate.engine.approved_plan import NO_SNAPSHOT
from quorate.engine.operation_records import encode_plan
from quorate.etcd.revision_clock import RevisionSample
from quorate.restore.gates import RESTORE_GATE_IDS
from quorate.runbooks.table import get_runbook
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.backup.signing import SIGNING_KEY
from tests.support.cli.in_process_cli import AUDIT_RECORDS, Capture, InProcessCli
from tests.support.demo_plans import plan, replacement_plan
from worker.__main__ import run_command_line
from worker.runtime.operations_client import OperationRun
from worker.service.diagnosis.overview import choose_shown_operations
from worker.service.inputs import make_operation_id
from worker.service.json.plans import ReplacementPlanAnswer, RestorePlanAnswer
from worker.service.json.schedules import HistoryAnswer, TriggeredRunAnswer
from worker.service.schedules.schedule_actions import SwitchAnswer

pytestmark = pytest.mark.slow


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    return InProcessCli(tmp_path, capsys)


class TestUsage:
    @pytest.mark.parametrize(
        "words",
        [
            ("nosuch",),
            ("inspect",),
            ("inspect", "demo", "--nosuch"),
            ("inspect", "other"),
            ("backup", "other"),
            ("restore", "demo", "--confirm", "other"),
            ("restore", "demo", "--confirm", "demo", "--wait-timeout", "soon"),
            ("restore", "demo", "--confirm", "demo", "--break-glass", "--reason", "nobody is awake"),
            ("restore", "demo", "--confirm", "demo", "--break-glass", "--incident", "INC-7"),
            ("restore", "demo", "--confirm", "demo", "--incident", "INC-7"),
            ("replace-member", "demo", "--confirm", "demo"),
            ("replace-member", "demo", "a", "--odd-one-out", "--confirm", "demo"),
            ("replace-member", "demo", "x", "--confirm", "demo"),
            ("replace-member", "demo", "a", "--confirm", "other"),
            ("replace-member", "demo", "a", "--confirm", "demo", "--override-gate", "member-healthy"),
            (
                "replace-member",
                "demo",
                "a",
                "--confirm",
                "demo",
                "--override-gate",
                "quorum-healthy",
                "--reason",
                "x",
            ),
            ("plan", "replace-member", "demo"),
            ("plan", "replace-member", "demo", "--odd-one-out"),
            ("approve", "restore-1", "--digest", "0" * 64, "--key", "/id", "--signature", "/sig"),
            ("approve", "restore-1", "--digest", "0" * 64, "--key", "/id", "--print-message"),
            ("plan", "restore", "demo", "--snapshot", "demo/nosuch"),
            ("plan", "restore", "demo", "--override-gate", "lineage"),
            ("snapshots", "show", "demo/nosuch"),
            ("snapshots", "show", "nosuch"),
            ("snapshots", "ls", "other"),
            ("audit", "show", "restore-1"),
            ("audit", "verify", "../../etc"),
            ("operations", "show", ".."),
            ("doctor", "other"),
            ("schedule", "ls", "other"),
            ("schedule", "pause", "demo"),
            ("schedule", "pause", "demo", "--reason", " "),
            ("schedule", "pause", "demo", "--reason", "CHG-7"),  # nothing is scheduled
            ("schedule", "run-now", "demo"),
            ("schedule", "history", "demo", "--limit", "0"),
        ],
    )
    def test_invalid_command_line_exits_2_with_message(self, cli: InProcessCli, words: tuple[str, ...]) -> None:
        code, out, err = cli(*words)
        assert (code, out) == (2, "")
        assert err.startswith("error: ")

    def test_invalid_command_line_gives_json_error_object(self, cli: InProcessCli) -> None:
        code, output = cli.json("nosuch")
        assert (code, output["error"]["kind"]) == (2, "bad-input")

    def test_missing_config_exits_2(self, capsys: Capture) -> None:
        assert run_command_line(["--config", "/nosuch/quorate.yaml", "inspect", "demo"]) == 2
        assert "/nosuch/quorate.yaml" in capsys.readouterr().err

    def test_every_command_reports_all_config_mistakes(self, cli: InProcessCli) -> None:
        cli.config.write_text(cli.config.read_text().replace("here}", "there}") + "colour: red\n")
        for words in (("config", "validate"), ("inspect", "demo"), ("backup", "demo")):
            code, _, err = cli(*words)
            assert (code, err.count(f"{cli.config}:")) == (2, 2)

    def test_next_command_contains_given_config(self, cli: InProcessCli) -> None:
        code, output = cli.json("backup", "demo")
        assert (code, output["error"]["next"]) == (6, f"quorate --config {cli.config} up --detach")


class TestCommandsWithoutDaemon:
    def test_backup_without_daemon_names_start_command(self, cli: InProcessCli) -> None:
        code, output = cli.json("backup", "demo")
        assert (code, output["error"]["kind"]) == (6, "no-daemon")
        assert set(get_runbook("backup").json_fields) < set(output)

    @pytest.mark.parametrize(
        ("words", "fields"),
        [
            (("ls",), ("schedules",)),
            (("run-now", "demo"), TriggeredRunAnswer.after_error),
            (("pause", "demo", "--reason", "CHG-7"), SwitchAnswer.list_fields()),
            (("resume", "demo"), SwitchAnswer.list_fields()),
            (("history", "demo"), HistoryAnswer.list_fields()),
        ],
    )
    def test_schedule_commands_without_daemon_name_start_command(
        self, cli: InProcessCli, words: tuple[str, ...], fields: tuple[str, ...]
    ) -> None:
        cli.config.write_text(cli.config.read_text().replace("{store: here}", "{store: here, schedule: on}"))
        code, output = cli.json("schedule", *words)
        assert (code, output["error"]["kind"]) == (6, "no-daemon")
        assert output["error"]["next"] == f"quorate --config {cli.config} up --detach"
        assert set(fields) < set(output)
        assert not (cli.root / "state" / "operations").exists()

    @pytest.mark.parametrize("verb", ["retry", "abort", "cancel", "watch"])
    def test_steering_commands_without_daemon_name_start_command(self, cli: InProcessCli, verb: str) -> None:
        code, _, err = cli(verb, "restore-1")
        assert (code, "up --detach" in err) == (6, True)

    def test_status_shows_full_state_disk(self, cli: InProcessCli, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr("worker.state.state_directory.LOW_BYTES", 1 << 62)
        code, output = cli.json()
        (own,) = output["findings"]
        assert (code, own["id"], own["level"]) == (3, "state-disk", "WARN")
        assert own["next"].startswith(f"df -h {cli.root}/state")
        assert "this machine  WARN state-disk: the disk of " in cli()[1]

    def test_inspect_reports_unreachable_members_as_finding(self, cli: InProcessCli) -> None:
        code, output = cli.json("inspect", "demo")
        assert (code, output["state"], output["quorum"]["holds"]) == (3, "FAIL", False)
        assert [member["node"]["reachable"] for member in output["members"]] == [False] * 3
        assert all(finding["evidence"] and finding["next"] for finding in output["findings"])

    def test_inspect_shows_possible_loss_as_interval(self, cli: InProcessCli) -> None:
        cli.keep_snapshot()
        assert cli.json("inspect", "demo")[1]["rpo_now"]["least_s"] == 0.0
        since, ticks = BACKUP_TIME.timestamp(), SqliteRevisionSamples(cli.root / "state" / "clock.db")
        ticks.add(
            "demo", tuple(RevisionSample(since + at, since + at, "c1", at, led=True) for at in (41, 42, 7242, 7252))
        )
        assert cli.json("inspect", "demo")[1]["rpo_now"]["least_s"] == 7200.0
        _, out, _ = cli("inspect", "demo")
        assert "a restore now loses 2 h 0 min to " in out
        _, out, _ = cli()
        assert "RPO NOW" in out
        assert " 2 h 0 min to " in out

    def test_inspect_without_terminal_prints_plain_text(self, cli: InProcessCli) -> None:
        code, out, err = cli("inspect", "demo")
        assert (code, err, "\x1b" in out) == (3, "", False)
        assert "majority-unreachable" in out

    def test_inspect_watch_exits_with_code_of_last_survey(self, cli: InProcessCli) -> None:
        argv = [sys.executable, "-m", "worker", "--config", str(cli.config), "inspect", "demo", "--watch", "1"]
        with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as watching:
            assert watching.stdout
            read = []
            while sum(line.startswith("cluster id ") for line in read) < 2:
                read.append(watching.stdout.readline())
                assert read[-1], "it ended before the second look"
            watching.send_signal(signal.SIGINT)
            assert watching.wait(60) == 3
        assert sum(line == "-" * 40 + "\n" for line in read) == 1
        assert not any("\x1b" in line for line in read)

    @pytest.mark.parametrize("words", [("demo", "5"), ("demo", "0.2", "--watch"), ("demo", "often", "--watch")])
    def test_inspect_interval_needs_watch_and_is_at_least_one_second(
        self, cli: InProcessCli, words: tuple[str, ...]
    ) -> None:
        code, out, err = cli("inspect", *words)
        assert (code, out) == (2, "")
        assert err.startswith("error: ")

    def test_doctor_junit_has_one_test_case_per_check(self, cli: InProcessCli) -> None:
        code, output = cli.json("doctor", "demo")
        again, out, _ = cli("doctor", "demo", "-o", "junit")
        assert code == again
        root = ET.fromstring(out)
        cases = root.findall("testsuite/testcase")
        checks = output["checks"]
        assert [case.get("name") for case in cases] == [each["about"] for each in checks]
        assert [case.get("classname") for case in cases] == [f"doctor.{each['id']}" for each in checks]
        failures = [case.find("failure") for case in cases]
        assert [each is None for each in failures] == [each["ok"] for each in checks]
        wrong = [each for each in checks if not each["ok"]]
        assert wrong
        assert root.get("failures") == str(len(wrong))
        assert [each.get("type") == "unreachable" for each in failures if each is not None] == [
            each["unreachable"] for each in wrong
        ]
        assert [each.text or "" for each in failures if each is not None] == [
            f"next: {each['next']}".replace("  # ", "\n      # ") if each["next"] else "" for each in wrong
        ]

    def test_status_shows_every_cluster_and_next_command(self, cli: InProcessCli) -> None:
        code, out, _ = cli()
        assert code == 3
        assert "no daemon: " in out
        assert out.splitlines()[-2].endswith(" doctor demo")  # no node answers, and a daemon would not change that
        assert out.endswith(" page restore-lost-site\n")
        code, output = cli.json()
        assert (code, output["daemon"], [each["cluster"] for each in output["clusters"]]) == (3, False, ["demo"])

    def test_doctor_distinguishes_silent_targets_from_failures(self, cli: InProcessCli) -> None:
        code, output = cli.json("doctor", "demo")
        failed = {check["id"] for check in output["checks"] if not check["ok"]}
        assert (code, output["ok"]) == (6, False)
        assert {"ssh", "etcd"} <= failed
        assert "store" not in failed
        assert {check["next"].split()[0] for check in output["checks"] if check["next"]} <= {"quorate", "ssh"}

    def test_doctor_asks_whether_silent_machine_is_powered_on(self, cli: InProcessCli) -> None:
        text = "".join(cli("doctor", "demo", "--verbose")[1:])
        last = [line for line in text.splitlines() if "next: " in line][-1]
        assert last.startswith("next: ssh ")
        assert f"{last}\n      # is the machine switched on and connected to the network?" in text

    def test_snapshots_ls_reads_backups_from_store(self, cli: InProcessCli) -> None:
        assert cli("snapshots", "ls")[:2] == (0, "there are no snapshots\n")
        kept = cli.keep_snapshot()
        code, output = cli.json("snapshots", "ls", "demo")
        assert (code, [each["snapshot"] for each in output["snapshots"]]) == (0, [kept])
        assert cli.json("snapshots", "show", kept)[1]["revision"] == 41
        assert kept in cli("snapshots", "show", kept)[1]

    def test_snapshots_ls_shows_newest_hundred_and_counts_others(self, cli: InProcessCli) -> None:
        kept = [cli.keep_snapshot(manifest(revision=41 + each)) for each in range(103)]
        code, out, _ = cli("snapshots", "ls")
        shown = [line.split()[0] for line in out.splitlines() if line.startswith("demo/")]
        assert (code, shown) == (0, kept[:2:-1])
        assert "demo: 3 older backups not shown; `--all` shows them" in out
        assert kept[0] in cli("snapshots", "ls", "--all")[1]
        assert len(cli.json("snapshots", "ls")[1]["snapshots"]) == 103

    def test_snapshots_show_lists_content_of_backup(self, cli: InProcessCli) -> None:
        kept = manifest().model_copy(
            update={
                "content": ManifestContent(digest="4" * 64, records=31, prefixes={"": 1, "/registry/pods": 30}),
                "pages": PageCounts(used=4, free=2, torn=1),
                "live": {"": LiveKeyCounts(keys=1, leased=0), "/registry/pods": LiveKeyCounts(keys=10, leased=2)},
            }
        )
        cli.keep_snapshot(kept)
        lines = {tuple(re.split(r"  +", line.strip())) for line in cli("snapshots", "show", kept.id)[1].splitlines()}
        assert {
            ("live in no directory", "1"),
            ("live /registry/pods", "10, of which 2 have a lease"),
            ("records /registry/pods", "30"),
            ("records in total", "31"),
            ("content", "4" * 64),
            ("pages", "4 in use, 2 free, of which 1 damaged"),
        } <= lines
        assert cli.json("snapshots", "show", kept.id)[1]["pages"] == {"used": 4, "free": 2, "torn": 1}

    def test_snapshots_ls_reports_invalid_manifest_as_finding(self, cli: InProcessCli) -> None:
        cli.keep_snapshot()
        path = cli.root / "store" / manifest().directory / MANIFEST_FILE
        path.write_bytes(path.read_bytes().replace(b"41", b"42"))
        code, out, _ = cli("snapshots", "ls")
        assert (code, "invalid manifest" in out) == (3, True)

    def test_protected_backup_is_marked_and_kept_by_retention(self, cli: InProcessCli) -> None:
        kept = cli.keep_snapshot()
        code, _, err = cli("snapshots", "protect", kept)
        assert (code, "--reason" in err) == (2, True)
        code, output = cli.json("snapshots", "protect", kept, "--reason", "before the upgrade", "--as", "ada")
        assert (code, output["protected"], output["error"]) == (0, True, None)
        assert cli.json("snapshots", "ls")[1]["snapshots"][0]["protected"] is True
        assert "protected" in cli("snapshots", "ls")[1]
        reasons = cli.json("snapshots", "prune", "demo")[1]["backups"][0]["reasons"]
        assert "it is protected" in reasons
        assert cli.json("audit", "show", output["operation"])[0] == 0
        marks = [path.read_text() for path in (cli.root / "store").rglob("marks/*")]
        assert ["before the upgrade" in mark and "ada" in mark for mark in marks] == [True]

    def test_backup_protection_can_be_removed(self, cli: InProcessCli) -> None:
        kept = cli.keep_snapshot()
        cli("snapshots", "protect", kept, "--reason", "x")
        mark = next((cli.root / "store").rglob("marks/*"))
        mark.rename(mark.with_name("20261121T104500Z-protected"))  # an earlier second than what follows
        assert cli.json("snapshots", "unprotect", kept, "--reason", "y")[1]["protected"] is False

    def test_prune_without_confirmation_only_shows_its_plan(self, cli: InProcessCli) -> None:
        kept = cli.keep_snapshot()
        cli.config.write_text(cli.config.read_text().replace("backup: {", "backup: {retention: {last: 1}, "))
        code, output = cli.json("snapshots", "prune", "demo", "--dry-run")
        assert (code, [row["remove"] for row in output["backups"]], output["removed"]) == (0, [False], None)
        code, out, _ = cli("snapshots", "prune", "demo")
        assert (code, kept in out, "last 1 of 1" in out) == (0, True, True)
        assert cli("snapshots", "prune", "demo", "--confirm", "other")[0] == 2
        assert cli("snapshots", "prune", "demo", "--confirm", "demo", "--dry-run")[0] == 2
        code, output = cli.json("snapshots", "prune", "demo", "--confirm", "demo")
        assert (code, output["error"]["kind"]) == (6, "no-daemon")

    def test_damaged_backup_is_quarantined_and_skipped_by_latest(self, cli: InProcessCli) -> None:
        kept = cli.keep_snapshot()
        path = cli.root / "store" / manifest().key
        path.write_bytes(path.read_bytes()[:-1] + b"?")
        code, output = cli.json("snapshots", "verify", kept)
        assert (code, output["ok"], "is quarantined" in output["error"]["message"]) == (7, False, True)
        code, out, _ = cli("snapshots", "ls")
        assert (code, "quarantined" in out) == (3, True)
        assert cli("snapshots", "show", "demo/latest")[0] == 2

    def test_snapshots_ls_shows_last_proof_and_its_age(self, cli: InProcessCli) -> None:
        kept = cli.keep_snapshot()
        assert "read back" in cli("snapshots", "ls")[1]
        assert "never (limit 2 d 0 h)" in " ".join(cli.with_sandbox()()[1].split())
        mark = Mark(manifest().directory, MarkKind.RESTORED, datetime.now(UTC) - timedelta(hours=3), "ada", "prove-1")
        write_mark(DirectoryStore(cli.root / "store"), mark, SIGNING_KEY)
        for words in (("snapshots", "ls"), ("snapshots", "show", kept)):
            assert "restored 3 h 0 min ago" in cli(*words)[1]
        (run_command_line,) = cli.json()[1]["clusters"]
        assert run_command_line["restore_proof"]["age_s"] // 60 == 180
        assert run_command_line["restore_proof"]["objective_s"] == 2 * 86400

    def test_hosts_commands_include_sandbox(self, cli: InProcessCli) -> None:
        code, output = cli.with_sandbox().json("hosts", "ls", "demo")
        assert (code, [each["host"] for each in output["hosts"]][-1]) == (6, "127.0.0.9")
        refused = cli("hosts", "trust", "sandbox", "--fingerprint", f"SHA256:{'A' * 43}")
        assert (refused[0], "127.0.0.9" in refused[2]) == (6, True)

    def test_verify_with_restore_needs_sandbox_and_daemon(self, cli: InProcessCli) -> None:
        kept = cli.keep_snapshot()
        for what in (kept, "demo"):
            code, output = cli.json("snapshots", "verify", what, "--restore")
            assert (code, "demo has no sandbox" in output["error"]["message"]) == (2, True)
        cli.with_sandbox()
        for what in (kept, "demo"):
            code, output = cli.json("snapshots", "verify", what, "--restore")
            assert (code, output["error"]["kind"]) == (6, "no-daemon")
            assert set(get_runbook("prove").json_fields) < set(output)

    def test_verify_of_whole_cluster_needs_daemon(self, cli: InProcessCli) -> None:
        code, output = cli.json("snapshots", "verify", "demo")
        assert (code, output["error"]["kind"]) == (6, "no-daemon")

    def test_snapshots_ls_reads_copies_by_store_name(self, cli: InProcessCli) -> None:
        kept = cli.keep_snapshot()
        (cli.root / "store").rename(cli.root / "second")
        text = cli.config.read_text().replace("backup: {store: here}", "backup: {store: here, copies: [second]}")
        cli.config.write_text(text.replace("stores:\n", f"stores:\n  second: {{directory: {cli.root}/second}}\n"))
        assert cli.json("snapshots", "ls", "demo", "--store", "here")[1]["snapshots"] == []
        assert cli.json("snapshots", "ls", "demo", "--store", "second")[1]["snapshots"][0]["snapshot"] == kept
        code, output = cli.json("plan", "restore", "demo", "--store", "second")
        assert (code, output["snapshot"]) == (4, kept)
        assert cli.json("snapshots", "verify", kept, "--store", "second")[0] == 7  # what is kept here is not sound
        code, _, err = cli("snapshots", "ls", "demo", "--store", "third")
        assert (code, "its stores: here, second" in err) == (2, True)

    def test_up_reports_why_daemon_did_not_start(self, cli: InProcessCli) -> None:
        cli.config.write_text(cli.config.read_text() + "temporal: {binary: /nosuch/temporal}\n")
        code, _, err = cli("up", "--detach")
        assert (code, "/nosuch/temporal" in err) == (6, True)

    def test_down_without_daemon_succeeds(self, cli: InProcessCli) -> None:
        assert cli.json("down")[0] == 0

    def test_operations_ls_reads_local_records(self, cli: InProcessCli) -> None:
        cli.keep_trail("restore-1", *AUDIT_RECORDS)
        code, output = cli.json("operations", "ls")
        assert (code, output["operations"][0]["operation"], output["daemon"]) == (0, "restore-1", False)
        assert "restore-1" in cli("operations", "show", "restore-1")[1]

    def test_operations_show_prints_whole_plan_to_approver(self, cli: InProcessCli) -> None:
        cli.keep_trail("restore-1", *AUDIT_RECORDS)
        whole = plan("restore-1", people=2)
        (cli.root / "state" / "operations" / "restore-1" / "plan.json").write_text(encode_plan(whole))
        _, output, _ = cli("operations", "show", "restore-1", "--verbose")
        for part in (
            whole.chosen.digest(),
            "what happens on each host",
            "point of no return: from here on, a failure waits for your decision",
            "and any other person",
        ):
            assert part in output

    def test_operations_show_prints_member_and_quorum_of_replacement(self, cli: InProcessCli) -> None:
        cli.keep_trail("replace-member-1", *AUDIT_RECORDS)
        whole = replace(replacement_plan(), quorum=("now: 2 of 3 voters are up",))
        (cli.root / "state" / "operations" / "replace-member-1" / "plan.json").write_text(encode_plan(whole))
        _, output, _ = cli("operations", "show", "replace-member-1", "--verbose")
        for part in (
            whole.chosen.digest(),
            "REPLACE MEMBER a of demo",
            "2 of 3 voters",
            "point of no return: from here on, a failure waits for your decision, and no rollback is possible",
        ):
            assert part in output

    def test_operations_show_prints_plan_of_freeze_awaiting_approval(self, cli: InProcessCli) -> None:
        cli.keep_trail("freeze-1", *AUDIT_RECORDS)
        whole = plan("freeze-1", people=2)
        frozen = replace(whole, chosen=replace(whole.chosen, runbook="freeze", snapshot=NO_SNAPSHOT))
        (cli.root / "state" / "operations" / "freeze-1" / "plan.json").write_text(encode_plan(frozen))
        assert "Freeze demo on" in cli("operations", "show", "freeze-1")[1]

    def test_operations_show_names_kind_of_finished_operation(self, cli: InProcessCli) -> None:
        cli.keep_trail("freeze-1", *AUDIT_RECORDS)
        whole = plan("freeze-1")
        frozen = replace(whole, chosen=replace(whole.chosen, runbook="freeze", snapshot=NO_SNAPSHOT))
        here = cli.root / "state" / "operations" / "freeze-1"
        (here / "plan.json").write_text(encode_plan(frozen))
        (here / "outcome.json").write_text('{"outcome": "frozen"}')
        assert "\nfreeze of demo, digest" in cli("operations", "show", "freeze-1")[1]


class TestReplaceMember:
    def test_replace_member_json_has_all_documented_fields(self, cli: InProcessCli) -> None:
        code, output = cli.json("replace-member", "demo", "a", "--confirm", "demo")
        assert (code, output["outcome"], output["member"], output["steps"]) == (4, "refused", "a", [])
        assert set(get_runbook("replace-member").json_fields) < set(output)
        assert {each["id"] for each in output["refusals"]} >= {"no-quorum", "node-unreachable"}
        code, output = cli.json("plan", "replace-member", "demo", "a")
        assert code == 4
        assert set(ReplacementPlanAnswer.after_error) <= set(output)

    def test_replace_member_plan_shows_quorum_per_step(self, cli: InProcessCli) -> None:
        code, out, _ = cli("plan", "replace-member", "demo", "a")
        assert code == 4
        assert "  quorum  now: " in out
        assert "after it is removed: " in out
        assert "REFUSED no-quorum" in out


class TestRestore:
    def test_restore_without_terminal_names_confirm_flag(self, cli: InProcessCli) -> None:
        code, output = cli.json("restore", "demo")
        assert (code, "--confirm demo" in output["error"]["message"]) == (2, True)

    def test_refused_restore_json_has_all_documented_fields(self, cli: InProcessCli) -> None:
        kept = cli.keep_snapshot()
        code, output = cli.json("restore", "demo", "--confirm", "demo")
        assert (code, output["outcome"], output["snapshot"], output["revision"]) == (4, "refused", kept, 41)
        assert set(get_runbook("restore").json_fields) < set(output)
        assert (output["error"]["kind"], output["steps"]) == ("refused", [])
        assert output["error"]["message"].startswith("majority-unreachable: ")

    def test_restore_plan_json_has_all_documented_fields_and_stable_digest(self, cli: InProcessCli) -> None:
        cli.keep_snapshot()
        (code, first), (_, second) = cli.json("plan", "restore", "demo"), cli.json("plan", "restore", "demo")
        assert (code, first["digest"]) == (4, second["digest"])
        assert set(RestorePlanAnswer.after_error) <= set(first)
        assert [refusal["id"] for refusal in first["refusals"]] == ["majority-unreachable"]

    def test_restore_plan_text_shows_losses_and_closed_gates(self, cli: InProcessCli) -> None:
        cli.keep_snapshot()
        code, out, _ = cli("plan", "restore", "demo")
        assert code == 4
        assert "  loses  every write after 2026-11-21 10:45:00Z" in out
        assert "these gates cannot be overridden, correct them first: majority-unreachable" in out

    def test_unknown_gate_override_lists_existing_gates(self, cli: InProcessCli) -> None:
        code, output = cli.json("plan", "restore", "demo", "--override-gate", "nosuch", "--reason", "x")
        assert (code, all(gate in output["error"]["message"] for gate in RESTORE_GATE_IDS)) == (2, True)

    def test_gate_override_needs_a_reason(self, cli: InProcessCli) -> None:
        code, _, err = cli("plan", "restore", "demo", "--override-gate", "lineage", "--reason", " ")
        assert (code, "--reason" in err) == (2, True)


class TestAudit:
    def test_audit_commands_verify_and_show_whole_trail(self, cli: InProcessCli) -> None:
        cli.keep_trail("restore-1", *AUDIT_RECORDS)
        code, output = cli.json("audit", "verify", "restore-1")
        assert (code, output["records"], output["sealed"], output["broken"]) == (0, 3, False, [])
        out = cli("audit", "show", "restore-1")[1]
        assert [word for word in ("kim", "fence", "1.2 s", "systemctl stop etcd") if word not in out] == []

    def test_audit_verify_exits_7_and_names_changed_record(self, cli: InProcessCli) -> None:
        path = cli.keep_trail("restore-1", *AUDIT_RECORDS)
        path.write_text(path.read_text().replace("kim", "lee"))
        code, output = cli.json("audit", "verify", "restore-1")
        assert (code, output["error"]["kind"]) == (7, "corrupt")
        assert "one.jsonl line 2" in output["broken"][0]

    @pytest.mark.parametrize("records", ["state/operations", "store/demo/operations"])
    def test_audit_verify_exits_7_for_ended_operation_without_seal(self, cli: InProcessCli, records: str) -> None:
        cli.keep_trail("restore-1", *AUDIT_RECORDS)
        (record := cli.root / records / "restore-1").mkdir(parents=True, exist_ok=True)
        (record / "outcome.json").write_text('{"outcome": "restored"}')
        code, output = cli.json("audit", "verify", "restore-1")
        assert (code, "the end of the trail is missing" in output["broken"][0]) == (7, True)

    def test_audit_show_reads_missing_trail_from_store(self, cli: InProcessCli) -> None:
        path = cli.keep_trail("restore-1", *AUDIT_RECORDS)
        there = cli.root / "store" / "demo" / "operations" / "restore-1" / "audit"
        there.mkdir(parents=True)
        path.rename(there / path.name)
        path.parent.rmdir()
        path.parent.parent.rmdir()
        code, out, _ = cli("audit", "verify", "restore-1")
        assert (code, "file://" in out) == (0, True)


class TestConfig:
    def test_config_validate_accepts_valid_inventory(self, cli: InProcessCli) -> None:
        assert cli("config", "validate")[0] == 0
        assert cli.json("config", "validate")[1]["clusters"] == ["demo"]

    def test_config_schema_describes_inventory(self, cli: InProcessCli) -> None:
        code, out, _ = cli("config", "schema")
        assert (code, "clusters" in json.loads(out)["properties"]) == (0, True)

    def test_config_show_masks_passwords_in_urls(self, cli: InProcessCli) -> None:
        cli.config.write_text(
            cli.config.read_text().replace("http://127.0.0.1:11", "http://kim:hunter2@127.0.0.1:11")
        )
        code, out, _ = cli("config", "show")
        assert (code, "hunter2" in out, "***@127.0.0.1:11" in out) == (0, False, True)


@pytest.mark.parametrize("option", ["--help", "--help-all"])
def test_help_imports_no_heavy_library(option: str) -> None:
    heavy = ("temporalio", "botocore", "grpc", "paramiko", "rich", "pydantic", "yaml", "cryptography")
    program = (
        f"import sys; from worker.__main__ import run_command_line; code = run_command_line([{option!r}]);"
        f" found = [name for name in {heavy} if name in sys.modules];"
        " sys.exit(f'imported {found}' if found else code)"
    )
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert (ran.returncode, ran.stderr) == (0, "")
    assert "inspect" in ran.stdout


def test_internal_error_prints_traceback_only_on_demand(
    cli: InProcessCli, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.setattr("worker.inventory_file.load_settings", lambda _: 1 / 0)
    words = ["--config", str(cli.config), "inspect", "demo"]
    assert run_command_line(words) == 1
    assert "Traceback" not in capsys.readouterr().err
    monkeypatch.setenv("QUORATE_DEBUG", "1")
    assert run_command_line(words) == 1
    assert "Traceback" in capsys.readouterr().err


def test_operation_id_sorts_by_time_and_is_a_valid_file_name() -> None:
    ids = [make_operation_id("restore") for _ in range(3)]
    assert len({*ids}) == 3
    assert all(set(each.removeprefix("restore-")) <= set(ULID_LETTERS) and len(each) == 34 for each in ids)
    assert ids[0][:15] <= ids[2][:15]


def test_process_exits_with_code_of_error(tmp_path: Path) -> None:
    environment = {**os.environ, "QUORATE_CONFIG": str(tmp_path / "nosuch.yaml")}
    ran = subprocess.run(
        [sys.executable, "-m", "worker", "inspect", "demo"],
        capture_output=True,
        text=True,
        env=environment,
        check=False,
    )
    assert (ran.returncode, ran.stdout) == (2, "")
    assert ran.stderr.startswith("error: ")


def test_backup_command_loads_plan_modules_only_after_start(cli: InProcessCli) -> None:
    """Everybody waits for what is, and nobody for what watches it."""
    words = ["--config", str(cli.config), "backup", "demo"]
    late = {
        "quorate.backup.catalogue",
        "quorate.engine.operation",
        "quorate.engine.plan",
        "quorate.backup_runbooks.backup",
        "worker.cli.restore",
    }
    program = (
        "import sys; from worker.__main__ import run_command_line; code = run_command_line(" + repr(words) + ");"
        f" print(code, 'worker.runtime.operations_client' in sys.modules, {late} & set(sys.modules))"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == f"{NoDaemon.exit_code} True set()"


class TestLocalCatalogue:
    def many(self, cli: InProcessCli) -> list[str]:
        return [cli.keep_snapshot(manifest(revision)) for revision in range(41, 41 + 501)]

    def test_large_catalogue_is_listed_from_cache_with_its_age(self, cli: InProcessCli) -> None:
        ids = self.many(cli)
        code, out, _ = cli("snapshots", "ls")
        assert (code, "compared with the store" in out) == (0, False)
        (cli.root / "store" / ids[0].replace("demo/", "demo/c1/") / MANIFEST_FILE).unlink()
        code, out, _ = cli("snapshots", "ls", "demo", "--all")
        assert (code, out.count("20261121T104500Z")) == (0, 501)
        assert re.search(r"demo: compared with the store \S+ s ago; `--fresh` compares again", out)
        code, out, _ = cli("snapshots", "ls", "--fresh", "--all")
        assert (code, out.count("20261121T104500Z"), "ago; `--fresh`" in out) == (0, 500, False)

    def test_cached_snapshots_ls_loads_no_heavy_library(self, cli: InProcessCli) -> None:
        self.many(cli)
        cli("snapshots", "ls")
        words = ["--config", str(cli.config), "snapshots", "ls"]
        heavy = "{'botocore', 'grpc', 'paramiko', 'temporalio', 'worker.runtime.wiring'}"
        program = (
            f"import sys; from worker.__main__ import run_command_line; run_command_line({words});"
            f" print({heavy} & set(sys.modules))"
        )
        done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
        assert done.stdout.splitlines()[-1] == "set()"

    def test_status_shows_age_of_cached_catalogue(self, cli: InProcessCli) -> None:
        self.many(cli)
        cli("snapshots", "ls")
        _, out, _ = cli()
        assert re.search(r"demo: backups as of the comparison with the store \S+ s ago", out)

    def test_damaged_catalogue_cache_is_rebuilt_with_notice(self, cli: InProcessCli) -> None:
        self.many(cli)
        cli("snapshots", "ls")
        (cli.root / "state" / "catalogue.db").write_bytes(b"no database" * 1000)
        code, out, _ = cli("snapshots", "ls", "--all")
        assert (code, out.count("20261121T104500Z")) == (0, 501)
        assert "is rebuilt from the store" in out
        assert "rebuilt" not in cli("snapshots", "ls")[1]

    def test_snapshots_ls_rebuild_reads_all_manifests_again(self, cli: InProcessCli) -> None:
        id_ = cli.keep_snapshot()
        cli("snapshots", "ls")
        with sqlite3.connect(cli.root / "state" / "catalogue.db") as database:
            judged = database.execute("SELECT trust FROM manifests").fetchall()
            database.execute("UPDATE manifests SET trust = 'of before'")
        code, data = cli.json("snapshots", "ls", "--rebuild")
        assert (code, [each["snapshot"] for each in data["snapshots"]]) == (0, [id_])
        assert list(data["compared_at"]) == ["demo"]
        with sqlite3.connect(cli.root / "state" / "catalogue.db") as database:
            assert database.execute("SELECT trust FROM manifests").fetchall() == judged

    def test_snapshots_ls_works_without_catalogue_cache(self, cli: InProcessCli) -> None:
        id_ = cli.keep_snapshot()
        cli.config.write_text(f'{cli.config.read_text()}    trust: ["{SIGNING_KEY.public_key}"]\n')
        shutil.rmtree(cli.root / "state")
        (cli.root / "state").write_text("a file")
        code, out, _ = cli("snapshots", "ls")
        assert (code, id_ in out, "the local catalogue" in out) == (0, True, True)


def test_status_prefers_running_restore_to_backup() -> None:
    def running(operation: str, cluster: str = "demo") -> OperationRun:
        kind = operation.split("-", maxsplit=1)[0]
        return OperationRun(operation, cluster, kind, "ada", "w", "r", 0.0, "running")

    beside = (running("restore-1"), running("backup-1"), running("prune-1"), running("verify-1", "other"))
    for order in (beside, beside[::-1]):
        assert choose_shown_operations(order) == {"demo": "restore-1", "other": "verify-1"}
