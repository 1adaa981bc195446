"""Name a proxy of the environment in an error. Otherwise its refusal looks like one of the target."""

import os
from urllib.parse import urlsplit


def describe_proxy(url: str, proxy: str) -> str:
    """Return the end of the message of a failed request; "" without a proxy.

    It has only the two hosts, because the other parts of both URLs may be secret.
    """
    if not proxy:
        return ""
    target, address = urlsplit(url), strip_proxy_url(proxy)
    names = (f"{target.scheme}_proxy", f"{target.scheme.upper()}_PROXY", "all_proxy", "ALL_PROXY")
    variable = next(filter(os.environ.get, names), "the environment")
    exceptions = "no_proxy" if "no_proxy" in os.environ else "NO_PROXY"  # the name in small letters wins
    return (
        f"; the request went to the proxy {address}, which {variable} names. "
        f"To connect directly, add {target.hostname} to {exceptions}"
    )


def strip_proxy_url(proxy: str) -> str:
    """Return the host and the port, also of a value without a scheme or with a slash in its password."""
    return proxy.rpartition("@")[2].rpartition("//")[2].partition("/")[0]
