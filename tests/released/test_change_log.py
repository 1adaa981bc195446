"""The change log of a released version is read and folded by the code of today, and gives what was written."""

import shutil
import time
from pathlib import Path

import pytest

from activities.continuous.log_upkeep import LogUpkeep
from tests.support.cli.in_process_cli import Capture
from tests.support.released.released_cli import ReleasedCli
from tests.support.released.released_log import Journal, read_journal, serve_snapshot
from tests.support.released.sample_files import LOG_VERSIONS, mark_middle_versions, sample, unpack_home

pytestmark = pytest.mark.slow
# Since 0.3.0, a deletion includes the pods that follow it. Deleted keys with a lease, keys that were written during a
# burst, and edits that follow another mistake have bursts of their own. These are the positions of the bursts of
# 0.3.0 that this regroups, and the bursts that replace them, by their positions today.
REGROUPED_POSITIONS = {"0.3.0": {1, 2, 5, 6, 7, 8, 10, 12, 13, 14}}
REPLACING_BURSTS = {
    "0.3.0": {
        1: ["written", 4, 4, "2026-12-28T06:54:24.640+00:00", 2],
        2: ["deleted", 5, 5, "2026-12-28T06:54:24.708+00:00", 1],
        3: ["written", 5, 7, "2026-12-28T06:54:24.708+00:00", 3],
        5: ["written", 8, 10, "2026-12-28T06:54:26.520+00:00", 2],
        7: ["deleted", 13, 13, "2026-12-28T06:54:28.258+00:00", 2],
        8: ["written", 14, 20, "2026-12-28T06:54:58.724+00:00", 6],
        9: ["written", 15, 20, "2026-12-28T06:54:58.756+00:00", 5],
        10: ["deleted", 17, 22, "2026-12-28T06:54:58.794+00:00", 6],
        11: ["written", 21, 21, "2026-12-28T06:55:00.377+00:00", 1],
        12: ["written", 21, 21, "2026-12-28T06:55:00.377+00:00", 1],
        14: ["written", 28, 38, "2026-12-28T06:56:18.081+00:00", 13],
        16: ["deleted", 30, 35, "2026-12-28T06:56:18.127+00:00", 4],
        17: ["deleted", 31, 31, "2026-12-28T06:56:18.214+00:00", 2],
        18: ["deleted", 31, 40, "2026-12-28T06:56:18.214+00:00", 6],
        19: ["deleted", 35, 41, "2026-12-28T06:56:19.128+00:00", 2],
        20: ["written", 39, 39, "2026-12-28T06:56:20.072+00:00", 2],
        21: ["deleted", 41, 41, "2026-12-28T06:56:20.102+00:00", 3],
    }
}


@pytest.fixture(scope="module", params=mark_middle_versions(LOG_VERSIONS))
def version(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def journal(version: str) -> Journal:
    return read_journal(version)


@pytest.fixture
def cli_with_spool(version: str, tmp_path: Path, capsys: Capture) -> ReleasedCli:
    return ReleasedCli(unpack_home(version, "logged", tmp_path / "home"), capsys)


@pytest.fixture
def cli(cli_with_spool: ReleasedCli) -> ReleasedCli:
    """The commands of these versions read only the store, so their recorded answers lack the spool's writes."""
    shutil.rmtree(cli_with_spool.home / "state/spool")
    return cli_with_spool


def assert_log_has_every_write(cli: ReleasedCli, journal: Journal, end: str = "stored") -> None:
    """Apply each chain to the state at its beginning, and compare all keys after every revision."""
    log, reached = cli.build_wiring().open_change_log("logged"), []
    for chain in log.read_index().chains:
        records, granted_s = dict(journal.states[chain.base_revision]), {}
        for each in log.read_transactions(chain.id, after=chain.base_revision):
            for change in each.changes:
                if change.is_deletion:
                    del records[change.key]
                else:
                    numbers = (change.create_revision, each.revision, change.version, change.lease)
                    records[change.key] = (change.value, *numbers)
            assert records == journal.states[each.revision], each.revision
            granted_s.update(each.leases)
        assert granted_s
        assert granted_s.items() <= journal.granted_s.items()
        reached.append(each.revision)
    assert reached == [journal.revisions["before_gap"], journal.revisions[end]]


def test_log_has_two_chains_with_a_gap_a_proof_and_merged_segments(cli: ReleasedCli, journal: Journal) -> None:
    log, at = cli.build_wiring().open_change_log("logged"), journal.revisions
    index = log.read_index()
    (first, second), (gap,) = index.chains, index.list_gaps()
    assert index.problems == {}
    assert [(each.first, each.last) for each in index.list_ranges(log.read_backups())] == [
        (at["first_backup"], at["before_gap"]),
        (at["after_gap"], at["stored"]),
    ]
    assert (gap.after_revision, gap.next_revision) == (at["before_gap"], at["after_gap"])
    assert "compacted" in gap.reason
    of_writes = [(each.first, each.last) for each in first.proofs if each.last > first.base_revision]
    assert of_writes == [(at["first_backup"] + 1, at["second_backup"])]
    assert len(first.segments) < 3 <= len(second.segments)  # five rounds of writes are merged, and three are not


def test_log_has_every_write_of_the_client(cli: ReleasedCli, journal: Journal) -> None:
    assert_log_has_every_write(cli, journal)


def test_writes_that_wait_in_the_spool_are_read(cli_with_spool: ReleasedCli, journal: Journal) -> None:
    assert_log_has_every_write(cli_with_spool, journal, "spooled")


def test_small_segments_are_merged_without_a_loss(cli: ReleasedCli, journal: Journal) -> None:
    log = cli.build_wiring().open_change_log("logged")
    small = log.read_index().chains[-1].segments
    result = LogUpkeep().maintain_log(log, {}, keep_s=86400, now=max(time.time(), small[-1].not_after + 7200))
    assert (result.merged, result.removed, result.findings) == (len(small), len(small), ())
    assert_log_has_every_write(cli, journal)


@pytest.mark.server
@pytest.mark.parametrize("moment", ["folded", pytest.param("before_gap", marks=pytest.mark.long), "stored"])
def test_moment_is_folded_and_etcd_serves_what_was_written(
    cli: ReleasedCli, journal: Journal, moment: str, tmp_path: Path
) -> None:
    revision = journal.revisions[moment]
    cli.json("snapshots", "pull", "logged", "--revision", str(revision), str(tmp_path / "moment.db"))
    with serve_snapshot(tmp_path / "moment.db", tmp_path) as etcd:
        assert etcd.read_records() == (revision, journal.states[revision])
        leases = {record[-1] for record in journal.states[revision].values()} - {0}
        assert leases
        assert {each: etcd.read_granted_s(each) for each in leases}.items() <= journal.granted_s.items()


@pytest.mark.server
def test_moment_that_the_release_has_folded_is_imported_and_served(
    cli: ReleasedCli, journal: Journal, tmp_path: Path
) -> None:
    revision = journal.revisions["folded"]
    backup = cli.json("snapshots", "ls", "logged")["snapshots"][0]
    origin = ("--cluster-id", backup["cluster_id"], "--etcd-version", backup["etcd_version"])
    imported = cli.json("snapshots", "import", str(cli.home / "moment.db"), "logged", *origin, exit_code=3)
    cli.json("snapshots", "pull", imported["snapshot"], str(tmp_path / "moment.db"))
    with serve_snapshot(tmp_path / "moment.db", tmp_path) as etcd:
        assert etcd.read_records() == (revision, journal.states[revision])


def regroup_bursts(released, version):
    bursts = [each for at, each in enumerate(released) if at not in REGROUPED_POSITIONS.get(version, ())]
    for position, burst in REPLACING_BURSTS.get(version, {}).items():
        bursts.insert(position, burst)
    return bursts


def count_deleted_keys(answer):
    return sum(each["keys"] for each in answer["bursts"] if each["action"] == "deleted")


def test_commands_name_the_same_moments_bursts_and_gap(cli: ReleasedCli, version: str) -> None:
    """A plan names its moment by the hash of the chain, so that hash must stay the same."""
    answers = sample(version, "answers-logged")
    *moments, in_gap = (each for each in answers if "verify" in each["command"] and "--all" not in each["command"])
    assert len(moments) == 2
    for each in moments:
        assert cli.repeat_command(each)["moment"].items() >= each["answer"]["moment"].items()
    offered = in_gap["answer"]["error"]["next"].partition("--revision")[2].split()[0]
    assert f"--revision {offered} " in cli.repeat_command(in_gap)["error"]["next"]

    (changes,) = (each for each in answers if each["command"][0] == "changes")
    then, now = changes["answer"], cli.repeat_command(changes)
    for part, fields in (
        ("bursts", ("action", "first_revision", "last_revision", "began_at", "keys")),
        ("gaps", ("after_revision", "since", "until", "damaged")),
    ):
        assert then[part]
        expected = [[each[name] for name in fields] for each in then[part]]
        if part == "bursts":
            expected = regroup_bursts(expected, version)
        assert [[each[name] for name in fields] for each in now[part]] == expected
    assert count_deleted_keys(now) == count_deleted_keys(then)
