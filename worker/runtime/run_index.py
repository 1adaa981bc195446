"""Query the index of runs of the embedded Temporal server without Temporal's SDK.

`quorate operations ls` loads its modules in 0.27 s. The SDK would add 0.24 s, and only its messages 0.11 s.
So this module sends the one request that a listing needs with plain gRPC. The field numbers are those of Temporal's
public API, which never changes them.
"""

import json
from urllib.parse import quote

lazy import grpc

from quorate.common.protobuf import encode_protobuf_field, read_protobuf_fields, read_protobuf_integers
from quorate.engine.temporal_names import DUE_WORKFLOWS, ServerNames
from worker.inventory_file import HasState
from worker.runtime.daemon_status import is_daemon_ready, read_daemon_record
from worker.runtime.namespace_ownership import read_recorded_ownership
from worker.runtime.operation_status import OperationRun, build_operation_run
from worker.runtime.temporal_server import get_socket_path, read_last_server

LIST_LIMIT = 500
IS_RUNNING = "ExecutionStatus = 'Running'"
NO_SCHEDULED_RUNS = " AND ".join(f"WorkflowType != '{each}'" for each in DUE_WORKFLOWS)
ANSWER_S = 2.0  # after this time the caller asks with the SDK, which waits longer
LIST_METHOD = "/temporal.api.workflowservice.v1.WorkflowService/ListWorkflowExecutions"
CHANNEL_OPTIONS = (("grpc.enable_http_proxy", 0), ("grpc.default_authority", "localhost"))

NAMESPACE_FIELD, PAGE_SIZE_FIELD, QUERY_FIELD = 1, 2, 4  # ListWorkflowExecutionsRequest
EXECUTION_FIELD, TYPE_FIELD, START_TIME_FIELD, STATUS_FIELD, MEMO_FIELD = 1, 2, 3, 5, 10  # WorkflowExecutionInfo
RUN_STATES = dict(
    enumerate(
        ("running", "completed", "failed", "canceled", "terminated", "continued_as_new", "timed_out", "paused"),
        start=1,
    )
)


def build_run_query(names: ServerNames, *conditions: str) -> str:
    """Build the query for those runs of an inventory that meet all conditions."""
    return " AND ".join((f"WorkflowId STARTS_WITH '{names.prefix}'", *conditions))


def list_runs_if_idle(settings: HasState, limit: int) -> tuple[OperationRun, ...] | None:
    """Return what `OperationsClient.list_recent_runs` returns, if no operation runs.

    None means that the caller needs that client: for the status of a running operation, for the credentials of an
    external server, or to explain a failure.
    """
    namespace = str(read_daemon_record(settings).get("embedded_namespace", ""))
    server, ownership = read_last_server(settings.state), read_recorded_ownership(settings)
    if not (namespace and server and ownership and is_daemon_ready(settings)):
        return None
    target = f"unix:{quote(get_socket_path(settings.state))}" if server.private else f"ipv4:{server.address}"
    try:
        with grpc.insecure_channel(target, CHANNEL_OPTIONS) as channel:
            list_runs = channel.unary_unary(LIST_METHOD, request_serializer=None, response_deserializer=None)
            running = list_runs.future(encode_list_request(namespace, ownership.names, 1, IS_RUNNING), ANSWER_S)
            runs = decode_runs(list_runs(encode_list_request(namespace, ownership.names, limit), ANSWER_S))
            if decode_runs(running.result()):
                return None
    except grpc.RpcError, ValueError:
        return None
    return None if any(each.is_open for each in runs) else runs


def encode_list_request(namespace: str, names: ServerNames, limit: int, *conditions: str) -> bytes:
    query = build_run_query(names, NO_SCHEDULED_RUNS, *conditions)
    return (
        encode_protobuf_field(NAMESPACE_FIELD, namespace.encode())
        + encode_protobuf_field(PAGE_SIZE_FIELD, min(limit or LIST_LIMIT, LIST_LIMIT))
        + encode_protobuf_field(QUERY_FIELD, query.encode())
    )


def decode_runs(response: bytes) -> tuple[OperationRun, ...]:
    """Decode a ListWorkflowExecutionsResponse. ValueError if a value in a memo is not plain JSON."""
    return tuple(map(decode_run, read_repeated_field(response)))


def decode_run(info: bytes) -> OperationRun:
    fields = read_byte_fields(info)
    workflow_id, run_id = read_field_pair(fields.get(EXECUTION_FIELD, b""))
    workflow_type, _ = read_field_pair(fields.get(TYPE_FIELD, b""))
    start_time = read_protobuf_integers(fields.get(START_TIME_FIELD, b""))
    seconds, nanoseconds = start_time.get(1, 0), start_time.get(2, 0)
    memo_entries = map(read_field_pair, read_repeated_field(fields.get(MEMO_FIELD, b"")))
    return build_operation_run(
        {name.decode(): decode_payload(payload) for name, payload in memo_entries},
        workflow_type=workflow_type.decode(),
        workflow_id=workflow_id.decode(),
        run_id=run_id.decode(),
        started_at=(seconds * 10**6 + nanoseconds // 1000) / 10**6,  # the SDK keeps only microseconds
        state=RUN_STATES.get(read_protobuf_integers(info).get(STATUS_FIELD, 0), "unknown"),
    )


def decode_payload(payload: bytes) -> object:
    _metadata, data = read_field_pair(payload)
    return json.loads(data) if data else None


def read_field_pair(message: bytes) -> tuple[bytes, bytes]:
    """Read the fields 1 and 2, such as the key and the value of an entry of a map."""
    fields = read_byte_fields(message)
    return fields.get(1, b""), fields.get(2, b"")


def read_byte_fields(message: bytes) -> dict[int, bytes]:
    return {number: value for number, value in read_protobuf_fields(message) if isinstance(value, bytes)}


def read_repeated_field(message: bytes) -> list[bytes]:
    """Read all values of the field 1."""
    return [value for number, value in read_protobuf_fields(message) if number == 1 and isinstance(value, bytes)]
