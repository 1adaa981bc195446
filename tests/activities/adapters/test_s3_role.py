"""A store under a role: the keys of the inventory take it on, and what the store is asked bears the role's own."""

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler
from typing import ClassVar

import pytest
from pydantic import ValidationError

from activities.adapters.stores.s3_clients import S3Stores, choose_sts_endpoint
from quorate.common.errors import Denied, QuorateError
from quorate.inventory.stores import S3
from tests.support.backup.s3_stores import KnownSecrets
from tests.support.http_server import serve_http

pytestmark = pytest.mark.slow

ROLE = "arn:aws:iam::123456789012:role/quorate-backup"
ASSUMED = """<AssumeRoleResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleResult><Credentials>
<AccessKeyId>{key}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>the-token</SessionToken>
<Expiration>{until}</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>"""


class Handler(BaseHTTPRequestHandler):
    """Signs nothing and proves nothing: it writes down who asked for what."""

    protocol_version = "HTTP/1.1"
    asked: ClassVar[list[tuple[str, str, str, str]]]
    headers_seen: ClassVar[list[dict[str, str]]] = []
    lasts: ClassVar[timedelta] = timedelta(hours=1)
    refuses: ClassVar[bool] = False

    def answer(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
        self.headers_seen.append({name.lower(): value for name, value in self.headers.items()})
        key = self.headers["authorization"].partition("Credential=")[2].partition("/")[0]
        self.asked.append((self.command, key, self.headers.get("x-amz-security-token", ""), body))
        text = ""
        if "AssumeRole" in body:
            number = sum("AssumeRole" in each[3] for each in self.asked)
            until = datetime.now(UTC) + self.lasts
            text = ASSUMED.format(key=f"ROLE{number}", until=f"{until:%Y-%m-%dT%H:%M:%SZ}")
        self.send_response_only(403 if self.refuses else 200)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    do_HEAD = do_POST = do_PUT = answer  # noqa: N815 - the library's names

    def log_message(self, *_: object) -> None:
        """The test tells what went wrong."""


@pytest.fixture
def server() -> Iterator[tuple[str, type[Handler]]]:
    handler = type("Here", (Handler,), {"asked": [], "headers_seen": []})
    with serve_http(handler) as url:
        yield url, handler


def settings(endpoint: str, **fields: str | None) -> S3:
    keys = {"access_key": "env:ACCESS", "secret_key": "env:SECRET"}
    return S3.model_validate({"bucket": "offsite", "endpoint": endpoint, "path_style": True, **keys, **fields})


def test_s3_requests_use_credentials_of_assumed_role(server: tuple[str, type[Handler]]) -> None:
    endpoint, handler = server
    store = S3Stores(KnownSecrets("MINE", "secret")).at(settings(endpoint, role=ROLE))
    store.check()
    store.check()
    (first, *rest) = handler.asked
    assert (first[0], first[1], first[2]) == ("POST", "MINE", "")
    assert "123456789012%3Arole%2Fquorate-backup" in first[3]
    assert [each[:3] for each in rest] == [("HEAD", "ROLE1", "the-token")] * 2


def test_s3_role_is_assumed_again_before_it_expires(server: tuple[str, type[Handler]]) -> None:
    endpoint, handler = server
    handler.lasts = timedelta(seconds=60)
    store = S3Stores(KnownSecrets("MINE", "secret")).at(settings(endpoint, role=ROLE))
    store.check()
    store.check()
    used = [each[1] for each in handler.asked if each[0] == "HEAD"]
    assert (len(used), used[0] != used[1]) == (2, True)


def test_refused_s3_role_is_reported_as_denied(server: tuple[str, type[Handler]]) -> None:
    endpoint, handler = server
    handler.refuses = True
    with pytest.raises(Denied, match="AssumeRole"):
        S3Stores(KnownSecrets("MINE", "secret")).at(settings(endpoint, role=ROLE)).check()


def test_no_role_is_assumed_without_setting(server: tuple[str, type[Handler]]) -> None:
    endpoint, handler = server
    S3Stores(KnownSecrets("MINE", "secret")).at(settings(endpoint)).check()
    assert [each[:2] for each in handler.asked] == [("HEAD", "MINE")]


def test_s3_role_request_contains_external_id(server: tuple[str, type[Handler]]) -> None:
    endpoint, handler = server
    S3Stores(KnownSecrets("MINE", "secret")).at(settings(endpoint, role=ROLE, external_id="ours-17")).check()
    assert "ExternalId=ours-17" in handler.asked[0][3]


def test_temporary_s3_keys_are_sent_with_session_token(server: tuple[str, type[Handler]]) -> None:
    endpoint, handler = server
    keys = KnownSecrets("MINE", "secret")
    keys.known["env:TOKEN"] = b"for-an-hour\n"
    S3Stores(keys).at(settings(endpoint, session_token="env:TOKEN")).check()
    assert [each[:3] for each in handler.asked] == [("HEAD", "MINE", "for-an-hour")]


@pytest.mark.parametrize("size_bytes", [10, 6 << 20])
@pytest.mark.parametrize(
    ("sse", "key"), [("aws:kms", "alias/backups"), ("aws:kms:dsse", "alias/backups"), ("AES256", None)]
)
def test_s3_upload_requests_configured_server_side_encryption(
    server: tuple[str, type[Handler]], size_bytes: int, sse: str, key: str | None
) -> None:
    endpoint, handler = server
    store = S3Stores(KnownSecrets("MINE", "secret")).at(settings(endpoint, sse=sse, sse_kms_key=key))
    with suppress(QuorateError, KeyError):  # the answers are empty
        store.put("a", [bytes(size_bytes)], lambda _: None)
    told = [each for each in handler.headers_seen if "x-amz-server-side-encryption" in each]
    assert told[-1]["x-amz-server-side-encryption"] == sse
    assert told[-1].get("x-amz-server-side-encryption-aws-kms-key-id") == key


def test_invalid_role_arn_is_refused() -> None:
    with pytest.raises(ValidationError):
        settings("http://127.0.0.1:1", role="quorate-backup")


def test_role_is_asked_of_sts_if_the_store_is_at_aws_or_the_environment_names_one(server, monkeypatch) -> None:
    endpoint, handler = server
    assert choose_sts_endpoint(settings("https://bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com")) is None
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS", endpoint.replace("127.0.0.1", "localhost"))
    S3Stores(KnownSecrets("MINE", "secret")).at(settings(endpoint, role=ROLE)).check()
    assert [each["host"].partition(":")[0] for each in handler.headers_seen] == ["localhost", "127.0.0.1"]
