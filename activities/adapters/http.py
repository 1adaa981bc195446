"""Requests over HTTP (urllib3): webhooks, checks and downloads. A URL may be a secret, and an answer has a limit."""

import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, field
from urllib.parse import unquote, urlsplit

import urllib3

from activities.adapters.proxy_errors import describe_proxy
from activities.adapters.tls import build_tls_context
from quorate.common.errors import BadInput, Denied, Unreachable
from quorate.common.input_files import describe_excess, join_chunks

# Send the requests of webhooks and checks (urllib3). A URL may be a secret, so no error and no log line has one.

TIMEOUT = urllib3.Timeout(connect=5.0, read=10.0)
ANSWER_BYTES_MAX = 64 << 10  # the body is read only to use the connection again
JSON_HEADERS = {"Content-Type": "application/json"}
RETRY_STATUSES = {408, 425, 429}  # the receiver may accept it later


def use_no_proxy(_url: str) -> str:
    """Return no proxy."""
    return ""


def open_pool(proxy: str, own_context: ssl.SSLContext | None = None) -> urllib3.PoolManager:
    context = own_context or build_tls_context()
    if not proxy:
        return urllib3.PoolManager(retries=False, timeout=TIMEOUT, ssl_context=context)
    auth = urlsplit(proxy).username and unquote(urlsplit(proxy).netloc.rpartition("@")[0])
    headers = urllib3.make_headers(proxy_basic_auth=auth) if auth else None
    return urllib3.ProxyManager(
        proxy,
        retries=False,
        timeout=TIMEOUT,
        proxy_headers=headers,
        ssl_context=context,
        proxy_ssl_context=build_tls_context() if own_context else context,
    )


@dataclass(frozen=True, slots=True)
class HttpWebhooks:
    """Implements the port Webhooks; `proxy_for` returns the proxy for a URL."""

    proxy_for: Callable[[str], str] = use_no_proxy
    # By proxy URL, which may contain a user name.
    pools: dict[str, urllib3.PoolManager] = field(default_factory=dict, repr=False)

    def call(self, what: str, url: str, body: bytes = b"") -> None:
        """Send the request. Errors do not quote the library's message, which contains the URL."""
        through = ""
        try:
            if urlsplit(url).scheme not in {"http", "https"}:
                raise Denied(f"{what}: the reference contains no http(s) URL")
            method, headers = ("POST", JSON_HEADERS) if body else ("GET", {})
            proxy = self.proxy_for(url)
            through = describe_proxy(url, proxy)
            pool = self.pools.get(proxy) or self.pools.setdefault(proxy, open_pool(proxy))
            answer = pool.request(
                method, url, body=body or None, headers=headers, redirect=False, preload_content=False
            )
        except (urllib3.exceptions.HTTPError, ValueError, OSError) as error:
            raise Unreachable(f"{what}: {type(error).__name__}{through}") from None
        with suppress(Unreachable, urllib3.exceptions.HTTPError, OSError):  # only the status counts
            read_body(answer, ANSWER_BYTES_MAX, what)
        if answer.status >= 300:
            kind = Denied if answer.status < 500 and answer.status not in RETRY_STATUSES else Unreachable
            raise kind(f"{what}: it answered {answer.status}{through}")


def request_status(
    url: str, headers: Mapping[str, str], context: ssl.SSLContext, proxy: str, timeout_s: float
) -> int:
    """Send the request of a check on a new connection. It follows no redirect, and reads no body.

    A thread sends it, because urllib3 limits each read, and neither their sum nor the search for the host.
    """
    status = Future[int]()

    def send_request() -> None:
        try:
            with open_pool(proxy, context) as pool:
                answer = pool.request(
                    "GET", url, headers=headers, redirect=False, preload_content=False, timeout=timeout_s
                )
                answer.close()
            status.set_result(answer.status)
        except (urllib3.exceptions.HTTPError, OSError, ValueError) as error:
            status.set_exception(error)

    threading.Thread(target=send_request, name="check request", daemon=True).start()
    try:
        return status.result(timeout_s)
    except (urllib3.exceptions.HTTPError, OSError) as error:
        raise Unreachable(f"{describe_request_error(error, timeout_s)}{describe_proxy(url, proxy)}") from None
    except ValueError:  # its message quotes the header
        raise BadInput("a header has a line break, or a character that HTTP does not permit") from None


def describe_request_error(error: Exception, timeout_s: float) -> str:
    """Name the cause without the library's message, which contains the URL."""
    cause = next((each for each in (error.__cause__, *error.args, error) if isinstance(each, OSError)), None)
    if isinstance(cause, ssl.SSLCertVerificationError):
        return f"the certificate is not trusted: {cause.verify_message}"
    if isinstance(cause, TimeoutError):
        return f"no answer within {timeout_s:g} s"
    return (cause and cause.strerror) or "the connection ended without an answer"


# Download a file over HTTP (urllib3).

DOWNLOAD_BYTES_MAX = 256 << 20  # ten times a release of etcd
RETRIES = urllib3.Retry(total=6, connect=1, read=1, redirect=5, respect_retry_after_header=False)


def download_file(url: str, *, proxy: str) -> Iterator[bytes]:
    through = describe_proxy(url, proxy)
    try:
        with open_pool(proxy) as pool:
            answer = pool.request("GET", url, retries=RETRIES, preload_content=False)
            if answer.status != 200:
                hops = answer.retries.history if answer.retries else ()
                hosts = list(filter(None, (urlsplit(each.redirect_location or "").hostname for each in hops)))
                raise Unreachable(f"{describe_download(url, *hosts[-1:])} answered {answer.status}{through}")
            size_bytes = 0
            for chunk in answer.stream(1 << 20, decode_content=False):
                if (size_bytes := size_bytes + len(chunk)) > DOWNLOAD_BYTES_MAX:
                    raise Unreachable(f"{url} sends more than {DOWNLOAD_BYTES_MAX >> 20} MiB")
                yield chunk
    except (urllib3.exceptions.HTTPError, OSError) as error:
        host = urlsplit(getattr(error, "url", None) or "").hostname or getattr(
            getattr(error, "pool", None), "host", ""
        )
        raise Unreachable(
            f"{describe_download(url, host)} cannot be downloaded: {getattr(error, 'reason', error)}{through}"
        ) from error


def describe_download(url: str, last_host: str | None = None) -> str:
    return url if last_host in {None, "", urlsplit(url).hostname} else f"{url} (redirected to {last_host})"


# Read the body of an HTTP answer up to a limit (urllib3). The request needs `preload_content=False`.

CHUNK_BYTES = 64 << 10


def read_body(answer: urllib3.BaseHTTPResponse, limit_bytes: int, what: str) -> bytes:
    """Return the body, decompressed. Unreachable if it is larger than the limit; its connection is then closed."""
    try:
        if (answer.length_remaining or 0) > limit_bytes:
            raise Unreachable(describe_excess(what, limit_bytes))
        return join_chunks(answer.stream(CHUNK_BYTES, decode_content=True), limit_bytes, what, Unreachable)
    except BaseException:
        answer.close()
        raise
    finally:
        answer.release_conn()
