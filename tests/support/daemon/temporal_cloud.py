"""Temporal as its vendor hosts it: an API key with every call, and no service for operators.

Docs: https://docs.temporal.io/cloud/api-keys and https://docs.temporal.io/cloud/tcld (what `temporal operator` does
elsewhere is another program's there).
"""

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import grpc

OPERATOR_SERVICE = "/temporal.api.operatorservice."
FORWARDED_HEADERS = ("temporal-namespace", "client-name", "client-version", "supported-server-versions")


@dataclass(frozen=True)
class ApiKeyProxy(grpc.GenericRpcHandler):
    """Hands every call on to a server that asks for nothing."""

    behind: grpc.Channel
    key: str

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        method = handler_call_details.method

        def call(request: bytes, context: grpc.ServicerContext) -> bytes:
            said = dict(context.invocation_metadata())
            if said.get("authorization") != f"Bearer {self.key}":
                context.abort(grpc.StatusCode.UNAUTHENTICATED, "Request unauthorized.")
            if method.startswith(OPERATOR_SERVICE):
                context.abort(grpc.StatusCode.UNIMPLEMENTED, f"unknown method {method}")
            metadata = [(name, said[name]) for name in FORWARDED_HEADERS if name in said]
            try:
                return self.behind.unary_unary(method)(request, context.time_remaining(), metadata)
            except grpc.RpcError as error:
                context.set_trailing_metadata(error.trailing_metadata())
                context.abort(error.code(), error.details())

        return grpc.unary_unary_rpc_method_handler(call)


@contextlib.contextmanager
def run_temporal_cloud(behind: int, pki: Path, key: str) -> Iterator[int]:
    """The port that leads to the one behind; `pki` holds server.crt and server.key."""
    credentials = grpc.ssl_server_credentials(
        [((pki / "server.key").read_bytes(), (pki / "server.crt").read_bytes())]
    )
    with grpc.insecure_channel(f"127.0.0.1:{behind}") as channel, ThreadPoolExecutor(64) as pool:
        server = grpc.server(pool, handlers=[ApiKeyProxy(channel, key)])
        port = server.add_secure_port("127.0.0.1:0", credentials)
        server.start()
        try:
            yield port
        finally:
            server.stop(0).wait()
