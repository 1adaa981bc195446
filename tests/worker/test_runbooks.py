"""The pages in runbooks/ say what the code does, or one of these fails."""

import re
from pathlib import Path

import pytest

from quorate.engine.plan import HoldChoice
from quorate.errors import list_error_kinds
from quorate.inventory.machines import Component, EtcdSettings
from quorate.restore import replace_gates
from quorate.restore.gates import RESTORE_GATE_IDS, RESTORE_GATES
from quorate.rolling import (
    address_gates,
    authority_gates,
    certificate_gates,
    maintain_gates,
    membership_gates,
    preflight,
    upgrade_gates,
)
from quorate.runbooks import (
    backup,
    get_runbook,
    list_runbooks,
    restore,
    start_member,
)
from tests.support.demo_cluster import LIVE
from tests.support.demo_plans import plan
from tests.support.repository import ROOT
from tests.support.restore_on_fakes import healthy_machine
from tests.support.runbook_commands import (
    ADMIT_INDEX,
    COMMIT_INDEX,
    RESTORE_PAGE,
    UNDO_HEADING,
    StepRunner,
    get_title,
    list_console_lines,
    make_page_blocks,
    make_restore_blocks,
    rewrite_page,
    split_sections,
)
from worker.cli import schedule
from worker.daemon.registry import WORKFLOWS

PAGES = {path.stem: path.read_text() for path in ROOT.glob("runbooks/*.md")}
STEPS = {each.name: each.steps for each in list_runbooks()}
PAGE = PAGES["restore"]
HAND = "".join(re.findall(r"^```sh\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)).splitlines()
STOPS = "When it stops"
OPERATION_FIELDS = (
    get_runbook("backup").json_fields,
    get_runbook("restore").json_fields,
    get_runbook("freeze").json_fields,
    get_runbook("lay").json_fields,
    get_runbook("maintain").json_fields,
    get_runbook("rotate-certificates").json_fields,
    get_runbook("replace-member").json_fields,
    get_runbook("prune").json_fields,
    get_runbook("verify").json_fields,
    get_runbook("prove").json_fields,
)
SCHEDULE_FIELDS = (schedule.LS_FIELDS, schedule.RUN_FIELDS, schedule.SWITCH_FIELDS, schedule.HISTORY_FIELDS)


def stops(page: str) -> dict[str, list[str]]:
    """The lines under every `###` of "When it stops"."""
    found = next(section for section in split_sections(page) if get_title(section) == STOPS)
    parts = re.split(r"^### ", found, flags=re.MULTILINE)[1:]
    assert len(parts) == len({part.splitlines()[0] for part in parts})
    return {part.splitlines()[0]: [line for line in part.splitlines()[1:] if line] for part in parts}


def typed_by_hand(line: str) -> bool:
    return any(each.partition("  #")[0].strip() == line for each in HAND)


def test_every_workflow_has_a_runbook_page_and_vice_versa() -> None:
    helpers = {
        "planned-operation",
        "before-and-after",
        "admission",
        "linear",
        "rolling-operation",
        "timeouts",
        "uncancellable",
        "child-operations",
        "drill-stages",
        "scheduled-backup",
        "scheduled-drill",
        "scheduled-maintenance",
        "active-daemon",
    }  # what is due is a runbook that has a page
    workflows = {path.stem.replace("_", "-") for path in ROOT.glob("workflows/[!_]*.py")} - helpers
    assert workflows == set(PAGES) == set(STEPS)


def test_scheduled_runbook_pages_describe_the_schedule() -> None:
    names = [each.__temporal_workflow_definition.name for each in WORKFLOWS]
    due = [name.removesuffix(".due") for name in names if name.endswith(".due")]
    assert due
    assert [name for name in due if "## On a schedule" not in PAGES[name]] == []


@pytest.mark.parametrize("name", sorted(STEPS))
class TestPage:
    def test_runbook_headings_are_the_steps(self, name: str) -> None:
        headings = re.findall(r"^## (\d+)\. (.+)$", PAGES[name], re.MULTILINE)
        assert headings == [(str(number), step.title) for number, step in enumerate(STEPS[name], 1)]

    def test_runbook_begins_with_when_and_losses(self, name: str) -> None:
        bold = re.findall(r"^\*\*(.+?)\.?\*\*", PAGES[name], re.MULTILINE)
        assert bold[:4] == ["When", "Not when", "You lose", "You keep"]

    def test_runbook_links_lead_to_headings(self, name: str) -> None:
        headings = re.findall(r"^#+ (.+)$", PAGES[name], re.MULTILINE)
        anchors = {re.sub(r"[^a-z0-9 _-]", "", heading.lower()).replace(" ", "-") for heading in headings}
        assert set(re.findall(r"\]\(#(.+?)\)", PAGES[name])) <= anchors

    def test_runbook_explains_every_stop_briefly(self, name: str) -> None:
        gates = {*RESTORE_GATE_IDS, *replace_gates.REPLACE_GATE_IDS, *maintain_gates.MAINTAIN_GATE_IDS}
        gates |= {*certificate_gates.ROTATION_GATE_IDS}
        living = gates | {kind.kind for kind in list_error_kinds()}
        for heading, lines in stops(PAGES[name]).items():
            named = {heading, *re.findall(r"`([a-z-]+)`", " ".join(lines))}
            assert named & living, f"{heading} is about no error and no gate that there is"
            assert len(lines) <= 6

    def test_runbook_code_blocks_are_console_or_sh(self, name: str) -> None:
        assert set(re.findall(r"^```(\w+)$", PAGES[name], re.MULTILINE)) <= {"console", "sh"}


class TestConsole:
    def test_restore_page_shows_commands_that_quorate_runs(self) -> None:
        """`make runbooks` rewrites them."""
        found = {
            get_title(section): lines for section in split_sections(PAGE) if (lines := list_console_lines(section))
        }
        assert found == make_restore_blocks()

    @pytest.mark.parametrize("name", ["freeze", "thaw", "tidy", "replace-member"])
    def test_freeze_and_similar_pages_show_commands_that_quorate_runs(self, name: str) -> None:
        lines = make_page_blocks()[name]
        assert {
            get_title(section): found
            for section in split_sections(PAGES[name])
            if (found := list_console_lines(section))
        } == lines
        assert rewrite_page(PAGES[name], lines) == PAGES[name]

    def test_make_runbooks_changes_only_console_blocks(self) -> None:
        assert rewrite_page(PAGE) == PAGE
        spoilt = PAGE.replace("--mark-compacted", "").replace("$ sync /var/lib/etcd\n", "")
        assert spoilt != PAGE
        assert rewrite_page(spoilt) == PAGE

    def test_recorded_commands_equal_commands_run_on_machine(self, tmp_path: Path) -> None:
        whole = StepRunner(tmp_path)
        for step in restore.RESTORE_STEPS:
            whole.run(step, step.verb)
        for line, ran in zip(whole.recording_hosts.lines, whole.machine.ran, strict=True):
            assert ran in line

    def test_documented_undo_restores_node_state(self, tmp_path: Path) -> None:
        undone = StepRunner(tmp_path)
        undone.undo(COMMIT_INDEX)
        assert undone.machine.live() == healthy_machine("a").live()
        assert {unit.state for unit in undone.machine.units.values()} == {"active"}

    def test_documented_rollback_restores_node_state_and_keeps_restored_data(self, tmp_path: Path) -> None:
        undone = StepRunner(tmp_path)
        undone.undo(ADMIT_INDEX)
        assert undone.machine.live() == healthy_machine("a").live()
        assert {unit.state for unit in undone.machine.units.values()} == {"active"}
        assert undone.machine.tables == set()
        assert undone.machine.exists(f"{LIVE}.quorate-restore-1-g1/member/snap/db")

    def test_only_cluster_steps_have_no_console_block(self) -> None:
        cluster = {
            f"{number}. {step.title}"
            for number, step in enumerate(restore.RESTORE_STEPS, 1)
            if step.place == "cluster"
        }
        for section in split_sections(PAGE):
            if get_title(section) in cluster:
                assert "```sh\n" in section
                assert not list_console_lines(section)
        assert cluster.isdisjoint(make_restore_blocks())

    def test_backup_page_has_no_commands_for_nodes(self) -> None:
        assert {step.place for step in backup.BACKUP_STEPS} == {"cluster"}
        assert "```console" not in PAGES["backup"]


class TestManualSteps:
    """What the page tells for the cases that its example does not run into."""

    def test_documented_kill_of_hanging_process_equals_that_of_quorate(self, tmp_path: Path) -> None:
        stuck = healthy_machine("a")
        stuck.units["etcd.service"].hangs = True
        hanging = StepRunner(tmp_path, stuck)
        for step in restore.RESTORE_STEPS[:COMMIT_INDEX]:
            hanging.run(step, step.verb)
        assert stuck.units["etcd.service"].state == "failed"
        killed = [line for line in hanging.recording_hosts.lines if "kill" in line]
        assert killed
        assert all(f"$ {line}" in PAGE for line in killed)

    def test_restore_page_states_grace_period_of_processes(self) -> None:
        defaults = [kind.model_fields["grace_s"].default for kind in (Component, EtcdSettings)]
        assert [float(told) for told in re.findall(r"Quorate kills \w+ after ([\d.]+) s", PAGE)] == defaults

    def test_documented_steps_for_wiped_node_equal_those_of_quorate(self, tmp_path: Path) -> None:
        empty = healthy_machine("a")
        empty.directories.discard(LIVE)
        empty.files.clear()
        wiped = StepRunner(tmp_path, empty)
        by_key = {step.key: step for step in restore.RESTORE_STEPS}
        for key in ("claim", "stage"):
            wiped.run(by_key[key], by_key[key].verb)
        mark = wiped.run(by_key["swap"], by_key["swap"].verb)[0]
        unmark = wiped.run(by_key["swap"], by_key["swap"].undo)[1]
        assert typed_by_hand(mark)
        assert f"`{unmark}`" in next(
            section for section in split_sections(PAGE) if get_title(section) == UNDO_HEADING
        )


class TestGateExplanations:
    def test_restore_page_explains_every_gate(self) -> None:
        found = set(stops(PAGE))
        assert set(RESTORE_GATE_IDS) <= found
        assert found - set(RESTORE_GATE_IDS) <= {kind.kind for kind in list_error_kinds()}

    def test_restore_page_explains_errors_that_need_a_person(self) -> None:
        needed = {"held", "undone", "busy", "not-approved", "unreachable", "denied", "corrupt", "no-daemon"}
        assert needed <= set(stops(PAGE))

    def test_explanations_of_stops_have_three_to_six_lines(self) -> None:
        assert {heading: len(lines) for heading, lines in stops(PAGE).items() if not 3 <= len(lines) <= 6} == {}

    @pytest.mark.parametrize(("gate", "overridable"), [(key, may) for key, _, may in replace_gates.REPLACE_GATES])
    def test_replace_member_page_shows_override_of_each_gate(self, gate: str, overridable: bool) -> None:
        text = " ".join(stops(PAGES["replace-member"])[gate])
        assert (f"--override-gate {gate} " in text) is overridable
        assert ("cannot be overridden" in text) is not overridable

    @pytest.mark.parametrize(("gate", "overridable"), [(key, may) for key, _, may in maintain_gates.MAINTAIN_GATES])
    def test_maintain_page_shows_override_of_each_gate(self, gate: str, overridable: bool) -> None:
        text = " ".join(stops(PAGES["maintain"])[gate])
        assert (f"--override-gate {gate} " in text) is (overridable or gate == "member-down")
        assert ("cannot be overridden" in text) is not (overridable or gate == "member-down")

    @pytest.mark.parametrize(
        ("gate", "overridable"), [(key, may) for key, _, may in certificate_gates.ROTATION_GATES]
    )
    def test_rotate_certificates_page_shows_override_of_each_gate(self, gate: str, overridable: bool) -> None:
        text = " ".join(stops(PAGES["rotate-certificates"])[gate])
        assert (f"--override-gate {gate} " in text) is overridable
        assert ("cannot be overridden" in text) is not overridable

    @pytest.mark.parametrize(("gate", "overridable"), [(key, may) for key, _, may in RESTORE_GATES])
    def test_restore_page_shows_override_of_each_gate(self, gate: str, overridable: bool) -> None:
        text = " ".join(stops(PAGE)[gate])
        assert (f"--override-gate {gate} " in text) is overridable
        assert ("cannot be overridden" in text) is not overridable

    def test_restore_page_lists_every_choice_of_a_hold(self) -> None:
        offered = {choice for step in restore.RESTORE_STEPS for choice in plan().choices(step)}
        told = set(re.findall(r"`quorate (\w+) OPERATION`", " ".join(stops(PAGE)["held"])))
        assert offered == told & set(HoldChoice)


def test_restore_page_is_the_file_written_by_make_runbooks() -> None:
    assert RESTORE_PAGE.read_text() == PAGE


@pytest.mark.parametrize(
    ("name", "table"),
    [
        ("scale", membership_gates.MEMBERSHIP_GATES),
        ("update-member", address_gates.ADDRESS_GATES),
        ("upgrade", upgrade_gates.UPGRADE_GATES),
        ("rotate-authority", authority_gates.AUTHORITY_GATES),
        ("start-member", start_member.START_GATES),
        ("guides/preflight", preflight.PREFLIGHT_GATES),
    ],
)
def test_tables_of_rolling_pages_say_which_gate_can_be_overridden(name, table) -> None:
    text = "".join((ROOT / f"runbooks/{page}.md").read_text() for page in ("guides/rolling", name))
    rows = re.findall(r"^\| (.+?) \| (yes|no) \|", text, re.MULTILINE)
    told = {gate: may == "yes" for gates, may in rows for gate in re.findall(r"`(.+?)`", gates)}
    assert {key: told.get(key) for key, _, _ in table} == {key: may for key, _, may in table}
