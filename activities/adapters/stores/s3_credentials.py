"""Find the credentials for S3, and keep those that work while their source fails.

botocore searches only once, and takes a source that does not answer for one that has nothing. It also gives up
temporary credentials 10 to 15 minutes before their end, if it cannot renew them.
"""

import os
import time
from collections.abc import Callable
from contextlib import suppress
from threading import Lock
from typing import Any
from urllib.parse import urlsplit

from botocore import exceptions as boto
from botocore.config import Config
from botocore.credentials import (
    AssumeRoleCredentialFetcher,
    Credentials,
    DeferredRefreshableCredentials,
    ReadOnlyCredentials,
    RefreshableCredentials,
)
from botocore.session import Session

from activities.adapters.stores.s3_errors import LIBRARY_ERRORS
from quorate.inventory.stores import S3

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
