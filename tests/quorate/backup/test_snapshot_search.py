"""The search for snapshots on a node, and the ways to recover that it gives."""

import gzip
import os
import subprocess
from dataclasses import replace
from pathlib import Path

from quorate.backup.snapshot_file import (
    LIST_FILES,
    RANCHER_CONFIGS,
    SEARCH,
    USUAL_PLACES,
    FileLocation,
    FoundSnapshot,
    parse_found_snapshots,
)
from quorate.cluster.state import NOT_ASKED, OutageDetails
from quorate.common.errors import NoAnswer
from quorate.diagnosis.recovery_sources import OWN_FILE_OPTION, offer_snapshot_files
from quorate.etcd.database.tree_writer import build_sample_snapshot
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN
from tests.support.cluster.surveyed_cluster import SurveyedCluster

SNAPSHOT = build_sample_snapshot()


def test_search_finds_snapshots_and_nothing_else(tmp_path: Path) -> None:
    files = {
        "old.db": SNAPSHOT,
        "daily/it's $(a) name": SNAPSHOT,
        "new.db.gz": gzip.compress(SNAPSHOT),
        "cut.db": SNAPSHOT[:5000],
        "unfinished.db.part": SNAPSHOT,
        "member/snap/db": SNAPSHOT[:-32],
        "backup.log.1.gz": gzip.compress(os.urandom(99)),
        "files.tar.gz": gzip.compress(os.urandom(99)),
        "notes.db": b"text" * 200,
        "two\n1 544 lines/snapshot.db": SNAPSHOT,
        "open.db": SNAPSHOT,
        "future.db": SNAPSHOT,
        **{f"{number}.db.sha256": b"a checksum" for number in range(50)},
    }
    for age, (name, data) in enumerate(files.items(), 1):
        path = tmp_path / "etcd" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        os.utime(path, (age, age))
    (tmp_path / "etcd" / "open.db").chmod(0o666)
    os.utime(tmp_path / "etcd" / "future.db", (4e9, 4e9))
    script = LIST_FILES.replace(" ".join(RANCHER_CONFIGS), "/dev/null").replace(
        " ".join(USUAL_PLACES), f"{tmp_path}/missing*"
    )
    output = subprocess.run(("sh", "-c", SEARCH, script, tmp_path / "etcd"), capture_output=True, check=True).stdout
    found = [(str(each.location), each.modified_at) for each in parse_found_snapshots("a", output)]
    assert found == [(f"a:{tmp_path}/etcd/{name}", age) for age, name in enumerate(files, 1) if age <= 3][::-1]


def test_search_includes_the_folder_that_k3s_is_set_to(tmp_path: Path) -> None:
    (tmp_path / "config.yaml").write_text(f'etcd-snapshot-dir: "{tmp_path}"\n')
    (tmp_path / "etcd-snapshot-a-1").write_bytes(SNAPSHOT)
    script = LIST_FILES.replace(" ".join(RANCHER_CONFIGS), f"{tmp_path}/config.yaml")
    argv = ("sh", "-c", SEARCH, script.replace(" ".join(USUAL_PLACES), ""))
    (found,) = parse_found_snapshots("a", subprocess.run(argv, capture_output=True, check=True).stdout)
    assert found.location.path == f"{tmp_path}/etcd-snapshot-a-1"


def test_last_modified_files_of_all_nodes_are_offered_without_a_bound_of_the_loss() -> None:
    def list_files(member: str, *times: int) -> tuple[FoundSnapshot, ...]:
        return tuple(FoundSnapshot(FileLocation(f"/backup/{each}.db", member), 4128, each) for each in times)

    files = {"a": list_files("a", 4, 1), "b": NoAnswer("late"), "c": list_files("c", 5, 3)}
    seen = replace(CLUSTER_DOWN, outage=OutageDetails(snapshot_files=files))
    ways = offer_snapshot_files("demo", seen, has_other_source=False)
    assert [each.command for each in ways] == [
        f"quorate restore demo --snapshot {each}" for each in ("c:/backup/5.db", "a:/backup/4.db", "c:/backup/3.db")
    ]
    assert [each.source.write_loss.estimate for each in ways] == [None] * 3


def test_option_is_named_only_if_nothing_else_can_be_restored() -> None:
    (way,) = offer_snapshot_files("demo", CLUSTER_DOWN, has_other_source=False)
    assert (way.id, way.advice.arguments[-2:]) == (OWN_FILE_OPTION, ("--snapshot", "FILE"))
    assert offer_snapshot_files("demo", CLUSTER_DOWN, has_other_source=True) == ()


def test_nodes_of_a_healthy_cluster_are_not_searched(tmp_path: Path) -> None:
    whole = inventory(tmp_path)
    seen = SurveyedCluster(tmp_path).surveyor().survey("demo", whole.clusters["demo"], whole.stores["here"])
    assert (seen.has_quorum, seen.outage.snapshot_files) == (True, NOT_ASKED)
