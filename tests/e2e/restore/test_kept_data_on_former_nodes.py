"""Old data is reported after its time, and the commands of the findings remove it."""

import subprocess
from collections.abc import Iterator

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.quorate_cli import QuorateCli

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def quorate() -> Iterator[QuorateCli]:
    yield from work.run_changing_lab("kd", members=1, etcd="3.6", spares=1)


def test_findings_lead_to_the_removal_of_old_data_on_a_member_and_on_a_removed_node(quorate: QuorateCli) -> None:
    cluster, (old,) = quorate.cluster, work.list_members(quorate)
    work.migrate(quorate, [old])
    quorate.backup()
    quorate.restore("--snapshot", f"{cluster}/latest", *work.override("quorum-healthy"))
    quorate.backup()
    assert quorate.json("inspect", cluster)["findings"] == []

    write_fields(quorate, {"clusters": {cluster: {"keep": "1s"}}})
    quorate.reload()
    on_member, on_former = quorate.json("inspect", cluster, exit_code=3)["findings"]
    assert (on_member["id"], on_former["id"]) == ("kept-data", "kept-data")
    assert on_member["next"].endswith(f"tidy {cluster}")
    quorate.json("tidy", cluster, "--confirm", cluster)
    subprocess.run(["sh", "-c", on_former["next"]], check=True, timeout=60)
    assert work.on_node(quorate, old, "find /var/lib/etcd -type f -name db -o -name '*.wal'") == ""
    assert quorate.json("inspect", cluster)["findings"] == []
