"""Stores for backups."""

import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, model_validator

from quorate.inventory.fields import AbsolutePath, Reference, StrictModel, is_unset

SYSTEM_IDENTITY = "system"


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


def find_prefix_problem(prefix: str) -> str:
    """Say why many S3 servers refuse a prefix. An inventory only warns: AWS takes it, and may have backups there."""
    return "has an empty part, `.` or `..`" if {"", ".", ".."} & set(prefix.strip("/").split("/")) else ""


class S3(StrictModel):
    """A bucket of S3, or of a compatible server."""

    bucket: str = Field(pattern=r"^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$")
    """It is the name of the bucket, which must exist."""
    prefix: str = Field(default="quorate", pattern=r"^[A-Za-z0-9._/-]+$")
    """Quorate stores everything below this prefix."""
    endpoint: EndpointUrl | None = None
    """It is the URL of the server. You need it for every store except Amazon's."""
    region: str = "us-east-1"
    """It is the region of the bucket."""
    path_style: bool = False
    """Set it to `true` if the server has no DNS name for each bucket."""
    access_key: Reference | None = None
    """It holds the id of the access key. Without keys, Quorate uses the AWS credentials of its environment."""
    secret_key: Reference | None = None
    """It holds the secret that belongs to `access_key`."""
    session_token: Reference | None = None
    """It holds the token that belongs to temporary keys."""
    ca: AbsolutePath | None = None
    """It is the path of the authority that has signed the server's certificate, if the system does not know it."""
    role: str | None = Field(default=None, pattern=r"^arn:[a-z0-9-]+:iam::[0-9]*:role/[A-Za-z0-9+=,.@_/-]+$")
    """Quorate assumes the role with this ARN, and uses the store in that role. It uses the keys only to assume the
    role, at `endpoint` if that is set."""
    external_id: str | None = None
    """Quorate sends this id when it assumes `role`, if the role demands one."""
    expected_owner: str | None = Field(default=None, pattern=r"^[0-9]{12}$")
    """The bucket must belong to the AWS account with these 12 digits."""
    sse: Literal["AES256", "aws:kms", "aws:kms:dsse"] | None = None
    """Quorate asks for this server-side encryption. Set it if the bucket demands it."""
    sse_kms_key: str | None = None
    """It names the KMS key for `aws:kms`, if that is not the default key of the account."""

    @model_validator(mode="after")
    def check_pairs(self) -> Self:
        if self.sse_kms_key and not (self.sse or "").startswith("aws:kms"):
            raise ValueError("sse_kms_key needs sse: aws:kms")
        if self.external_id and not self.role:
            raise ValueError("external_id needs role")
        if self.session_token and not (self.access_key and self.secret_key):
            raise ValueError("session_token needs access_key and secret_key")
        return self


def check_account_url(value: str) -> str:
    """Check that the URL has no secret: it appears in messages and payloads."""
    if set(value) & set("?#@;"):
        raise ValueError("expected the URL of the account alone: a SAS belongs into `sas`, as a reference")
    return value.rstrip("/")


class Azure(StrictModel):
    """A container in Azure Blob Storage, with exactly one of `account_key`, `sas` and `managed_identity`."""

    account: str = Field(pattern=r"^[a-z0-9]{3,24}$", description="3 to 24 lower-case letters and digits")
    """It is the name of the storage account."""
    container: str = Field(
        pattern=r"^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$", description="3 to 63 lower-case letters, digits and hyphens"
    )
    """It is the name of the container, which must exist."""
    prefix: str = Field(
        default="quorate",
        pattern=r"^[A-Za-z0-9._-]*[A-Za-z0-9_-](/[A-Za-z0-9._-]*[A-Za-z0-9_-])*$",
        description="names of letters, digits and . _ - with a slash between them and no dot at their end",
    )
    """Quorate stores everything below this prefix."""
    endpoint: Annotated[EndpointUrl, AfterValidator(check_account_url)] | None = None
    """It is the URL of the storage account. You need it only outside Azure's public cloud."""
    account_key: Reference | None = None
    """It holds a key of the storage account."""
    sas: Reference | None = None
    """It holds a shared access signature: only the token, without a URL."""
    managed_identity: str | None = Field(
        default=None,
        pattern=rf"^({SYSTEM_IDENTITY}|[0-9a-fA-F]{{8}}(-[0-9a-fA-F]{{4}}){{3}}-[0-9a-fA-F]{{12}})$",
        description="system, or the client id of an identity",
    )
    """Quorate uses this identity of the machine: `system`, or the client id of one that a user has assigned."""
    ca: AbsolutePath | None = None
    """It is the path of the authority that has signed the server's certificate, if the system does not know it."""

    @model_validator(mode="after")
    def check_credential(self) -> Self:
        if sum(map(bool, (self.account_key, self.sas, self.managed_identity))) != 1:
            raise ValueError("expected exactly one of account_key, sas, managed_identity")
        if self.managed_identity and urlsplit(self.account_url).scheme != "https":
            raise ValueError("managed_identity needs an endpoint with https://")
        return self

    @property
    def account_url(self) -> str:
        return self.endpoint or f"https://{self.account}.blob.core.windows.net"

    @property
    def url(self) -> str:
        return f"azure://{self.account}/{self.container}/{self.prefix}"


class Store(StrictModel):
    """The place of the backups: one of `s3`, `azure` and `directory`.

    Only this model and `activities/adapters/stores/` read these fields. Other code asks what the store can do.
    """

    s3: S3 | None = None
    """The store is a bucket of S3, or of a compatible server."""
    azure: Azure | None = Field(default=None, exclude_if=is_unset)
    """The store is a container of Azure Blob Storage. It needs the extra `azure`."""
    directory: AbsolutePath | None = None
    """The store is this directory on Quorate's machine."""

    @model_validator(mode="after")
    def check_one(self) -> Self:
        if sum(each is not None for each in (self.s3, self.azure, self.directory)) != 1:
            raise ValueError("expected exactly one of s3, azure, directory")
        return self

    @property
    def _service(self) -> S3 | Azure | None:
        return self.s3 or self.azure

    @property
    def can_lock(self) -> bool:
        return self._service is not None

    @property
    def takes_requests(self) -> bool:
        """Whether it is a service, which may charge for requests and downloads."""
        return self._service is not None

    @property
    def can_redirect(self) -> bool:
        return self._service is not None

    @property
    def endpoint(self) -> str | None:
        """The URL of the server, if the inventory names one."""
        return self._service.endpoint if self._service else None

    @property
    def ca(self) -> str | None:
        """The file of the server's authority, if the inventory names one."""
        return self._service.ca if self._service else None

    @property
    def dated_token(self) -> str | None:
        """The reference to a credential that names its own end, as a SAS does."""
        return self.azure.sas if self.azure else None

    @property
    def extra(self) -> str:
        """The extra of Quorate that has the libraries for this store; "" if it needs none."""
        return "azure" if self.azure else ""

    @property
    def keys_title(self) -> str:
        """The name of the store's credentials in messages."""
        return "the secret of the store" if self.azure else "the S3 keys"

    def name_key_file(self, field: str) -> str:
        """Name the file for the secret of a field, such as `s3-access-key`."""
        return f"{'azure' if self.azure else 's3'}-{field.replace('_', '-')}"

    def list_warnings(self) -> Iterator[tuple[tuple[str, ...], str]]:
        """List the settings that are valid but probably not meant, each with the path of its field."""
        if self.s3 and bool(self.s3.access_key) != bool(self.s3.secret_key):
            yield ("s3",), "has only one of access_key and secret_key: name both, or neither"
        if self.s3 and (problem := find_prefix_problem(self.s3.prefix)):
            yield ("s3", "prefix"), f"{problem}: many S3 servers refuse such names or do not list them"

    def redirect_requests(self, address: str) -> Store:
        """Return the store with its server at another `host:port`."""
        scheme = "https" if self.azure else "http"  # the token of a managed identity is sent only with TLS
        return self.change_service({"endpoint": f"{scheme}://{address}"})

    def change_service(self, fields: Mapping[str, str]) -> Store:
        """Return the store with other values in these fields of its service."""
        assert self._service, "a directory has no fields"
        return self.model_copy(update={"s3" if self.s3 else "azure": self._service.model_copy(update=fields)})

    @property
    def url(self) -> str:
        """URL as people write it: `s3://bucket/prefix`, `azure://account/container/prefix` or `file:///directory`."""
        if self.s3:
            return f"s3://{self.s3.bucket}/{self.s3.prefix}"
        return self.azure.url if self.azure else f"file://{self.directory}"

    @property
    def place(self) -> str:
        """Unique name of the store, endpoint or region included. Cached data belongs to exactly one store."""
        if self.s3:
            return f"{self.url} at {self.s3.endpoint or self.s3.region}"
        return f"{self.url} at {self.azure.endpoint}" if self.azure and self.azure.endpoint else self.url
