"""Turn the address of a store, as a person types it, into the settings of an inventory."""

import re
from collections.abc import Mapping

from pydantic import ValidationError

from quorate.discovery.backup_settings import DEFAULT_STORE_NAME
from quorate.errors import BadInput
from quorate.inventory.stores import S3, Azure, Store, find_prefix_problem

S3_SCHEME, AZURE_SCHEME = "s3://", "azure://"
ADDRESS_FORMS = "s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX"
FIELD_RULES = {
    "bucket": "the name of a bucket has 3 to 63 lower-case letters, digits, dots and hyphens",
    "prefix": "the prefix may have only letters, digits and . _ - /",
}


def is_s3_address(address: str) -> bool:
    return address.lower().startswith(S3_SCHEME)


def parse_s3_address(address: str, settings: Mapping[str, object]) -> Store:
    """Parse `s3://bucket/prefix`. `settings` are further fields of `s3`, such as the region."""
    bucket, _, prefix = address[len(S3_SCHEME) :].partition("/")
    prefix = prefix.strip("/")
    if prefix and (problem := find_prefix_problem(prefix)):
        raise BadInput(f"the store is not valid: its prefix {problem}; nothing was done")
    try:
        return Store(s3=S3.model_validate({"bucket": bucket, "prefix": prefix or "quorate", **settings}))
    except ValidationError as error:
        raise explain_invalid_store(error, FIELD_RULES) from None


def is_azure_address(address: str) -> bool:
    return address.lower().startswith(AZURE_SCHEME)


def parse_azure_address(address: str, settings: Mapping[str, object]) -> Store:
    """Parse `azure://account/container/prefix`. `settings` are further fields of `azure`, such as the credential."""
    account, _, path = address[len(AZURE_SCHEME) :].partition("/")
    container, _, prefix = path.partition("/")
    place = {"account": account, "container": container, "prefix": prefix.strip("/") or "quorate"}
    try:
        return Store(azure=Azure.model_validate({**place, **settings}))
    except ValidationError as error:
        rules = {
            name: f"{name}: expected {Azure.model_fields[name].description}" for name in (*place, "managed_identity")
        }
        raise explain_invalid_store(error, rules) from None


def explain_invalid_store(error: ValidationError, rules: Mapping[str, str]) -> BadInput:
    """Name the first mistake by the rule of its field. No value is quoted, because it may be a secret."""
    first = error.errors()[0]
    name, message = str(first["loc"][0]) if first["loc"] else "", first["msg"].removeprefix("Value error, ")
    problem = rules.get(name) or (f"{name}: {message}" if name else message)
    return BadInput(f"the store is not valid: {problem}; nothing was done")


def parse_directory_address(address: str) -> str:
    """Return the path of a directory. A mistyped URL must not become the name of a directory."""
    path = address.removeprefix("file://")
    if not path or re.match(r"[A-Za-z][A-Za-z0-9+.@-]*:|s3//", path):
        raise BadInput(
            f"the store must be {ADDRESS_FORMS} or the path of a directory; for an S3 server other than AWS, add "
            "--s3-endpoint URL; nothing was done"
        )
    return path


def find_same_store(store: Store, known: Mapping[str, Store]) -> str:
    """Return the name of the known store at the same place, or "". A store without an endpoint matches any."""
    same = (
        name
        for name, each in known.items()
        if each.url.rstrip("/") == store.url and store.endpoint in {None, each.endpoint}
    )
    return next(same, "")


def choose_store_name(known: Mapping[str, Store]) -> str:
    """Return a name that no store of the inventory has."""
    names = (DEFAULT_STORE_NAME, *(f"{DEFAULT_STORE_NAME}-{number}" for number in range(2, len(known) + 2)))
    return next(name for name in names if name not in known)
