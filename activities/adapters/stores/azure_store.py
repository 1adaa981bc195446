"""A store in Azure Blob Storage: puts that never overwrite, blocks with checksums, versions and locks."""

import logging
import re
import secrets
import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http import HTTPStatus
from http.client import HTTPException
from typing import Any

import urllib3.exceptions
from azure.core import MatchConditions
from azure.core.exceptions import AzureError, HttpResponseError, ResourceModifiedError
from azure.core.pipeline import PipelineResponse
from azure.storage.blob import BlobBlock, BlobClient, BlobProperties, ContainerClient, ImmutabilityPolicy
from requests.utils import get_environ_proxies, select_proxy

from activities.adapters.proxy_errors import describe_proxy
from activities.adapters.stores.transfers import TICK_S, UPLOADERS, PartReader, resume_download
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.converge import Heartbeat
from quorate.common.errors import AlreadyThere, Archived, Corrupt, Denied, Missing, QuorateError, Unreachable
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.common.times import format_utc_minute
from quorate.etcd.key_ranges import find_common_prefix
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import Azure
from quorate.ports import StoredObject

BLOCK_BYTES = 5 << 20  # an object may have 50,000 blocks
REMOVERS = 8
MARK_METADATA = "quorate_put"  # object metadata with the id of a put
ARCHIVE_TIER = "Archive"  # an object keeps it until it is back
BLOCKS_ID = "uncommitted-blocks"  # Azure has no id for an upload
BEFORE_ANY_OBJECT = datetime(2000, 1, 1, tzinfo=UTC)
LOCK_MODES: dict[LockMode, str] = {"compliance": "Locked", "governance": "Unlocked"}


def require_listing(answer: PipelineResponse[Any, Any]) -> None:
    """The library takes any other XML, such as a page for logging in, for an empty listing."""
    response = answer.http_response
    if response.status_code == HTTPStatus.OK and b"<EnumerationResults" not in response.body():
        raise ValueError("it is no listing")


# The library's default format, Arrow, needs a newer version of the API than Quorate asks for.
LIST_OPTIONS: dict[str, Any] = {"response_format": "xml", "raw_response_hook": require_listing}


@dataclass(frozen=True, slots=True)
class AzureStore:
    client: ContainerClient
    settings: Azure

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        reader, mark = PartReader(iter(chunks)), secrets.token_hex(8)
        buffer = reader.read_part(BLOCK_BYTES)
        if len(buffer) == BLOCK_BYTES:
            return StoredObject(key, self._put_blocks(key, mark, buffer, reader, tick))
        self._create_object(key, mark, self._open_blob(key).upload_blob, bytes(buffer), validate_content=True)
        return StoredObject(key, len(buffer))

    def _put_blocks(self, key: str, mark: str, buffer: bytearray, reader: PartReader, tick: Heartbeat) -> int:
        what = f"put {self._format_url(key)}"
        if self._read_mark(key) is not None:  # blocks under the name of an object could not be discarded
            raise AlreadyThere(f"{what}: the object already exists")
        upload = BlockUpload(self._open_blob(key), mark, what)
        try:
            upload.send_blocks(buffer, reader, tick)
            self._create_object(key, mark, upload.blob.commit_block_list, upload.blocks)
        except BaseException as error:
            try:
                self._discard_blocks(key)
            except QuorateError as second:
                error.add_note(f"and its blocks could not be discarded: {second}")
            raise
        return upload.sent_bytes

    def _create_object(self, key: str, mark: str, send: Callable[..., object], content: Any, **options: Any) -> None:
        """Send the request that creates the object, with the id of this put.

        After a lost answer the client repeats the request, and is refused. The id then shows whose object it is.
        """
        what = f"put {self._format_url(key)}"
        try:
            with self._map_errors(what):
                send(content, metadata={MARK_METADATA: mark}, match_condition=MatchConditions.IfMissing, **options)
        except Denied:
            raise
        except AlreadyThere, Unreachable:
            stored_mark = self._read_mark(key)
            if stored_mark is None:
                raise
            if stored_mark != mark:
                raise AlreadyThere(f"{what}: the object already exists") from None

    def _read_mark(self, key: str) -> str | None:
        """Return the put id of the existing object; None if there is none, or if it may not be read."""
        try:
            return (self._read_properties(key, "put").metadata or {}).get(MARK_METADATA, "")
        except Missing, Denied:
            return None

    def get(self, key: str) -> Iterator[bytes]:
        what = f"get {self._format_url(key)}"

        def read_from(offset_bytes: int) -> Iterator[bytes]:
            with self._map_errors(what):
                rest = self._open_blob(key).download_blob(offset_bytes)
            if rest.properties.etag != download.properties.etag:
                raise Unreachable(f"{what}: the answer broke off, and the object has changed since")
            return stream_chunks(rest.chunks(), rest.size, what)

        try:
            with self._map_errors(what):
                download = self._open_blob(key).download_blob()
                return resume_download(stream_chunks(download.chunks(), download.size, what), read_from)
        except Archived as error:
            place = ("--account-name", self.settings.account, "--container-name", self.settings.container)
            arguments = (*place, "--name", self._format_name(key), "--tier", "Hot")
            raise Archived(str(error), next=Advice("az storage blob set-tier", arguments)) from None

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        rows = self._list_rows(prefix, skip=skip)
        objects = (
            StoredObject(
                self._parse_key(row.name), row.size, row.etag or "", is_archived=row.blob_tier == ARCHIVE_TIER
            )
            for row in rows
        )
        return tuple(sorted(objects, key=lambda stored: stored.key))

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        """List names that have only uncommitted blocks. Azure lists such a name as an empty object."""
        uploads = []
        for key in [self._parse_key(row.name) for row in self._list_rows(prefix, "uncommittedblobs") if not row.size]:
            with suppress(Missing), self._map_errors(f"list the blocks of {self._format_url(key)}"):
                _, blocks = self._open_blob(key).get_block_list("uncommitted")
                if blocks:
                    uploads.append(
                        IncompleteUpload(key, BLOCKS_ID, max(parse_block_time(each.id) for each in blocks))
                    )
        return tuple(uploads)

    def abandon(self, upload: IncompleteUpload) -> None:
        self._discard_blocks(upload.key)

    def _discard_blocks(self, key: str) -> None:
        """Delete a name that has only uncommitted blocks. No object meets the condition, so none is deleted."""
        what = f"abandon {self._format_url(key)}"
        with suppress(Missing), self._map_errors(what), suppress(ResourceModifiedError):
            self._open_blob(key).delete_blob(if_unmodified_since=BEFORE_ANY_OBJECT)

    def remove(self, key: str) -> None:
        """Delete the object, then its versions: Azure deletes the current version only by its name."""
        was_current = self._delete_current(key)
        if not self._delete_versions({key}) and not was_current:
            raise Missing(f"remove {self._format_url(key)}: the object does not exist")

    def remove_many(self, keys: Collection[str]) -> None:
        """Remove several objects at a time, with one listing. A batch request could not spare the locked ones."""
        with ThreadPoolExecutor(REMOVERS, "remove") as pool:
            deletions = {key: pool.submit(self._delete_current, key) for key in keys}
        if deleted := [key for key, deletion in deletions.items() if not deletion.exception()]:
            self._delete_versions(deleted)
        for deletion in deletions.values():
            deletion.result()

    def _delete_current(self, key: str) -> bool:
        """Tell whether the object existed. The request would hide even a locked object, so the lock is read first."""
        what = f"remove {self._format_url(key)}"
        try:
            if lock := self.describe_lock(key):
                raise Denied(f"{what}: the object is {lock}")
        except Missing:
            return False
        with suppress(Missing), self._map_errors(what):
            self._open_blob(key).delete_blob(delete_snapshots="include")
        return True

    def _delete_versions(self, keys: Collection[str]) -> bool:
        """Delete the earlier versions of these objects, and tell whether there were any."""

        def delete_version(row: BlobProperties) -> None:
            key = self._parse_key(row.name)
            with suppress(Missing), self._map_errors(f"remove {self._format_url(key)}"):
                self._open_blob(key).delete_blob(version_id=row.version_id)

        names = {self._format_name(key) for key in keys}
        rows = self._list_rows(find_common_prefix(keys, ""), "versions")
        earlier = [row for row in rows if row.name in names and row.version_id and not row.is_current_version]
        with ThreadPoolExecutor(REMOVERS, "remove") as pool:
            return bool(list(pool.map(delete_version, earlier)))

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        """Set the immutability policy of the current version. Azure itself would shorten an unlocked one."""
        what, until = f"lock {self._format_url(key)} until {until:%Y-%m-%d}", until.replace(microsecond=0)
        present = self._read_properties(key, "lock").immutability_policy
        until, present_mode = max(until, present.expiry_time or until), (present.policy_mode or "").lower()
        mode = "compliance" if present_mode == LOCK_MODES["compliance"].lower() else mode
        if (present.expiry_time, present_mode) == (until, LOCK_MODES[mode].lower()):
            return
        with self._map_errors(what):
            policy = ImmutabilityPolicy(expiry_time=until, policy_mode=LOCK_MODES[mode])
            self._open_blob(key).set_immutability_policy(policy)

    def describe_lock(self, key: str) -> str:
        properties = self._read_properties(key, "look at")
        until = properties.immutability_policy.expiry_time
        if until and until > datetime.now(UTC):
            return f"locked until {format_utc_minute(until)}"
        return "under a legal hold" if properties.has_legal_hold else ""

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        """List names that have versions and no current one. Soft delete hides nothing: it also follows `remove`."""
        earlier, current = set[str](), set[str]()
        for row in self._list_rows(prefix, "versions", skip=skip):
            (earlier if row.version_id and not row.is_current_version else current).add(self._parse_key(row.name))
        return tuple(sorted(earlier - current))

    def check(self) -> None:
        """List one object: a SAS of a container may not read the container's properties."""
        what = f"container {self.settings.container} of the account {self.settings.account}"
        with self._map_errors(what):
            next(self.client.list_blobs(self._format_name(""), results_per_page=1, **LIST_OPTIONS).by_page())
        has_folders = False
        with suppress(Denied), self._map_errors(what):
            has_folders = bool(self.client.get_account_information().get("is_hns_enabled"))
        if has_folders:
            raise Denied(f"{what}: an account with a hierarchical namespace cannot be a store", next=AZURE_PAGE)

    def _list_rows(self, prefix: str, *include: str, skip: str = "") -> Iterator[BlobProperties]:
        """List objects. Azure cannot begin a listing after a name, so with `skip` each other folder is listed."""
        name, details = self._format_name(prefix), list(include) or None
        with self._map_errors(f"ls {self._format_url(prefix)}"):
            if not skip:
                yield from self.client.list_blobs(name, details, **LIST_OPTIONS)
                return
            for row in self.client.walk_blobs(name, details, **LIST_OPTIONS):
                if isinstance(row, BlobProperties):
                    yield row
                elif row.name != self._format_name(skip):
                    yield from self.client.list_blobs(row.name, details, **LIST_OPTIONS)

    def _read_properties(self, key: str, action: str) -> BlobProperties:
        with self._map_errors(f"{action} {self._format_url(key)}"):
            return self._open_blob(key).get_blob_properties()

    def _map_errors(self, what: str) -> AbstractContextManager[None]:
        return map_azure_errors(what, self.settings.account_url)

    def _open_blob(self, key: str) -> BlobClient:
        return self.client.get_blob_client(self._format_name(key))

    def _format_name(self, key: str) -> str:
        return f"{self.settings.prefix}/{key}"

    def _parse_key(self, name: str) -> str:
        return name.removeprefix(self._format_name(""))

    def _format_url(self, key: str) -> str:
        return f"{self.settings.url}/{key}"


def stream_chunks(chunks: Iterator[bytes], size_bytes: int, what: str) -> Iterator[bytes]:
    received_bytes = 0
    with map_azure_errors(what):
        for chunk in chunks:
            received_bytes += len(chunk)
            yield chunk
    if received_bytes != size_bytes:
        raise Unreachable(f"{what}: the answer ended after {received_bytes} of {size_bytes} bytes")


# Upload an object to Azure in blocks, two at a time. They form no object until their list is committed.


def format_block_id(mark: str, number: int, sent_at: float) -> str:
    """Name a block. The name has the time, because Azure lists none for a block. All names have one length."""
    return f"{mark}-{number:05d}-{int(sent_at):012d}"


def parse_block_time(block_id: str) -> float:
    """Return when a block was sent; 0 if another program has named it."""
    parts = block_id.split("-")
    return float(parts[2]) if len(parts) == 3 and parts[2].isdecimal() else 0.0


@dataclass(slots=True)
class BlockUpload:
    """Sends two blocks while a third is filled, so that memory use is constant."""

    blob: BlobClient
    mark: str  # the id of this put; with it, no list commits a block of another put
    what: str
    sent_bytes: int = 0
    blocks: list[BlobBlock] = field(default_factory=list)
    under_way: deque[Future[None]] = field(default_factory=deque)

    def send_blocks(self, buffer: bytearray, reader: PartReader, tick: Heartbeat) -> None:
        """Send the full buffer and the rest. After an error wait for the blocks in transit, or they would remain."""
        length = len(buffer)
        with ThreadPoolExecutor(UPLOADERS, "upload") as pool:
            while length:
                if len(self.under_way) == UPLOADERS:
                    self._wait_for_block(tick)
                block_id = format_block_id(self.mark, len(self.blocks), time.time())
                self.under_way.append(pool.submit(self._send_block, block_id, bytes(memoryview(buffer)[:length])))
                self.blocks.append(BlobBlock(block_id))
                self.sent_bytes += length
                length = reader.fill(buffer)
            while self.under_way:
                self._wait_for_block(tick)

    def _send_block(self, block_id: str, data: bytes) -> None:
        with map_azure_errors(self.what, self.blob.url):
            self.blob.stage_block(block_id, data, validate_content=True)

    def _wait_for_block(self, tick: Heartbeat) -> None:
        oldest, is_done = self.under_way.popleft(), False
        while not is_done:
            is_done = bool(wait([oldest], TICK_S).done)
            tick(f"{self.sent_bytes >> 20} MiB stored")
        oldest.result()


# Map the exceptions of Azure's library to errors of Quorate, and keep a SAS out of messages and logs.

# The library lets the built-in ones through if an answer is not what it expects. Those of `requests` are OSErrors.
LIBRARY_ERRORS = (
    *(AzureError, urllib3.exceptions.HTTPError, HTTPException, OSError),
    *(ValueError, TypeError, AttributeError, LookupError, SyntaxError),
)
ERROR_CODES: dict[str, type[QuorateError]] = {
    "BlobAlreadyExists": AlreadyThere,
    "UnauthorizedBlobOverwrite": AlreadyThere,  # a SAS that may create and may not write
    "BlobNotFound": Missing,
    "BlobArchived": Archived,
    "BlobBeingRehydrated": Archived,
    "Md5Mismatch": Corrupt,
    "ConditionNotMet": Unreachable,  # the object has changed between two requests
    "InvalidBlockList": Unreachable,  # the blocks were discarded meanwhile; the whole put can be retried
    "APINotImplemented": Denied,  # Azurite
}
STATUS_KINDS: dict[int, type[QuorateError]] = {408: Unreachable, 429: Unreachable, 501: Denied}
AZURE_PAGE = advise("page", "azure", comment="the credentials and permissions that Quorate needs in Azure")
QUERY = re.compile(r"""\?[^\s'"]*=[^\s'"]*|\bsig(=|%3D)[^\s'"&]*""", re.IGNORECASE)
REASON_CHARACTERS_MAX = 400


@contextmanager
def map_azure_errors(what: str, url: str = "") -> Iterator[None]:
    """Map the errors of a block that only calls the library. The cause is dropped: its text may have a SAS."""
    try:
        yield
    except LIBRARY_ERRORS as error:
        kind = get_error_kind(error)
        advice = AZURE_PAGE if kind is Denied else NO_ADVICE
        raise kind(f"{what}: {describe_error(error)}{explain_proxy(error, url)}", next=advice) from None


def explain_proxy(error: BaseException, url: str) -> str:
    """Name the proxy of the failed request, unless the answer has a request id, which only Azure gives."""
    response = getattr(error, "response", None)
    if "x-ms-request-id" in getattr(response, "headers", {}):
        return ""
    url = getattr(getattr(response, "request", None), "url", url)  # a managed identity asks another host
    return describe_proxy(url, select_proxy(url, get_environ_proxies(url)) or "") if url else ""


def read_answer(error: BaseException) -> tuple[int, str]:
    """Return the status and Azure's error code of the answer; 0 and "" if there was none."""
    if not isinstance(error, HttpResponseError) or error.response is None:
        return 0, ""
    code = getattr(error.response, "headers", {}).get("x-ms-error-code") or getattr(error, "error_code", "") or ""
    return error.status_code or 0, str(getattr(code, "value", code))


def get_error_kind(error: BaseException) -> type[QuorateError]:
    """Return the error class: permanent errors are Denied. Only Azure's own code says that an object is missing."""
    status, code = read_answer(error)
    if kind := ERROR_CODES.get(code) or STATUS_KINDS.get(status):
        return kind
    return Denied if 300 <= status < 500 or "CERTIFICATE_VERIFY_FAILED" in str(error) else Unreachable


def describe_error(error: BaseException) -> str:
    """Describe the error in one line. Azure gives the reason for a refused SAS, such as its end, in a detail."""
    status, code = read_answer(error)
    detail = (getattr(error, "additional_info", None) or {}).get("authenticationerrordetail")
    lines = [str(each).strip().partition("\n")[0] for each in (error, detail) if each]
    reason = remove_queries(" ".join(lines))[:REASON_CHARACTERS_MAX]
    if status:
        return f"{code or 'HTTP'} ({status}): {reason}"
    is_understood = isinstance(error, AzureError | OSError)
    return reason if is_understood else f"the answer cannot be read ({type(error).__name__}: {reason})"


def remove_queries(text: str) -> str:
    """Remove the query of every URL, because a SAS travels there."""
    return QUERY.sub("", text)


def remove_logged_queries(record: logging.LogRecord) -> bool:
    if QUERY.search(message := record.getMessage()):
        record.msg, record.args = remove_queries(message), ()
    return True


def restrict_library_logs() -> None:
    """Turn off the library's logs, whose failures are raised as errors. urllib3 logs URLs, and serves others too."""
    for name in ("azure", "msal"):
        logging.getLogger(name).setLevel(logging.CRITICAL)
    for name in ("urllib3.connection", "urllib3.connectionpool"):
        logging.getLogger(name).addFilter(remove_logged_queries)
