"""The state of an API server, by its answers to /readyz and to the read of a Secret, and the list of Nodes."""

from dataclasses import dataclass
from io import BytesIO

import pytest
import urllib3

from activities.adapters.kube_api import KubeApi
from activities.cluster.cluster_observer import check_api_server
from quorate.cluster.comparison.observations import NO_SECRETS, NOT_READY, SERVING, STARTING
from quorate.common.errors import Forbidden, QuorateError, Unreachable
from quorate.kubernetes.api_health import describe_failed_checks

NO_ETCD = Unreachable(describe_failed_checks("[+]ping ok\n[-]etcd failed"))
NO_INFORMERS = Unreachable(describe_failed_checks("[+]etcd ok\n[-]informer-sync failed"), passes_etcd_check=True)
NO_KEY = Unreachable("api answers GET /api/v1/secrets?limit=1 with 500: no matching prefix found", http_status=500)
NO_RIGHTS = Forbidden("api refuses GET")


@dataclass
class AnsweringServer:
    unready: QuorateError | None
    unread: QuorateError | None

    def ready(self) -> None:
        if self.unready:
            raise self.unready

    def read_secret(self) -> None:
        if self.unread:
            raise self.unread


@pytest.mark.parametrize(
    ("unready", "unread", "state"),
    [
        (None, None, SERVING),
        (None, NO_KEY, NO_SECRETS),
        (NO_INFORMERS, NO_KEY, NO_SECRETS),
        (NO_INFORMERS, None, STARTING),
        (NO_RIGHTS, NO_RIGHTS, STARTING),
        (NO_ETCD, NO_KEY, NOT_READY),
    ],
)
def test_only_a_server_that_may_become_ready_is_starting(
    unready: QuorateError | None, unread: QuorateError | None, state: str
) -> None:
    assert check_api_server(AnsweringServer(unready, unread))[0] == state


@pytest.mark.parametrize(
    ("checks", "secrets_status", "state"),
    [
        (b"[+]etcd ok\n[-]informer-sync failed", 500, NO_SECRETS),
        (b"[+]etcd ok\n[-]informer-sync failed", 503, STARTING),
        (b"[+]ping ok\n[-]etcd failed", 500, NOT_READY),
    ],
)
def test_state_follows_from_http_answers_of_unready_server(
    checks: bytes, secrets_status: int, state: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def answer(_method: str, url: str, **_: object) -> urllib3.HTTPResponse:
        body, status = (checks, 500) if url == "/readyz" else (b"no Secret", secrets_status)
        return urllib3.HTTPResponse(BytesIO(body), status=status, preload_content=False)

    pool = urllib3.PoolManager()
    monkeypatch.setattr(pool, "request", answer)
    assert check_api_server(KubeApi("api", pool, ""))[0] == state


def test_time_out_shows_no_state() -> None:
    with pytest.raises(Unreachable):
        check_api_server(AnsweringServer(Unreachable("slow", late=True), None))


def test_only_a_cached_list_of_nodes_accepts_any_resource_version(monkeypatch: pytest.MonkeyPatch) -> None:
    pool, urls = urllib3.PoolManager(), []

    def answer(_method: str, url: str, **_: object) -> urllib3.HTTPResponse:
        urls.append(url)
        return urllib3.HTTPResponse(
            BytesIO(b'{"items": [{"metadata": {"name": "a"}}]}'), status=200, preload_content=False
        )

    monkeypatch.setattr(pool, "request", answer)
    api = KubeApi("api", pool, "")
    assert [each.name for each in (*api.nodes(cached=True), *api.nodes())] == ["a", "a"]
    assert urls == ["/api/v1/nodes?resourceVersion=0", "/api/v1/nodes"]
