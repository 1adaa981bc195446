"""The pages in runbooks/ say what the code does, or one of these fails.

- `NAME.md` says when to use a runbook, then "With Quorate", "By hand" and "When it stops".
- The page `steps/NAME` lists the steps. A step has a section if a person needs more, such as its commands.
- `gates/*.md` and `findings/*.md` have one section for each gate and finding, headed by its id in backticks.
"""

import re
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.backup_runbooks import backup
from quorate.common.errors import list_error_kinds
from quorate.common.released_strings import RETIRED_GATE_IDS
from quorate.engine.plan import HoldChoice
from quorate.engine.procedure import load_procedure
from quorate.inventory.machines import Component, EtcdSettings
from quorate.restore import runbook
from quorate.runbooks.table import list_runbooks
from tests.support.cli.page_ids import list_findings, list_gates
from tests.support.cli.pages import read_page
from tests.support.cli.runbook_commands import (
    ADMIT_INDEX,
    COMMIT_INDEX,
    RUNBOOKS,
    TYPED_SECTIONS,
    UNDO_HEADING,
    ExampleRunner,
    StepRunner,
    get_step_title,
    get_title,
    list_console_lines,
    list_typed_lines,
    make_console_blocks,
    make_exact_blocks,
    make_restore_blocks,
    rewrite_file,
    rewrite_page,
    split_sections,
    step_heading,
)
from tests.support.cluster.demo_cluster import LIVE
from tests.support.demo_plans import plan
from tests.support.restore.restore_on_fakes import healthy_machine
from worker.daemon.temporal.registry import WORKFLOWS
from workflows.runbook_workflows import WORKFLOW_BY_RUNBOOK

STEPS = {each.name: load_procedure(each).steps for each in list_runbooks()}
OTHER_PAGES = {"restore-kubeadm", "restore-systemd", "errors"}
MAIN_HEADINGS = ["With Quorate", "By hand", "When it stops"]
RESTORE_STEPS_PAGE = "steps/restore"
RECORDED_SCREEN = re.compile(r"^<!-- screen: [\w-]+ -->\n```console$", re.MULTILINE)


def list_sections(pattern: str) -> list[tuple[str, str]]:
    """Id and text, on one line, of every section of the pages that match."""
    return [
        (get_title(section).strip("`"), " ".join(section.split()))
        for path in sorted(RUNBOOKS.glob(pattern))
        for section in split_sections(path.read_text())
        if section.startswith("## `")
    ]


def is_typed_by_hand(line: str) -> bool:
    blocks = re.findall(r"^```sh\n(.*?)^```$", read_page(RESTORE_STEPS_PAGE), re.MULTILINE | re.DOTALL)
    return any(each.partition("  #")[0].strip() == line for each in "".join(blocks).splitlines())


def list_etcd_flags(lines: list[str]) -> list[str]:
    """List the flags of the one command that runs etcd or restores its data."""
    (line,) = (each for each in lines if "--data-dir=" in each)
    return sorted(re.findall(r"--[\w-]+(?:=\S+| \d+)?", line.rpartition("' ")[2]))


def list_changes(lines: list[str]) -> list[str]:
    """List the commands that make the new directory, without their syncs and without the upload of the snapshot."""
    programs = ("mkdir ", "install ", "cp ", "chown ", "chmod ", "mv ", "systemctl stop ")
    return [line.partition(" && ")[0] for line in lines if line.startswith(programs) and "/incoming" not in line]


def test_every_workflow_has_a_runbook_page_and_vice_versa() -> None:
    workflows = set(WORKFLOW_BY_RUNBOOK)
    assert workflows == {path.stem for path in RUNBOOKS.glob("*.md")} - OTHER_PAGES == set(STEPS)


def test_scheduled_runbook_pages_describe_the_schedule() -> None:
    names = [each.__temporal_workflow_definition.name for each in WORKFLOWS]
    due = [name.removesuffix(".due") for name in names if name.endswith(".due")]
    assert due
    assert [name for name in due if "## On a schedule" not in read_page(name)] == []


@pytest.mark.parametrize("name", sorted(STEPS))
class TestPage:
    def test_runbook_begins_with_when_and_losses(self, name: str) -> None:
        bold = re.findall(r"^(?:- )?\*\*(.+?)\.?\*\*", split_sections(read_page(name))[0], re.MULTILINE)
        assert bold[:4] == ["When", "Not when", "You lose", "You keep"]

    def test_runbook_has_commands_with_quorate_then_by_hand_then_stops(self, name: str) -> None:
        headings = re.findall(r"^## (.+)$", read_page(name), re.MULTILINE)
        assert [each for each in headings if each in MAIN_HEADINGS] == MAIN_HEADINGS
        assert headings[0] == MAIN_HEADINGS[0]

    def test_runbook_leaves_guarded_commands_to_its_page_of_steps(self, name: str) -> None:
        page = read_page(name)
        assert "```console" not in RECORDED_SCREEN.sub("", page)
        assert f"](steps/{name}.md" in page

    def test_headings_of_steps_are_the_printed_titles(self, name: str) -> None:
        headings = re.findall(r"^## (\d+)\. (.+)$", read_page(f"steps/{name}"), re.MULTILINE)
        printed = [(str(number), get_step_title(step)) for number, step in enumerate(STEPS[name], 1)]
        assert headings == [each for each in printed if each in headings]


class TestConsole:
    def test_pages_show_commands_that_quorate_runs(self) -> None:
        """`make runbooks` rewrites them."""
        for name, lines in make_console_blocks().items():
            page = read_page(name)
            shown = {get_title(each): found for each in split_sections(page) if (found := list_console_lines(each))}
            assert shown == lines, name
            assert rewrite_page(page, lines) == page, name

    @pytest.mark.parametrize(("name", "heading"), sorted(TYPED_SECTIONS))
    def test_short_block_has_the_flags_and_the_changes_of_quorate(self, name: str, heading: str) -> None:
        (section,) = (each for each in split_sections(read_page(name)) if get_title(each) == heading)
        typed, exact = list_typed_lines(section), make_exact_blocks()[name][heading]
        assert list_etcd_flags(typed) == list_etcd_flags(exact)
        assert list_changes(typed) == list_changes(exact)

    def test_make_runbooks_changes_only_console_blocks(self) -> None:
        page = read_page(RESTORE_STEPS_PAGE)
        spoilt = page.replace("$ systemctl daemon-reload\n", "")
        assert spoilt != page
        assert rewrite_page(spoilt, make_console_blocks()[RESTORE_STEPS_PAGE]) == page

    def test_make_runbooks_changes_only_the_marked_section_of_a_file(self) -> None:
        text = (RUNBOOKS / "freeze.md").read_text().replace("## By hand\n", "## By hand\n```console\n$ kept\n```\n")
        spoilt = text.replace(" && sync -d ", " ")
        assert spoilt != text
        assert rewrite_file(spoilt, "steps/freeze", make_console_blocks()["steps/freeze"]) == text

    def test_recorded_commands_equal_commands_run_on_machine(self, tmp_path: Path) -> None:
        whole = StepRunner(tmp_path)
        for step in runbook.RESTORE_STEPS:
            whole.run(step, step.verb)
        for line, ran in zip(whole.recording_hosts.lines, whole.machine.ran, strict=True):
            assert ran in line

    def test_documented_undo_restores_node_state(self, tmp_path: Path) -> None:
        undone = StepRunner(tmp_path)
        undone.undo(COMMIT_INDEX)
        assert undone.machine.live() == healthy_machine("a").live()
        assert {unit.state for unit in undone.machine.units.values()} == {"active"}

    @pytest.mark.parametrize("obstacle", ["", "wiped", "frozen", "stopped before", "released"])
    def test_undo_starts_exited_member_only_if_that_is_safe(self, tmp_path: Path, obstacle: str) -> None:
        runner, claim = StepRunner(tmp_path), runbook.CLAIM_STEP
        runner.machine.files[f"{LIVE}/member/wal/0.wal"] = "the log"
        runner.run(claim, claim.verb)
        match obstacle:
            case "wiped":
                del runner.machine.files[f"{LIVE}/member/snap/db"]
            case "frozen":
                runner.run(runbook.FENCE_STEP, runbook.FENCE_STEP.verb)
            case "stopped before":
                chosen = runner.plan.chosen
                shares = tuple(replace(each, etcd=replace(each.etcd, before="failed")) for each in chosen.shares)
                runner.plan = replace(runner.plan, chosen=replace(chosen, shares=shares))
            case "released":
                runner.run(claim, claim.undo)
        etcd = runner.machine.units["etcd.service"]
        etcd.state = "failed"
        runner.run(claim, claim.undo)
        assert (etcd.state, runner.machine.claim) == ("failed" if obstacle else "active", None)

    def test_documented_rollback_restores_node_state_and_keeps_restored_data(self, tmp_path: Path) -> None:
        undone = StepRunner(tmp_path)
        undone.undo(ADMIT_INDEX)
        assert undone.machine.live() == healthy_machine("a").live()
        assert {unit.state for unit in undone.machine.units.values()} == {"active"}
        assert undone.machine.tables == set()
        assert undone.machine.exists(f"{LIVE}.quorate-restore-1-g1/member/snap/db")

    def test_only_cluster_steps_have_no_console_block(self) -> None:
        cluster = {
            step_heading(number) for number, step in enumerate(runbook.RESTORE_STEPS) if step.place == "cluster"
        }
        for section in split_sections(read_page(RESTORE_STEPS_PAGE)):
            if get_title(section) in cluster:
                assert "```sh\n" in section
                assert not list_console_lines(section)
        assert cluster.isdisjoint(make_restore_blocks())

    def test_backup_page_has_no_commands_for_nodes(self) -> None:
        assert {step.place for step in backup.BACKUP_STEPS} == {"cluster"}
        assert "```console" not in read_page("steps/backup")


class TestManualSteps:
    """What the page tells for the cases that its example does not run into."""

    def test_documented_kill_of_hanging_process_equals_that_of_quorate(self, tmp_path: Path) -> None:
        stuck = healthy_machine("a")
        stuck.units["etcd.service"].hangs = True
        hanging = ExampleRunner(tmp_path, stuck)
        for step in runbook.RESTORE_STEPS[:COMMIT_INDEX]:
            hanging.run(step, step.verb)
        assert stuck.units["etcd.service"].state == "failed"
        killed = [line for line in hanging.recording_hosts.lines if "systemctl kill" in line]
        assert killed
        assert all(f"$ {line}" in read_page(RESTORE_STEPS_PAGE) for line in killed)

    def test_restore_page_states_grace_period_of_processes(self) -> None:
        defaults = [kind.model_fields["grace_s"].default for kind in (Component, EtcdSettings)]
        assert [
            float(told) for told in re.findall(r"Quorate kills \w+ after ([\d.]+) s", read_page(RESTORE_STEPS_PAGE))
        ] == defaults

    def test_documented_steps_for_wiped_node_equal_those_of_quorate(self, tmp_path: Path) -> None:
        empty = healthy_machine("a")
        empty.directories.discard(LIVE)
        empty.files.clear()
        wiped = StepRunner(tmp_path, empty)
        by_key = {step.key: step for step in runbook.RESTORE_STEPS}
        for key in ("claim", "stage", "bar", "fence"):
            wiped.run(by_key[key], by_key[key].verb)
        mark = wiped.run(by_key["swap"], by_key["swap"].verb)[0]
        unmark = wiped.run(by_key["swap"], by_key["swap"].undo)[1]
        assert is_typed_by_hand(mark)
        assert f"`{unmark}`" in next(
            section for section in split_sections(read_page(RESTORE_STEPS_PAGE)) if get_title(section) == UNDO_HEADING
        )


class TestGates:
    def test_every_gate_has_one_section_and_every_section_a_gate(self) -> None:
        assert Counter(gate for gate, _ in list_sections("gates/*.md")) == Counter((*list_gates(), *RETIRED_GATE_IDS))

    @pytest.mark.parametrize("gate", sorted(list_gates()))
    def test_section_says_whether_gate_can_be_overridden(self, gate: str) -> None:
        """If only some commands allow the override, the section names them."""
        text = dict(list_sections("gates/*.md"))[gate]
        by_command = list_gates()[gate]
        assert (f"--override-gate {gate} " in text) is any(by_command.values())
        assert ("cannot be overridden" in text) is not all(by_command.values())
        if not all(by_command.values()):
            assert [name for name, may in by_command.items() if may and f"quorate {name}" not in text] == []


class TestFindings:
    def test_every_finding_has_one_section_and_every_section_a_finding(self) -> None:
        assert Counter(finding for finding, _ in list_sections("findings/*.md")) == Counter(list_findings())

    def test_every_section_says_meaning_and_action(self) -> None:
        labels = ("**Meaning.**", "**Do.**")
        assert [id_ for id_, text in list_sections("findings/*.md") if not all(each in text for each in labels)] == []


@pytest.mark.parametrize("name", ["restore-systemd", "restore-kubeadm"])
def test_restore_by_hand_fits_two_screens(name: str) -> None:
    lines = read_page(name).splitlines()
    assert len(lines) <= 120
    assert [line for line in lines if len(line) > 110] == []


@pytest.mark.parametrize("name", ["restore-systemd", "restore-kubeadm"])
def test_restore_page_leads_to_restore_by_hand_at_its_top_and_under_by_hand(name: str) -> None:
    top, *sections = split_sections(read_page("restore"))
    (by_hand,) = (each for each in sections if get_title(each) == "By hand")
    for text in (top, by_hand):
        assert f"]({name}.md)" in text
        assert f"`quorate page {name}`" in text


class TestErrors:
    def test_page_explains_errors_that_need_a_person(self) -> None:
        needed = {"held", "undone", "busy", "not-approved", "unreachable", "denied", "corrupt", "no-daemon"}
        assert needed <= dict(list_sections("errors.md")).keys() <= {kind.kind for kind in list_error_kinds()}

    def test_page_lists_every_choice_of_a_hold(self) -> None:
        offered = {choice for step in runbook.RESTORE_STEPS for choice in plan().list_hold_choices(step)}
        explained = set(re.findall(r"`quorate (\w+) OPERATION`", dict(list_sections("errors.md"))["held"]))
        assert offered == explained & set(HoldChoice)
