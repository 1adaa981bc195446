"""A daemon beside a real etcd and a real S3 server. Only the daemon's requests pass the proxy that counts them."""

import json
import os
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from deploy.lab import s3 as lab_s3
from deploy.lab.binaries import VERSITYGW, make_recipe
from quorate.ports import EtcdClient
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.s3_dialects import allow_only
from tests.support.backup.s3_fault_proxy import S3Request, S3Traffic, run_fault_proxy
from tests.support.cli.fast_command import QUORATE
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.repository import ROOT
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port

QUIET_S = 1.0
INVENTORY = """\
apiVersion: quorate/v1
state_dir: {root}/state
metrics: {{listen: "127.0.0.1:{metrics_port}"}}
stores:
  offsite:
    s3: {{bucket: {s3.bucket}, endpoint: "{s3.endpoint}", path_style: true, region: us-east-1,
          access_key: "file:{root}/s3/access_key", secret_key: "file:{root}/s3/secret_key"}}
clusters:
  demo:
    members: [{{name: a, client_urls: ["{client_url}"]}}]
    backup:
      store: offsite
      continuous: on
      recipients: [{key.recipient}]
      identities: ["{key.reference}"]
      retention: {{last: 1, min_verified: 1}}
"""


@dataclass(frozen=True)
class CountedSite:
    root: Path
    etcd: EtcdClient
    s3: lab_s3.S3
    proxy: str
    traffic: S3Traffic

    def run(self, *words: str, proxy: str = "") -> Any:
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environment |= {"AWS_EC2_METADATA_DISABLED": "true", "http_proxy": proxy}
        argv = [str(QUORATE), "--config", str(self.root / "quorate.yaml"), *words, "-o", "json"]
        done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=300, env=environment)
        assert done.returncode in {0, 3}, done.stdout + done.stderr
        return json.loads(done.stdout)

    @contextmanager
    def record_requests(self) -> Iterator[list[S3Request]]:
        """Collect the requests of a block, and those that follow it at once."""
        self.wait_until_quiet()
        first, requests = len(self.traffic.asked), list[S3Request]()
        yield requests
        self.wait_until_quiet()
        requests += self.traffic.asked[first:]

    def wait_until_quiet(self) -> None:
        first_seen_at: dict[int, float] = {}
        wait_until(
            lambda: time.monotonic() - first_seen_at.setdefault(len(self.traffic.asked), time.monotonic()) > QUIET_S,
            60,
        )


def read_usual_rights() -> frozenset[str]:
    guide = (ROOT / "runbooks/guides/stores.md").read_text()
    policy = json.loads(re.findall(r"## The usual policy.*?```json(.*?)```", guide, re.DOTALL)[0])
    return frozenset(right for each in policy["Statement"] for right in each["Action"])


@contextmanager
def run_counted_site(root: Path) -> Iterator[CountedSite]:
    """Start everything. The proxy refuses what the usual policy of the manual does not allow."""
    make_recipe(VERSITYGW, print)
    with ExitStack() as stack:
        stack.callback(lab_s3.stop_store, root / "s3")
        s3 = lab_s3.start_store(root / "s3", "costs")
        proxy, traffic = stack.enter_context(run_fault_proxy(s3.endpoint))
        traffic.faults = allow_only(read_usual_rights())
        member = stack.enter_context(run_etcd("3.6", root / "etcd")).first
        (root / "quorate.yaml").write_text(
            INVENTORY.format(
                root=root, s3=s3, metrics_port=find_free_port(), client_url=member.target.url, key=AgeKeyFile(root)
            )
        )
        site = CountedSite(root, stack.enter_context(member.at()), s3, proxy, traffic)
        stack.callback(site.run, "down")
        yield site
