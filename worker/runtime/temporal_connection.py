"""Connect to a Temporal server, read the settings of its namespace, and explain failures."""

import asyncio
import re
import zlib
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any

from temporalio.api.common.v1 import Payload
from temporalio.api.enums.v1 import IndexedValueType
from temporalio.api.operatorservice.v1 import ListSearchAttributesRequest
from temporalio.api.workflowservice.v1 import DescribeNamespaceRequest, GetSearchAttributesRequest
from temporalio.client import Client, HttpConnectProxyConfig, TLSConfig
from temporalio.common import SearchAttributeKey, SearchAttributePair, TypedSearchAttributes
from temporalio.contrib.pydantic import PydanticPayloadConverter
from temporalio.converter import CompositePayloadConverter, DataConverter
from temporalio.runtime import Runtime
from temporalio.service import RPCError, RPCStatusCode

from quorate.common.advice import Advice
from quorate.common.errors import Denied, Unreachable
from worker.inventory_file import Settings
from worker.runtime.temporal_server import SEARCH_ATTRIBUTES, get_socket_path, read_last_server
from worker.state import state_directory
lazy from worker.runtime.store_wiring import StoreWiring

RPC_TIMEOUT = timedelta(seconds=5)
CONNECT_S = 15.0  # a server that accepts connections but never answers would block forever
# Describing a schedule queries the server's own workflow, which takes 5 s more if its worker has dropped it from the
# cache.
ANSWER_TIMEOUT = timedelta(seconds=20)
# A message of the client's core, our wording for it, and whether the error is permanent.
CONNECTION_ERRORS = (
    (r"InvalidCertificate\(UnknownIssuer", "its certificate is not signed by temporal.tls.ca", True),
    (r"InvalidCertificate\(NotValidForName", "its certificate is for another name", True),
    (r"InvalidCertificate\(Expired", "its certificate has expired", True),
    (r"AlertReceived\(", "it does not accept the client certificate in temporal.tls.cert", True),
    (r"InvalidContentType|InvalidMessage", "it does not use TLS, but temporal.tls is set", True),
    (r"Unauthenticated|Request unauthorized", "it refuses {credentials}", True),
    (r"ConnectionRefused", "no server listens there", False),
    (r"No such file or directory|502 Bad Gateway", "it is still starting", False),
    (r"dns error", "the host name does not exist", False),
    (r"transport error|Canceled", "it closes the connection; it may require {requirement}", False),
)
PLAIN_PAYLOAD_BYTES_MAX, COMPRESSED_ENCODING = 512 << 10, b"binary/zlib"
TIMEOUT_TEXT = re.compile("Timeout expired|TimedOut")
NO_ANSWER_CODES = (RPCStatusCode.CANCELLED, RPCStatusCode.DEADLINE_EXCEEDED)
FINAL_CODES = (RPCStatusCode.NOT_FOUND, RPCStatusCode.PERMISSION_DENIED, RPCStatusCode.UNAUTHENTICATED)


class SharedPayloadConverter(CompositePayloadConverter):
    """Pydantic's converter with one cache of schemas. The SDK would build the schemas again for every workflow."""

    shared_converters = tuple(PydanticPayloadConverter().converters.values())

    def __init__(self) -> None:
        super().__init__(*self.shared_converters)

    def to_payloads(self, values: Sequence[Any]) -> list[Payload]:
        return list(map(compress_large_payload, super().to_payloads(values)))

    def from_payloads(self, payloads: Sequence[Payload], type_hints: list[type] | None = None) -> list[Any]:
        return super().from_payloads(list(map(expand_payload, payloads)), type_hints)


def compress_large_payload(payload: Payload) -> Payload:
    """Compress a plan with thousands of names. The server takes no payload above 2 MiB."""
    if len(payload.data) <= PLAIN_PAYLOAD_BYTES_MAX:
        return payload
    return Payload(metadata={"encoding": COMPRESSED_ENCODING}, data=zlib.compress(payload.SerializeToString()))


def expand_payload(payload: Payload) -> Payload:
    is_compressed = payload.metadata.get("encoding") == COMPRESSED_ENCODING
    return Payload.FromString(zlib.decompress(payload.data)) if is_compressed else payload


DATA_CONVERTER = DataConverter(payload_converter_class=SharedPayloadConverter)


async def connect_temporal(settings: Settings, address: str, runtime: Runtime | None = None) -> Client:
    """Try once to connect. Denied for a permanent error, Unreachable for one that may pass."""
    connecting = Client.connect(
        address,
        namespace=settings.inventory.temporal.namespace,
        tls=build_tls_config(settings),
        api_key=read_api_key(settings),
        http_connect_proxy_config=get_socket_proxy(settings),
        data_converter=DATA_CONVERTER,
        connect_timeout=RPC_TIMEOUT,
        runtime=runtime,
    )
    try:
        return await asyncio.wait_for(connecting, CONNECT_S)
    except TimeoutError:
        raise build_silent_error(settings, address) from None
    except RuntimeError as error:
        raise build_unreachable_error(settings, address, str(error)) from error
    except RPCError as error:
        raise build_refused_error(settings, address, error) from error


def get_socket_proxy(settings: Settings) -> HttpConnectProxyConfig | None:
    """Use the socket of the embedded server, which only this account and root can open."""
    server = None if settings.inventory.temporal.address else read_last_server(settings.state)
    return HttpConnectProxyConfig(f"unix:{get_socket_path(settings.state)}") if server and server.private else None


def build_tls_config(settings: Settings) -> TLSConfig | bool:
    """Build the TLS settings. An API key is never sent without TLS."""
    section = settings.inventory.temporal.tls
    if section is None:
        return settings.inventory.temporal.api_key is not None
    resolve = get_secret_resolver(settings)
    ca, cert, key = (resolve(each) if each else None for each in (section.ca, section.cert, section.key))
    return TLSConfig(server_root_ca_cert=ca, client_cert=cert, client_private_key=key)


def read_api_key(settings: Settings) -> str | None:
    reference = settings.inventory.temporal.api_key
    return get_secret_resolver(settings)(reference).decode().strip() if reference else None


def get_secret_resolver(settings: Settings) -> Callable[[str], bytes]:
    """Return a resolver for secrets. The adapters are loaded only if the settings have a secret."""
    return StoreWiring(settings, "tls").secrets.resolve


def build_silent_error(settings: Settings, address: str) -> Unreachable:
    """Build the error for a server that accepts a connection or a request and never answers."""
    if settings.inventory.temporal.address:
        advice = settings.advise("doctor", comment="shows whether it answers again; then running operations continue")
    else:
        restart = f"{settings.advise('down')} && {settings.advise('up --detach')}"
        advice = Advice(restart, comment="restarts the server; running operations continue")
    return Unreachable(f"Temporal at {address} does not answer", next=advice)


def build_unreachable_error(settings: Settings, address: str, client_message: str) -> Unreachable:
    """Build the error for a failed connection. If CONNECTION_ERRORS explains the client's message, use that."""
    if TIMEOUT_TEXT.search(client_message):
        return build_silent_error(settings, address)
    tls = settings.inventory.temporal.tls
    requirement = "another client certificate than temporal.tls.cert" if tls else "TLS, but temporal.tls is not set"
    credentials = (
        "temporal.api_key" if settings.inventory.temporal.api_key else "clients without an API key (temporal.api_key)"
    )
    for pattern, explanation, is_permanent in CONNECTION_ERRORS:
        if re.search(pattern, client_message):
            error_class = Denied if is_permanent else Unreachable
            message = f"Temporal at {address}: {explanation.format(requirement=requirement, credentials=credentials)}"
            return error_class(message, next=advise_daemon_start(settings, "that is corrected"))
    reason = client_message.partition("\n\nStack backtrace:")[0].removeprefix("Failed client connect: ")
    return Unreachable(
        f"Temporal at {address} does not answer: {reason}", next=advise_daemon_start(settings, "it answers")
    )


def build_refused_error(settings: Settings, address: str, error: RPCError) -> Unreachable:
    """Build the error for a server that refuses. An embedded server that cannot write gives no reason, so add it."""
    namespace = settings.inventory.temporal.namespace
    if error.status is RPCStatusCode.NOT_FOUND and namespace in error.message:
        advice = Advice(
            f"temporal operator namespace create --address {address} --namespace {namespace} --retention 90d"
        )
        return Denied(f"Temporal at {address} has no namespace {namespace}", next=advice)
    if disk_problem := explain_full_server_disk(settings):
        return Unreachable(
            f"Temporal at {address}: {error.message}; {disk_problem}",
            next=state_directory.advise_freeing_disk(settings.state),
        )
    if error.status in NO_ANSWER_CODES:
        return build_silent_error(settings, address)
    error_class = Denied if error.status in FINAL_CODES else Unreachable
    return error_class(
        f"Temporal at {address}: {error.message}", next=advise_daemon_start(settings, "that is corrected")
    )


def explain_full_server_disk(settings: Settings) -> str:
    """Say why the embedded server cannot write; empty if it can, or if the server is external."""
    return "" if settings.inventory.temporal.address else state_directory.explain_full_disk(settings.state)


def advise_daemon_start(settings: Settings, condition: str) -> Advice:
    return settings.advise("up --detach", comment=f"once {condition}")


async def read_retention_s(settings: Settings, client: Client) -> int:
    """Return how long the namespace keeps closed runs. Denied if there is no such namespace."""
    request = DescribeNamespaceRequest(namespace=client.namespace)
    try:
        description = await client.workflow_service.describe_namespace(request, timeout=RPC_TIMEOUT)
    except RPCError as error:
        raise build_refused_error(settings, client.service_client.config.target_host, error) from error
    return int(description.config.workflow_execution_retention_ttl.ToSeconds())


async def read_search_attributes(client: Client) -> frozenset[str]:
    """Return which of Quorate's search attributes the namespace has; none if the server does not tell."""
    try:
        if aliases := await read_keyword_aliases(client) & frozenset(SEARCH_ATTRIBUTES):
            return aliases
        attributes = await read_custom_attributes(client)
    except RPCError:
        return frozenset()
    keyword = IndexedValueType.INDEXED_VALUE_TYPE_KEYWORD
    return frozenset(name for name in SEARCH_ATTRIBUTES if attributes.get(name) == keyword)


async def read_keyword_aliases(client: Client) -> frozenset[str]:
    """Read the custom attributes of type Keyword from a server with an SQL database, such as the embedded one.

    For each ListSearchAttributes, such a server opens a connection to itself and never closes it (Temporal 1.29).
    """
    request = DescribeNamespaceRequest(namespace=client.namespace)
    description = await client.workflow_service.describe_namespace(request, timeout=RPC_TIMEOUT)
    aliases = description.config.custom_search_attribute_aliases
    return frozenset(alias for column, alias in aliases.items() if re.fullmatch(r"Keyword\d+", column))


async def read_custom_attributes(client: Client) -> Mapping[str, int]:
    """Read the custom attributes. Temporal Cloud has no operator service, but lists all valid attributes."""
    try:
        request = ListSearchAttributesRequest(namespace=client.namespace)
        return (await client.operator_service.list_search_attributes(request, timeout=RPC_TIMEOUT)).custom_attributes
    except RPCError as error:
        if error.status is not RPCStatusCode.UNIMPLEMENTED:
            raise
    return (
        await client.workflow_service.get_search_attributes(GetSearchAttributesRequest(), timeout=RPC_TIMEOUT)
    ).keys


async def order_search_attributes(client: Client) -> tuple[str, ...]:
    """Return the attributes for cluster, kind and operation; "" for one that the namespace does not have."""
    available = await read_search_attributes(client)
    return tuple(name if name in available else "" for name in SEARCH_ATTRIBUTES)


async def build_search_attributes(client: Client, values: Mapping[str, str]) -> TypedSearchAttributes:
    """Keep only values whose attribute exists in the namespace: the server would refuse the others."""
    available = await read_search_attributes(client)
    pairs = [
        SearchAttributePair(SearchAttributeKey.for_keyword(name), value)
        for name, value in values.items()
        if name in available
    ]
    return TypedSearchAttributes(pairs)


# Query a server about every cluster, a few requests at a time, because each has a deadline of its own.

AT_ONCE = 16


async def query_few_at_once[Q, A](
    query: Callable[[Q], Awaitable[A]], arguments: Iterable[Q], at_once: int = AT_ONCE
) -> tuple[A, ...]:
    """Query with each argument, and return the answers in the same order."""
    semaphore = asyncio.Semaphore(at_once)

    async def wait_and_query(argument: Q) -> A:
        async with semaphore:
            return await query(argument)

    return tuple(await asyncio.gather(*(wait_and_query(each) for each in arguments)))
