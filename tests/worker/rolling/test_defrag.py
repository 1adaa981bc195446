"""`quorate defrag` on real members whose databases are full: afterwards they take writes again."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.etcd.etcd_processes import EtcdCluster
from tests.support.etcd.full_etcd import full_cluster

pytestmark = [pytest.mark.slow, pytest.mark.server]


@pytest.fixture(params=["3.6", pytest.param("3.4", marks=pytest.mark.long)])
def full(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[EtcdCluster]:
    with full_cluster(request.param, tmp_path / "etcd") as cluster:
        yield cluster


@pytest.fixture
def cli(tmp_path: Path, full: EtcdCluster, capsys: Capture) -> InProcessCli:
    """`full` comes before `capsys`, because the first download of an etcd prints a line."""
    cli = InProcessCli(tmp_path, capsys)
    text = INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store")
    for number, member in enumerate(full.members, 1):
        text = text.replace(f"http://127.0.0.{number}:11", member.target.url)
    cli.config.write_text(text)
    return cli


def test_defrag_of_full_cluster_allows_writes_and_keeps_all_keys(cli: InProcessCli, full: EtcdCluster) -> None:
    code, output = cli.json("defrag", "demo", "--confirm", "demo")
    assert (code, output["outcome"], output["error"]) == (0, "defragmented", None), output
    assert sorted(each["member"] for each in output["members"]) == ["a", "b", "c"]
    assert all(each["after_bytes"] < each["before_bytes"] / 2 for each in output["members"])
    assert output["disarmed"]
    with full.first.at() as etcd:
        assert (etcd.get("kept"), len(etcd.get("large") or b"")) == (b"a value", 1 << 20)
        assert etcd.put("new", b"") > output["revision"]
        assert not etcd.look().alarms
    code, told, _ = cli("audit", "show", output["operation"])
    assert (code, told.count("etcd defrag"), told.count("etcd compact")) == (0, 3, 1)


def test_defrag_needs_confirmation_and_quorum(cli: InProcessCli, full: EtcdCluster) -> None:
    code, _, refused = cli("defrag", "demo")
    assert (code, "defrag demo --confirm demo" in refused) == (2, True)
    for member in full.members[1:]:
        member.kill()
    code, output = cli.json("defrag", "demo", "--confirm", "demo")
    assert (code, "1 members answer, 2 are needed; nothing was changed" in output["error"]["message"]) == (4, True)
    assert not (cli.root / "state" / "operations").exists()


def test_defrag_dry_run_shows_members_and_keeps_the_alarm(cli: InProcessCli, full: EtcdCluster) -> None:
    code, output = cli.json("defrag", "demo", "--dry-run")
    assert (code, output["outcome"], len(output["plan"]["members"])) == (0, "planned", 3)
    assert output["next"].endswith(" defrag demo")
    with full.first.at() as etcd:
        assert etcd.look().alarms
    assert not (cli.root / "state" / "operations").exists()
