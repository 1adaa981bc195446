"""Stand-ins on loopback for what Azurite lacks: a machine's identity, versions, locks and broken answers.

They answer as Microsoft's reference of the REST API says. They were never compared with Azure itself.
"""

import base64
import json
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl, urlsplit

from tests.support.http_server import serve_http

PIECE_BYTES = 64 << 10


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    query: dict[str, str]
    headers: Message
    url: str


@dataclass(frozen=True)
class Answer:
    status: int
    headers: dict[str, str] = field(default_factory=dict)
    body: str = ""


@contextmanager
def serve_answers(
    answer_request: Callable[[Request], Answer], *, bytes_per_s: int = 0
) -> Iterator[tuple[str, list[Request]]]:
    """Yield the URL of a server, and the requests that it has received. `bytes_per_s` makes the link to it slow."""
    requests: list[Request] = []

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            left_bytes = int(self.headers.get("Content-Length", 0))
            while piece := self.rfile.read(min(left_bytes, PIECE_BYTES)):
                left_bytes -= len(piece)
                if bytes_per_s:
                    time.sleep(len(piece) / bytes_per_s)
            if left_bytes:  # the client has given up
                return
            url = urlsplit(self.path)
            requests.append(Request(self.command, url.path, dict(parse_qsl(url.query)), self.headers, self.path))
            answer = answer_request(requests[-1])
            self.send_response(answer.status)
            usual = {
                "Content-Type": "application/xml",
                "Content-Length": str(len(answer.body)),
                "Connection": "close",
            }
            for name, value in {**usual, **answer.headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else answer.body.encode())

        do_GET = do_HEAD = do_PUT = do_DELETE = answer  # noqa: N815

        def log_message(self, *_: object) -> None:
            return

    # Without these, the buffers of loopback take megabytes at once.
    narrow = [(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400), (socket.SOL_SOCKET, socket.SO_RCVBUF, PIECE_BYTES)]
    with serve_http(Handler, socket_options=narrow if bytes_per_s else ()) as url:
        yield url, requests


def build_refusal(status: int, code: str, message: str = "Refused.") -> Answer:
    body = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
    return Answer(status, {"x-ms-error-code": code}, body)


def issue_token(request: Request) -> Answer:
    """Answer as the metadata service of a virtual machine, with a token that Azurite accepts."""
    now = int(time.time())
    claims = {"aud": request.query["resource"], "iss": "https://sts.windows.net/tenant/"}
    parts = ({"alg": "RS256", "typ": "JWT"}, {**claims, "iat": now - 60, "nbf": now - 60, "exp": now + 3600}, "none")
    token = ".".join(base64.urlsafe_b64encode(json.dumps(each).encode()).decode().rstrip("=") for each in parts)
    return Answer(200, {"Content-Type": "application/json"}, json.dumps({"access_token": token, "expires_in": 3600}))


@dataclass
class Version:
    name: str
    id: str
    is_current: bool = True
    lock_headers: dict[str, str] = field(default_factory=dict)

    def format_row(self) -> str:
        current = "<IsCurrentVersion>true</IsCurrentVersion>" if self.is_current else ""
        properties = "<Properties><Content-Length>1</Content-Length><BlobType>BlockBlob</BlobType></Properties>"
        return f"<Blob><Name>{self.name}</Name><VersionId>{self.id}</VersionId>{current}{properties}</Blob>"


@dataclass
class VersionedContainer:
    """A container with version-level immutability. A delete by name hides the current version, even a locked one."""

    versions: list[Version]

    def answer_request(self, request: Request) -> Answer:
        if request.query.get("comp") == "list":
            return self.list_versions(request.query)
        wanted, name = request.query.get("versionid"), request.path.split("/", 3)[3]
        matches = (each for each in self.versions if (each.id == wanted if wanted else each.is_current))
        version = next((each for each in matches if each.name == name), None)
        if version is None:
            return build_refusal(404, "BlobNotFound")
        if request.query.get("comp") == "immutabilityPolicies":
            version.lock_headers = {name: value for name, value in request.headers.items() if "immutability" in name}
        if request.method != "DELETE":
            return Answer(200, {"x-ms-blob-type": "BlockBlob", **version.lock_headers})
        if wanted and version.is_current:
            return build_refusal(403, "OperationNotAllowedOnRootBlob")
        if wanted and version.lock_headers:
            return build_refusal(409, "BlobImmutableDueToPolicy")
        version.is_current = False
        if wanted:
            self.versions.remove(version)
        return Answer(202)

    def list_versions(self, query: dict[str, str]) -> Answer:
        listed = (each for each in self.versions if each.is_current or query.get("include") == "versions")
        rows = "".join(each.format_row() for each in listed if each.name.startswith(query["prefix"]))
        return Answer(200, body=f"<EnumerationResults><Blobs>{rows}</Blobs><NextMarker/></EnumerationResults>")
