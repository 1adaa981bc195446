"""`quorate report` on records that lie in a state directory, without a daemon, a store that answers or a network."""

import json
import shutil
import subprocess
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import pytest

from activities.adapters.local.sqlite_revision_clock import SqliteRevisionSamples
from quorate.common.operation_ids import format_operation_id, parse_operation_time
from quorate.engine.operation_records import encode_plan
from quorate.etcd.revision_clock import RevisionSample
from quorate.report.input import DRILL_RESULT_ADAPTER
from quorate.runbooks.row import DrillVerdict
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.report.sample_reports import (
    GOLDEN,
    OTHER_KEY,
    RECORDS,
    SEAL_KEY,
    audit_trail,
    drill_result,
    make_file,
    report_of_drill,
)
from tests.support.restore.lost_quorum import LostQuorum
from worker.__main__ import run_command_line

pytestmark = pytest.mark.slow

RESTORE, BACKUP = (next(name for name in RECORDS if name.startswith(kind)) for kind in ("restore", "backup"))


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    found = InProcessCli(tmp_path, capsys)
    for name in RECORDS:
        shutil.copytree(GOLDEN / name, tmp_path / "state" / "operations" / name)
        (tmp_path / "state" / "operations" / name / "cluster").write_text("demo")
    return found


@pytest.mark.parametrize("form", ["html", "md", "json"])
@pytest.mark.parametrize("name", RECORDS)
def test_every_record_can_be_reported_and_verified(cli: InProcessCli, name: str, form: str) -> None:
    file = str(cli.root / f"report.{form}")
    code, out, err = cli("report", name, "-f", form, "-o", file)
    assert code == 0, err
    assert "sealed by SHA256:" in out
    code, output = cli.json("report", "verify", file)
    assert (code, output["operation"], output["form"], output["vouched"]) == (0, name, form, "own")


@pytest.mark.parametrize(
    ("words", "form"), [(["a.md"], "md"), (["a.XML"], "junit"), (["a.xml", "-f", "html"], "html")]
)
def test_ending_of_the_file_chooses_the_format_unless_an_option_does(cli: InProcessCli, words, form) -> None:
    file = str(cli.root / words[0])
    assert cli("report", BACKUP, "-o", file, *words[1:])[0] == 0
    assert cli.json("report", "verify", file)[1]["form"] == form


def test_report_on_standard_output_can_be_verified(cli: InProcessCli) -> None:
    code, out, _ = cli("report", BACKUP, "-f", "md")
    assert code == 0 and out.startswith("# Backup of")
    (cli.root / "piped.md").write_text(out)
    assert cli("report", "verify", str(cli.root / "piped.md"))[0] == 0


@pytest.mark.parametrize("name", [(), ("latest",)])
def test_report_without_name_uses_last_finished_operation(cli: InProcessCli, name: tuple[str, ...]) -> None:
    _, out, _ = cli("report", *name, "-f", "json")
    assert json.loads(out)["document"]["operation"] == max(RECORDS, key=lambda name: name.rpartition("-")[2])


def test_report_does_not_overwrite_existing_file(cli: InProcessCli) -> None:
    (cli.root / "mine.html").write_text("mine")
    code, _, err = cli("report", BACKUP, "-o", str(cli.root / "mine.html"))
    assert code == 2 and "already exists" in err
    assert (cli.root / "mine.html").read_text() == "mine"


def test_report_of_unknown_operation_exits_2(cli: InProcessCli) -> None:
    code, _, err = cli("report", "restore-01M8MTFAYM5RFTMDZ3GRPBQR00")
    assert code == 2 and "there is no record" in err


def test_report_notes_snapshot_missing_in_store(cli: InProcessCli) -> None:
    code, out, _ = cli("report", RESTORE, "-f", "json")
    assert code == 0
    document = json.loads(out)["document"]
    assert "there is no cluster 'report'" in document["unproven"] or "not in" in document["unproven"]
    assert [each for each in document["provenance"] if each["label"] == "sha256"]


def test_operation_of_removed_cluster_can_be_reported(cli: InProcessCli) -> None:
    """Its plan says which it was."""
    _, out, _ = cli("report", RESTORE, "-f", "json")
    document = json.loads(out)["document"]
    assert document["cluster"] == "report"
    assert document["rto"]["objective_s"] is None and document["rto"]["least_s"] > 0


def test_drill_report_is_compared_with_previous_drills(cli: InProcessCli) -> None:
    for at, verdict in ((1, DrillVerdict.FAILED), (2, DrillVerdict.PASSED)):
        result = replace(
            drill_result(verdict, "demo"), operation=format_operation_id("drill", 1795917600000 + at, at)
        )
        home = cli.root / "state" / "operations" / result.operation
        (home / "audit").mkdir(parents=True)
        (home / "outcome.json").write_bytes(DRILL_RESULT_ADAPTER.dump_json(result))
        (home / "cluster").write_text("demo")
        for name, lines in audit_trail(result).items():
            (home / "audit" / name).write_text("\n".join(lines) + "\n")
    code, out, err = cli("report", result.operation, "-f", "json")
    assert code == 0, err
    document = json.loads(out)["document"]
    assert document["verdict"]["judgement"] == "PASSED"
    assert document["rto"]["most_s"] == 242.8
    assert [each["outcome"] for each in document["compared"]] == ["failed"]
    _, output = cli.json("report", "trend", "demo")
    assert [each["passed"] for each in output["trends"] if each["kind"] == "drill"] == [1]


class TestVerify:
    def test_report_verify_works_without_inventory(self, tmp_path: Path, capsys: Capture, monkeypatch) -> None:
        monkeypatch.chdir(tmp_path)
        monkeypatch.delenv("QUORATE_CONFIG", raising=False)
        (tmp_path / "drill.html").write_text(make_file(report_of_drill(drill_result()), "html"))
        (tmp_path / "key.pub").write_text(f"{SEAL_KEY.public_key} somebody@somewhere\n")
        completed = subprocess.run(
            ["ssh-keygen", "-lf", "key.pub"], capture_output=True, text=True, check=True
        ).stdout.split()
        for key in ("key.pub", SEAL_KEY.public_key, completed[1]):
            assert run_command_line(["report", "verify", "drill.html", "--key", key]) == 0
        assert run_command_line(["report", "verify", "drill.html"]) == 3
        assert "an unknown key" in capsys.readouterr().out

    def test_report_verify_refuses_other_key_than_given(self, tmp_path: Path, capsys: Capture) -> None:
        file = tmp_path / "drill.md"
        file.write_text(make_file(report_of_drill(drill_result()), "md"))
        assert run_command_line(["report", "verify", str(file), "--key", OTHER_KEY.public_key]) == 7
        assert "not by the given key" in capsys.readouterr().err

    def test_report_verify_json_describes_changed_report(self, cli: InProcessCli) -> None:
        file = cli.root / "drill.html"
        file.write_text(
            make_file(report_of_drill(drill_result()), "html").replace("PASSED WITH FINDINGS", "PASSED", 1)
        )
        code, output = cli.json("report", "verify", str(file), "--key", SEAL_KEY.public_key)
        assert (code, output["error"]["kind"]) == (7, "corrupt")
        assert "was changed" in output["error"]["message"]
        assert {"file", "operation", "form", "verdict", "key", "fingerprint", "vouched"} < output.keys()

    def test_report_verify_accepts_trusted_key_of_inventory(self, cli: InProcessCli) -> None:
        file = cli.root / "drill.html"
        file.write_text(make_file(report_of_drill(drill_result()), "html"))
        assert cli.json("report", "verify", str(file))[0] == 3
        cli.config.write_text(f'{cli.config.read_text()}    trust: ["{SEAL_KEY.public_key}"]\n')
        code, output = cli.json("report", "verify", str(file))
        assert (code, output["vouched"]) == (0, "trust")

    def test_report_verify_creates_no_signing_key(self, cli: InProcessCli) -> None:
        file = cli.root / "drill.html"
        file.write_text(make_file(report_of_drill(drill_result()), "html"))
        cli("report", "verify", str(file))
        assert not (cli.root / "state" / "signing.key").exists()

    @pytest.mark.parametrize("key", ["nothing", "ssh-ed25519 AAAA", "SHA256:"])
    def test_report_verify_refuses_invalid_key(self, cli: InProcessCli, key: str) -> None:
        file = cli.root / "drill.html"
        file.write_text(make_file(report_of_drill(drill_result()), "html"))
        assert cli("report", "verify", str(file), "--key", key)[0] in {2, 7}

    def test_report_verify_of_missing_file_exits_2(self, cli: InProcessCli) -> None:
        assert cli("report", "verify", str(cli.root / "none.html"))[0] == 2


UNTIL_STOP_S = 31.794  # from the request of the recorded restore to the end of its step `fence`


class TestTrend:
    def test_report_trend_lists_all_kinds_with_recovery_times(self, cli: InProcessCli) -> None:
        code, output = cli.json("report", "trend", "demo")
        assert code == 0
        found = {each["kind"]: each for each in output["trends"]}
        assert set(found) == {"restore", "backup", "prove"}
        assert found["restore"]["median_rto_s"] is None  # the record does not say when the cluster last served
        file = cli.root / "state" / "operations" / RESTORE / "outcome.json"
        served_until = parse_operation_time(RESTORE) - 60
        file.write_text(json.dumps({**json.loads(file.read_text()), "served_until": served_until}))
        (restore,) = (each for each in cli.json("report", "trend", "demo")[1]["trends"] if each["kind"] == "restore")
        assert restore["operations"][0]["rto_s"] == restore["median_rto_s"] > 60
        assert found["backup"]["median_rto_s"] is None

    def test_report_trend_uses_revision_clock_for_data_loss(self, cli: InProcessCli) -> None:
        """By the age of the snapshot alone, then with a look that saw its revision ten seconds before."""

        def lost() -> tuple[float, float]:
            _, output = cli.json("report", "trend", "demo")
            (restore,) = next(each["operations"] for each in output["trends"] if each["kind"] == "restore")
            return restore["rpo_least_s"], restore["rpo_most_s"]

        plan = json.loads((GOLDEN / RESTORE / "plan.json").read_text())["chosen"]["snapshot"]
        age = parse_operation_time(RESTORE) - datetime.fromisoformat(plan["created_at"]).timestamp()
        assert lost() == (0.0, pytest.approx(age + UNTIL_STOP_S, abs=0.01))
        at = parse_operation_time(RESTORE) - 10
        ticks = SqliteRevisionSamples(cli.root / "state" / "clock.db")
        ticks.add("demo", (RevisionSample(at, at + 0.1, plan["cluster_id"], plan["revision"], led=True),))
        assert lost() == (0.0, pytest.approx(10.0 + UNTIL_STOP_S, abs=0.01))

    def test_report_judges_the_recorded_loss_by_the_recorded_objective(self, cli):
        file = cli.root / "state" / "operations" / RESTORE / "outcome.json"
        loss = {"began_after": 100, "began_before": 101, "ended_after": 339, "ended_before": 340}
        file.write_text(json.dumps(json.loads(file.read_text()) | {"loss": loss, "objectives": [600, 120]}))
        assert (
            '"least_s":238.0,"met":false,"most_s":240.0,"name":"RPO","objective_s":120'
            in cli("report", RESTORE, "-f", "json")[1]
        )

    def test_loss_of_a_restored_moment_counts_from_its_last_write(self, cli: InProcessCli) -> None:
        file = cli.root / "state" / "operations" / RESTORE / "outcome.json"
        at = parse_operation_time(RESTORE) - 1.5
        moment = {
            "backup": "demo/a",
            "chain": "c",
            "revision": 9999,
            "chain_hash": "",
            "not_before": at,
            "not_after": at,
        }
        file.write_text(json.dumps(json.loads(file.read_text()) | {"moment": moment}))
        _, output = cli.json("report", "trend", "demo")
        (restore,) = next(each["operations"] for each in output["trends"] if each["kind"] == "restore")
        assert (restore["rpo_least_s"], restore["rpo_most_s"]) == (0.0, pytest.approx(1.5 + UNTIL_STOP_S, abs=0.01))

    def test_report_trend_prints_a_table(self, cli: InProcessCli) -> None:
        code, out, _ = cli("report", "trend", "demo")
        assert code == 0
        assert "restore: 1 of 1 passed" in out and RESTORE in out and "median of those that passed" in out

    def test_report_trend_without_records_says_so(self, cli: InProcessCli) -> None:
        shutil.rmtree(cli.root / "state" / "operations")
        assert "no operation of demo is on record" in cli("report", "trend", "demo")[1]

    def test_report_trend_of_unknown_cluster_exits_2(self, cli: InProcessCli) -> None:
        assert cli("report", "trend", "nowhere")[0] == 2


def test_report_help_lists_subcommands_and_formats(cli: InProcessCli) -> None:
    code, out, _ = cli("report", "--help")
    assert code == 0
    for word in ("verify", "trend", "[OPERATION] [-f html|json|md|junit] [-o FILE]"):
        assert word in out


def test_report_of_data_that_has_stayed_on_its_node_describes_no_stored_snapshot(cli: InProcessCli) -> None:
    record = cli.root / "state" / "operations" / RESTORE
    plan, outcome = LostQuorum(operation=RESTORE).plan_one_first(), json.loads((record / "outcome.json").read_text())
    for name in ("plan.json", "plan-again.json"):
        (record / name).write_text(encode_plan(plan))
    (record / "outcome.json").write_text(json.dumps({**outcome, "snapshot": plan.snapshot.id}))
    report = json.loads(cli("report", RESTORE, "-f", "json")[1])["document"]
    assert report["provenance"] == []
    assert report["unproven"] == "demo/member:a is the data on that member's node; no snapshot of it was stored"
