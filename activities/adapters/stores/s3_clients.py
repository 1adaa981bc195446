"""Create the clients of S3 with boto3, and keep one for each store."""

from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache
from typing import TYPE_CHECKING, Any

import boto3
import botocore.session
from botocore.config import Config
from botocore.loaders import JSONFileLoader, Loader
from botocore.utils import determine_content_length, parse_timestamp

from activities.adapters.stores.s3_credentials import LastingCredentials, find_credentials
from activities.adapters.stores.s3_errors import map_s3_errors
from activities.adapters.stores.s3_features import StoreFeatures, use_md5_checksum
from activities.adapters.stores.s3_store import S3Store
from activities.adapters.stores.s3_upload import UPLOADERS, allow_slow_sending
from activities.adapters.stores.slow_link import STALL_S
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
