"""A damaged record of an earlier restore prevents no restore."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.restore.restore_request import restore_request

KEY = "demo/operations/restore-0/outcome.json"


@pytest.mark.parametrize("text", [b'{"oper', b'{"a":1}', b"[1]"])
def test_restore_is_planned_and_the_damaged_record_is_named(tmp_path: Path, text: bytes) -> None:
    cluster, messages = SurveyedCluster(tmp_path), list[str]()
    cluster.store.put(KEY, iter([text]), lambda *_: None)
    plan = replace(cluster.surveyor(), report_progress=messages.append).plan(restore_request(tmp_path))
    assert plan.chosen.snapshot.id
    assert f"the record {KEY} in the store is damaged and is ignored" in messages
