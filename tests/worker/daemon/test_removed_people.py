"""The removal of a person is named while it waits, and ends their sessions for good."""

import pytest
from starlette.responses import Response

from quorate.common.ssh_signatures import format_fingerprint
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.console.console_server import make_public_passkey
from tests.support.daemon.edited_inventory import KIM, format_inventory
from worker.console.request import Sessions
from worker.daemon.inventory_reload import InventoryInForce
from worker.inventory_file import load_settings
from worker.runtime.daemon_status import lock_state_directory, write_status
from worker.runtime.inventory_status import write_inventory_status
from worker.state.console_logins import ConsoleLogins

URL = "http://localhost:9643"
ANN, LEE = ({"name": name, "may": "operate", "key": make_public_passkey()} for name in ("ann", "lee"))
TYPO, NO_YAML, WEAKENING = "notfy: {}\n", "# lee has left\nnotify: [\n", "records: {keep_routine: 90d}\n"


@pytest.fixture
def cli(tmp_path, capsys) -> InProcessCli:
    made = InProcessCli(tmp_path, capsys)
    write_people(made, [ANN, LEE])
    return made


def write_people(cli: InProcessCli, people: list[dict], more: str = "", **cluster) -> None:
    top = {"state_dir": str(cli.root / "state"), "console": {"url": URL, "people": people}}
    cli.config.write_text(format_inventory(top, **cluster) + more)


@pytest.fixture
def daemon(cli) -> InventoryInForce:
    return InventoryInForce(load_settings(cli.config))


@pytest.mark.parametrize("obstacle", [TYPO, NO_YAML, WEAKENING])
def test_edit_that_is_not_applied_names_the_removals_that_wait(cli, daemon, obstacle):
    write_people(cli, [ANN, LEE], obstacle)
    daemon.reload("edit")
    assert daemon.status.problem and not daemon.status.waiting_removals
    write_people(cli, [ANN | {"key": None}], obstacle, approval={"approvers": [KIM | {"name": "kimberly"}]})
    daemon.reload("edit")
    assert daemon.status.problem.endswith(
        "sessions: a key of ann from console.people; lee from console.people; kim from the approvers"
    )


def test_lowered_right_is_a_removal(cli, daemon):
    write_people(cli, [ANN, LEE | {"may": "view"}], TYPO)
    daemon.reload("edit")
    assert daemon.status.waiting_removals == ("the right of lee to operate from console.people",)


def test_link_is_made_for_a_running_console_although_the_file_is_invalid(cli, daemon):
    write_people(cli, [ANN], TYPO)
    daemon.reload("edit")
    write_inventory_status(daemon.settings.state, daemon.status)
    with lock_state_directory(daemon.settings):
        assert cli("console")[0] == 2
        write_status(daemon.settings, console=URL)
        code, out, err = cli("console")
    assert (code, out.startswith(f"{URL}/login?token=")) == (0, True)
    assert "notfy" in err and "lee from console.people" in err
    assert cli("console")[0] == 2


@pytest.mark.parametrize("is_restart", [False, True])
def test_session_stays_ended_if_its_key_is_added_again(cli, daemon, is_restart):
    sessions, cookies = Sessions(ConsoleLogins(daemon.settings.state)), []
    for person in (ANN, LEE):
        response, fingerprint = Response(), format_fingerprint(person["key"])
        sessions.start_session(response, origin=URL, name=person["name"], login="passkey", fingerprint=fingerprint)
        cookies.append(dict([response.headers["set-cookie"].partition(";")[0].split("=")]))
    for people in ([ANN], [ANN, LEE]):
        write_people(cli, people)
        if is_restart:
            InventoryInForce(load_settings(cli.config)).record_start()
        else:
            daemon.reload("edit")
    assert [bool(sessions.read_session(each, URL)) for each in cookies] == [True, False]
