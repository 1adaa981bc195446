"""kubectl reads a backup through a server on this machine, and nothing else does anything with it."""

import json
import urllib.error
import urllib.request
from collections.abc import Iterator

import pytest

from quorate.drill.sandbox.api_server import ApiAnswer
from worker.service.backup.browse import filter_accept_header, serve_read_only_api


@pytest.fixture
def url() -> Iterator[str]:
    """It answers with what it was asked, in the form that was asked for."""
    with serve_read_only_api(
        lambda path, accept: ApiAnswer(200, json.dumps([path, accept]).encode(), content_type=accept)
    ) as found:
        yield found


def refused(url: str, method: str = "GET") -> tuple[int, str]:
    with pytest.raises(urllib.error.HTTPError) as error:
        urllib.request.urlopen(urllib.request.Request(url, method=method, data=b"{}" if method != "GET" else None))
    return error.value.code, json.loads(error.value.read())["message"]


def test_read_only_api_passes_on_get_requests(url: str) -> None:
    asked = urllib.request.Request(f"{url}/api/v1/pods?limit=5", headers={"Accept": "application/json;as=Table"})
    with urllib.request.urlopen(asked) as answer:
        assert json.loads(answer.read()) == ["/api/v1/pods?limit=5", "application/json;as=Table"]
        assert answer.headers["Content-Type"] == "application/json;as=Table"


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH", "DELETE"])
@pytest.mark.slow
def test_read_only_api_refuses_writes(url: str, method: str) -> None:
    assert refused(f"{url}/api/v1/namespaces/shop", method) == (405, "a backup is read-only")


def test_read_only_api_refuses_watches(url: str) -> None:
    assert refused(f"{url}/api/v1/pods?watch=true")[0] == 405


def test_read_only_api_requires_secret_path(url: str) -> None:
    root = url.rpartition("/")[0]
    assert refused(f"{root}/api/v1/secrets") == (404, "this API server has no such path")
    assert refused(f"{url}x/api/v1/secrets") == (404, "this API server has no such path")


def test_read_only_api_requests_only_json() -> None:
    assert (
        filter_accept_header("application/vnd.kubernetes.protobuf, application/json;as=Table")
        == "application/json;as=Table"
    )
    assert filter_accept_header("*/*") == "application/json"
