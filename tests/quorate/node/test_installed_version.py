"""The version of etcd that a stopped node would start."""

import subprocess
from pathlib import Path

import pytest

from quorate.node.facts.probe import NodeState
from quorate.node.programs.etcd_release import build_version_query, parse_etcd_version
from tests.support.cluster.demo_cluster import inventory
from tests.support.node.visited_nodes import visited_node


@pytest.mark.parametrize(
    ("text", "version"),
    [
        ("etcd Version: 3.5.21\nGo Version: go1.23.4", "3.5.21"),
        ("etcd-v3.6.7-linux-amd64.tar.gz", "3.6.7"),
        ("10.3.0.1", ""),
    ],
)
def test_version_is_read_from_output_or_from_a_name(text: str, version: str) -> None:
    assert parse_etcd_version(text) == version


def test_program_of_the_unit_is_asked(tmp_path: Path) -> None:
    cluster, node = inventory(tmp_path).cluster("demo"), visited_node("a").there
    assert node
    assert str(build_version_query(cluster, node)) == "/usr/local/bin/etcd --version"
    assert build_version_query(cluster, NodeState()) is None


def test_k3s_tells_its_etcd_in_the_list_of_its_modules(tmp_path: Path) -> None:
    program = tmp_path / "data/current/bin/k3s"
    program.parent.mkdir(parents=True)
    program.write_bytes(
        b"\0\xff\ndep\tgo.etcd.io/etcd/server/v3\tv3.6.5\n=>\tgithub.com/k3s-io/etcd/server/v3\tv3.6.7-k3s1\t\n"
    )
    cluster = inventory(tmp_path).cluster("demo")
    etcd = cluster.etcd.model_copy(update={"data_dir": f"{tmp_path}/server/db/etcd"})
    query = build_version_query(cluster.model_copy(update={"distribution": "k3s", "etcd": etcd}), NodeState())
    assert query
    assert parse_etcd_version(subprocess.check_output(query.argv, text=True)) == "3.6.7"
