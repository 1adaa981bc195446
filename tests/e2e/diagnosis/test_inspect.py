"""The screen at 3 a.m. on a real cluster: whole, with a node that hangs, with two dead, with what was published."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from deploy.lab import engine
from deploy.lab.lab import Lab
from tests.support.e2e.cluster_health import wait_until_healthy
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
DEAD_S, SILENCE_S = 8.0, 5.0
UNIT = "$(systemctl show -p FragmentPath --value etcd.service)"
RESTART = "systemctl daemon-reload; systemctl reset-failed etcd; systemctl restart etcd"
DROP_IN = "/run/systemd/system/etcd.service.d/published.conf"


@contextmanager
def hanging(made: Lab, *numbers: int) -> Iterator[None]:
    """Its kernel takes connections, and nothing of the node ever says a word: the longest that silence can take."""
    containers = [engine.connect_engine(print).containers.get(made.nodes[number].container) for number in numbers]
    for each in containers:
        each.pause()
    try:
        yield
    finally:
        for each in containers:
            each.unpause()


def advice(said: dict[str, Any]) -> dict[str, dict[str, Any]]:
    return {each["id"]: each for each in said["advice"]}


def test_inspect_shows_other_nodes_when_one_hangs(whole: QuorateCli) -> None:
    name = whole.lab.nodes[2].name
    with hanging(whole.lab, 2):
        (late,) = whole.json("inspect", whole.cluster, exit_code=3)["findings"]
        answer = whole.json("--timeout", "30s", "inspect", whole.cluster, exit_code=3)
    assert (late["id"], late["message"]) == ("timed-out", f"{name} did not answer in time, the quorum holds")
    assert answer["quorum"]["holds"]
    assert {each["name"] for each in answer["members"] if "error" in each} == {name}
    assert not next(each for each in answer["members"] if each["name"] == name)["node"]["reachable"]
    assert "member-lost" in {each["id"] for each in answer["findings"]}
    wait_until_healthy(whole)


def test_inspect_answers_in_time_with_two_dead_nodes(whole: QuorateCli) -> None:
    """Where others have the machine too a start alone may take that long, and silence adds no more than its share."""
    wait_until_healthy(whole)
    healthy_s = min(time_inspect(whole) for _ in range(3))
    with hanging(whole.lab, 1, 2):
        dead_s = min(time_inspect(whole) for _ in range(3))
        first, *_ = whole.json("inspect", whole.cluster, exit_code=3)["findings"]
    assert first["id"] == "majority-unreachable"
    assert dead_s <= max(DEAD_S, healthy_s + SILENCE_S)
    wait_until_healthy(whole)


def time_inspect(quorate: QuorateCli) -> float:
    """A controller that has lost its lease while its node hung ends some seconds later, so findings may appear."""
    began = time.monotonic()
    assert quorate.run("inspect", quorate.cluster).returncode in {0, 3}
    return time.monotonic() - began


def test_inspect_names_unknown_etcd_flag_as_cause_of_lost_member(whole: QuorateCli) -> None:
    made = whole.lab
    bad, told = made.nodes[1].name, made.nodes[2].name
    variables = "ETCD_AUTO_SNAPSHOT=true ETCD_ELECTION_TIMEOUT=900 ETCD_AUTO_COMPACTION_RETENTION=8"
    run_on_node(made, f"cp {UNIT} /root/unit; sed -i 's|--name=|--experimental-compression=true --name=|' {UNIT}", 1)
    run_on_node(made, f"{RESTART} || true", 1)
    run_on_node(made, f"mkdir -p $(dirname {DROP_IN}); printf '[Service]\\nEnvironment={variables}\\n' >{DROP_IN}", 2)
    script = "#!/bin/sh\\netcdctl snapshot save /b/x.db\\nfind /b -mtime +7 -delete\\n"
    run_on_node(
        made, f"printf '{script}' >/root/etcd-backup.sh; echo '0 2 * * * root /root/etcd-backup.sh' >/etc/cron.d/b", 2
    )
    try:
        run_on_node(made, f"{RESTART} || true", 2)
        wait_until(lambda: run_on_node(made, "systemctl is-active etcd || true", 2) in {"active", "activating"})
        lost = whole.json("inspect", whole.cluster, exit_code=3)
    finally:
        run_on_node(made, f"cp /root/unit {UNIT}; {RESTART}", 1)
    assert f"{bad}: etcd does not start, since it has no flag --experimental-compression" in json.dumps(
        lost["findings"]
    )
    wait_until(lambda: whole.run("inspect", whole.cluster).returncode == 0, deadline_s=120, poll_s=0.5)
    try:
        answer = advice(whole.json("inspect", whole.cluster))
    finally:
        run_on_node(made, f"rm -f {DROP_IN} /root/etcd-backup.sh /etc/cron.d/b; {RESTART}", 2)
    assert "`auto-snapshot`" in answer["flag-ignored"]["message"]
    assert answer["election-timeout"]["message"].endswith(told)
    assert f"{told} 100/900 ms" in answer["timing-differs"]["message"]
    assert answer["compaction-twice"]["message"].endswith(f"{told} 8")
    assert f"{told}: /root/etcd-backup.sh deletes backups by age alone" in answer["cron-deletes"]["message"]
    assert "cron-snapshot" in answer
    wait_until_healthy(whole)
    gone = {"flag-ignored", "election-timeout", "timing-differs", "compaction-twice", "cron-deletes", "cron-snapshot"}
    assert not gone & set(advice(whole.json("inspect", whole.cluster)))
