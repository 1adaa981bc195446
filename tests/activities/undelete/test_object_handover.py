"""The command of an undelete hands its objects to the daemon, and nobody else can use them."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from activities.undelete.former_records import SelectedRecords
from activities.undelete.handover import FormerContent, ObjectHandover
from quorate.engine.operation import OperationRequest, build_operation_request
from quorate.engine.options import UndeleteOptions
from quorate.engine.undeletion import UndeleteChoice
from quorate.etcd.key_ranges import StoredRecord
from quorate.inventory.models import Cluster
from quorate.kubernetes.recreation import plan_recreation
from quorate.kubernetes.skipped_objects import NamespaceContents
from tests.support.cli.in_process_cli import Capture, InProcessCli
from worker.inventory_file import Settings, load_settings
from worker.runtime.wiring import Wiring

METADATA = {"name": "db", "namespace": "shop"}
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {**METADATA, "uid": "1"}, "data": {"password": "xyzzy"}}
CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {**METADATA, "uid": "2"},
    "spec": {"volumeName": "disk"},
}
RECORDS = {b"/app/\xff\n": StoredRecord(b"\x00xyzzy\xfe", 7, 5, 2**63)}
OBJECTS = FormerContent(
    plan_recreation(NamespaceContents(None, (SECRET, CLAIM))), (SelectedRecords(RECORDS, RECORDS),)
)
CHOICE = UndeleteChoice("shop", snapshot="demo/1")


@dataclass
class Machine:
    settings: Settings

    def start_process(self) -> ObjectHandover:
        return Wiring(self.settings, "cli").object_handover

    def build_request(self, choice: UndeleteChoice = CHOICE) -> OperationRequest:
        options = UndeleteOptions(choice)
        request = build_operation_request(self.settings.inventory, "demo", options, operation="undelete-1", actor="a")
        kubernetes = {"kubeconfig": "file:/kubeconfig", "api_urls": ["https://127.0.0.1:6443"]}
        entry = request.settings.model_dump(exclude_unset=True, by_alias=True) | {"kubernetes": kubernetes}
        return replace(request, settings=Cluster.model_validate(entry))

    def list_offers(self) -> list[Path]:
        return list(self.settings.state.glob("*.age"))


@pytest.fixture
def machine(tmp_path: Path, capsys: Capture) -> Machine:
    return Machine(load_settings(InProcessCli(tmp_path, capsys).config))


@pytest.fixture
def daemon(machine: Machine) -> Iterator[ObjectHandover]:
    handover = machine.start_process()
    with handover.accept_content():
        yield handover


def test_daemon_takes_the_objects_and_no_file_has_a_value_or_the_key(
    machine: Machine, daemon: ObjectHandover
) -> None:
    with machine.start_process().offer_content(machine.build_request(), OBJECTS):
        stored = b"".join(path.read_bytes() for path in machine.settings.state.iterdir())
        assert [each for each in ("xyzzy", daemon.identity) if each.encode() in stored] == []
        assert daemon.take_content(machine.build_request()) == OBJECTS
        assert machine.list_offers() == []


def test_objects_of_another_state_are_not_used(machine: Machine, daemon: ObjectHandover) -> None:
    with machine.start_process().offer_content(machine.build_request(), OBJECTS):
        assert daemon.take_content(machine.build_request(replace(CHOICE, snapshot="demo/2"))) == FormerContent()


def test_damaged_file_is_not_used(machine: Machine, daemon: ObjectHandover) -> None:
    with machine.start_process().offer_content(machine.build_request(), OBJECTS):
        (path,) = machine.list_offers()
        path.write_bytes(path.read_bytes()[:-1])
        assert daemon.take_content(machine.build_request()) == FormerContent()


@pytest.mark.usefixtures("daemon")
def test_restarted_daemon_removes_what_it_cannot_decrypt(machine: Machine) -> None:
    restarted = machine.start_process()
    with machine.start_process().offer_content(machine.build_request(), OBJECTS), restarted.accept_content():
        assert machine.list_offers() == []
        assert restarted.take_content(machine.build_request()) == FormerContent()


@pytest.mark.usefixtures("daemon")
def test_command_removes_objects_that_no_daemon_has_taken(machine: Machine) -> None:
    with machine.start_process().offer_content(machine.build_request(), OBJECTS):
        assert len(machine.list_offers()) == 1
    assert machine.list_offers() == []


def test_nothing_is_written_if_the_daemon_runs_on_another_machine(machine: Machine) -> None:
    with machine.start_process().offer_content(machine.build_request(), OBJECTS):
        assert machine.list_offers() == []


@pytest.mark.usefixtures("daemon")
def test_no_other_account_can_read_the_files(machine: Machine) -> None:
    with machine.start_process().offer_content(machine.build_request(), OBJECTS):
        assert [path.stat().st_mode & 0o777 for path in machine.settings.state.glob("daemon.*")] == [0o600] * 2


def test_state_directory_that_others_can_write_is_not_used(machine: Machine, daemon: ObjectHandover) -> None:
    with machine.start_process().offer_content(machine.build_request(), OBJECTS):
        machine.settings.state.chmod(0o1777)
        assert daemon.take_content(machine.build_request()) == FormerContent()
    with machine.start_process().offer_content(machine.build_request(), OBJECTS):
        assert machine.list_offers() == []
