"""Serve etcd's `Range` on a socket file (grpc), so that `etcdctl get` can read an etcd that no network reaches."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
from google.protobuf import json_format

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from quorate.common.errors import QuorateError

READERS = 4


@contextmanager
def serve_ranges(socket: Path, fetch_range: Callable[[str], dict[str, object]]) -> Iterator[str]:
    """Serve until the block ends, and yield the endpoint. `fetch_range` speaks the JSON of etcd's gateway.

    Every other request is refused as unimplemented, so nothing can be written.
    """

    def answer_range(request: rpc.RangeRequest, context: grpc.ServicerContext) -> rpc.RangeResponse:
        try:
            answer = fetch_range(json_format.MessageToJson(request, preserving_proto_field_name=True, indent=None))
        except QuorateError as error:
            context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))
        return json_format.ParseDict(answer, rpc.RangeResponse(), ignore_unknown_fields=True)

    handler = grpc.unary_unary_rpc_method_handler(
        answer_range, rpc.RangeRequest.FromString, rpc.RangeResponse.SerializeToString
    )
    with ThreadPoolExecutor(READERS, "sandbox range") as threads:
        server = grpc.server(threads, [grpc.method_handlers_generic_handler("etcdserverpb.KV", {"Range": handler})])
        server.add_insecure_port(f"unix://{socket}")
        server.start()
        try:
            yield f"unix://{socket}"
        finally:
            server.stop(None).wait()
