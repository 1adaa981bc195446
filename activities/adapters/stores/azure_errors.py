"""Map the exceptions of Azure's library to errors of Quorate, and keep a SAS out of messages and logs."""

import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException

import urllib3.exceptions
from azure.core.exceptions import AzureError, HttpResponseError
from requests.utils import get_environ_proxies, select_proxy

from activities.adapters.proxy_errors import describe_proxy
from quorate.advice import NO_ADVICE, advise
from quorate.errors import AlreadyThere, Archived, Corrupt, Denied, Missing, QuorateError, Unreachable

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
