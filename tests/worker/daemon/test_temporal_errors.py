"""What the client's core says of a server that it does not reach, in our words."""

import asyncio
import socket
from pathlib import Path

import pytest
from temporalio.service import RPCError, RPCStatusCode

from quorate.common.errors import Denied, Unreachable
from tests.support.cluster.demo_cluster import INVENTORY
from worker.inventory_file import Settings, load_settings
from worker.runtime.temporal_connection import build_refused_error, build_unreachable_error, connect_temporal

HUNG_UP = (
    'Failed client connect: `get_system_info` call error after connection: Status { code: Unknown, message: "%s" }'
)
TLS = (
    "Failed client connect: Server connection error: tonic::transport::Error(Transport, ConnectError(Custom { %s }))"
)


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    config = tmp_path / "quorate.yaml"
    text = INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store")
    config.write_text(text + "temporal: {address: 'far:7233', namespace: ours}\n")
    return load_settings(config)


@pytest.mark.parametrize(
    ("message", "told", "kind"),
    [
        (TLS % "error: InvalidCertificate(UnknownIssuer)", "not signed by temporal.tls.ca", Denied),
        (TLS % "error: InvalidCertificate(NotValidForNameContext { .. })", "for another name", Denied),
        (TLS % "error: InvalidCertificate(ExpiredContext { .. })", "has expired", Denied),
        (TLS % "error: AlertReceived(CertificateRequired)", "does not accept the client certificate", Denied),
        (TLS % "error: InvalidMessage(InvalidContentType)", "does not use TLS", Denied),
        (TLS % 'kind: ConnectionRefused, message: "Connection refused"', "no server listens there", Unreachable),
        (TLS % '"dns error"', "host name does not exist", Unreachable),
        (HUNG_UP % "transport error", "may require TLS, but temporal.tls is not set", Unreachable),
        (HUNG_UP % "nobody has seen this before", "nobody has seen this before", Unreachable),
    ],
)
def test_unreachable_temporal_server_is_described(
    settings: Settings, message: str, told: str, kind: type[Unreachable]
) -> None:
    error = build_unreachable_error(settings, "far:7233", message)
    assert type(error) is kind
    assert told in str(error)
    assert error.next.startswith(f"quorate --config {settings.path} up --detach")


@pytest.mark.parametrize(
    "message",
    [HUNG_UP % "Timeout expired", TLS % "kind: TimedOut, error: Elapsed(())"],
    ids=["silent", "no connection"],
)
def test_temporal_server_without_answer_is_named_by_address(settings: Settings, message: str) -> None:
    error = build_unreachable_error(settings, "far:7233", message)
    assert str(error) == "Temporal at far:7233 does not answer"
    assert error.next.startswith(f"quorate --config {settings.path} doctor")


@pytest.mark.parametrize("tls", ["", ", tls: {}"])
@pytest.mark.slow
def test_connection_to_silent_temporal_server_times_out(
    settings: Settings, tls: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("worker.runtime.temporal_connection.CONNECT_S", 0.5)
    text = settings.path.read_text().replace("namespace: ours", f"namespace: ours{tls}")
    settings.path.write_text(text)
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        with pytest.raises(Unreachable, match=f"Temporal at {address} does not answer"):
            asyncio.run(connect_temporal(load_settings(settings.path), address))


@pytest.mark.parametrize(
    ("status", "message", "kind", "following"),
    [
        (RPCStatusCode.NOT_FOUND, "Namespace ours is not found.", Denied, "temporal operator namespace create"),
        (RPCStatusCode.PERMISSION_DENIED, "Request unauthorized.", Denied, "up --detach"),
        (RPCStatusCode.UNAVAILABLE, "not now", Unreachable, "up --detach"),
        (RPCStatusCode.CANCELLED, "Timeout expired", Unreachable, "doctor"),
    ],
)
def test_refusal_of_temporal_server_has_next_step(
    settings: Settings, status: RPCStatusCode, message: str, kind: type[Unreachable], following: str
) -> None:
    error = build_refused_error(settings, "far:7233", RPCError(message, status, b""))
    assert type(error) is kind
    assert following in error.next
