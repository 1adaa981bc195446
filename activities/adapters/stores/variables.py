"""Name the variables of the environment that have a part in the requests to a store. Their values may be secret.

The adapters name a proxy themselves, in each error.
"""

from collections.abc import Iterator, Mapping
from urllib.parse import urlsplit

from quorate.inventory.stores import S3, Store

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
