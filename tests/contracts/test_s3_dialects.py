"""Stores that are asked as Amazon's is and answer otherwise: a stand-in before a real server says what they say."""

import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from activities.adapters.stores.s3_clients import S3Stores
from activities.adapters.stores.s3_store import S3Store
from activities.backup.upload_cleanup import abandon_upload, list_open_uploads
from deploy.lab import s3 as lab_s3
from deploy.lab.binaries import VERSITYGW, make_recipe
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.common.errors import AlreadyThere, Archived, Corrupt, Denied, Unreachable
from quorate.inventory.stores import S3
from tests.support.backup.manifests import manifest
from tests.support.backup.s3_dialects import (
    LESS_THAN_VELERO,
    VELERO,
    allow_only,
    refuse_checksums,
    refuse_conditions,
    refuse_conditions_and_checksums,
)
from tests.support.backup.s3_fault_proxy import Fault, S3Request, S3Traffic, run_fault_proxy
from tests.support.backup.signing import SIGNING_KEY, sign_on_machine
from tests.support.backup.store_checks import WORKS, rehearse
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.cluster.demo_cluster import SNAPSHOT_BYTES

pytestmark = pytest.mark.server
PART = 5 << 20
SIZES = pytest.mark.parametrize("size_bytes", [10, 2 * PART + 10], ids=["whole", "in parts"])


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[lab_s3.S3]:
    make_recipe(VERSITYGW, print)
    folder = tmp_path_factory.mktemp("s3")
    yield lab_s3.start_store(folder, "dialects")
    lab_s3.stop_store(folder)


class Keys:
    def __init__(self, server: lab_s3.S3) -> None:
        self.known = {"env:ACCESS": server.access_key.encode(), "env:SECRET": server.secret_key.encode()}

    def resolve(self, reference: str) -> bytes:
        return self.known[reference]


@pytest.fixture
def store(server: lab_s3.S3, tmp_path: Path) -> Iterator[tuple[S3Store, S3Traffic]]:
    """As a new process has it; what it is asked passes through the weather."""
    with run_fault_proxy(server.endpoint) as (endpoint, around):
        keys = {"access_key": "env:ACCESS", "secret_key": "env:SECRET"}
        given = {"bucket": server.bucket, "prefix": tmp_path.name, "endpoint": endpoint, "path_style": True}
        yield S3Stores(Keys(server)).at(S3.model_validate({**given, **keys})), around


def data(size_bytes: int) -> bytes:
    return bytes(range(250)) * (size_bytes // 250) + bytes(size_bytes % 250)


def put(store: S3Store, key: str, content: bytes) -> tuple[str, ...]:
    return store.put(key, (content[at : at + 100_000] for at in range(0, len(content), 100_000)), print).unchecked


@SIZES
@pytest.mark.parametrize("dialect", [refuse_conditions, refuse_checksums, refuse_conditions_and_checksums])
def test_s3_header_is_left_out_after_store_refused_it(
    store: tuple[S3Store, S3Traffic], dialect: Callable[[S3Request], Fault | None], size_bytes: int
) -> None:
    there, around = store
    around.faults = dialect
    content = data(size_bytes)
    unchecked = put(there, "a/object", content)
    assert unchecked == (() if dialect is refuse_checksums else ("create-only",))
    assert b"".join(there.get("a/object")) == content
    refused = sum(dialect(each) is not None for each in around.asked)
    assert refused <= 3
    assert put(there, "a/another", content) == unchecked
    assert sum(dialect(each) is not None for each in around.asked) == refused
    with pytest.raises(AlreadyThere):
        put(there, "a/object", content[::-1])
    assert b"".join(there.get("a/object")) == content
    assert [each.key for each in there.ls("")] == ["a/another", "a/object"]


@SIZES
def test_store_that_ignores_create_only_is_detected_before_upload(
    server: lab_s3.S3, store: tuple[S3Store, S3Traffic], size_bytes: int
) -> None:
    """As versitygw did (versity/versitygw#1708): what lies there is written over."""
    there, around = store

    def ignoring(asked: S3Request) -> None:
        if "if-none-match" in asked.headers:
            client, where = lab_s3.connect_store(server), asked.path.removeprefix(f"/{server.bucket}/")
            for each in client.list_object_versions(Bucket=server.bucket, Prefix=where).get("Versions", []):
                client.delete_object(Bucket=server.bucket, Key=each["Key"], VersionId=each["VersionId"])

    around.faults = ignoring
    content = data(size_bytes)
    assert put(there, "a/object", content) == ("create-only",)
    with pytest.raises(AlreadyThere):
        put(there, "a/object", content[::-1])
    assert b"".join(there.get("a/object")) == content


def test_concurrent_put_is_noticed_without_create_only_support(store: tuple[S3Store, S3Traffic]) -> None:
    there, around = store
    around.faults = refuse_conditions
    put(there, "a/first", b"x")
    other = S3Store(there.client, there.settings, abilities=there.abilities)

    def overtaken(asked: S3Request) -> Fault | None:
        if asked.is_("HEAD", "a/object") and asked.number == 2:
            around.faults = refuse_conditions
            other.client.put_object(Bucket=there.settings.bucket, Key=f"{there.settings.prefix}/a/object", Body=b"b")
        return refuse_conditions(asked)

    around.faults = overtaken
    with pytest.raises(AlreadyThere, match="at the same time"):
        put(there, "a/object", b"a")


def test_damaged_part_is_refused_without_crc32_support(store: tuple[S3Store, S3Traffic]) -> None:
    there, around = store
    around.faults = refuse_checksums
    put(there, "a/first", b"x")
    around.faults = lambda asked: (
        refuse_checksums(asked) or (Fault(spoil=True) if "partNumber" in asked.query else None)
    )
    with pytest.raises(Corrupt):
        put(there, "a/object", data(PART + 10))


@SIZES
def test_put_succeeds_after_lost_s3_answer(store: tuple[S3Store, S3Traffic], size_bytes: int) -> None:
    """The client asks again, and is told that there is one already: its own."""
    there, around = store
    put(there, "a/first", b"x")

    def lost(asked: S3Request) -> Fault | None:
        ends = asked.is_("POST", "uploadId") or (asked.verb == "PUT" and not asked.query)
        return Fault(unheard=True) if ends and asked.number == 1 else None

    around.faults = lost
    content = data(size_bytes)
    put(there, "a/object", content)
    assert b"".join(there.get("a/object")) == content
    assert there.list_unfinished_uploads("") == ()
    with pytest.raises(AlreadyThere):
        put(there, "a/object", content)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("verb", "word", "size_bytes", "create_only"),
    [("PUT", "partNumber", PART + 10, True), ("PUT", "a/object", 10, False), ("POST", "uploadId", PART + 10, False)],
)
def test_put_succeeds_after_lost_answer_to_unconditional_request(
    store: tuple[S3Store, S3Traffic], verb: str, word: str, size_bytes: int, create_only: bool
) -> None:
    there, around = store
    lost: list[S3Request] = []

    def lose_once(asked: S3Request) -> Fault | None:
        refusal = None if create_only else refuse_conditions(asked)
        if refusal or lost or not asked.is_(verb, word):
            return refusal
        lost.append(asked)
        return Fault(unheard=True)

    around.faults = lose_once
    put(there, "a/first", b"x")
    content = data(size_bytes)
    assert put(there, "a/object", content) == (() if create_only else ("create-only",))
    assert lost
    assert b"".join(there.get("a/object")) == content
    assert there.list_unfinished_uploads("") == ()


def test_archived_s3_object_is_reported_with_retrieval_command(
    store: tuple[S3Store, S3Traffic],
) -> None:
    """Amazon's InvalidObjectState: docs.aws.amazon.com, API_GetObject, Errors."""
    there, around = store
    put(there, "a/object", b"x")
    text = "The operation is not valid for the object's storage class"
    around.faults = lambda asked: Fault(403, "InvalidObjectState", message=text) if asked.verb == "GET" else None
    with pytest.raises(Archived, match="storage class") as error:
        list(there.get("a/object"))
    assert error.value.next.startswith("aws s3api restore-object")


@pytest.mark.slow
@pytest.mark.parametrize("archived", ["manifest", "mark"])
def test_snapshots_ls_reports_archived_manifest_and_keeps_archived_mark(
    server: lab_s3.S3, store: tuple[S3Store, S3Traffic], tmp_path: Path, capsys: Capture, archived: str
) -> None:
    there, around = store
    cli = InProcessCli(tmp_path, capsys)
    old, new = (sign_on_machine(manifest(revision), tmp_path / "state") for revision in (41, 42))
    for each in (old, new):
        put(there, each.key, SNAPSHOT_BYTES)
        put(there, each.manifest_key, each.encode())
    mark = Mark(old.directory, MarkKind.PROTECTED, old.created_at, "ann", "protect-1")
    write_mark(there, mark, SIGNING_KEY)
    key = mark.key if archived == "mark" else old.manifest_key
    around.faults = lambda asked: Fault(403, "InvalidObjectState") if asked.is_("GET", key) else None
    keys = {"access_key": server.access_key, "secret_key": server.secret_key}
    for name, value in keys.items():
        (tmp_path / name).write_text(value)
    s3 = there.settings.model_copy(update={name: f"file:{tmp_path / name}" for name in keys})
    in_s3 = f"s3: {s3.model_dump_json(exclude_unset=True)}"
    cli.config.write_text(cli.config.read_text().replace(f"directory: {tmp_path}/store", in_s3))
    code, out, _ = cli("snapshots", "ls", "demo")
    table, _, finding = out.partition("archived by the store, and left out: 1, such as ")
    assert new.id in table
    if archived == "mark":
        assert (code, old.id in table, "protected" in table, finding) == (0, True, True, "")
    else:
        assert (code, old.id in table, key in finding) == (3, False, True)


def test_unfinished_uploads_are_found_when_prefix_must_be_whole_key(
    server: lab_s3.S3, store: tuple[S3Store, S3Traffic]
) -> None:
    """MinIO: minio/minio#20989, "working as intended"."""
    there, around = store
    client, bucket, prefix = lab_s3.connect_store(server), server.bucket, there.settings.prefix
    for key in (f"{prefix}/prod/x/snapshot", f"{prefix}/other/x/snapshot", "somebody/else"):
        client.create_multipart_upload(Bucket=bucket, Key=key)
    empty = "<ListMultipartUploadsResult></ListMultipartUploadsResult>"
    around.faults = lambda asked: (
        Fault(200, text=empty) if "uploads" in asked.query and re.search("prefix=[^&]+", asked.query) else None
    )
    (found,) = there.list_unfinished_uploads("prod/")
    assert found.key == "prod/x/snapshot"
    there.abandon(found)
    assert there.list_unfinished_uploads("prod/") == ()


TIDIER = "incomplete uploads are not cleaned up: set a lifecycle rule on the bucket"


@pytest.mark.parametrize(
    ("missing", "message"),
    [
        ("", WORKS),
        ("s3:ListBucketVersions", WORKS),
        ("s3:ListBucketMultipartUploads", f"{WORKS}; {TIDIER}"),
    ],
)
def test_missing_optional_s3_right_is_no_error(store: tuple[S3Store, S3Traffic], missing: str, message: str) -> None:
    there, around = store
    around.faults = allow_only(without=missing)
    assert rehearse(there).evidence == message


@pytest.mark.parametrize(
    ("missing", "message"),
    [
        ("s3:PutObject", "a backup fails: .*PutObject|CreateMultipartUpload"),
        ("s3:GetObject", "a backup fails: .*GetObject"),
        ("s3:ListBucket", "Forbidden|AccessDenied"),
    ],
)
def test_missing_required_s3_right_is_named(store: tuple[S3Store, S3Traffic], missing: str, message: str) -> None:
    there, around = store
    around.faults = allow_only(without=missing)
    assert re.search(message, rehearse(there).evidence)


def test_velero_s3_policy_is_sufficient(store: tuple[S3Store, S3Traffic]) -> None:
    there, around = store
    around.faults = allow_only(VELERO)
    assert rehearse(there).evidence == f"{WORKS}; {TIDIER}"
    around.faults = allow_only(LESS_THAN_VELERO)
    assert rehearse(there).evidence.startswith("retention cannot remove backups")


def test_s3_features_are_not_judged_while_store_is_unreachable(store: tuple[S3Store, S3Traffic]) -> None:
    there, around = store
    around.faults = lambda _: Fault(503, "SlowDown")
    with pytest.raises(Unreachable, match="a/object"):
        put(there, "a/object", b"x")
    around.faults = refuse_conditions
    assert put(there, "a/object", b"x") == ("create-only",)


REFUSALS = pytest.mark.parametrize(
    "refusal", [Fault(501, "NotImplemented"), Fault(403, "AccessDenied")], ids=["not implemented", "no right"]
)


@REFUSALS
def test_store_that_lists_no_uploads_is_usable(store: tuple[S3Store, S3Traffic], refusal: Fault) -> None:
    there, around = store
    around.faults = lambda asked: refusal if asked.verb == "GET" and "uploads" in asked.query else None
    assert list_open_uploads(there, "prod/") == ()
    assert rehearse(there).evidence == f"{WORKS}; {TIDIER}"


@REFUSALS
@pytest.mark.parametrize(("verb", "left"), [("GET", 0), ("DELETE", 1)], ids=["list parts", "abort"])
def test_upload_cleanup_goes_on_after_refused_request(
    store: tuple[S3Store, S3Traffic], refusal: Fault, verb: str, left: int
) -> None:
    there, around = store
    there.client.create_multipart_upload(Bucket=there.settings.bucket, Key=f"{there.settings.prefix}/prod/snapshot")
    around.faults = lambda asked: refusal if asked.is_(verb, "uploadId") else None
    (found,) = list_open_uploads(there, "prod/")
    abandon_upload(there, found)
    assert len(there.list_unfinished_uploads("prod/")) == left


@pytest.mark.parametrize("feature", ["versions", "retention", "legal-hold"])
def test_object_is_removed_from_store_without_versions_or_locks(
    store: tuple[S3Store, S3Traffic], feature: str
) -> None:
    there, around = store
    put(there, "a/object", b"x")
    around.faults = lambda asked: Fault(501, "NotImplemented") if feature in asked.query else None
    assert there.describe_lock("a/object") == ""
    there.remove("a/object")
    assert there.ls("a/") == ()


def test_store_without_crc32_locks_and_removes_many_objects(store: tuple[S3Store, S3Traffic]) -> None:
    there, around = store
    around.faults = refuse_checksums
    for key in "abc":
        put(there, f"x/{key}", b"x")
    there.lock("x/c", datetime.now(UTC) + timedelta(hours=1), "governance")
    there.remove_many(["x/a", "x/b"])
    assert (there.describe_lock("x/c")[:6], [each.key for each in there.ls("")]) == ("locked", ["x/c"])
    assert "DELETE" not in {each.verb for each in around.asked}


def test_refused_listing_of_versions_is_not_repeated_for_each_object(store: tuple[S3Store, S3Traffic]) -> None:
    there, around = store
    keys = [f"a/{number}" for number in range(10)]
    for key in keys:
        put(there, key, b"x")
    around.faults = allow_only(without="s3:ListBucketVersions")
    there.remove_many(keys)
    assert (sum(each.is_("GET", "versions") for each in around.asked), there.ls("a/")) == (1, ())
    around.faults = allow_only()
    assert there.list_hidden_keys("a/") == ()


def test_store_that_refused_everything_is_tested_for_create_only_writes_again(
    store: tuple[S3Store, S3Traffic],
) -> None:
    there, around = store
    around.faults = allow_only(frozenset())
    with pytest.raises(Denied):
        put(there, "a/object", b"x")
    around.faults = lambda asked: Fault(lose=True) if asked.is_("PUT", "canary") else None  # it ignores the condition
    assert put(there, "a/object", b"x") == ("create-only",)
