"""Two inventories in one Temporal namespace, each with a daemon and a standby, and each with a cluster `prod`."""

import json
import re
import urllib.request
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from urllib.error import HTTPError

import pytest
import yaml
from temporalio.testing import WorkflowEnvironment

from activities.adapters.crypto.signatures import load_signing_key
from deploy.lab.lab import Lab
from deploy.lab.spec import S3, Etcd
from quorate.inventory.backup_policy import UNENCRYPTED_BACKUP_CONSENT
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.server, pytest.mark.long]
DEADLINE_S = 300


@dataclass
class Site:
    """One inventory. Its nodes have no SSH server, which a backup does not need."""

    name: str
    folder: Path
    temporal_address: str
    stack: ExitStack

    def start_clusters(self, host):
        self.store = self.folder / "store"
        self.store.mkdir(parents=True)
        self.cluster_ids = {}
        for name in ("prod", f"only-{self.name}"):
            etcd = self.stack.enter_context(run_etcd("3.6", self.folder / name)).first
            with etcd.at() as client:
                status = client.look()
            self.cluster_ids[name] = status.cluster_id
            urls = {"peer_urls": list(status.members[0].peer_urls), "client_urls": [etcd.target.url]}
            cluster = {"members": [{"name": "a", "host": host, **urls}], "etcd": {"data_dir": f"/data/{name}"}}
            (self.folder / f"{name}.yaml").write_text(yaml.safe_dump({"clusters": {name: cluster}}))

    def install(self, machine, **fields):
        """Write the main file of one machine. All machines of the site include the same clusters."""
        home = self.folder / machine
        home.mkdir(exist_ok=True)
        ssh = {"user": "nobody", "identity": f"file:{home}/id", "known_hosts": f"{home}/known_hosts", "port": 1}
        inventory = {
            "apiVersion": "quorate/v1",
            "id": self.name,
            "state_dir": str(home / "state"),
            "temporal": {"address": self.temporal_address},
            "console": {"listen": "127.0.0.1:0"},
            "stores": {"here": {"directory": str(self.store)}},
            "defaults": {
                "ssh": ssh,
                "trust": self.create_keys(),
                "backup": {"store": "here", "schedule": {"every": "30s"}, "unencrypted": UNENCRYPTED_BACKUP_CONSENT},
            },
            "include": ["../*.yaml"],
        }
        config = home / "quorate.yaml"
        config.write_text(yaml.safe_dump(inventory | fields))
        cli = QuorateCli(Lab(str(config), (), Etcd((), "", "", ""), S3("", "", "", ""), None), config)
        self.stack.callback(cli.down)
        return cli

    def create_keys(self):
        """Return the keys of both machines of the site."""
        return [
            load_signing_key(self.folder / each / "state/signing.key").public_key for each in ("daemon", "standby")
        ]

    def read_manifests(self):
        return [json.loads(path.read_text()) for path in self.store.glob("*/*/*/manifest.json")]

    def wait_for_backups(self, cli):
        """Wait until this machine has taken a further scheduled backup of each cluster."""
        earlier = list_records(cli)

        def list_clusters():
            newer = list_records(cli) - earlier
            return {each["cluster"] for each in self.read_manifests() if each["operation"] in newer}

        wait_until(lambda: list_clusters() == set(self.cluster_ids), DEADLINE_S, 0.5)


def list_records(cli):
    return {path.name for path in cli.state.glob("operations/backup-*")}


def is_standby(cli):
    return bool(json.loads((cli.state / "daemon.json").read_text()).get("standby"))


def log_in(cli):
    """Return a function that reads a page of the machine's console."""
    link = cli.json("console")["url"]
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
    browser.open(link, timeout=60).close()
    return lambda path: browser.open(link.partition("/login")[0] + path, timeout=60).read().decode()


@pytest.fixture
async def address(temporal_binary):
    """Start a Temporal server for this test alone, because its schedules stay."""
    async with await WorkflowEnvironment.start_local(dev_server_existing_path=str(temporal_binary)) as server:
        yield server.client.service_client.config.target_host


@pytest.fixture
def sites(tmp_path, address):
    with ExitStack() as stack:
        # One id begins with the other, so that a search by the bare id would find both.
        sites = [Site(name, tmp_path / name, address, stack) for name in ("east", "eastern")]
        for site, host in zip(sites, ("127.0.0.1", "127.0.0.2"), strict=True):
            site.start_clusters(host)
        yield sites


def check_shows_only_its_own(site, cli, other):
    assert {(each["cluster"], each["cluster_id"]) for each in site.read_manifests()} == set(site.cluster_ids.items())
    clusters = json.loads(cli.run("-o", "json").stdout)["clusters"]
    assert {each["cluster"] for each in clusters} == set(site.cluster_ids)
    read_page = log_in(cli)
    assert set(re.findall(r"only-\w+", read_page("/"))) == {f"only-{site.name}"}
    assert set(re.findall(r"only-\w+", cli.run("schedule", "ls").stdout)) == {f"only-{site.name}"}
    own, foreign = ({each["operation"] for each in one.read_manifests()} for one in (site, other))
    listed = set(re.findall(r"backup-\w{26}", str(cli.json("operations", "ls"))))
    assert listed & own and not listed & foreign
    for path in (f"/clusters/only-{other.name}", f"/operations/{min(foreign)}"):
        with pytest.raises(HTTPError, match=r"40[04]"):
            read_page(path)
    assert min(own) in read_page(f"/operations/{min(own)}")


def test_two_inventories_stay_apart_also_through_a_takeover(sites):
    first, second = sites
    first_daemon, first_standby = first.install("daemon"), first.install("standby")
    first_daemon.up()
    first.wait_for_backups(first_daemon)

    same_id = second.install("daemon", id=first.name).json("up", "--standby", "--detach", exit_code=4)
    assert "uses `id: east` for other clusters" in same_id["error"]["message"]
    same_store = second.install("daemon", stores={"here": {"directory": str(first.store)}})
    assert "another cluster named prod" in same_store.json("up", "--detach", exit_code=4)["error"]["message"]

    second_daemon, second_standby = second.install("daemon"), second.install("standby")
    second_daemon.up()
    for standby in (first_standby, second_standby):
        started = standby.run("up", "--standby", "--detach", "-o", "json")  # a backup may not count yet
        assert (started.returncode in {0, 3}, json.loads(started.stdout)["daemon"]) == (True, "stands by")
    second.wait_for_backups(second_daemon)

    first_daemon.kill("daemon")
    first.wait_for_backups(first_standby)
    second.wait_for_backups(second_daemon)
    assert list(map(is_standby, (first_standby, second_daemon, second_standby))) == [False, False, True]
    assert not list_records(second_standby)
    check_shows_only_its_own(first, first_standby, second)
    check_shows_only_its_own(second, second_daemon, first)
