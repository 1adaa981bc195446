"""The entry of new machines, the advice while they are blank, and the test whether the old ones answer."""

import socket
from typing import Any

import pytest

from activities.restore.site.survey import accepts_connection
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.rules import collect_findings
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, PathState
from quorate.restore.site.new_entry import move_urls
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.restore.lost_site import NEW, build_entry
from tests.support.state_changes import change_state
from worker.cli.views.terminal import format_next
from worker.service.setup.lost_site import format_setting

BLANK = ClusterState(nodes=dict.fromkeys(NEW, NodeState()), etcd=dict.fromkeys(NEW, NoAnswer("refused")))


@pytest.mark.parametrize(
    ("address", "url"), [("10.9.0.1", "https://10.9.0.1:2379"), ("fd::1", "https://[fd::1]:2379")]
)
def test_new_member_keeps_ports_and_loopback_urls_of_the_old_one(address: str, url: str) -> None:
    old_urls = ("https://10.0.0.1:2379", "https://a.example.org:2379", "http://127.0.0.1:2381")
    assert move_urls(old_urls, address) == (url, "http://127.0.0.1:2381")


def test_closed_port_of_an_old_machine_is_no_answer() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        target = f"127.0.0.1:{server.getsockname()[1]}"
        assert not accepts_connection(target)
        server.listen()
        assert accepts_connection(target)


def diagnose_new_cluster(seen: ClusterState, **backup: str) -> tuple[Finding, ...]:
    settings = Cluster.model_validate(build_entry(NEW) | {"backup": {"store": "here", **backup}})
    return collect_findings(DiagnosisContext("prod-new", settings, seen, BACKUP_TIME))


def test_blank_machines_lead_to_the_restore_of_the_lost_cluster() -> None:
    (finding,) = diagnose_new_cluster(BLANK, restore_from="prod")
    command, comment = format_next(str(finding.advice)).splitlines()
    assert command == "next: quorate restore prod-new --snapshot prod/latest"
    assert "add --endpoint HOST now" in comment


@pytest.mark.parametrize(
    "changes",
    [
        {"manifests": (manifest(),)},
        {"store_error": "no answer"},
        {"nodes": BLANK.nodes | {"x": NoAnswer("timed out")}},
        {
            "nodes": BLANK.nodes
            | {
                "x": NodeState(
                    paths={"/var/lib/etcd/member/snap/db": PathState("regular file", "etcd:etcd", "600", "1", 1)}
                )
            }
        },
    ],
)
def test_cluster_that_may_have_data_of_its_own_keeps_its_findings(changes: dict[str, Any]) -> None:
    seen = change_state(BLANK, **changes)
    assert diagnose_new_cluster(seen, restore_from="prod") == diagnose_new_cluster(seen)


def test_cluster_that_replaces_none_keeps_its_findings_and_its_payload() -> None:
    assert "no-backup" in [each.id for each in diagnose_new_cluster(BLANK)]
    assert "restore_from" not in Cluster.model_validate(build_entry(NEW)).backup.model_dump()


def test_durations_and_switches_are_written_as_a_person_writes_them() -> None:
    dumped = {"every": 3600.0, "schedule": {}, "continuous": {"every": 0.5, "keep": 1234567.0}, "compare_mib": 60}
    written = {"every": "1h", "schedule": "on", "continuous": {"every": "0.5s", "keep": 1234567.0}, "compare_mib": 60}
    assert format_setting("backup", dumped) == written
