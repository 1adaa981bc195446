"""A client that writes all the time, and when it was answered."""

import base64
import contextlib
import itertools
import json
import threading
import time
from datetime import datetime
from typing import Any, Self

import urllib3

from deploy.lab.https import Identity
from deploy.lab.spec import Etcd


def parse_time(record: dict[str, Any]) -> float:
    return datetime.fromisoformat(record["time"]).timestamp()


class WriteLoad:
    """Posts to its URLs by turns until it is told to stop; `written` are the times of its answers."""

    def __init__(self, urls: tuple[str, ...], identity: Identity, body: dict[str, Any]) -> None:
        self.written: list[float] = []
        self.stop = threading.Event()
        self.urls, self.body = urls, json.dumps(body).encode()
        tls = {"ca_certs": identity.ca, "cert_file": identity.cert, "key_file": identity.key}
        self.pool = urllib3.PoolManager(**tls, retries=False, headers={"Content-Type": "application/json"})
        self.thread = threading.Thread(target=self.run)

    @classmethod
    def of(cls, etcd: Etcd) -> Self:
        """A client that writes through every member."""
        key = base64.b64encode(b"/hammer").decode()
        urls = tuple(f"{url}/v3/kv/put" for url in etcd.endpoints)
        return cls(urls, Identity(etcd.ca, etcd.cert, etcd.key), {"key": key, "value": key})

    def run(self) -> None:
        for url in itertools.cycle(self.urls):
            if self.stop.is_set():
                return
            with contextlib.suppress(urllib3.exceptions.HTTPError):
                if self.pool.request("POST", url, body=self.body, timeout=0.5).status in (200, 201):
                    self.written.append(time.time())

    def check(self, trail: list[dict[str, Any]]) -> None:
        """It wrote before the data was swapped and after the clients were admitted, and not between."""
        swapped = max(parse_time(record) for record in trail if record.get("step") == "swap")
        admitted = min(parse_time(record) for record in trail if record.get("argv", [])[:1] == ["/usr/sbin/nft"])
        assert [each for each in self.written if swapped < each < admitted] == []
        assert min(self.written) < swapped < admitted < max(self.written)

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        self.thread.join()
