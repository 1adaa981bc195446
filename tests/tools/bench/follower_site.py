"""A daemon with clusters of one member each and an S3 server, all as plain processes."""

import json
import tempfile
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from deploy.lab import s3
from deploy.lab.age import OURS, make_recipients
from deploy.lab.binaries import ETCD, TEMPORAL, VERSITYGW, make_recipe
from deploy.lab.errors import LabError
from deploy.lab.https import Caller, Identity
from deploy.lab.process import poll_until
from tests.tools.bench.fleet import PKI, build_inventory, run_member, run_quorate
from worker.state.daemon_notes import read_follower_states

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.process import Say
    from deploy.lab.spec import S3

FIRST_BACKUPS_S = 900


@dataclass(frozen=True, slots=True)
class FollowerSite:
    home: Path
    urls: list[str]

    @property
    def daemon_pid(self) -> int:
        return int(json.loads((self.home / "state" / "daemon.json").read_text())["pid"])

    def connect_member(self, number: int) -> Caller:
        files = (str(self.home / f"etcd-{number}" / name) for name in PKI.values())
        return Caller(self.urls[number], Identity(*files))

    def count_requests(self) -> int:
        """Count all requests that the S3 server has answered."""
        return (self.home / "requests.log").read_bytes().count(b"\n")

    def list_segments(self) -> list[Path]:
        return list((self.home / "s3" / "data").rglob("*.seg"))


@contextmanager
def run_site(clusters: int, say: Say, *, continuous: bool) -> Iterator[FollowerSite]:
    """Start everything anew. The daemon has taken a backup in both cases, so that it has loaded the same code."""
    for recipe in (ETCD["3.6"], TEMPORAL, VERSITYGW):
        make_recipe(recipe, say)
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder, ExitStack() as stack:
        home, config = Path(folder), Path(folder) / "quorate.yaml"
        urls = [stack.enter_context(run_member(home / f"etcd-{number}")) for number in range(clusters)]
        stack.callback(s3.stop_store, home / "s3")
        store = s3.start_store(home / "s3", "bench", request_log=home / "requests.log")
        config.write_text(yaml.safe_dump(build_site_inventory(home, urls, store, continuous=continuous)))
        stack.callback(run_quorate, config, "down")
        run_quorate(config, "up", "--detach")
        if continuous:
            wait_for_chains(home / "state", clusters)
        else:
            run_quorate(config, "backup", "c000")
        yield FollowerSite(home, urls)


def build_site_inventory(home: Path, urls: list[str], store: S3, *, continuous: bool) -> dict[str, Any]:
    """Build an inventory with encrypted backups and no schedule."""
    inventory = build_inventory(home, urls, len(urls))
    keys = {name: f"file:{home}/s3/{name}" for name in ("access_key", "secret_key")}
    inventory["stores"]["here"] = {
        "s3": {"endpoint": store.endpoint, "bucket": store.bucket, "region": s3.REGION, "path_style": True, **keys}
    }
    for cluster in inventory["clusters"].values():
        cluster["backup"] = {
            "store": "here",
            "recipients": list(make_recipients(home)),
            "identities": [f"file:{home / OURS}"],
            "bundle": False,  # no node answers SSH
            "continuous": continuous,
        }
    return inventory


def wait_for_chains(state: Path, clusters: int) -> None:
    """Wait until the chain of every cluster has its full backup."""

    def count_chains() -> int:
        return sum(each.has_backup for each in read_follower_states(state).values())

    if not poll_until(lambda: count_chains() == clusters, FIRST_BACKUPS_S, 1):
        raise LabError(f"after {FIRST_BACKUPS_S} s, {count_chains()} of {clusters} followers have a full backup")
