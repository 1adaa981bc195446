"""Find the proxy for an external address in the environment: `HTTPS_PROXY`, `NO_PROXY` and the like."""

from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

from quorate.inventory.machines import is_loopback_host


def find_proxy(url: str) -> str:
    """Return the URL of the proxy, "" for none; the same one that botocore uses for S3."""
    parts = urlsplit(url)
    if not parts.hostname or is_loopback_host(parts.hostname) or proxy_bypass(parts.netloc.rpartition("@")[2]):
        return ""
    proxies = getproxies()
    proxy = proxies.get(parts.scheme) or proxies.get("all", "")
    return f"http://{proxy.removeprefix('//')}" if proxy and "://" not in proxy else proxy
