"""S3 with boto3: puts that never overwrite, parts with checksums, and cleanup after a failed put."""

import os
import secrets
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache, partial
from http.client import responses
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import boto3
import botocore.session
import urllib3.exceptions
from botocore import exceptions as boto
from botocore.config import Config
from botocore.credentials import (
    AssumeRoleCredentialFetcher,
    CredentialProvider,
    CredentialResolver,
    DeferredRefreshableCredentials,
)
from botocore.loaders import JSONFileLoader, Loader
from botocore.parsers import ResponseParserError
from botocore.utils import determine_content_length, parse_timestamp

from activities.adapters.stores.part_reader import PartReader
from activities.adapters.stores.s3_features import StoreFeatures, use_md5_checksum
from activities.adapters.stores.s3_listing import OBJECT_LISTING, VERSION_LISTING, ListingKind, list_rows
from activities.adapters.stores.s3_upload import UPLOADERS, PartUpload, allow_slow_sending
from activities.adapters.stores.slow_link import STALL_S, resume_download
from quorate.advice import Advice
from quorate.converge import Heartbeat
from quorate.errors import AlreadyThere, Archived, Corrupt, Denied, Missing, QuorateError, Unreachable
from quorate.incomplete_uploads import IncompleteUpload
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import S3
from quorate.ports import CREATE_ONLY, SecretResolver, StoredObject

if TYPE_CHECKING:
    from mypy_boto3_s3.client import S3Client
    from mypy_boto3_s3.literals import ObjectLockRetentionModeType
    from mypy_boto3_s3.type_defs import MultipartUploadTypeDef, ObjectLockRetentionUnionTypeDef

# The smallest part that S3 accepts; 10,000 of them are 50 GB, six times etcd's recommended limit.
PART_BYTES = 5 << 20
DELETIONS_MAX = 1000  # in one request
CANARY_KEY = "canary/create-only"
MARK_METADATA = "quorate-put"  # object metadata with the id of a put
AWS_DOMAINS = (".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".api.aws")
NO_SUCH_UPLOAD = "NoSuchUpload"
READ_BYTES = 1 << 20
SMALL_OBJECT_BYTES = 128 << 10
READERS = 16  # threads that read manifests
CLIENT_KEPT_S = 300.0  # boto3 searches for credentials only when a client is created

CLIENT_CONFIG = Config(
    connect_timeout=5,
    read_timeout=STALL_S,
    retries={"mode": "standard", "max_attempts": 4},
    max_pool_connections=READERS + UPLOADERS + 2,
    # The checksums are our own headers: what boto3 sends by default since 1.36 breaks other stores (boto3#4392).
    request_checksum_calculation="when_required",
    response_checksum_validation="when_required",
    user_agent=f"Quorate Boto3/{boto3.__version__}",  # else botocore builds a long one twice for each request
)

UNSIGNED_CONFIG = Config(s3={"payload_signing_enabled": False})

ERROR_CODES: dict[str, type[QuorateError]] = {
    "PreconditionFailed": AlreadyThere,
    "NoSuchKey": Missing,
    "NoSuchBucket": Denied,
    "InvalidObjectState": Archived,  # in Glacier or an archive tier
    "BadDigest": Corrupt,
    "InvalidDigest": Corrupt,
    "XAmzContentSHA256Mismatch": Corrupt,
    "ConditionalRequestConflict": Unreachable,  # another client writes the same key
    "RequestTimeout": Unreachable,
    "RequestTimeTooSkewed": Denied,
    "SlowDown": Unreachable,
    "NoSuchUpload": Unreachable,  # the upload was aborted meanwhile; the whole put can be retried
}
SKEW_CODES = frozenset({"RequestTimeTooSkewed", "RequestExpired", "RequestInTheFuture"})
SKEW_S_MAX = 900.0  # the largest permitted age of a signature, in both directions
STATUS_KINDS: dict[int, type[QuorateError]] = {
    404: Missing,
    408: Unreachable,
    412: AlreadyThere,
    429: Unreachable,
    501: Denied,  # the store lacks the feature: as with a missing right, no retry helps
}
TRANSIENT_ERRORS = (boto.HTTPClientError, boto.ConnectionError, boto.IncompleteReadError, boto.MetadataRetrievalError)


LOCK_MODES: "dict[LockMode, ObjectLockRetentionModeType]" = {"compliance": "COMPLIANCE", "governance": "GOVERNANCE"}


def get_error_code(error: BaseException) -> str:
    """Return the S3 error code behind an error of Quorate."""
    cause = error.__cause__
    return str(cause.response.get("Error", {}).get("Code", "")) if isinstance(cause, boto.ClientError) else ""


def get_error_kind(error: BaseException) -> type[QuorateError]:
    """Return the error class for any exception of botocore: permanent errors are Denied."""
    if isinstance(error, boto.ClientError):
        status = int(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0))
        code = str(error.response.get("Error", {}).get("Code", ""))
        return (
            ERROR_CODES.get(code)
            or STATUS_KINDS.get(status)
            or (Unreachable if status >= 500 or not status else Denied)
        )
    if isinstance(error, boto.FlexibleChecksumError | boto.ChecksumError):
        return Corrupt
    if isinstance(error, (*TRANSIENT_ERRORS, urllib3.exceptions.HTTPError)) and not isinstance(error, boto.SSLError):
        return Unreachable
    return Denied


@contextmanager
def map_s3_errors(what: str) -> Iterator[None]:
    try:
        yield
    except (boto.BotoCoreError, boto.ClientError, ResponseParserError, urllib3.exceptions.HTTPError) as error:
        if why := explain_clock_skew(error):
            raise Denied(
                f"{what}: {why}", next=Advice("timedatectl", comment="correct the clock of this machine")
            ) from error
        raise get_error_kind(error)(f"{what}: {describe_error(error)}") from error


def describe_error(error: BaseException) -> str:
    """Add the HTTP status. It is the only reason in the answer of a proxy, which has no XML of S3."""
    status = (
        error.response.get("ResponseMetadata", {}).get("HTTPStatusCode") if isinstance(error, boto.ClientError) else 0
    )
    if not status:
        return str(error)
    answer = f"HTTP {status} {responses.get(status, '')}".rstrip()
    return f"{error} ({answer})" if "occurred ()" not in str(error) else f"the answer was {answer}"


def explain_clock_skew(error: BaseException) -> str:
    """Return by how much a clock is wrong. The store dates its refusal, and gives a HEAD request no other reason."""
    if not isinstance(error, boto.ClientError):
        return ""
    answer = error.response.get("ResponseMetadata", {})
    named = error.response.get("Error", {}).get("Code") in SKEW_CODES
    try:
        said = parsedate_to_datetime(answer.get("HTTPHeaders", {}).get("date", ""))
        off_s = (datetime.now(UTC) - said).total_seconds()
    except (TypeError, ValueError):
        return f"the clocks of this machine and of the store differ too much ({error})" if named else ""
    if not named and (answer.get("HTTPStatusCode") != 403 or abs(off_s) < SKEW_S_MAX):
        return ""
    way = "ahead of" if off_s > 0 else "behind"
    return (
        f"the clock of this machine is {abs(off_s):.0f} s {way} that of the store, which therefore refuses the "
        f"request ({error})"
    )


class CachedModels(JSONFileLoader):
    """Caches botocore's parsed S3 model for all clients.

    A client then takes 36 ms and 0.4 MiB instead of 85 ms and more.
    """

    def __init__(self) -> None:
        self.parsed = lru_cache(super().load_file)

    def load_file(self, file_path: str) -> Any:
        return self.parsed(file_path)


MODELS = CachedModels()


@dataclass(frozen=True, slots=True)
class S3Stores:
    """Clients by store, shared by threads. Changed keys take effect at once.

    boto3 searches for credentials only when a client is created, so no client is kept for long.
    """

    secrets: SecretResolver
    made: dict[str, "CachedClient"] = field(default_factory=dict)
    abilities: dict[str, StoreFeatures] = field(default_factory=dict)  # by bucket and endpoint

    def at(self, settings: S3) -> "S3Store":
        """Return a client. Two threads may create two at the same time, of which one is kept."""
        references = (settings.access_key, settings.secret_key, settings.session_token)
        keys = tuple(resolve_secret(self.secrets, each) for each in references)
        name, now = settings.model_dump_json(), time.monotonic()
        found = self.made.get(name)
        if not found or found.keys != keys or now - found.at > CLIENT_KEPT_S:
            found = self.made[name] = CachedClient(self._client(settings, keys), keys, now)
        place = f"{settings.endpoint} {settings.region} {settings.bucket}"
        return S3Store(found.client, settings, abilities=self.abilities.setdefault(place, StoreFeatures()))

    def _client(self, settings: S3, keys: tuple[str | None, ...]) -> "S3Client":
        """Create a client. Without keys in the inventory boto3 searches for them (environment, profile, machine)."""
        style = Config(s3={"addressing_style": "path" if settings.path_style else "auto"})
        core = self._session()
        with map_s3_errors(f"s3://{settings.bucket}"):
            if settings.role:
                core.register_component(
                    "credential_provider", assume_role(self._session(), settings.role, settings, keys)
                )
                keys = (None, None, None)
            client: S3Client = boto3.session.Session(botocore_session=core).client(
                "s3",
                endpoint_url=settings.endpoint,
                region_name=settings.region,
                aws_access_key_id=keys[0],
                aws_secret_access_key=keys[1],
                aws_session_token=keys[2],
                config=CLIENT_CONFIG.merge(style),
                verify=settings.ca,
            )
        client.meta.events.register("before-sign.s3.UploadPart", skip_payload_signature)
        client.meta.events.register("before-sign.s3.UploadPart", skip_continue_wait)
        client.meta.events.register("before-sign.s3.PutObject", skip_wait_for_small_object)
        for operation in ("PutObjectRetention", "DeleteObjects"):
            client.meta.events.register(f"before-sign.s3.{operation}", use_md5_checksum)
        allow_slow_sending(client)
        if not keys[0]:
            retry: Any = partial(retry_with_new_credentials, core)
            client.meta.events.register("needs-retry.s3", retry)
        return client

    def _session(self) -> botocore.session.Session:
        core = botocore.session.Session()
        core.register_component("data_loader", Loader(file_loader=MODELS))
        core.get_component("response_parser_factory").set_parser_defaults(timestamp_parser=parse_answer_time)
        return core


def retry_with_new_credentials(session: botocore.session.Session, response: Any, **_: Any) -> float | None:
    """After a refusal, read the file of the credentials again. If they have changed, ask botocore for a retry.

    botocore renews those of a role by itself, but reads a file only once.
    """
    if not response or response[0].status_code not in {400, 403}:
        return None
    present: Any = session.get_credentials()
    if not present or present.method not in {"shared-credentials-file", "config-file"}:
        return None
    newer = session.get_component("credential_provider").get_provider(present.method).load()
    if not newer or newer.get_frozen_credentials() == present.get_frozen_credentials():
        return None
    present.access_key, present.secret_key, present.token = newer.access_key, newer.secret_key, newer.token
    return 0.0


def parse_answer_time(value: Any) -> datetime:
    """Parse a time in an answer. botocore's general parser takes most of the time of a listing, so it comes last."""
    for parse in (datetime.fromisoformat, parsedate_to_datetime):
        with suppress(ValueError):
            if isinstance(value, str) and (found := parse(value)).tzinfo:
                return found
    return parse_timestamp(value)


def skip_payload_signature(request: Any, **_: Any) -> None:
    """Do not sign the payload of a part. Its CRC32 is signed, which saves one more hash on either side.

    An attacker who could change a part in transit could also answer in the store's place. The read-back, and the
    sha256 in a signed manifest, detect that.
    """
    request.context["client_config"] = UNSIGNED_CONFIG


def skip_continue_wait(request: Any, **_: Any) -> None:
    """Send a part at once. The store has accepted its upload, and `100 Continue` would cost a round trip."""
    del request.headers["Expect"]


def skip_wait_for_small_object(request: Any, **_: Any) -> None:
    """Send a small object at once. A store that refuses a large one may close the connection without a reason."""
    if (determine_content_length(request.data) or 0) <= SMALL_OBJECT_BYTES:
        skip_continue_wait(request)


@dataclass(frozen=True, slots=True)
class CachedClient:
    """A client, and the keys of the inventory with which it was created."""

    client: "S3Client"
    keys: tuple[str | None, ...] = field(repr=False)
    at: float


class AssumedRole(CredentialProvider):
    """Credentials of a role, requested when they are needed and renewed before they expire."""

    METHOD = "assume-role"

    def __init__(self, fetcher: AssumeRoleCredentialFetcher) -> None:
        super().__init__()
        self._fetcher = fetcher

    def load(self) -> DeferredRefreshableCredentials:
        return DeferredRefreshableCredentials(self._fetcher.fetch_credentials, self.METHOD)


def choose_sts_endpoint(settings: S3) -> str | None:
    """Return the S3 server itself, as MinIO and Ceph need it. With None, botocore finds the service."""
    is_aws = (urlsplit(settings.endpoint or "").hostname or "").endswith(AWS_DOMAINS)
    is_configured = os.environ.get("AWS_ENDPOINT_URL_STS")  # a variable of botocore
    return None if is_aws or is_configured else settings.endpoint


def assume_role(
    base: botocore.session.Session, role: str, settings: S3, keys: tuple[str | None, ...]
) -> CredentialResolver:
    """Assume the role with the keys of the inventory, else with those that boto3 finds."""
    if keys[0] and keys[1]:
        base.set_credentials(keys[0], keys[1], keys[2])
    if (source := base.get_credentials()) is None:
        raise Denied(f"s3://{settings.bucket}: there are no credentials to assume {role} with")

    def client(service: str, **given: Any) -> Any:
        own = {"endpoint_url": choose_sts_endpoint(settings), "verify": settings.ca, "region_name": settings.region}
        return base.create_client(service, **{**own, **given})

    asked = {"RoleSessionName": "quorate", **({"ExternalId": settings.external_id} if settings.external_id else {})}
    fetcher = AssumeRoleCredentialFetcher(client, source, role, extra_args=asked, cache={})
    return CredentialResolver([AssumedRole(fetcher)])


@dataclass(frozen=True, slots=True)
class S3Store:
    client: "S3Client"
    settings: S3
    part_bytes: int = PART_BYTES
    abilities: StoreFeatures = field(default_factory=StoreFeatures)

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        """Store an object with the id of this put. After a lost answer the id tells whether the object is ours."""
        self._try_abilities(key)
        if not self.abilities.create_only and self._mark_of(key) is not None:
            raise AlreadyThere(f"put {self._url(key)}: the object already exists")
        cutter, mark = PartReader(iter(chunks)), secrets.token_hex(8)
        first = cutter.read_part(self.part_bytes)
        if (size_bytes := len(first)) == self.part_bytes:
            size_bytes = self._put_parts(key, mark, first, cutter, tick)
        else:
            with self._first(key, mark):
                self._put_whole(key, mark, bytes(first))
        return StoredObject(key, size_bytes, unchecked=() if self.abilities.create_only else (CREATE_ONLY,))

    def _put_whole(self, key: str, mark: str, data: bytes) -> None:
        self.abilities.asked(
            lambda: self.client.put_object(
                **self._new(key, mark), **self.abilities.condition, **self.abilities.checksum(data), Body=data
            )
        )

    @contextmanager
    def _first(self, key: str, mark: str) -> Iterator[None]:
        """Run a request that creates the object. AlreadyThere unless the existing object is from this put.

        After a lost answer the client repeats the request, and finds its own object.
        """
        try:
            with map_s3_errors(f"put {self._url(key)}"):
                yield
        except (AlreadyThere, Unreachable) as error:
            if (isinstance(error, AlreadyThere) or get_error_code(error) == NO_SUCH_UPLOAD) and self._mark_of(
                key
            ) == mark:
                return
            raise
        if not self.abilities.create_only and self._mark_of(key) not in {mark, None}:
            raise AlreadyThere(f"put {self._url(key)}: another process wrote the object at the same time")

    def _mark_of(self, key: str) -> str | None:
        """Return the put id of the existing object; None if there is none, or if it cannot be read."""
        try:
            with map_s3_errors(f"look at {self._url(key)}"):
                metadata = self.client.head_object(**self._object(key)).get("Metadata", {})
                return next((value for name, value in metadata.items() if name.lower() == MARK_METADATA), "")
        except (Missing, Denied):
            return None

    def _try_abilities(self, key: str) -> None:
        """Test the store's features once before a large upload, because a store may ignore the condition silently."""
        if self.abilities.tried:
            return
        for _ in range(2):
            try:
                with map_s3_errors(f"put {self._url(CANARY_KEY)}"):
                    self._put_whole(CANARY_KEY, "", b"it must not be possible to write over this\n")
            except (AlreadyThere, Denied):  # expected; or the key lacks a right that only this test needs
                break
            except Unreachable as error:
                raise Unreachable(f"put {self._url(key)}: {error}") from error
        else:
            self.abilities.create_only = False
        self.abilities.tried = True

    def get(self, key: str) -> Iterator[bytes]:
        what = f"get {self._url(key)}"
        try:
            with map_s3_errors(what):
                answer = self.client.get_object(**self._object(key))
        except Archived as error:
            arguments = ("--bucket", self.settings.bucket, "--key", self._key(key), "--restore-request", "Days=7")
            raise Archived(str(error), next=Advice("aws s3api restore-object", arguments)) from error

        def read_from(offset_bytes: int) -> Iterator[bytes]:
            with map_s3_errors(what):
                rest = self.client.get_object(**self._object(key), Range=f"bytes={offset_bytes}-")
            if (rest.get("ETag"), offset_bytes + rest["ContentLength"]) != (
                answer.get("ETag"),
                answer["ContentLength"],
            ):
                rest["Body"].close()
                raise Unreachable(f"{what}: the answer broke off, and the store did not send the rest of it")
            return self._body(rest["Body"], rest["ContentLength"], what)

        return resume_download(self._body(answer["Body"], answer["ContentLength"], what), read_from)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        with map_s3_errors(f"ls {self._url(prefix)}"):
            rows = self._list_rows(OBJECT_LISTING, prefix, skip)
            found = [StoredObject(self._relative(row["Key"]), row["Size"], row.get("ETag", "")) for row in rows]
        return tuple(sorted((each for each in found if each.key != CANARY_KEY), key=lambda stored: stored.key))

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        """List uploads that a killed worker could not abort.

        MinIO takes the prefix as a whole key, and lists every upload of a bucket without one.
        """
        with map_s3_errors(f"uploads below {self._url(prefix)}"):
            rows = self._uploads(self._key(prefix)) or (self._uploads("") if self.settings.endpoint else [])
            return tuple(
                IncompleteUpload(self._relative(row["Key"]), row["UploadId"], self._read_last_part_time(row))
                for row in rows
                if row["Key"].startswith(self._key(prefix))
            )

    def _uploads(self, prefix: str) -> "list[MultipartUploadTypeDef]":
        pages = self.client.get_paginator("list_multipart_uploads")
        return [row for page in pages.paginate(**self._bucket(), Prefix=prefix) for row in page.get("Uploads", [])]

    def abandon(self, upload: IncompleteUpload) -> None:
        with map_s3_errors(f"abandon {self._url(upload.key)}"):
            self._abort(self._key(upload.key), upload.id)

    def _read_last_part_time(self, upload: "MultipartUploadTypeDef") -> float:
        """Return the time of the latest part; an upload that is being completed has none."""
        at = [upload["Initiated"]]
        try:
            pages = self.client.get_paginator("list_parts")
            for page in pages.paginate(**self._bucket(), Key=upload["Key"], UploadId=upload["UploadId"]):
                at += [part["LastModified"] for part in page.get("Parts", [])]
        except self.client.exceptions.NoSuchUpload:
            pass
        except boto.ClientError as error:
            if get_error_kind(error) is not Denied:  # without the right to list parts, use the start time
                raise
        return max(at).timestamp()

    def remove(self, key: str) -> None:
        """Remove every version by its id: a delete by name would only hide the object. A lock refuses this."""
        what = f"remove {self._url(key)}"
        with map_s3_errors(what):
            for version in self._versions_of(key):
                which: dict[str, Any] = {"VersionId": version} if version else {}
                self.client.delete_object(**self._object(key), **which)

    def remove_many(self, keys: Collection[str]) -> None:
        """Remove the objects together. If the store cannot or refuses a part, single requests do it or say why."""
        with map_s3_errors(f"remove {len(keys)} objects from {self._url('')}"), suppress(boto.ClientError):
            if len(keys) > 1 and self._remove_together(keys):
                return
        for key in keys:
            with suppress(Missing):
                self.remove(key)

    def _remove_together(self, keys: Collection[str]) -> bool:
        """Tell whether one listing has shown all objects, and the store has removed all their versions."""
        wanted = {self._key(key) for key in keys}
        rows = self._list_rows(VERSION_LISTING, os.path.commonprefix(list(keys)))  # noqa: RUF071 - keys are no paths
        versions: list[Any] = [
            {name: each[name] for name in ("Key", "VersionId") if each.get(name)}
            for each in rows
            if each["Key"] in wanted
        ]
        for first in range(0, len(versions), DELETIONS_MAX):
            batch = versions[first : first + DELETIONS_MAX]
            if self.client.delete_objects(**self._bucket(), Delete={"Objects": batch, "Quiet": True}).get("Errors"):
                return False
        return wanted == {each["Key"] for each in versions}

    def _versions_of(self, key: str) -> list[str]:
        """List all version ids. If the listing is refused or late, return the current one, which may have no id."""
        try:
            rows = self._list_rows(VERSION_LISTING, key)
            if versions := [each["VersionId"] for each in rows if each["Key"] == self._key(key)]:
                return versions
        except boto.ClientError as error:
            if get_error_kind(error) is not Denied:
                raise
        return [self.client.head_object(**self._object(key)).get("VersionId", "")]

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        """Lock the object. S3 refuses a lock that is shorter or weaker than the default of the bucket."""
        try:
            self._put_retention(key, until, mode)
        except Denied:
            present = {}
            with suppress(Denied):
                present = self._read_head(key)
            if not (present_until := present.get("ObjectLockRetainUntilDate")):
                raise
            present_mode = present["ObjectLockMode"]
            mode = "compliance" if present_mode == LOCK_MODES["compliance"] else mode
            if present_until < until or present_mode != LOCK_MODES[mode]:
                try:
                    self._put_retention(key, max(until, present_until), mode)
                except Denied as error:
                    raise Denied(
                        f"{error}; it has a lock of mode {present_mode} already, as from a default of the bucket"
                    ) from error

    def _put_retention(self, key: str, until: datetime, mode: LockMode) -> None:
        retention: ObjectLockRetentionUnionTypeDef = {"Mode": LOCK_MODES[mode], "RetainUntilDate": until}
        with map_s3_errors(f"lock {self._url(key)} until {until:%Y-%m-%d}"):
            self.client.put_object_retention(**self._object(key), Retention=retention)

    def describe_lock(self, key: str) -> str:
        """Describe the lock: retention or a legal hold."""
        head = self._read_head(key)
        if (until := head.get("ObjectLockRetainUntilDate")) and until > datetime.now(UTC):
            return f"locked until {until:%Y-%m-%d %H:%M}Z"
        return "under a legal hold" if head.get("ObjectLockLegalHoldStatus") == "ON" else ""

    def _read_head(self, key: str) -> dict[str, Any]:
        """Read the headers, which have the locks if we may read those. rclone misreads the requests for locks."""
        with map_s3_errors(f"lock of {self._url(key)}"):
            return dict(self.client.head_object(**self._object(key)))

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        with map_s3_errors(f"ls {self._url(prefix)}"):
            return tuple(
                sorted(
                    self._relative(each["Key"])
                    for each in self._list_rows(VERSION_LISTING, prefix, skip)
                    if each["IsLatest"] and "Size" not in each
                )
            )

    def check(self) -> None:
        try:
            with map_s3_errors(f"bucket {self.settings.bucket}"):
                self.client.head_bucket(**self._bucket())
        except Missing as error:
            raise Denied(f"there is no bucket {self.settings.bucket}") from error
        except Denied:  # a policy for one prefix refuses that, and the answer to HEAD names no reason
            with map_s3_errors(f"bucket {self.settings.bucket}"):
                self.client.list_objects_v2(**self._bucket(), Prefix=self._key(""), MaxKeys=1)

    def _list_rows(self, kind: ListingKind, prefix: str, skip: str = "") -> Iterator[Any]:
        where = {**self._bucket(), "Prefix": self._key(prefix)}
        return list_rows(self.client, kind, where, skip and self._key(skip))

    def _put_parts(self, key: str, mark: str, first: bytearray, cutter: PartReader, tick: Heartbeat) -> int:
        def begin() -> str:
            checksum: dict[str, Any] = {"ChecksumAlgorithm": "CRC32"} if self.abilities.crc32 else {}
            return self.client.create_multipart_upload(**self._new(key, mark), **checksum)["UploadId"]

        with map_s3_errors(f"put {self._url(key)}"):
            upload_id = self.abilities.asked(begin)
            upload = PartUpload(self.client, {**self._object(key), "UploadId": upload_id}, self.abilities)
            try:
                upload.send(first, cutter, tick)
                with self._first(key, mark):
                    upload.complete()
            except BaseException as error:
                self._abort_after(error, self._key(key), upload_id)
                raise
        return upload.sent_bytes

    def _abort_after(self, error: BaseException, key: str, upload_id: str) -> None:
        """Abort the upload. The first error remains the reported one."""
        try:
            self._abort(key, upload_id)
        except (boto.BotoCoreError, boto.ClientError) as second:
            error.add_note(f"and its multipart upload {upload_id} could not be aborted: {second}")

    def _abort(self, key: str, upload_id: str) -> None:
        try:
            self.client.abort_multipart_upload(**self._bucket(), Key=key, UploadId=upload_id)
        except self.client.exceptions.NoSuchUpload:
            return

    def _body(self, body: Any, size_bytes: int, what: str) -> Iterator[bytes]:
        got = 0
        with map_s3_errors(what), body:
            for chunk in body.iter_chunks(READ_BYTES):
                got += len(chunk)
                yield chunk
        if got != size_bytes:
            raise Unreachable(f"{what}: the answer ended after {got} of {size_bytes} bytes")

    def _object(self, key: str) -> dict[str, Any]:
        return {**self._bucket(), "Key": self._key(key)}

    def _new(self, key: str, mark: str) -> dict[str, Any]:
        encrypted = {"ServerSideEncryption": self.settings.sse, "SSEKMSKeyId": self.settings.sse_kms_key}
        wanted = {name: value for name, value in encrypted.items() if value}
        return {**self._object(key), "Metadata": {MARK_METADATA: mark}, **wanted}

    def _bucket(self) -> dict[str, Any]:
        """Return the bucket and its expected owner.

        The store then refuses a bucket of this name in another account.
        """
        owner = self.settings.expected_owner
        return {"Bucket": self.settings.bucket, **({"ExpectedBucketOwner": owner} if owner else {})}

    def _key(self, key: str) -> str:
        return f"{self.settings.prefix.strip('/')}/{key}"

    def _relative(self, key: str) -> str:
        return key.removeprefix(self._key(""))

    def _url(self, key: str) -> str:
        return f"s3://{self.settings.bucket}/{self._key(key)}"


def resolve_secret(known: SecretResolver, reference: str | None) -> str | None:
    return known.resolve(reference).decode().strip() if reference else None
