"""Serve a backup from the sandbox, so that `kubectl` on this machine can read it."""

import json
import secrets
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import yaml

from activities.drill.sandbox_session import SESSION_TITLES, ServedBackup
from activities.engine.deadlines import ignore_progress
from quorate.common.errors import QuorateError
from quorate.continuous.log_moments import describe_moment
from quorate.drill.prove import ProveRequest
from quorate.drill.sandbox.api_server import ApiAnswer
from worker.runtime.limited_server import LimitedHandler, LimitedServer
from worker.runtime.wiring import Wiring
from worker.service.records.record_lookup import record_outcome


def browse_backup(
    wiring: Wiring, request: ProveRequest, read_backup: Callable[[ServedBackup], int], report: Callable[[str], None]
) -> int:
    """Serve the backup while `read_backup` runs, and record and return its exit code.

    `report` receives a line for each step, for each reason to wait, and for what is left in the sandbox.
    """

    @contextmanager
    def announce_step(key: str) -> Iterator[None]:
        report(f"running  {SESSION_TITLES[key]}")
        yield

    fields = dict[str, str | int](operation=request.operation, cluster=request.cluster, snapshot=request.snapshot)
    if request.moment:
        fields["revision"] = request.moment.revision
        report(f"moment   {describe_moment(request.moment)}")
    session = wiring.open_sandbox_session(warn=report, track_step=announce_step, tick=ignore_progress)
    with record_outcome(wiring, request.operation, "browsed", fields), session.served(request) as backup:
        fields["exit"] = exit_code = read_backup(backup)
        backup.raise_if_ended()
    if session.left:
        report(f"finding: {session.left}")
    return exit_code


@contextmanager
def open_kubeconfig(backup: ServedBackup) -> Iterator[dict[str, str]]:
    """Yield the environment variables that give `kubectl` a temporary kubeconfig and cache for the backup."""

    def fetch_answer(path: str, accept: str) -> ApiAnswer:
        answer = backup.get(path, accept)
        backup.note_secrets(answer)
        return answer

    with tempfile.TemporaryDirectory(prefix="quorate-browse-") as folder, serve_read_only_api(fetch_answer) as url:
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "backup", "cluster": {"server": url}}],
            "contexts": [{"name": "backup", "context": {"cluster": "backup", "user": ""}}],
            "current-context": "backup",
        }
        path = Path(folder) / "kubeconfig"
        path.write_text(yaml.safe_dump(kubeconfig))
        yield {"KUBECONFIG": str(path), "KUBECACHEDIR": folder}


# A read-only proxy on loopback that connects `kubectl` with the API server in the sandbox.
# That server is reachable over no network. The path of the proxy begins with a random word that callers have to know.

JSON = "application/json"
type FetchAnswer = Callable[[str, str], ApiAnswer]  # arguments: path and Accept header


@contextmanager
def serve_read_only_api(fetch_answer: FetchAnswer) -> Iterator[str]:
    """Serve on loopback, and return the URL. Requests without the random word get 404."""
    secret_word = secrets.token_urlsafe(24)

    class Handler(ReadOnlyHandler):
        root = f"/{secret_word}"
        fetch = staticmethod(fetch_answer)

    with LimitedServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.1,), name="read-only API", daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}/{secret_word}"
        finally:
            server.shutdown()


class ReadOnlyHandler(LimitedHandler):
    protocol_version = "HTTP/1.1"
    root: str
    fetch: FetchAnswer

    def do_GET(self) -> None:  # noqa: N802 - the library's name
        if not self.path.startswith(f"{self.root}/"):
            return self.send_refusal(404, "this API server has no such path")
        if parse_qs(urlsplit(self.path).query).get("watch", ["false"])[0] not in {"false", "0"}:
            return self.send_refusal(405, "a backup does not change, so there is nothing to watch")
        try:
            answer = self.fetch(
                self.path.removeprefix(self.root), filter_accept_header(self.headers.get("Accept", ""))
            )
        except QuorateError as error:
            return self.send_refusal(503, str(error))
        if not answer.status:
            return self.send_refusal(502, "the answer of the API server in the sandbox was incomplete")
        return self.send_answer(answer.status, answer.body, answer.content_type or JSON)

    def refuse_write(self) -> None:
        """Refuse every method that writes."""
        self.close_connection = True  # the request body is not read
        self.send_refusal(405, "a backup is read-only")

    do_POST = do_PUT = do_PATCH = do_DELETE = refuse_write  # noqa: N815 - the library's names

    def send_refusal(self, code: int, message: str) -> None:
        """Answer with a Status as an API server does, so that `kubectl` prints the message."""
        status = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "message": message}
        self.send_answer(code, json.dumps(status).encode())

    def send_answer(self, code: int, body: bytes, content_type: str = JSON) -> None:
        """Send an answer. Clients tell one form of JSON from another by the content type."""
        self.send_response(code)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def filter_accept_header(header: str) -> str:
    """Keep the JSON forms of an Accept header, tables too: a truncated answer in another form would pass unseen."""
    forms = (each.strip() for each in header.split(","))
    return ",".join(each for each in forms if each.startswith(JSON) and each.isprintable()) or JSON
