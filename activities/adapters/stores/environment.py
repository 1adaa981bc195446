"""Read which variables and files of the environment have a part in the requests to a store."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import botocore.session

from activities.adapters.stores.s3_errors import map_s3_errors
from quorate.inventory.stores import S3, Store

# Name the variables of the environment that have a part in the requests to a store. Their values may be secret.
# The adapters name a proxy themselves, in each error.

CREDENTIAL_VARIABLES = (
    *("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN"),
    *("AWS_SHARED_CREDENTIALS_FILE", "AWS_ROLE_", "AWS_WEB_IDENTITY_", "AWS_CONTAINER_", "AWS_EC2_METADATA_"),
)


def describe_store_variables(store: Store, environment: Mapping[str, str]) -> str:
    """Return the end of an error message; "" if no variable has a part."""
    names = sorted(name for name in list_store_variables(store, environment) if environment.get(name))
    return f"; these variables of the environment have a part in it: {', '.join(names)}" if names else ""


def list_store_variables(store: Store, environment: Mapping[str, str]) -> Iterator[str]:
    if store.s3:
        url = store.s3.endpoint or environment.get("AWS_ENDPOINT_URL") or "https://s3.amazonaws.com"
        overruled = list_overruled_variables(store.s3)
        yield from (name for name in environment if name.startswith("AWS_") and not name.startswith(overruled))
    elif store.azure:
        url = store.azure.account_url
        prefixes = ("AZURE_", "IDENTITY_", "MSI_") if store.azure.managed_identity else ()
        yield from (name for name in environment if name.startswith(prefixes))
    else:
        return
    if urlsplit(url).scheme == "https" and not store.ca:
        yield from ("REQUESTS_CA_BUNDLE", "AWS_CA_BUNDLE" if store.s3 else "CURL_CA_BUNDLE")


def list_overruled_variables(s3: S3) -> tuple[str, ...]:
    """List the beginnings of the names whose values the inventory replaces."""
    return (
        "AWS_CA_BUNDLE",  # it counts only with TLS
        *(CREDENTIAL_VARIABLES if s3.access_key else ()),
        *(("AWS_ENDPOINT_URL",) if s3.endpoint and not s3.role else ()),
        *(("AWS_REGION", "AWS_DEFAULT_REGION") if s3.region else ()),
    )


# Read which S3 server the AWS tools would use: from the AWS_ variables, else from the profile (boto3).

TOKEN_VARIABLES = ("AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN")
# With these settings of a profile, the credentials last only until a person has to log in again.
LOGIN_SETTINGS = (
    "aws_session_token",
    "aws_security_token",
    "sso_session",
    "sso_start_url",
    "login_session",
    "mfa_serial",
)


@dataclass(frozen=True, slots=True)
class AwsDefaults:
    """Each value is "" if neither a variable nor the profile sets it."""

    endpoint: str
    region: str
    ca: str
    expiring_setting: str  # the variable or the setting that shows that the credentials expire


def read_aws_defaults(environment: Mapping[str, str]) -> AwsDefaults:
    """Read the defaults without any request. Denied if the profile does not exist or its file is broken."""
    with map_s3_errors("the AWS configuration"):
        session = botocore.session.Session()
        profile = session.get_scoped_config()
        profiles = session.full_config.get("profiles", {})
        services = session.full_config.get("services", {}).get(profile.get("services"), {})

    def find_value(variables: tuple[str, ...], otherwise: str | None) -> str:
        return next(filter(None, map(environment.get, variables)), otherwise or "")

    endpoint = services.get("s3", {}).get("endpoint_url") or profile.get("endpoint_url")
    return AwsDefaults(
        endpoint=find_value(("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"), endpoint),
        region=find_value(("AWS_REGION", "AWS_DEFAULT_REGION"), profile.get("region")),
        ca=find_value(("AWS_CA_BUNDLE",), profile.get("ca_bundle")),
        expiring_setting=find_expiring_setting(environment, profile, profiles),
    )


def find_expiring_setting(
    environment: Mapping[str, str], profile: Mapping[str, Any], profiles: Mapping[str, Mapping[str, Any]]
) -> str:
    """Follow boto3: keys in variables win over the profile, and a role lasts as long as its source profile."""
    if environment.get("AWS_ACCESS_KEY_ID"):
        return next(filter(environment.get, TOKEN_VARIABLES), "")
    for _ in profiles:  # profiles may name each other as their source
        if name := next(filter(profile.get, LOGIN_SETTINGS), ""):
            return f"`{name}` in the AWS profile"
        profile = profiles.get(profile.get("source_profile", ""), {})
    return ""
