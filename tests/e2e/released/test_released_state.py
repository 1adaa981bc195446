"""The state directory of a released version, whose daemon was killed, is opened by the daemon of today."""

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from activities.adapters.etcd.client import GrpcEtcd
from deploy.lab.spec import S3, Etcd, Lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.etcd.etcd_processes import run_restored_etcd
from tests.support.released.sample_files import (
    HOMES,
    KEY,
    PORT,
    SAMPLES,
    mark_middle_versions,
    rewrite_database,
    sample,
    unpack_home,
)

pytestmark = pytest.mark.server


SINGLE_MEMBERS = [each for each in SAMPLES if each[1] in {"alone", "no-ssh"}]


@pytest.fixture(params=mark_middle_versions(SINGLE_MEMBERS, lambda each: each[1]), ids="-".join)
def version_and_cluster(request: pytest.FixtureRequest) -> tuple[str, str]:
    return request.param


@pytest.fixture
def quorate(version_and_cluster: tuple[str, str], temporal_binary: Path, tmp_path: Path) -> Iterator[QuorateCli]:
    """With the member that a backup waits for; it was restored from the newest backup of then."""
    version, cluster = version_and_cluster
    folder = Path(tempfile.mkdtemp(dir="/tmp"))  # as long as the path that is in Temporal's database
    config = unpack_home(version, cluster, folder) / "quorate.yaml"
    product = QuorateCli(Lab(str(config), (), Etcd((), "", "", ""), S3("", "", "", ""), None), config)
    try:
        newest = product.json("snapshots", "ls", cluster)["snapshots"][0]["snapshot"]
        product.json("snapshots", "pull", newest, str(tmp_path / "pulled.db"))
        with run_restored_etcd("3.6", tmp_path / "pulled.db", tmp_path) as member:
            assert isinstance(member, GrpcEtcd)
            assert member.get(KEY) == b"there"
            port = member.target.url.rpartition(":")[2]
            inventory = yaml.safe_load(config.read_text().replace(f":{PORT}", f":{port}"))
            inventory["temporal"] = {"binary": str(temporal_binary)}
            config.write_text(yaml.safe_dump(inventory))
            changes = {HOMES[cluster]: str(folder), f"127.0.0.1:{PORT}": f"127.0.0.1:{port}"}
            for database in folder.glob("state/temporal-*.db"):
                rewrite_database(database, changes)
            try:
                product.up()
                yield product
            finally:
                product.down()
    finally:
        shutil.rmtree(folder)


def test_an_open_backup_goes_on_and_a_paused_schedule_stays_so(
    quorate: QuorateCli, version_and_cluster: tuple[str, str]
) -> None:
    version, cluster = version_and_cluster
    begun = sample(version, f"answers-{cluster}")[-1]["answer"]["operation"]
    ended = quorate.json("watch", begun)
    assert (ended["outcome"], ended["operation"]) == ("verified", begun)
    assert quorate.json("snapshots", "verify", ended["snapshot"])["ok"]
    assert quorate.run("audit", "verify", begun).returncode == 0
    (schedule,) = quorate.json("schedule", "ls", exit_code=3)["schedules"]
    assert (schedule["cluster"], schedule["paused"]) == (cluster, True)
    assert "etcd is being upgraded" in schedule["note"]
