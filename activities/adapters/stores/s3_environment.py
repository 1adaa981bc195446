"""Read which S3 server the AWS tools would use: from the AWS_ variables, else from the profile (boto3)."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import botocore.session

from activities.adapters.stores.s3_errors import map_s3_errors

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
