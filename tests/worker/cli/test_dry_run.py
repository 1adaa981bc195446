"""`--dry-run` shows a plan, asks nothing and changes nothing; a refused plan ends with the next command."""

import json
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.engine.operation import AdoptedOperation
from tests.support.cli.documented_commands import root
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.demo_plans import plan
from tests.support.drill.drill_workflow import drill_request
from tests.support.released.interface import commands
from worker.cli.common.context import CliContext
from worker.cli.common.output import OutputForm
from worker.cli.steering import show_adoption
from worker.cli.views.drills import render_drill_plan
from worker.cli.views.terminal import TextColours
from worker.scenarios import list_shipped_scenarios, read_scenario

PLANNED = (
    "restore demo",
    "replace-member demo a",
    "freeze demo",
    "thaw demo",
    "maintain demo",
    "start-member demo a",
    "update-member demo a",
    "scale demo --remove c",
    "rotate-certificates demo",
)


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    """A cluster of which no node answers, with one backup."""
    cli = InProcessCli(tmp_path, capsys)
    cli.keep_snapshot()
    return cli


def test_every_command_that_shows_a_plan_takes_dry_run() -> None:
    """A plan is what a person confirms, approves, or overrides a gate of."""
    of_a_plan = {"--confirm", "--digest", "--override-gate"}
    options = {name: set(each["options"]) for name, each in commands().items()}
    planning = {"quorate adopt", *(name for name, flags in options.items() if flags & of_a_plan)}
    assert len(planning) > 20
    assert [name for name in planning if "--dry-run" not in options[name]] == []


@pytest.mark.slow
@pytest.mark.parametrize("words", PLANNED)
def test_refused_dry_run_needs_no_terminal_and_ends_with_next_command(cli: InProcessCli, words: str) -> None:
    assert not sys.stdin.isatty()
    code, out, err = cli(*words.split(), "--dry-run")
    assert (code, (out + err).count("next: ")) == (4, 1), out + err
    assert err.partition("\n      # ")[0].splitlines()[-1].startswith("next: quorate ")
    assert not (cli.root / "state" / "operations").exists()


@pytest.mark.slow
@pytest.mark.parametrize("words", ["restore demo", "replace-member demo a"])
def test_dry_run_shows_and_ends_as_plan_command_does(cli: InProcessCli, words: str) -> None:
    code, out, err = cli(*words.split(), "--confirm", "demo", "--dry-run")
    assert cli("plan", *words.split())[:2] == (code, f"{out}\n{err[err.index('next: ') :]}")


@pytest.mark.slow
def test_refused_restore_leads_to_a_page_that_explains_its_gate(cli: InProcessCli) -> None:
    following = cli.json("restore", "demo", "--dry-run")[1]["error"]["next"].partition("  # ")[0]
    assert following.endswith(" page majority-unreachable")
    assert cli("page", "majority-unreachable")[0] == 0


@pytest.mark.slow
def test_drill_dry_run_shows_faults_without_a_daemon(cli: InProcessCli) -> None:
    cli.config.write_text(cli.config.read_text() + "    environment: staging\n    drills: allowed\n")
    code, out, _ = cli("drill", "start", "quorum-loss", "demo", "--dry-run")
    assert (code, "kills etcd on a majority of the members, and hides its data" in out) == (0, True)
    assert out.endswith(" drill start quorum-loss demo\n")
    code, output = cli.json("drill", "start", "quorum-loss", "demo", "--dry-run")
    assert (code, output["outcome"], output["operation"]) == (0, "planned", None)
    assert output["plan"]["stages"][0]["fault"] == {"kind": "wipe", "at": "majority"}


def test_every_stage_of_shipped_scenarios_is_shown_in_its_plan() -> None:
    for scenario in map(read_scenario, list_shipped_scenarios().values()):
        text = render_drill_plan(replace(drill_request(), scenario=scenario), TextColours())
        assert [stage.title for stage in scenario.stages if stage.title not in text] == []


def test_adoption_dry_run_names_the_step_and_the_real_command(capsys: Capture) -> None:
    parent = root().make_context("quorate", [])
    here = CliContext(context=root().commands["adopt"].make_context("adopt", ["demo", "--dry-run"], parent=parent))
    found = AdoptedOperation(plan("restore-1"), "swap", "swap", undoing=False, turn=1)
    assert show_adoption(here, found) == 0
    out = capsys.readouterr().out
    assert ("restore-1 is at step swap" in out, out.endswith("\nnext: quorate adopt demo\n")) == (True, True)
    assert show_adoption(replace(here, output=OutputForm.JSON), found) == 0
    assert json.loads(capsys.readouterr().out)["plan"]["step"] == "swap"
