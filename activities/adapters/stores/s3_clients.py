"""Create the clients of S3 with boto3, and keep one for each store."""

import os
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache
from threading import Lock
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import boto3
import botocore.session
from botocore import exceptions as boto
from botocore.config import Config
from botocore.credentials import (
    AssumeRoleCredentialFetcher,
    Credentials,
    DeferredRefreshableCredentials,
    ReadOnlyCredentials,
    RefreshableCredentials,
)
from botocore.loaders import JSONFileLoader, Loader
from botocore.session import Session
from botocore.utils import determine_content_length, parse_timestamp

from activities.adapters.stores.s3_errors import LIBRARY_ERRORS, map_s3_errors
from activities.adapters.stores.s3_store import S3Store
from activities.adapters.stores.s3_upload import StoreFeatures, allow_slow_sending, use_md5_checksum
from activities.adapters.stores.transfers import STALL_S, UPLOADERS
from quorate.inventory.stores import S3
from quorate.ports import SecretResolver

if TYPE_CHECKING:
    from mypy_boto3_s3.client import S3Client


SMALL_OBJECT_BYTES = 128 << 10
READERS = 16  # threads that read manifests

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
class CachedClient:
    """A client, and the keys of the inventory with which it was created."""

    client: S3Client
    keys: tuple[str | None, ...] = field(repr=False)


@dataclass(frozen=True, slots=True)
class S3Stores:
    """Clients by store, shared by threads. A client lasts until the keys of the inventory change."""

    secrets: SecretResolver
    made: dict[str, CachedClient] = field(default_factory=dict)
    abilities: dict[str, StoreFeatures] = field(default_factory=dict)  # by store, because rights differ by prefix

    def at(self, settings: S3) -> S3Store:
        """Return the store. Two threads may create two clients at the same time, of which one is kept."""
        references = (settings.access_key, settings.secret_key, settings.session_token)
        keys = tuple(resolve_secret(self.secrets, each) for each in references)
        name = settings.model_dump_json()
        found = self.made.get(name)
        if not found or found.keys != keys:
            found = self.made[name] = CachedClient(build_client(settings, keys), keys)
        return S3Store(found.client, settings, abilities=self.abilities.setdefault(name, StoreFeatures()))


def build_client(settings: S3, keys: tuple[str | None, ...]) -> S3Client:
    """Create a client. Its first request searches for the credentials."""
    style = Config(s3={"addressing_style": "path" if settings.path_style else "auto"})
    credentials = LastingCredentials(lambda: find_credentials(open_session(), settings, keys))
    session = open_session()
    session.register_component("credential_provider", credentials)
    with map_s3_errors(f"s3://{settings.bucket}"):
        client: S3Client = boto3.session.Session(botocore_session=session).client(
            "s3",
            endpoint_url=settings.endpoint,
            region_name=settings.region,
            config=CLIENT_CONFIG.merge(style),
            verify=settings.ca,
        )
    client.meta.events.register("before-sign.s3.UploadPart", skip_payload_signature)
    client.meta.events.register("before-sign.s3.UploadPart", skip_continue_wait)
    client.meta.events.register("before-sign.s3.PutObject", skip_wait_for_small_object)
    for operation in ("PutObjectRetention", "DeleteObjects"):
        client.meta.events.register(f"before-sign.s3.{operation}", use_md5_checksum)
    allow_slow_sending(client)
    if settings.role or not keys[0]:
        retry: Any = credentials.retry_after_refusal
        client.meta.events.register("needs-retry.s3", retry)
    return client


def open_session() -> botocore.session.Session:
    session = botocore.session.Session()
    session.register_component("data_loader", Loader(file_loader=MODELS))
    session.get_component("response_parser_factory").set_parser_defaults(timestamp_parser=parse_answer_time)
    return session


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


def resolve_secret(known: SecretResolver, reference: str | None) -> str | None:
    return known.resolve(reference).decode().strip() if reference else None


# Find the credentials for S3, and keep those that work while their source fails.
# botocore searches only once, and takes a source that does not answer for one that has nothing. It also gives up
# temporary credentials 10 to 15 minutes before their end, if it cannot renew them.

AWS_DOMAINS = (".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".api.aws")
SEARCH_EVERY_S = 300.0
RENEWAL_PAUSE_S = 30.0  # after a failure, so that not every request waits for a silent source
FILE_METHODS = frozenset({"shared-credentials-file", "config-file"})
STS_CONFIG = Config(connect_timeout=5, read_timeout=10, retries={"mode": "standard", "total_max_attempts": 2})
# botocore lets the built-in ones through, as for a missing file with a token, or an answer that lacks a field.
SOURCE_ERRORS = (OSError, RuntimeError, ValueError, LookupError)


class LastingCredentials(Credentials):
    """The credentials of one client, and their provider. Only credentials that can be used replace earlier ones."""

    def __init__(self, search: Callable[[], Credentials | None], clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__("", "", method="quorate")
        self._search, self._clock, self._lock = search, clock, Lock()
        self._source: Credentials | None = None
        self._keys: ReadOnlyCredentials | None = None
        self._searched_at = self._paused_until = self._file_missed_at = 0.0

    def load_credentials(self) -> Credentials:
        return self

    def get_frozen_credentials(self) -> ReadOnlyCredentials:
        """Return the keys for one request. While one thread renews them, the others use the present ones."""
        if self._lock.acquire(blocking=not self._is_usable()):
            try:
                self._renew_if_due()
            finally:
                self._lock.release()
        assert self._keys
        return self._keys

    def retry_after_refusal(self, response: Any, attempts: int, **_: Any) -> float | None:
        """Search again after a refusal. If that gives other keys, ask botocore for a retry at once.

        A policy may refuse many requests, so a source that is not a file is asked only rarely.
        """
        if not response or response[0].status_code not in {400, 403} or attempts > 1:
            return None
        refused = self._keys
        with self._lock, suppress(*LIBRARY_ERRORS):
            if is_from_file(self._source) or self._is_search_due():
                self._search_source()
        return None if self._keys == refused else 0.0

    def _renew_if_due(self) -> None:
        if self._is_usable() and self._clock() < self._paused_until:
            return
        present = self._keys
        try:
            self._renew()
        except LIBRARY_ERRORS:
            if not self._is_usable():
                raise
        # botocore hides some failures to renew.
        if (
            self._keys == present
            and isinstance(self._source, RefreshableCredentials)
            and self._source.refresh_needed()
        ):
            self._paused_until = self._clock() + RENEWAL_PAUSE_S

    def _renew(self) -> None:
        if self._source is None or (is_from_file(self._source) and self._is_search_due()):
            self._search_source()
            return
        try:
            self._keys = call_source(self._source.get_frozen_credentials)
        except LIBRARY_ERRORS:
            with suppress(boto.NoCredentialsError):
                self._search_source()  # the keys with which a role is assumed may have changed
                return
            raise

    def _search_source(self) -> None:
        """Search for credentials. The machine's own role does not replace a file that is absent for a moment."""
        self._searched_at = now = self._clock()
        source = call_source(self._search)
        if is_from_file(self._source) and not is_from_file(source):
            self._file_missed_at = self._file_missed_at or now
            source = source if now - self._file_missed_at >= SEARCH_EVERY_S else None
        if source is None:
            raise boto.NoCredentialsError
        self._keys, self._source = call_source(source.get_frozen_credentials), source
        self._file_missed_at = 0.0

    def _is_search_due(self) -> bool:
        return self._clock() - self._searched_at >= SEARCH_EVERY_S

    def _is_usable(self) -> bool:
        has_expired = isinstance(self._source, RefreshableCredentials) and self._source.refresh_needed(0)
        return self._keys is not None and not has_expired


def is_from_file(source: Credentials | None) -> bool:
    return source is not None and source.method in FILE_METHODS


def call_source[T](ask: Callable[[], T]) -> T:
    try:
        return ask()
    except SOURCE_ERRORS as error:
        raise boto.CredentialRetrievalError(provider="their source", error_msg=str(error)) from error


def find_credentials(session: Session, settings: S3, keys: tuple[str | None, ...]) -> Credentials | None:
    """Take the keys of the inventory, else those that botocore finds. With a role, assume it with them."""
    if keys[0] and keys[1]:
        session.set_credentials(keys[0], keys[1], keys[2])
    session.set_default_client_config(STS_CONFIG)
    source: Credentials | None = session.get_credentials()
    if source is None or not settings.role:
        return source

    def create_client(service: str, **given: Any) -> Any:
        own = {"endpoint_url": choose_sts_endpoint(settings), "verify": settings.ca, "region_name": settings.region}
        return session.create_client(service, **{**own, **given})

    asked = {"RoleSessionName": "quorate", **({"ExternalId": settings.external_id} if settings.external_id else {})}
    fetcher = AssumeRoleCredentialFetcher(create_client, source, settings.role, extra_args=asked, cache={})
    return DeferredRefreshableCredentials(fetcher.fetch_credentials, "assume-role")


def choose_sts_endpoint(settings: S3) -> str | None:
    """Return the S3 server itself, as MinIO and Ceph need it. With None, botocore finds the service."""
    is_aws = (urlsplit(settings.endpoint or "").hostname or "").endswith(AWS_DOMAINS)
    is_configured = os.environ.get("AWS_ENDPOINT_URL_STS")  # a variable of botocore
    return None if is_aws or is_configured else settings.endpoint
