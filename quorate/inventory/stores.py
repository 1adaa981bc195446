"""Stores for backups."""

import re
from typing import Annotated, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, model_validator

from quorate.inventory.fields import AbsolutePath, Reference, StrictModel


def require_scheme(value: str) -> str:
    """Check that a store's address has a scheme: otherwise it is unknown whether to use TLS."""
    if "://" not in value:
        host = value if re.fullmatch(r"[a-z0-9.-]+(:[0-9]{1,5})?", value) else "HOST"  # other text may hold a key
        raise ValueError(f"expected a URL: https://{host}, or http://{host} for a store without TLS")
    try:
        parts = urlsplit(value)
        known = parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0
    except ValueError:
        known = False
    if not known or re.search(r"\s", value):
        raise ValueError("expected http(s)://host or http(s)://host:port")
    return value


EndpointUrl = Annotated[str, AfterValidator(require_scheme)]


class S3(StrictModel):
    """`ca` is the file of an authority that the system does not know; `expected_owner` the account of the bucket.

    With a `role` the keys do no more than take that role on, at the `endpoint` if there is one; `external_id` is what
    the role asks for. `session_token` belongs to keys that end. `sse` is for a bucket that refuses what is stored
    without it, `sse_kms_key` the key of AWS KMS if it is not the account's own.
    """

    bucket: str = Field(pattern=r"^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$")
    prefix: str = Field(default="quorate", pattern=r"^[A-Za-z0-9._/-]+$")
    endpoint: EndpointUrl | None = None
    region: str = "us-east-1"
    path_style: bool = False
    access_key: Reference | None = None
    secret_key: Reference | None = None
    session_token: Reference | None = None
    ca: AbsolutePath | None = None
    role: str | None = Field(default=None, pattern=r"^arn:[a-z0-9-]+:iam::[0-9]*:role/[A-Za-z0-9+=,.@_/-]+$")
    external_id: str | None = None
    expected_owner: str | None = Field(default=None, pattern=r"^[0-9]{12}$")
    sse: Literal["AES256", "aws:kms", "aws:kms:dsse"] | None = None
    sse_kms_key: str | None = None

    @model_validator(mode="after")
    def check_pairs(self) -> Self:
        if self.sse_kms_key and not (self.sse or "").startswith("aws:kms"):
            raise ValueError("sse_kms_key needs sse: aws:kms")
        if self.external_id and not self.role:
            raise ValueError("external_id needs role")
        if self.session_token and not (self.access_key and self.secret_key):
            raise ValueError("session_token needs access_key and secret_key")
        return self


class Store(StrictModel):
    """Where backups lie: one of `s3` and `directory`."""

    s3: S3 | None = None
    directory: AbsolutePath | None = None

    @model_validator(mode="after")
    def check_one(self) -> Self:
        if (self.s3 is None) == (self.directory is None):
            raise ValueError("expected exactly one of s3, directory")
        return self

    @property
    def url(self) -> str:
        """URL as people write it: `s3://bucket/prefix` or `file:///directory`."""
        if self.s3:
            return f"s3://{self.s3.bucket}/{self.s3.prefix}"
        return f"file://{self.directory}"

    @property
    def place(self) -> str:
        """Unique name of the store, endpoint or region included. Cached data belongs to exactly one store."""
        return f"{self.url} at {self.s3.endpoint or self.s3.region}" if self.s3 else self.url
