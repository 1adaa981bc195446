"""Read the body of an HTTP answer up to a limit (urllib3). The request needs `preload_content=False`."""

import urllib3

from quorate.errors import Unreachable
from quorate.size_limits import describe_excess, join_chunks

CHUNK_BYTES = 64 << 10


def read_body(answer: urllib3.BaseHTTPResponse, limit_bytes: int, what: str) -> bytes:
    """Return the body, decompressed. Unreachable if it is larger than the limit; its connection is then closed."""
    try:
        if (answer.length_remaining or 0) > limit_bytes:
            raise Unreachable(describe_excess(what, limit_bytes))
        return join_chunks(answer.stream(CHUNK_BYTES, decode_content=True), limit_bytes, what, Unreachable)
    except BaseException:
        answer.close()
        raise
    finally:
        answer.release_conn()
