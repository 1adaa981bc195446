"""Map the exceptions of botocore to errors of Quorate."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from http.client import responses
from urllib.parse import urlsplit

import urllib3.exceptions
from botocore import exceptions as boto
from botocore.parsers import ResponseParserError
from botocore.utils import get_environ_proxies

from activities.adapters.proxy_errors import describe_proxy
from quorate.common.advice import Advice
from quorate.common.errors import AlreadyThere, Archived, Corrupt, Denied, Missing, QuorateError, Unreachable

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
KEY_PROBLEMS = {
    "SignatureDoesNotMatch": "the secret key is wrong",
    "InvalidAccessKeyId": "the store does not know the access key",
    "ExpiredToken": "the session token has expired",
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
TRANSIENT_ERRORS = (
    *(boto.HTTPClientError, boto.ConnectionError, boto.IncompleteReadError),
    *(boto.MetadataRetrievalError, boto.CredentialRetrievalError),
)
LIBRARY_ERRORS = (boto.BotoCoreError, boto.ClientError, ResponseParserError, urllib3.exceptions.HTTPError)
METADATA_URL = "http://169.254.169.254/"  # of an EC2 machine; botocore asks it through a proxy too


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
def map_s3_errors(what: str, endpoint: str = "") -> Iterator[None]:
    """Map the errors of botocore. `endpoint` is the URL by which it has chosen a proxy."""
    try:
        yield
    except LIBRARY_ERRORS as error:
        if why := explain_clock_skew(error):
            raise Denied(
                f"{what}: {why}", next=Advice("timedatectl", comment="correct the clock of this machine")
            ) from error
        raise get_error_kind(error)(f"{what}: {describe_error(error)}{explain_proxy(error, endpoint)}") from error


def explain_proxy(error: BaseException, endpoint: str) -> str:
    """Name the proxy of the failed request, unless the answer has a request id, which only a store gives."""
    if isinstance(error, boto.NoCredentialsError):
        if os.environ.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true":
            return ""
        return describe_proxy_of(os.environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT") or METADATA_URL)
    if isinstance(error, boto.ClientError) and error.response.get("ResponseMetadata", {}).get("RequestId"):
        return ""
    return describe_proxy_of(endpoint)


def describe_proxy_of(url: str) -> str:
    return describe_proxy(url, get_environ_proxies(url).get(urlsplit(url).scheme, ""))


def describe_error(error: BaseException) -> str:
    """Add the HTTP status. It is the only reason in the answer of a proxy, which has no XML of S3."""
    status = (
        error.response.get("ResponseMetadata", {}).get("HTTPStatusCode") if isinstance(error, boto.ClientError) else 0
    )
    if not status:
        return str(error)
    answer = f"HTTP {status} {responses.get(status, '')}".rstrip()
    if isinstance(error, boto.ClientError) and (
        why := KEY_PROBLEMS.get(error.response.get("Error", {}).get("Code", ""))
    ):
        return f"{why}: {error} ({answer})"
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
    except TypeError, ValueError:
        return f"the clocks of this machine and of the store differ too much ({error})" if named else ""
    if not named and (answer.get("HTTPStatusCode") != 403 or abs(off_s) < SKEW_S_MAX):
        return ""
    way = "ahead of" if off_s > 0 else "behind"
    return (
        f"the clock of this machine is {abs(off_s):.0f} s {way} that of the store, which therefore refuses the "
        f"request ({error})"
    )
