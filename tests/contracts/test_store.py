"""What every store promises: the one in memory, a directory, a real S3 server, and Azurite."""

import errno
import os
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from botocore import exceptions as boto
from botocore.awsrequest import AWSRequest

from activities.adapters.stores.azure_store import AzureStore, format_block_id
from activities.adapters.stores.directory_store import ERROR_KINDS, DirectoryStore, map_disk_errors
from activities.adapters.stores.s3_errors import get_error_kind
from activities.adapters.stores.s3_store import S3Store
from activities.adapters.stores.s3_upload import OBJECT_LISTING, VERSION_LISTING, ListingKind, list_rows
from deploy.lab import s3 as lab_s3
from deploy.lab.binaries import VERSITYGW, make_recipe
from quorate.common.errors import AlreadyThere, BadInput, Corrupt, Denied, Missing, QuorateError, Unreachable
from quorate.ports import ObjectStore
from tests.fakes.store import MemoryStore
from tests.support.backup.s3_stores import PART_BYTES, open_s3_store
from tests.support.remote.far_link import run_far_link
from worker.runtime.temporal_server import find_free_port

SIZES = (0, 1, PART_BYTES - 1, PART_BYTES, PART_BYTES + 1, 2 * PART_BYTES, 3 * PART_BYTES + 12345)


@pytest.fixture(scope="session")
def s3_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[lab_s3.S3]:
    make_recipe(VERSITYGW, print)
    folder = tmp_path_factory.mktemp("s3")
    server = lab_s3.start_store(folder, "contract")
    yield server
    lab_s3.stop_store(folder)


@pytest.fixture
def real_s3(s3_server: lab_s3.S3, tmp_path: Path) -> S3Store:
    return open_s3_store(s3_server, f"tests/{tmp_path.name}")


@pytest.fixture(
    params=["memory", "directory", *(pytest.param(each, marks=pytest.mark.server) for each in ("s3", "azure"))]
)
def store(request: pytest.FixtureRequest, tmp_path: Path) -> ObjectStore:
    match request.param:
        case "memory":
            return MemoryStore()
        case "directory":
            return DirectoryStore(str(tmp_path / "store"))
        case "azure":
            return request.getfixturevalue("azurite").open_store(f"tests/{tmp_path.name}")
    real: S3Store = request.getfixturevalue("real_s3")
    return real


def ignore(_: str) -> None:
    return


def content(size_bytes: int) -> bytes:
    return (bytes(range(251)) * (size_bytes // 251 + 1))[:size_bytes]


def chunks(data: bytes, size: int = 100_000) -> Iterator[bytes]:
    return (data[at : at + size] for at in range(0, len(data), size))


def left_open(store: ObjectStore) -> list[str]:
    """Uploads and part files that nobody will ever finish."""
    if isinstance(store, S3Store):
        answer = store.client.list_multipart_uploads(Bucket=store.settings.bucket, Prefix=store.settings.prefix)
        return [row["Key"] for row in answer.get("Uploads", [])]
    if isinstance(store, DirectoryStore):
        return [str(path) for path in store.root.rglob("*") if path.is_file() and path.name.endswith(".part")]
    if isinstance(store, AzureStore):
        return [each.key for each in store.list_unfinished_uploads("")]
    return []


@pytest.mark.parametrize("size_bytes", SIZES)
def test_store_returns_bytes_that_were_put(store: ObjectStore, size_bytes: int) -> None:
    data = content(size_bytes)
    stored = store.put("a/b/object", chunks(data), ignore)
    assert (stored.key, stored.size_bytes) == ("a/b/object", size_bytes)
    assert b"".join(store.get("a/b/object")) == data
    assert store.ls("a/") == (stored,)


@pytest.mark.parametrize("size_bytes", [10, PART_BYTES + 10])
def test_store_never_overwrites_an_object(store: ObjectStore, size_bytes: int) -> None:
    first = content(size_bytes)
    store.put("a/object", chunks(first), ignore)
    with pytest.raises(AlreadyThere, match="a/object"):
        store.put("a/object", chunks(first[::-1]), ignore)
    assert b"".join(store.get("a/object")) == first
    assert left_open(store) == []


@pytest.mark.parametrize("size_bytes", [10, 2 * PART_BYTES + 10])
@pytest.mark.parametrize("error", [Corrupt("the trailer is wrong"), KeyboardInterrupt()])
def test_put_with_failing_source_leaves_no_object(store: ObjectStore, size_bytes: int, error: BaseException) -> None:
    def failing() -> Iterator[bytes]:
        yield from chunks(content(size_bytes))
        raise error

    with pytest.raises(type(error)):
        store.put("a/object", failing(), ignore)
    assert store.ls("a/") == ()
    assert left_open(store) == []


def test_cancelled_put_leaves_no_object(store: ObjectStore) -> None:
    def cancelled(_: str) -> None:
        raise InterruptedError

    with pytest.raises(InterruptedError):
        store.put("a/object", chunks(content(3 * PART_BYTES)), cancelled)
    assert store.ls("a/") == ()
    assert left_open(store) == []


def test_get_of_absent_object_reports_missing(store: ObjectStore) -> None:
    with pytest.raises(Missing, match="nothing/here"):
        list(store.get("nothing/here"))


def test_keys_are_listed_by_prefix_in_order(store: ObjectStore) -> None:
    for key in ("b/2", "b/1", "b2/1", "a"):
        store.put(key, [b"x"], ignore)
    assert [stored.key for stored in store.ls("b/")] == ["b/1", "b/2"]
    assert [stored.key for stored in store.ls("b")] == ["b/1", "b/2", "b2/1"]
    assert store.ls("c/") == ()


def test_check_of_usable_store_passes(store: ObjectStore) -> None:
    store.check()


def test_unfinished_upload_of_killed_worker_can_be_abandoned(store: ObjectStore) -> None:
    leave_half_done(store, "prod/c1/x/snapshot.db.zst")
    leave_half_done(store, "other/c1/x/snapshot.db.zst")
    store.put("prod/c1/y/manifest.json", [b"{}"], ignore)
    (mine,) = store.list_unfinished_uploads("prod/c1/")
    assert mine.key == "prod/c1/x/snapshot.db.zst"
    store.abandon(mine)
    store.abandon(mine)
    assert store.list_unfinished_uploads("prod/c1/") == ()
    (other,) = store.list_unfinished_uploads("other/c1/")
    store.abandon(other)
    assert [stored.key for stored in store.ls("")] == ["prod/c1/y/manifest.json"]
    assert left_open(store) == []


def test_unfinished_upload_has_time_of_last_progress(store: ObjectStore) -> None:
    before = time.time()
    leave_half_done(store, "prod/c1/x/snapshot.db.zst")
    (found,) = store.list_unfinished_uploads("")
    assert before - 2 <= found.moved <= time.time() + 2
    store.abandon(found)


def leave_half_done(store: ObjectStore, key: str) -> None:
    if isinstance(store, MemoryStore):
        store.half_done[key], store.began = b"half", time.time()
    elif isinstance(store, DirectoryStore):
        part = store.root / key
        part.parent.mkdir(parents=True)
        part.with_name(".snapshot.db.zst.0.part").write_bytes(b"half")
    elif isinstance(store, S3Store):
        place = {"Bucket": store.settings.bucket, "Key": f"{store.settings.prefix}/{key}"}
        upload = store.client.create_multipart_upload(**place)
        store.client.upload_part(**place, UploadId=upload["UploadId"], PartNumber=1, Body=b"half")
    elif isinstance(store, AzureStore):
        blob = store.client.get_blob_client(f"{store.settings.prefix}/{key}")
        blob.stage_block(format_block_id("killed", 0, time.time()), b"half")


def test_removed_object_is_gone_with_empty_directories(store: ObjectStore) -> None:
    for key in ("a/b/1", "a/b/12", "a/c"):
        store.put(key, [b"x"], ignore)
    store.remove("a/b/1")
    assert [stored.key for stored in store.ls("")] == ["a/b/12", "a/c"]
    store.remove("a/b/12")
    assert store.list_hidden_keys("") == ()
    if isinstance(store, DirectoryStore):
        assert not (store.root / "a/b").exists()
    with pytest.raises(Missing, match="a/b/1"):
        store.remove("a/b/1")


def test_many_objects_are_removed_and_their_neighbours_stay(store: ObjectStore) -> None:
    for key in ("a/1", "a/12", "a/2", "a/3", "a/4"):
        store.put(key, [b"x"], ignore)
    store.remove_many(())
    store.remove_many(["a/1", "a/2"])
    store.remove_many(["a/3", "a/missing"])
    assert ([stored.key for stored in store.ls("")], store.list_hidden_keys("")) == (["a/12", "a/4"], ())


@pytest.mark.server
def test_many_objects_are_removed_with_two_requests(real_s3: S3Store) -> None:
    keys, requests = [f"a/{number}" for number in range(5)], []
    for key in keys:
        real_s3.put(key, [b"x"], ignore)
    real_s3.client.meta.events.register("before-call.s3", lambda model, **_: requests.append(model.name))
    real_s3.remove_many(keys)
    assert requests == ["ListObjectVersions", "DeleteObjects"]
    assert (real_s3.ls(""), real_s3.list_hidden_keys("")) == ((), ())


@pytest.mark.server
def test_locked_object_among_many_is_not_removed(real_s3: S3Store) -> None:
    for key in ("a/1", "a/2"):
        real_s3.put(key, [b"x"], ignore)
    real_s3.lock("a/2", datetime.now(UTC) + timedelta(minutes=5), "compliance")
    with pytest.raises(Denied, match="a/2"):
        real_s3.remove_many(["a/1", "a/2"])
    assert [stored.key for stored in real_s3.ls("")] == ["a/2"]


def test_removed_key_can_be_put_again(store: ObjectStore) -> None:
    store.put("a/object", [b"first"], ignore)
    store.remove("a/object")
    store.put("a/object", [b"second"], ignore)
    assert b"".join(store.get("a/object")) == b"second"


def test_object_behind_delete_marker_is_listed_as_hidden(store: ObjectStore) -> None:
    if isinstance(store, DirectoryStore | AzureStore):
        return  # there a deleted file is gone, and Azurite keeps no versions
    for key in ("a/1", "a/2", "b/1"):
        store.put(key, [b"x"], ignore)
    hide(store, "a/1")
    assert [stored.key for stored in store.ls("")] == ["a/2", "b/1"]
    assert store.list_hidden_keys("") == store.list_hidden_keys("a/") == ("a/1",)
    assert store.list_hidden_keys("b/") == ()
    assert (store.list_hidden_keys("", skip="b/"), store.list_hidden_keys("", skip="a/")) == (("a/1",), ())
    store.remove("a/1")
    assert store.list_hidden_keys("") == ()


def hide(store: ObjectStore, key: str) -> None:
    if isinstance(store, MemoryStore):
        store.hide(key)
    elif isinstance(store, S3Store):
        store.client.delete_object(Bucket=store.settings.bucket, Key=f"{store.settings.prefix}/{key}")


def test_object_without_lock_is_reported_as_unlocked(store: ObjectStore) -> None:
    store.put("a/object", [b"x"], ignore)
    assert store.describe_lock("a/object") == ""
    with pytest.raises(Missing, match="nothing"):
        store.describe_lock("a/nothing")


@pytest.mark.server
def test_bucket_of_other_account_refuses_every_request(s3_server: lab_s3.S3) -> None:
    """One whose name was given up belongs to whoever takes it next; the server compares the account."""
    store = open_s3_store(s3_server, "owned", expected_owner="123456789012")
    mine = open_s3_store(s3_server, "owned")
    mine.put("a", [b"x"], ignore)
    questions: tuple[Callable[[], object], ...] = (
        lambda: store.put("b", [b"x"], ignore),
        lambda: store.put("c", chunks(content(2 * PART_BYTES)), ignore),
        lambda: list(store.get("a")),
        lambda: store.ls(""),
        lambda: store.list_unfinished_uploads(""),
        store.check,
        lambda: store.lock("a", datetime.now(UTC) + timedelta(seconds=2), "governance"),
        lambda: store.describe_lock("a"),
        lambda: store.list_hidden_keys(""),
        lambda: store.remove("a"),
    )
    for ask in questions:
        with pytest.raises(Denied):
            ask()
    assert [stored.key for stored in mine.ls("")] == ["a"]


@pytest.mark.server
def test_object_lock_can_be_extended_but_not_shortened(real_s3: S3Store) -> None:
    real_s3.put("a/object", [b"x"], ignore)
    now = datetime.now(UTC)
    for minutes in (2, 4, 1):
        real_s3.lock("a/object", now + timedelta(minutes=minutes), "compliance")
    assert real_s3.describe_lock("a/object") == f"locked until {now + timedelta(minutes=4):%Y-%m-%d %H:%M}Z"


def test_directory_store_refuses_locks(tmp_path: Path) -> None:
    store = DirectoryStore(str(tmp_path / "store"))
    store.put("a", [b"x"], ignore)
    with pytest.raises(Denied, match="a directory store has no locks"):
        store.lock("a", datetime.now(UTC), "compliance")


@pytest.mark.server
def test_legal_hold_counts_as_lock(real_s3: S3Store) -> None:
    real_s3.put("a/object", [b"x"], ignore)
    place = {"Bucket": real_s3.settings.bucket, "Key": f"{real_s3.settings.prefix}/a/object"}
    real_s3.client.put_object_legal_hold(**place, LegalHold={"Status": "ON"})
    assert real_s3.describe_lock("a/object") == "under a legal hold"
    real_s3.client.put_object_legal_hold(**place, LegalHold={"Status": "OFF"})
    assert real_s3.describe_lock("a/object") == ""


@pytest.mark.server
def test_locked_object_version_is_not_removed(real_s3: S3Store) -> None:
    real_s3.put("a/object", [b"x"], ignore)
    until = datetime.now(UTC) + timedelta(minutes=5)
    real_s3.lock("a/object", until, "compliance")
    assert real_s3.describe_lock("a/object") == f"locked until {until:%Y-%m-%d %H:%M}Z"
    with pytest.raises(Denied, match="a/object"):
        real_s3.remove("a/object")
    assert [stored.key for stored in real_s3.ls("")] == ["a/object"]


@pytest.mark.server
def test_refused_upload_part_leaves_no_open_upload(real_s3: S3Store) -> None:
    def refuse(params: dict[str, dict[str, int]], **_: object) -> None:
        if params["query_string"]["partNumber"] == 2:
            raise boto.EndpointConnectionError(endpoint_url="the store")

    real_s3.client.meta.events.register("before-call.s3.UploadPart", refuse)
    with pytest.raises(Unreachable, match="a/object"):
        real_s3.put("a/object", chunks(content(4 * PART_BYTES)), ignore)
    assert left_open(real_s3) == []
    assert real_s3.ls("") == ()


@pytest.mark.server
def test_failed_upload_abort_is_reported_with_first_error(real_s3: S3Store) -> None:
    def dead(**_: object) -> None:
        raise boto.ConnectionClosedError(endpoint_url="the store")

    real_s3.client.meta.events.register("before-call.s3.UploadPart", dead)
    real_s3.client.meta.events.register("before-call.s3.AbortMultipartUpload", dead)
    with pytest.raises(Unreachable) as caught:
        real_s3.put("a/object", chunks(content(2 * PART_BYTES)), ignore)
    assert "could not be aborted" in str(caught.value.__cause__.__notes__)  # type: ignore[union-attr]


@pytest.mark.server
def test_server_refuses_damaged_upload_part(real_s3: S3Store) -> None:
    def damage(request: AWSRequest, **_: object) -> None:
        del request.headers["x-amz-checksum-crc32"]
        request.headers["x-amz-checksum-crc32"] = "AAAAAA=="

    real_s3.client.meta.events.register("before-sign.s3.UploadPart", damage)
    with pytest.raises(Corrupt):
        real_s3.put("a/object", chunks(content(2 * PART_BYTES)), ignore)
    assert left_open(real_s3) == []


@pytest.mark.server
def test_check_of_unusable_store_gives_reason(s3_server: lab_s3.S3) -> None:
    with pytest.raises(Denied, match="there is no bucket nothing-here"):
        open_s3_store(s3_server, "x", bucket="nothing-here").check()
    with pytest.raises(Denied, match="nothing-here"):
        open_s3_store(s3_server, "x", bucket="nothing-here").put("a", [b"x"], ignore)
    wrong = lab_s3.S3(s3_server.endpoint, s3_server.bucket, s3_server.access_key, "wrong" * 8)
    with pytest.raises(Denied):
        open_s3_store(wrong, "x").check()
    with pytest.raises(Denied):
        open_s3_store(wrong, "x").put("a", [b"x"], ignore)


@pytest.mark.slow
def test_absent_s3_server_is_unreachable() -> None:
    nobody = lab_s3.S3(f"http://127.0.0.1:{find_free_port()}", "bucket", "a", "b")
    with pytest.raises(Unreachable, match="s3://bucket/x/a"):
        open_s3_store(nobody, "x").put("a", [b"x"], ignore)


def test_check_of_unusable_directory_gives_reason(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("x")
    with pytest.raises((Denied, AlreadyThere)):
        DirectoryStore(str(tmp_path / "file" / "below")).check()


@pytest.mark.parametrize("key", ["../outside", "a/../../outside", "/etc/passwd", ""])
def test_object_key_cannot_leave_store_directory(tmp_path: Path, key: str) -> None:
    with pytest.raises(BadInput):
        DirectoryStore(str(tmp_path / "store")).put(key, [b"x"], ignore)


def test_store_directory_is_private(tmp_path: Path) -> None:
    store = DirectoryStore(str(tmp_path / "store"))
    store.put("prod/snapshot", [b"x"], ignore)
    assert (store.root / "prod/snapshot").stat().st_mode & 0o777 == 0o600
    assert (store.root / "prod").stat().st_mode & 0o777 == 0o700


def every(root: type[BaseException]) -> list[type[BaseException]]:
    return [root, *(kind for child in root.__subclasses__() for kind in every(child))]


@pytest.mark.parametrize("kind", [*every(boto.BotoCoreError)], ids=lambda kind: kind.__name__)
def test_every_botocore_exception_maps_to_an_error_kind(kind: type[BaseException]) -> None:
    assert issubclass(get_error_kind(kind.__new__(kind)), QuorateError)


@pytest.mark.parametrize(
    ("kind", "ours"),
    [
        (boto.NoCredentialsError, Denied),
        (boto.PartialCredentialsError, Denied),
        (boto.ParamValidationError, Denied),
        (boto.EndpointConnectionError, Unreachable),
        (boto.ConnectTimeoutError, Unreachable),
        (boto.ReadTimeoutError, Unreachable),
        (boto.ConnectionClosedError, Unreachable),
        (boto.IncompleteReadError, Unreachable),
        (boto.ResponseStreamingError, Unreachable),
        (boto.SSLError, Denied),
        (boto.FlexibleChecksumError, Corrupt),
    ],
)
def test_botocore_exceptions_map_to_retryable_or_final_errors(
    kind: type[BaseException], ours: type[QuorateError]
) -> None:
    assert get_error_kind(kind.__new__(kind)) is ours


@pytest.mark.parametrize(
    ("status", "code", "ours"),
    [
        (412, "PreconditionFailed", AlreadyThere),
        (404, "NoSuchKey", Missing),
        (404, "404", Missing),
        (404, "NoSuchBucket", Denied),
        (403, "AccessDenied", Denied),
        (403, "InvalidAccessKeyId", Denied),
        (401, "", Denied),
        (400, "BadDigest", Corrupt),
        (400, "ExpiredToken", Denied),
        (301, "PermanentRedirect", Denied),
        (409, "ConditionalRequestConflict", Unreachable),
        (429, "TooManyRequests", Unreachable),
        (500, "InternalError", Unreachable),
        (503, "SlowDown", Unreachable),
        (0, "", Unreachable),
    ],
)
def test_every_s3_status_and_code_maps_to_an_error_kind(status: int, code: str, ours: type[QuorateError]) -> None:
    answer = {"Error": {"Code": code, "Message": "said"}, "ResponseMetadata": {"HTTPStatusCode": status}}
    assert get_error_kind(boto.ClientError(answer, "PutObject")) is ours  # type: ignore[arg-type]


@pytest.mark.parametrize("number", sorted(errno.errorcode), ids=errno.errorcode.get)
def test_every_filesystem_error_maps_to_an_error_kind(number: int) -> None:
    with pytest.raises(ERROR_KINDS.get(number, Unreachable), match="put x: "), map_disk_errors("put x"):
        raise OSError(number, os.strerror(number))


def test_listing_leaves_out_skipped_folder(store: ObjectStore) -> None:
    for key in ("a/1/x", "a/operations/b-1/x", "a/operations/b-2/x", "a/operations0", "a/z/x"):
        store.put(key, (b"x",), ignore)
    assert [each.key for each in store.ls("a/", skip="a/operations/")] == ["a/1/x", "a/operations0", "a/z/x"]
    assert store.list_hidden_keys("a/", skip="a/operations/") == ()


@pytest.mark.server
@pytest.mark.parametrize("kind", [OBJECT_LISTING, VERSION_LISTING], ids=["objects", "versions"])
def test_s3_listing_fetches_no_key_of_skipped_folder(real_s3: S3Store, kind: ListingKind) -> None:
    for key in ("a/1/x", *(f"a/operations/b-{number}/x" for number in range(9)), "a/z/x"):
        real_s3.put(key, (b"x",), ignore)
    answers: list[bytes] = []
    real_s3.client.meta.events.register(
        "after-call.s3.*", lambda http_response, **_: answers.append(http_response.content)
    )
    home = f"{real_s3.settings.prefix}/a/"
    where = {"Bucket": real_s3.settings.bucket, "Prefix": home, "MaxKeys": 2}
    rows = list_rows(real_s3.client, kind, where, f"{home}operations/")
    assert [row["Key"].removeprefix(home) for row in rows] == ["1/x", "z/x"]
    assert answers and b"b-0" not in b"".join(answers)


@pytest.mark.server
def test_each_part_is_sent_once_over_a_link_of_8_mbit(s3_server: lab_s3.S3, real_s3: S3Store) -> None:
    data = content(2 * PART_BYTES)
    with run_far_link(mbit_s=8) as link:
        far_store = open_s3_store(s3_server, real_s3.settings.prefix, endpoint=link.route_url(s3_server.endpoint))
        far_store.put("backup", chunks(data), ignore)
    assert b"".join(real_s3.get("backup")) == data
    assert len(data) < link.carried_bytes["up"] < 1.01 * len(data)
