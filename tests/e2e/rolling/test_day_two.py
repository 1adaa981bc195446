"""Every runbook between two disasters once on real nodes. In each the daemon and Temporal are killed at one step."""

import base64
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.remedies import assert_mended
from tests.support.e2e.rolling_work import at_seeded_step, list_members, on_node

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def changing() -> Iterator[QuorateCli]:
    for quorate in work.run_changing_lab("d", members=1, etcd="3.5", spares=2, sandbox=True):
        work.name_authority(quorate)
        yield quorate


def test_preflight_measures_a_member_and_a_new_machine_and_leaves_nothing(changing: QuorateCli) -> None:
    work.run_preflight(changing)


def test_migration_moves_the_cluster_and_keeps_its_id_and_the_old_data(changing: QuorateCli) -> None:
    work.migrate(changing, list_members(changing)[:1], at_seeded_step)


def test_cluster_grows_to_three_starts_a_failed_member_and_shrinks_to_one(changing: QuorateCli) -> None:
    work.grow(changing, 2, at_seeded_step)
    stays, *others = list_members(changing)
    work.fail_etcd(changing, stays)
    (lost,) = (each for each in changing.json("inspect", changing.cluster, exit_code=3)["findings"] if each["remedy"])
    assert lost["remedy"]["command"].endswith(f"start-member {changing.cluster} {stays.name}")
    work.assert_whole(
        changing, work.run_runbook(changing, "start-member", stays.name, kill=at_seeded_step), "started"
    )
    work.fail_etcd(changing, others[0])
    assert_mended(changing, "process_failed", "started")
    work.shrink(changing, others)


@pytest.mark.parametrize(
    ("words", "outcome"),
    [
        (("maintain", *work.override("not-worth-it", "single-member")), "maintained"),
        (("rotate-certificates",), "rotated"),
    ],
    ids=["maintain", "rotate-certificates"],
)
def test_runbook_without_restarts_survives_a_kill(changing: QuorateCli, words: tuple[str, ...], outcome: str) -> None:
    work.assert_whole(changing, work.run_runbook(changing, *words, kill=at_seeded_step), outcome)


def test_member_gets_another_address_and_keeps_its_id(changing: QuorateCli) -> None:
    work.move(changing, list_members(changing)[0], at_seeded_step)


def test_upgrade_is_rehearsed_in_the_sandbox_and_replaces_the_restore_tool_too(
    changing: QuorateCli, tmp_path: Path
) -> None:
    version, *release = work.pack_release("3.6", tmp_path)
    result = work.upgrade(changing, version, *release, kill=at_seeded_step)
    assert ("rehearse", "done") in {(step["id"], step["state"]) for step in result["steps"]}
    assert version in on_node(changing, list_members(changing)[0], "etcdutl version")
    assert on_node(changing, changing.lab.sandbox, "ls -A /var/lib/quorate/sandbox/data") == ""


def test_new_authority_has_its_key_only_where_the_old_one_was(changing: QuorateCli) -> None:
    node, own = list_members(changing)[0], changing.lab.folder / "pki" / "ca.key"
    old = own.read_text()
    on_node(changing, node, f"umask 077; cat >/etc/etcd/pki/ca.key <<'EOF'\n{old}EOF")
    work.rotate_authority(changing, at_seeded_step)
    key = own.read_bytes()
    line = key.splitlines()[2]
    assert line.decode() not in old
    assert (
        on_node(changing, node, f"grep -rlF -- '{line.decode()}' /etc /var/lib/quorate /var/log")
        == "/etc/etcd/pki/ca.key"
    )
    assert on_node(changing, node, "stat -c %a /etc/etcd/pki/ca.key") == "600"
    stored = b"".join(path.read_bytes() for path in changing.state.rglob("*") if path.is_file())
    assert line not in stored
    assert base64.b64encode(key) not in stored
