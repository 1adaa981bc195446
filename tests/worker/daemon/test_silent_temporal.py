"""What commands say of a Temporal server that takes connections and answers nothing."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import cast

import pytest
from temporalio.client import Client

from tests.support.cluster.demo_cluster import INVENTORY
from worker.__main__ import run_command_line
from worker.inventory_file import load_settings
from worker.runtime.operations_client import OperationsClient

pytestmark = pytest.mark.slow


@pytest.fixture
def address(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.setattr("worker.runtime.temporal_connection.CONNECT_S", 0.6)
    monkeypatch.setattr("worker.service.server_query.ANSWER_S", 1.0)
    monkeypatch.setattr("worker.service.server_query.LATE_S", 0.3)
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


@pytest.mark.parametrize(
    ("command", "code"), [((), 3), (("operations", "ls"), 0), (("watch",), 6), (("backup", "demo"), 6)]
)
def test_silent_temporal_server_is_named_by_address(
    tmp_path: Path, address: str, capsys: pytest.CaptureFixture[str], command: tuple[str, ...], code: int
) -> None:
    config = tmp_path / "quorate.yaml"
    text = INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store")
    config.write_text(f"{text}temporal: {{address: '{address}'}}\n")
    assert run_command_line(["--config", str(config), *command]) == code
    output = capsys.readouterr()
    assert f"Temporal at {address} does not answer" in output.out + output.err
    assert f"waiting for Temporal at {address}" in output.err


@pytest.mark.parametrize(
    ("temporal", "message"),
    [
        ("temporal: {address: 'far:7233'}\n", "Temporal at far:7233 does not answer; still trying"),
        ("", "no daemon runs for "),
    ],
    ids=["a server of somebody else", "ours, which ends with its daemon"],
)
def test_watch_names_silent_temporal_server(tmp_path: Path, temporal: str, message: str) -> None:
    config = tmp_path / "quorate.yaml"
    config.write_text(INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store") + temporal)
    operations = OperationsClient(load_settings(config), cast(Client, None))
    assert operations.explain_silent_server().startswith(message)
