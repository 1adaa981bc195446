"""Create clients of Azure Blob Storage, with exactly the credential that the inventory names."""

import base64
import io
import os
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qs

import requests
from azure.core.credentials import AzureNamedKeyCredential, AzureSasCredential
from azure.core.pipeline.transport import RequestsTransport
from azure.storage.blob import ContainerClient, LinearRetry
from requests.adapters import HTTPAdapter
from urllib3 import HTTPConnectionPool, HTTPSConnectionPool, ProxyManager
from urllib3.connection import HTTPConnection, HTTPSConnection

from activities.adapters.stores.azure_store import (
    AZURE_PAGE,
    BLOCK_BYTES,
    AzureStore,
    map_azure_errors,
    restrict_library_logs,
)
from activities.adapters.stores.transfers import SlowSending
from activities.adapters.tls import WithOwnContext
from quorate.common.errors import Denied
from quorate.inventory.stores import SYSTEM_IDENTITY, Azure
from quorate.ports import SecretResolver

if TYPE_CHECKING:
    from azure.core.credentials import TokenCredential

API_VERSION = "2025-01-05"  # the library's default is its newest, which Azurite and some regions do not know
CONNECT_TIMEOUT_S, READ_TIMEOUT_S = 5, 30
RETRIES, RETRY_PAUSE_S = 2, 1
CONNECTIONS = 20  # for the threads that read manifests, and those that upload
READ_BYTES = 4 << 20  # of one request; the library holds each answer in memory
FIRST_READ_BYTES = 1 << 20  # a command waits only a fixed time for the beginning of an object


@dataclass(frozen=True, slots=True)
class AzureStores:
    """Clients by store, shared by threads. A changed key or SAS takes effect at once."""

    secrets: SecretResolver
    clients: dict[Azure, tuple[str, ContainerClient]] = field(default_factory=dict, repr=False)  # with the secret

    def at(self, settings: Azure) -> AzureStore:
        """Return the store. Two threads may create two clients at the same time, of which one is kept."""
        reference = settings.account_key or settings.sas
        secret = self.secrets.resolve(reference).decode(errors="replace").strip() if reference else ""
        used_secret, client = self.clients.get(settings, ("", None))
        if client is None or used_secret != secret:
            client = build_client(settings, secret)
            self.clients[settings] = (secret, client)
        return AzureStore(client, settings)


class SlowAzurePool(HTTPConnectionPool):
    ConnectionCls = type("HTTPConnection", (HTTPConnection, SlowSending), {})


class SlowAzureTlsPool(HTTPSConnectionPool):
    ConnectionCls = type("HTTPSConnection", (WithOwnContext, HTTPSConnection, SlowSending), {})


SLOW_POOLS = {"http": SlowAzurePool, "https": SlowAzureTlsPool}


class PiecewiseAdapter(HTTPAdapter):
    """Sends a body in small pieces.

    Each write has a time limit, so a whole block in one write would fail on a slow link.
    """

    def init_poolmanager(self, *arguments: Any, **options: Any) -> None:
        super().init_poolmanager(*arguments, **options)
        self.poolmanager.pool_classes_by_scheme = SLOW_POOLS

    def proxy_manager_for(self, proxy: str, **options: Any) -> Any:
        manager = super().proxy_manager_for(proxy, **options)
        if isinstance(manager, ProxyManager):  # SOCKS has pools of its own
            manager.pool_classes_by_scheme = SLOW_POOLS
        return manager

    def send(self, request: requests.PreparedRequest, *arguments: Any, **options: Any) -> requests.Response:
        if isinstance(request.body, bytes):
            request.body = io.BytesIO(request.body)
        return super().send(request, *arguments, **options)


def build_client(settings: Azure, secret: str) -> ContainerClient:
    restrict_library_logs()
    if settings.ca and not os.access(settings.ca, os.R_OK):
        raise Denied(f"{settings.url}: the certificate authority {settings.ca} cannot be read")
    session = requests.Session()
    for scheme in ("http://", "https://"):
        session.mount(scheme, PiecewiseAdapter(pool_maxsize=CONNECTIONS))
    with map_azure_errors(settings.url):
        return ContainerClient(
            settings.account_url,
            settings.container,
            build_credential(settings, secret),
            api_version=API_VERSION,
            transport=RequestsTransport(
                session=session,
                connection_timeout=CONNECT_TIMEOUT_S,
                read_timeout=READ_TIMEOUT_S,
                connection_verify=settings.ca or True,
            ),
            retry_policy=LinearRetry(backoff=RETRY_PAUSE_S, retry_total=RETRIES, random_jitter_range=1),
            permit_redirects=False,  # a credential goes only to the endpoint of the inventory
            max_single_put_size=BLOCK_BYTES,
            max_single_get_size=FIRST_READ_BYTES,
            max_chunk_get_size=READ_BYTES,
        )


def build_credential(settings: Azure, secret: str) -> AzureNamedKeyCredential | AzureSasCredential | TokenCredential:
    """Build the one credential. There is no chain: only `managed_identity` ever asks a metadata service."""
    if settings.account_key:
        return AzureNamedKeyCredential(settings.account, check_account_key(secret, settings.account_key))
    if settings.sas:
        return AzureSasCredential(check_sas(secret, settings.sas))
    assert settings.managed_identity, "the settings have exactly one credential"
    from azure.identity import ManagedIdentityCredential  # noqa: PLC0415 - other stores do not load it

    client_id = None if settings.managed_identity == SYSTEM_IDENTITY else settings.managed_identity
    return ManagedIdentityCredential(client_id=client_id, retry_total=0, read_timeout=READ_TIMEOUT_S)


def check_account_key(key: str, reference: str) -> str:
    try:
        is_key = bool(base64.b64decode(key, validate=True))
    except ValueError:
        is_key = False
    if not is_key:
        raise Denied(f"{reference} is no account key: it must hold only the key, in base64", next=AZURE_PAGE)
    return key


def check_sas(text: str, reference: str) -> str:
    """Return the token without the question mark with which some tools print it."""
    token = text.removeprefix("?")
    if "sig" not in parse_qs(token) or not token.isascii() or not token.isprintable() or set(token) & set("?;#'\" "):
        raise Denied(f"{reference} is no SAS: it must hold only the token, such as sv=…&sig=…", next=AZURE_PAGE)
    return token
