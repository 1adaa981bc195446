"""An advised command that needs a sandbox works word for word, also if the inventory has none."""

import shlex
from pathlib import Path
from typing import Any

import pytest
import typer

from quorate.admission.requests import admit_request
from quorate.common.advice import NO_ADVICE, advise, decode_advice
from quorate.drill.authorization import build_drill_request
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.rolling.rolling_states import entry
from worker.cli.app import build_app
from worker.cli.common.context import CliContext
from worker.scenarios import find_scenario
from worker.service.operations.sandbox_advice import complete_advice

READERS = ("undelete demo --namespace shop", "snapshots extract demo/latest -n shop", "snapshots browse demo/latest")
RESTORERS = ("snapshots verify demo --restore", "upgrade demo 3.6.14 --dry-run", "drill start restore-sandbox demo")


def complete_line(line: str, **cluster: Any) -> str:
    advice = complete_advice(decode_advice(f"quorate {line}"), lambda: build_inventory(**cluster), NO_ADVICE)
    return str(advice).removeprefix("quorate ")


@pytest.mark.parametrize("line", [*READERS, *RESTORERS])
def test_command_gets_the_option_only_if_a_member_has_to_be_the_sandbox(line: str) -> None:
    assert complete_line(line, sandbox=None) == f"{line} --on-member"
    assert complete_line(f"{line} --on-member", sandbox=None) == f"{line} --on-member"
    assert complete_line(line, sandbox="member") == line
    assert complete_line(line, sandbox=None, members=[entry("a")]) == line


def test_machine_without_an_api_server_serves_only_commands_that_read_no_objects() -> None:
    assert [complete_line(each) for each in READERS] == [f"{each} --on-member" for each in READERS]
    assert tuple(map(complete_line, RESTORERS)) == RESTORERS


@pytest.mark.parametrize(
    "line",
    [
        "snapshots verify demo",
        "restore demo --revision 7",
        "undelete other --namespace shop",
        "drill start leader-failover demo",
        "drill start unknown demo",
        "upgrade demo 3.6.14 --override-gate no-rehearsal --reason tried",
    ],
)
def test_other_commands_stay_as_they_are(line: str) -> None:
    assert complete_line(line, sandbox=None) == line


def test_second_command_of_an_advice_gets_the_option() -> None:
    assert complete_line("page upgrade  # then: quorate upgrade demo 3.6.14", sandbox=None).endswith("14 --on-member")


def test_upgrade_without_a_rehearsal_is_advised_again_on_a_member() -> None:
    page, typed = advise("page", "no-rehearsal", comment="says what to do"), advise("upgrade", "demo", "3.6.14")
    assert complete_advice(page, lambda: build_inventory(sandbox=None), typed).arguments == (
        "demo",
        "3.6.14",
        "--on-member",
    )
    assert complete_advice(page, lambda: build_inventory(sandbox="member"), typed) == page


@pytest.mark.parametrize(
    ("typed", "advised"),
    [
        ("snapshots verify demo --restore", "snapshots verify demo --restore --on-member"),
        ("snapshots extract demo/latest -n shop", "snapshots extract demo/latest --namespace shop --on-member"),
        ("snapshots browse demo/latest -- sh -c 'a b'", "snapshots browse demo/latest --on-member -- sh -c 'a b'"),
        ("undelete demo -n shop --dry-run", "undelete demo --namespace shop --dry-run --on-member"),
        ("drill start restore-sandbox demo --dry-run", "drill start restore-sandbox demo --dry-run --on-member"),
    ],
)
def test_refusal_advises_the_typed_command_on_a_member(
    tmp_path: Path, capsys: Capture, typed: str, advised: str
) -> None:
    cli = InProcessCli(tmp_path, capsys)
    kubernetes = "    kubernetes: {kubeconfig: 'file:/kubeconfig', api_urls: ['https://127.0.0.1:1']}\n"
    cli.config.write_text(cli.config.read_text() + kubernetes)
    code, _, errors = cli(*shlex.split(typed))
    assert code in {2, 4}
    assert f"next: quorate --config {cli.config} {advised}\n      # " in errors


def test_overview_that_has_not_parsed_the_inventory_reads_it_only_for_such_advice(tmp_path, capsys):
    context = typer.Context(typer.main.get_command(build_app(())), info_name="quorate")
    cli = CliContext(InProcessCli(tmp_path, capsys).config, context, is_inventory_valid=True)
    assert cli.format_advice(advise("inspect", "demo")).endswith("inspect demo")
    assert cli.settings is None
    assert cli.format_advice(advise("snapshots verify", "demo", "--restore")).endswith("--restore --on-member")


def test_daemon_admits_a_drill_on_a_member() -> None:
    inventory, scenario = build_inventory(sandbox=None), find_scenario("restore-sandbox")
    request = build_drill_request(inventory, "demo", scenario, "drill-1", "ann", on_member=True)
    assert request.prove
    assert request.prove.on_member
    assert admit_request(request, inventory) == request


def test_advice_keeps_the_typed_store_where_a_command_takes_one():
    context = typer.Context(typer.main.get_command(build_app(())), info_name="changes")
    context.params["store"] = "second"
    cli = CliContext(None, context)
    assert cli.format_advice(advise("restore", "demo")) == "quorate restore demo --store second"
    assert cli.format_advice(advise("restore", "demo", "--store", "third")) == "quorate restore demo --store third"
    assert cli.format_advice(advise("inspect", "demo")) == "quorate inspect demo"
