"""A cluster that has stopped after an upgrade, before any backup of the new version."""

from pathlib import Path

import pytest

from tests.support.cluster.surveyed_cluster import ETCD_ARGV, SurveyedCluster


@pytest.mark.parametrize(("installed", "refused"), [("3.7.0", False), ("3.6.14", True), ("", True)])
def test_backup_needs_no_override_if_etcd_was_upgraded_with_its_tool(
    tmp_path: Path, installed: str, refused: bool
) -> None:
    surveyed = SurveyedCluster(tmp_path)
    surveyed.backup_run.cluster.silent = set("abc")
    for machine in surveyed.backup_run.machines.values():
        machine.tools = {"/usr/local/bin/etcdutl": "3.7.0", ETCD_ARGV[0]: installed}
        machine.units["etcd.service"].state = "failed"
    assert ("version" in [gate.id for gate in surveyed.plan().refusals]) is refused
