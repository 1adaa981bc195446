"""Download a file over HTTP (urllib3)."""

from collections.abc import Iterator
from urllib.parse import urlsplit

import urllib3

from activities.adapters.proxy_errors import describe_proxy
from activities.adapters.webhooks import open_pool
from quorate.errors import Unreachable

DOWNLOAD_BYTES_MAX = 256 << 20  # ten times a release of etcd
RETRIES = urllib3.Retry(total=6, connect=1, read=1, redirect=5, respect_retry_after_header=False)


def download_file(url: str, *, proxy: str) -> Iterator[bytes]:
    through = describe_proxy(url, proxy)
    try:
        with open_pool(proxy) as pool:
            answer = pool.request("GET", url, retries=RETRIES, preload_content=False)
            if answer.status != 200:
                hops = answer.retries.history if answer.retries else ()
                hosts = list(filter(None, (urlsplit(each.redirect_location or "").hostname for each in hops)))
                raise Unreachable(f"{describe_download(url, *hosts[-1:])} answered {answer.status}{through}")
            size_bytes = 0
            for chunk in answer.stream(1 << 20, decode_content=False):
                if (size_bytes := size_bytes + len(chunk)) > DOWNLOAD_BYTES_MAX:
                    raise Unreachable(f"{url} sends more than {DOWNLOAD_BYTES_MAX >> 20} MiB")
                yield chunk
    except (urllib3.exceptions.HTTPError, OSError) as error:
        host = urlsplit(getattr(error, "url", None) or "").hostname or getattr(
            getattr(error, "pool", None), "host", ""
        )
        raise Unreachable(
            f"{describe_download(url, host)} cannot be downloaded: {getattr(error, 'reason', error)}{through}"
        ) from error


def describe_download(url: str, last_host: str | None = None) -> str:
    return url if last_host in {None, "", urlsplit(url).hostname} else f"{url} (redirected to {last_host})"
