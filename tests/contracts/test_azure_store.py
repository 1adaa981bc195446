"""What only a store in Azure has: its credentials, its errors, its blocks, its versions and its locks."""

import base64
import logging
import traceback
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import parse_qs, quote

import pytest
from azure.core.exceptions import AzureError

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.stores.azure_clients import CONNECT_TIMEOUT_S, FIRST_READ_BYTES, READ_BYTES, RETRIES
from activities.adapters.stores.azure_store import BLOCK_BYTES, AzureStore, map_azure_errors
from quorate.common.errors import AlreadyThere, Archived, Corrupt, Denied, Missing, QuorateError, Unreachable
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.inventory.stores import Azure
from tests.support.azurite import Azurite, confine_to_loopback
from tests.support.backup.azure_stand_ins import (
    Answer,
    Request,
    Version,
    VersionedContainer,
    build_refusal,
    issue_token,
    serve_answers,
)
from tests.support.backup.store_checks import WORKS, rehearse
from worker.runtime.store_wiring import load_azure_stores
from worker.runtime.temporal_server import find_free_port

pytestmark = pytest.mark.server

SIGNATURE = "TheSecretSignature"
CLIENT_ID = "01234567-89ab-cdef-0123-456789abcdef"


@pytest.fixture(autouse=True)
def loopback_only(monkeypatch: pytest.MonkeyPatch) -> None:
    confine_to_loopback(monkeypatch)


def ignore(_: str) -> None:
    return


def open_store_at(url: str) -> AzureStore:
    settings = Azure(account="account", container="backups", prefix="q", endpoint=f"{url}/account", sas="env:SAS")
    return load_azure_stores(LocalSecrets({"SAS": f"sv=2025-01-05&sig={SIGNATURE}"})).at(settings)


@contextmanager
def open_stand_in(answer_request: Callable[[Request], Answer]) -> Iterator[AzureStore]:
    with serve_answers(answer_request) as (url, _):
        yield open_store_at(url)


def format_with_causes(error: BaseException) -> str:
    return "".join(traceback.format_exception(error))


@pytest.mark.long
def test_download_continues_after_the_library_has_given_up():
    """The library hands over only whole chunks, so the download continues after the first of those."""
    content, offsets = "a" * READ_BYTES + "b" * FIRST_READ_BYTES + "rest", []

    def answer(request):
        first, last = map(int, request.headers["x-ms-range"].removeprefix("bytes=").split("-"))
        offsets.append(first)
        if 2 < len(offsets) <= RETRIES + 3:
            return build_refusal(503, "ServerBusy")
        part = content[first : last + 1]
        span = f"bytes {first}-{first + len(part) - 1}/{len(content)}"
        return Answer(206, {"Content-Range": span, "ETag": '"1"', "x-ms-blob-type": "BlockBlob"}, part)

    with open_stand_in(answer) as store:
        assert b"".join(store.get("a")) == content.encode()
    end = READ_BYTES + FIRST_READ_BYTES
    assert offsets == [0, FIRST_READ_BYTES, *[end] * (RETRIES + 1), READ_BYTES, end]


@pytest.mark.long
@pytest.mark.parametrize("size_bytes", [BLOCK_BYTES - 1, BLOCK_BYTES])
def test_put_works_on_a_link_that_needs_longer_for_a_block_than_a_connection_may_take(size_bytes: int) -> None:
    def accept_puts(request: Request) -> Answer:
        return Answer(201) if request.method == "PUT" else build_refusal(404, "BlobNotFound")

    with serve_answers(accept_puts, bytes_per_s=BLOCK_BYTES // (CONNECT_TIMEOUT_S * 2 + 2)) as (url, requests):
        open_store_at(url).put("a", [bytes(size_bytes)], ignore)
    assert str(size_bytes) in {each.headers["Content-Length"] for each in requests}


class TestCredentials:
    def test_key_and_sas_work_and_ask_no_metadata_service(
        self, azurite: Azurite, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        with serve_answers(issue_token) as (url, requests):
            monkeypatch.setenv("AZURE_POD_IDENTITY_AUTHORITY_HOST", url)
            assert rehearse(azurite.open_store("key")).evidence == WORKS
            store = azurite.open_store("sas", sas="env:SECRET", secret=f"?{azurite.make_sas()}\n")
            assert rehearse(store).evidence == WORKS
            with pytest.raises(Denied):
                azurite.open_store("key", secret=base64.b64encode(b"another key").decode()).check()
        assert requests == []

    @pytest.mark.parametrize(("identity", "client_id"), [("system", None), (CLIENT_ID, CLIENT_ID)])
    def test_managed_identity_gets_one_token_from_the_machine(
        self, azurite: Azurite, monkeypatch: pytest.MonkeyPatch, identity: str, client_id: str | None
    ) -> None:
        with serve_answers(issue_token) as (url, requests):
            monkeypatch.setenv("AZURE_POD_IDENTITY_AUTHORITY_HOST", url)
            assert rehearse(azurite.open_store("identity", managed_identity=identity)).evidence == WORKS
        assert [each.query.get("client_id") for each in requests] == [client_id]

    @pytest.mark.long
    def test_machine_without_identity_gives_the_reason(
        self, azurite: Azurite, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        body = '{"error": "invalid_request", "error_description": "Identity not found"}'
        with serve_answers(lambda _: Answer(400, {"Content-Type": "application/json"}, body)) as (url, _):
            monkeypatch.setenv("AZURE_POD_IDENTITY_AUTHORITY_HOST", url)
            with pytest.raises(Unreachable, match="Identity not found"):
                azurite.open_store("identity", managed_identity="system").check()

    def test_sas_without_right_to_delete_stores_backups(self, azurite: Azurite) -> None:
        store = azurite.open_store("kept", sas="env:SECRET", secret=azurite.make_sas("rcwl"))
        assert "retention cannot remove" in rehearse(store).evidence

    def test_ended_sas_is_denied_and_not_shown(self, azurite: Azurite) -> None:
        sas = azurite.make_sas(lasts=timedelta(days=-1))
        with pytest.raises(Denied, match="403") as caught:
            azurite.open_store("ended", sas="env:SECRET", secret=sas).put("a", [b"x"], ignore)
        signature = parse_qs(sas)["sig"][0]
        assert not any(each in format_with_causes(caught.value) for each in (signature, quote(signature)))

    @pytest.mark.parametrize("field", ["sas", "account_key"])
    @pytest.mark.parametrize("text", ["AccountName=a;AccountKey={}==", "https://127.0.0.1/c?sv=1&sig={}", "é{}"])
    def test_other_text_than_the_secret_is_refused_and_not_shown(
        self, azurite: Azurite, field: str, text: str
    ) -> None:
        with pytest.raises(Denied, match="env:SECRET is no") as caught:
            azurite.open_store("x", secret=text.format(SIGNATURE), **{field: "env:SECRET"})
        assert SIGNATURE not in str(caught.value)

    def test_changed_secret_takes_effect_at_once(self, azurite: Azurite) -> None:
        environment = {"SECRET": base64.b64encode(b"the old key").decode()}
        stores, settings = load_azure_stores(LocalSecrets(environment)), azurite.open_store("changed").settings
        with pytest.raises(Denied):
            stores.at(settings).ls("")
        environment["SECRET"] = azurite.key
        assert stores.at(settings).ls("") == ()


class TestErrors:
    def test_absent_container_is_denied_and_not_an_absent_object(self, azurite: Azurite) -> None:
        store = azurite.open_store("x", container="nothing-here")
        for ask in (store.check, lambda: store.get("a"), lambda: store.put("a", [b"x"], ignore)):
            with pytest.raises(Denied, match="nothing-here.*ContainerNotFound"):
                ask()

    @pytest.mark.long
    def test_unknown_authority_is_denied(self, azurite: Azurite) -> None:
        with pytest.raises(Denied, match="CERTIFICATE_VERIFY_FAILED"):
            azurite.open_store("x", ca=None).check()

    def test_absent_server_is_unreachable_and_the_sas_is_not_shown(self, caplog: pytest.LogCaptureFixture) -> None:
        with (
            caplog.at_level(logging.DEBUG),
            pytest.raises(Unreachable, match="azure://account/backups/q/a") as caught,
        ):
            open_store_at(f"http://127.0.0.1:{find_free_port()}").get("a")
        assert caught.value.retryable
        assert SIGNATURE not in format_with_causes(caught.value) + caplog.text

    @pytest.mark.parametrize(
        ("status", "code", "kind"),
        [
            (409, "BlobArchived", Archived),
            (400, "Md5Mismatch", Corrupt),
            (403, "AuthorizationPermissionMismatch", Denied),
            (404, "", Denied),
            (412, "ConditionNotMet", Unreachable),
            (429, "CodeOfTheFuture", Unreachable),
            pytest.param(503, "ServerBusy", Unreachable, marks=pytest.mark.long),
        ],
    )
    def test_refusal_that_quotes_the_url_has_its_kind_and_no_sas(
        self, caplog: pytest.LogCaptureFixture, status: int, code: str, kind: type[QuorateError]
    ) -> None:
        def refuse(request: Request) -> Answer:
            return build_refusal(status, code, request.url.replace("&", "&amp;"))

        with caplog.at_level(logging.DEBUG), open_stand_in(refuse) as store, pytest.raises(QuorateError) as caught:
            store.get("a")
        assert type(caught.value) is kind
        assert SIGNATURE not in format_with_causes(caught.value) + caplog.text

    def test_page_of_another_server_is_no_empty_store(self) -> None:
        with open_stand_in(lambda _: Answer(200, {"Content-Type": "text/html"}, "<html>Log in</html>")) as store:
            for ask in (store.check, lambda: store.ls(""), lambda: store.get("a")):
                with pytest.raises(Unreachable):
                    ask()

    def test_redirect_is_not_followed(self) -> None:
        with (
            serve_answers(issue_token) as (other, requests),
            open_stand_in(lambda _: Answer(307, {"Location": other})) as store,
            pytest.raises(Denied, match="307"),
        ):
            store.ls("")
        assert requests == []

    def test_account_with_hierarchical_namespace_is_refused(self) -> None:
        def answer(request: Request) -> Answer:
            if request.query["comp"] == "list":
                return VersionedContainer([]).answer_request(request)
            return Answer(200, {"x-ms-is-hns-enabled": "true"})

        with open_stand_in(answer) as store, pytest.raises(Denied, match="hierarchical namespace"):
            store.check()

    def test_every_exception_of_the_library_is_mapped(self) -> None:
        kinds = [AzureError]
        for kind in kinds:
            kinds += kind.__subclasses__()
            error = kind.__new__(kind)
            error.__dict__.update(message="failed", response=None, model=None, error=None, _error_format=None)
            with pytest.raises(QuorateError), map_azure_errors("ask"):
                raise error
        assert len(kinds) > 10


class TestUploads:
    def test_abandon_leaves_an_object_that_was_completed_meanwhile(self, azurite: Azurite) -> None:
        store = azurite.open_store("completed")
        store.put("a", [b"x"], ignore)
        store.put("empty", [], ignore)
        store.abandon(IncompleteUpload("a", "any", 0.0))
        assert (b"".join(store.get("a")), store.list_unfinished_uploads("")) == (b"x", ())

    def test_object_that_appears_during_an_upload_is_not_overwritten(self, azurite: Azurite) -> None:
        store = azurite.open_store("race")

        def read_source() -> Iterator[bytes]:
            yield bytes(BLOCK_BYTES)
            store.client.upload_blob("race/a", b"the other", overwrite=True)

        with pytest.raises(AlreadyThere):
            store.put("a", read_source(), ignore)
        assert b"".join(store.get("a")) == b"the other"

    def test_put_that_finds_its_own_object_after_a_lost_answer_succeeds(self) -> None:
        metadata: dict[str, str] = {}

        def answer(request: Request) -> Answer:
            metadata.update((name, value) for name, value in request.headers.items() if "x-ms-meta-" in name)
            return build_refusal(409, "BlobAlreadyExists") if request.method == "PUT" else Answer(200, metadata)

        with open_stand_in(answer) as store:
            assert store.put("a", [b"x"], ignore).size_bytes == 1

    @pytest.mark.long
    def test_large_object_passes_in_bounded_memory(self, azurite: Azurite) -> None:
        store, chunk = azurite.open_store("large"), bytes(1 << 20)
        tracemalloc.start()
        try:
            store.put("a", (chunk for _ in range(200)), ignore)
            size_bytes, (_, peak_bytes) = sum(map(len, store.get("a"))), tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        store.remove("a")
        assert size_bytes == 200 << 20
        assert peak_bytes < 50 << 20


class TestVersionsAndLocks:
    def test_hidden_object_is_listed_and_remove_deletes_every_version(self) -> None:
        versions = [
            Version("q/a", "1", is_current=False),
            Version("q/a", "2"),
            Version("q/ab", "3", is_current=False),
        ]
        with open_stand_in(VersionedContainer(versions).answer_request) as store:
            assert store.list_hidden_keys("") == ("ab",)
            store.remove("a")
            assert [each.name for each in versions] == ["q/ab"]
            store.remove("ab")
            with pytest.raises(Missing):
                store.remove("ab")
        assert versions == []

    @pytest.mark.parametrize(("mode", "policy"), [("compliance", "Locked"), ("governance", "Unlocked")])
    def test_locked_object_is_neither_removed_nor_hidden_and_its_lock_only_grows(self, mode, policy: str) -> None:
        version, until = Version("q/a", "1"), datetime.now(UTC) + timedelta(days=2)
        with open_stand_in(VersionedContainer([version]).answer_request) as store:
            for each in (until - timedelta(days=1), until, until):
                store.lock("a", each, "governance")
            for each in (mode, "governance"):
                store.lock("a", until - timedelta(days=1), each)
            with pytest.raises(Denied, match=f"locked until {until:%Y-%m-%d %H:%M}Z"):
                store.remove_many(["a"])
        assert (version.is_current, version.lock_headers["x-ms-immutability-policy-mode"]) == (True, policy)

    def test_legal_hold_counts_as_lock(self) -> None:
        container = VersionedContainer([Version("q/a", "1", lock_headers={"x-ms-legal-hold": "true"})])
        with open_stand_in(container.answer_request) as store:
            assert store.describe_lock("a") == "under a legal hold"

    @pytest.mark.long
    def test_store_without_locks_refuses_one(self, azurite: Azurite, tmp_path: Path) -> None:
        store = azurite.open_store(tmp_path.name)
        store.put("a", [b"x"], ignore)
        with pytest.raises(Denied, match="NotImplemented"):
            store.lock("a", datetime.now(UTC) + timedelta(days=1), "governance")
