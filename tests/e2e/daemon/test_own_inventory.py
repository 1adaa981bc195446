"""On real nodes the daemon restores by its own inventory, its own notes and its own signatures."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.support.e2e import rolling_work as work
from tests.support.e2e.inventory_edits import temporary_cluster_fields, write_fields
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
HEALTHY = work.override("quorum-healthy")
TOOL = "/usr/local/bin/etcdutl"


@pytest.fixture(scope="module")
def quorate() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("own", members=1, etcd="3.6", spares=1)


def copy_inventory(quorate: QuorateCli, tmp_path: Path, **fields: object) -> QuorateCli:
    copy = QuorateCli(quorate.lab, Path(shutil.copy(quorate.config, tmp_path)))
    write_fields(copy, {"clusters": {quorate.cluster: fields}})
    return copy


def test_copy_cannot_lower_approval_but_may_have_its_own_keys_and_break_glass(
    quorate: QuorateCli, tmp_path: Path
) -> None:
    ssh = yaml.safe_load(quorate.config.read_text())["clusters"][quorate.cluster]["ssh"]
    identity = shutil.copy(ssh["identity"].removeprefix("file:"), tmp_path / "own-key")
    with temporary_cluster_fields(quorate, approval={"people": 2}):
        refused = copy_inventory(quorate, tmp_path, approval={"people": 1}).restore(*HEALTHY, exit_code=4)
        assert f"in approval of {quorate.cluster}" in refused["error"]["message"]
        copy = copy_inventory(quorate, tmp_path, ssh={"identity": f"file:{identity}"})
        result = copy.restore(*HEALTHY, "--break-glass", "--incident", "INC-1")
    assert result["outcome"] == "restored"
    assert str(identity) not in (quorate.state / "operations" / result["operation"] / "plan.json").read_text()


def test_operation_is_adopted_from_a_copy_with_other_rules(quorate: QuorateCli, tmp_path: Path) -> None:
    known = set(quorate.state.glob("operations/restore-*"))
    with quorate.begin_restore(*HEALTHY) as running:
        wait_until(lambda: set(quorate.state.glob("operations/restore-*")) != known)
        wait_until(lambda: any(each.get("step") == "stage" for each in quorate.trail()))
        quorate.kill("daemon")
        running.kill()
    quorate.down()
    for database in quorate.state.glob("temporal-*.db*"):
        database.unlink()
    quorate.up()
    held = copy_inventory(quorate, tmp_path, approval={"people": 2}).json("adopt", quorate.cluster, exit_code=10)
    quorate.json("retry", held["operation"])
    assert quorate.json("watch", held["operation"])["outcome"] == "restored"


def test_tool_of_the_store_runs_if_it_is_signed_or_a_person_says_so(quorate: QuorateCli) -> None:
    node, key = quorate.lab.nodes[0], quorate.state / "signing.key"
    work.on_node(quorate, node, f"mv {TOOL} {TOOL}.away")
    try:
        assert quorate.restore(*HEALTHY)["outcome"] == "restored"
        quorate.down()
        key.unlink()
        quorate.up()
        quorate.backup()  # the earlier ones no longer count
        assert [gate["id"] for gate in quorate.restore(*HEALTHY, exit_code=4)["refusals"]] == ["tool-unsigned"]
        assert quorate.restore(*work.override("quorum-healthy", "tool-unsigned"))["outcome"] == "restored"
    finally:
        work.on_node(quorate, node, f"mv {TOOL}.away {TOOL}")


def test_restore_does_not_bring_back_a_member_that_the_inventory_still_lists(quorate: QuorateCli) -> None:
    """The command edits only the copy with which it was typed."""
    (old,), earlier = work.list_members(quorate), quorate.backup()["snapshot"]
    work.enlist(quorate, 1)
    copy = QuorateCli(quorate.lab, Path(shutil.copy(quorate.config, quorate.config.with_name("copy.yaml"))))
    work.run_runbook(copy, "migrate", "--remove", old.name, *work.BUSY_MACHINE)
    assert old in work.list_members(quorate)
    result = quorate.restore(*HEALTHY, "--snapshot", earlier)
    assert result["outcome"] == "restored"
    assert any(each.startswith(f"{old.name} is not restored") for each in result["findings"])
    assert work.on_node(quorate, old, "pidof etcd || true") == ""
    assert copy.restore(*HEALTHY)["outcome"] == "restored"
