"""A KMS plugin of version 2 for an API server of the lab. It only reverses the bytes of a key."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
from google.protobuf.wrappers_pb2 import BytesValue

KEY_ID = b"lab"


def encode_fields(*values: bytes) -> bytes:
    """Encode a message whose fields are numbered from 1, each shorter than 128 bytes."""
    return b"".join(bytes((number << 3 | 2, len(value))) + value for number, value in enumerate(values, 1))


def reverse_first_field(request: bytes) -> bytes:
    return bytes(BytesValue.FromString(request).value)[::-1]


@contextmanager
def run_kms_plugin(*sockets: str) -> Iterator[None]:
    answers = {
        "Status": lambda _request, _context: encode_fields(b"v2", b"ok", KEY_ID),
        "Encrypt": lambda request, _context: encode_fields(reverse_first_field(request), KEY_ID),
        "Decrypt": lambda request, _context: encode_fields(reverse_first_field(request)),
    }
    handlers = {name: grpc.unary_unary_rpc_method_handler(answer) for name, answer in answers.items()}
    server = grpc.server(
        ThreadPoolExecutor(2), (grpc.method_handlers_generic_handler("v2.KeyManagementService", handlers),)
    )
    for path in sockets:
        server.add_insecure_port(f"unix://{path}")
    server.start()
    try:
        yield
    finally:
        server.stop(0).wait()
