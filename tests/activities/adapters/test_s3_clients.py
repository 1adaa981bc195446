"""One S3 client for many looks, and another one when the keys are others."""

from dataclasses import dataclass, field
from datetime import UTC, datetime

import pytest

from activities.adapters.stores.s3_clients import S3Stores, parse_answer_time
from quorate.common.errors import Denied
from quorate.inventory.stores import S3
from tests.support.backup.s3_fault_proxy import Fault, run_fault_proxy

pytestmark = pytest.mark.slow


@dataclass
class Keys:
    known: dict[str, bytes] = field(default_factory=lambda: {"env:A": b"one", "env:S": b"secret"})

    def resolve(self, reference: str) -> bytes:
        return self.known[reference]


def settings(bucket: str = "backups") -> S3:
    return S3(bucket=bucket, endpoint="http://127.0.0.1:1", access_key="env:A", secret_key="env:S")


def test_s3_client_is_reused() -> None:
    stores = S3Stores(Keys())
    assert stores.at(settings()).client is stores.at(settings()).client
    assert stores.at(settings()).client is not stores.at(settings("others")).client


def test_changed_s3_keys_create_new_client() -> None:
    keys = Keys()
    stores = S3Stores(keys)
    first = stores.at(settings()).client
    keys.known["env:S"] = b"another"
    assert stores.at(settings()).client is not first


def test_s3_client_cache_does_not_print_secrets() -> None:
    stores = S3Stores(Keys())
    stores.at(settings())
    assert "secret" not in str(stores.made).replace("secret_key", "")


@pytest.mark.parametrize(
    "value", ["2023-11-14T22:13:20.000Z", "Tue, 14 Nov 2023 22:13:20 GMT", "1700000000", 1700000000, 1700000000.0]
)
def test_every_time_format_of_botocore_is_parsed(value: str | float) -> None:
    assert parse_answer_time(value) == datetime(2023, 11, 14, 22, 13, 20, tzinfo=UTC)


def test_expired_token_is_replaced_from_its_file_at_once(tmp_path, monkeypatch):
    def write_token(token):
        (tmp_path / "keys").write_text(
            f"[default]\naws_access_key_id=a\naws_secret_access_key=b\naws_session_token={token}"
        )

    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "keys"))
    write_token("old")
    answers = {"old": Fault(400, "ExpiredToken"), "new": Fault(200, text="data")}
    with run_fault_proxy("http://127.0.0.1:1") as (endpoint, traffic):
        traffic.faults = lambda asked: answers[asked.headers["x-amz-security-token"]]
        store = S3Stores(Keys()).at(S3(bucket="backups", endpoint=endpoint, path_style=True))
        with pytest.raises(Denied, match=r"ExpiredToken.*HTTP 400"):
            store.get("a")
        write_token("new")
        assert b"".join(store.get("a")) == b"data"
