"""Drills on a lab: their start, their result, and what they leave on the machines."""

import json
import subprocess
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from deploy.lab.lab import Lab, node_exec
from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.inventory_edits import temporary_cluster_fields, temporary_fields
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until
from tests.tools.robustness.acknowledged import hash_value

# Processes, units, files, firewall tables, containers' mounts: everything that a drill could leave on a machine.
LIST_TRACES = r"""
ps -eo args= | grep -E '[e]tcd|[q]uorate' | grep -v sshd | sort || true
systemctl list-units --all --plain --no-legend 'quorate*' | cut -d' ' -f1
nft list tables 2>/dev/null || true
find /var/lib/quorate /etc/systemd/system /tmp /root -type f ! -name released ! -name lock 2>/dev/null |
  grep -v systemd-private | sort
"""


SHORT_SCENARIO = """\
apiVersion: quorate/v1
scenario: short
title: One is stopped for a moment
hypothesis: The others go on.
needs: {members: 3}
steady: [quorum, every-member, no-alarms, same-data]
stages:
  - title: One is stopped
    fault: {kind: KIND, at: AT}
    hold: 4s
    expect: [majority-serves]
proof:
  - {check: write-gap, at_most: 10s}
  - check: nothing-lost
limits: {recover: 60s, duration: 5m}
stop_when: {writes_fail: 20s}
"""


def list_machines(quorate: QuorateCli) -> list[str]:
    aside = [quorate.lab.sandbox] if quorate.lab.sandbox else []
    return [each.name for each in (*quorate.lab.machines, *aside)]


def read_all_traces(quorate: QuorateCli) -> dict[str, list[str]]:
    return {name: read_traces(quorate.lab, name).splitlines() for name in list_machines(quorate)}


def read_traces(made: Lab, name: str) -> str:
    """Docker may lose the first lines that a machine prints (seen under load), so only a whole answer is one."""
    digest_first = 'printf "%s\\n%s" "$(printf %s "$whole" | sha256sum | cut -c 1-64)" "$whole"'
    script = f"whole=$({LIST_TRACES}) || exit 1; {digest_first}"
    for _ in range(3):
        code, output = node_exec(made, name, ["sh", "-ec", script])
        assert code == 0, output
        head, _, lines = output.partition("\n")
        if head == hash_value(lines.encode()):
            return lines
    raise AssertionError(f"{name} cannot be read: {output}")


def write_short_scenario(tmp_path: Path, kind: str = "stop", at: str = "leader") -> str:
    file = tmp_path / "short.yaml"
    file.write_text(SHORT_SCENARIO.replace("KIND", kind).replace("AT", at))
    return str(file)


def start_drill(quorate: QuorateCli, *words: str) -> subprocess.Popen[str]:
    argv = [str(QUORATE), "--config", str(quorate.config), "drill", "start", *words, "-o", "json"]
    return subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def list_drill_operations(quorate: QuorateCli) -> set[str]:
    return {path.name for path in (quorate.state / "operations").glob("drill-*")}


def list_failed_checks(result: dict[str, Any]) -> list[str]:
    return [f"{each['id']}: {each['observed']}" for each in result["checks"] if each["passed"] is not True]


def map_checks_not_passed(result: dict[str, Any]) -> dict[str, bool | None]:
    """Map the id of each such check to False, or to None if its result is unknown."""
    return {each["id"]: each["passed"] for each in result["checks"] if not each["passed"]}


def drop_claims(lines: list[str]) -> list[str]:
    return [line for line in lines if "/var/lib/quorate/" not in line]


def temporary_second_store(quorate: QuorateCli, tmp_path: Path) -> AbstractContextManager[None]:
    """Add a second store, which gets every backup."""
    (tmp_path / "copies").mkdir()
    stores = {"second": {"directory": str(tmp_path / "copies")}}
    clusters = {quorate.cluster: {"backup": {"copies": ["second"]}}}
    return temporary_fields(quorate, {"stores": stores, "clusters": clusters})


def run_operator_absent_drill(quorate: QuorateCli) -> dict[str, Any]:
    """Of two who may approve one declares it, so the other has to."""
    quorate.backup()
    known, before = list_drill_operations(quorate), list_planned_restores(quorate)
    argv = [str(QUORATE), "--config", str(quorate.config), "drill", "start", "operator-absent", quorate.cluster]
    with (
        temporary_cluster_fields(quorate, approval={"approvers": ["ada", "kim"]}),
        subprocess.Popen(
            [*argv, "--as", "ada", "-o", "json"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        ) as waiting,
    ):
        digest, operation = wait_for_plan(quorate, before)
        mine = quorate.run("approve", operation, "--digest", digest, "--as", "ada")
        assert mine.returncode == 5
        assert "ada is not among the approvers: kim" in mine.stderr
        assert quorate.run("approve", operation, "--digest", digest, "--as", "kim").returncode == 0
        answer, output = waiting.communicate(timeout=300)
    result = json.loads(answer)
    assert (result["outcome"], list_failed_checks(result)) == ("passed", []), answer + output
    (missed,) = [each for each in result["checks"] if each["id"] == "absent"]
    assert "ada is not among the approvers" in missed["observed"]
    assert any("approved by kim" in each for each in result["people"])
    assert result["clock"]["declared"] < result["clock"]["approved"] < result["clock"]["first_write"]
    assert list_drill_operations(quorate) - known == {result["operation"]}
    return result


def wait_for_plan(quorate: QuorateCli, known: set[str]) -> tuple[str, str]:
    """The plan that is made and waits for an approval, and whose it is."""
    wait_until(lambda: bool(list_planned_restores(quorate) - known), deadline_s=90, poll_s=0.2)
    (operation,) = list_planned_restores(quorate) - known
    return str(quorate.json("operations", "show", operation)["digest"]), operation


def list_planned_restores(quorate: QuorateCli) -> set[str]:
    return {path.parent.name for path in (quorate.state / "operations").glob("restore-*/plan.json")}


def assert_drill_passes(quorate: QuorateCli, scenario: str) -> None:
    quorate.backup()
    result = quorate.json("drill", "start", scenario, quorate.cluster, "--confirm", quorate.cluster)
    assert result["outcome"] == "passed"
    assert_drill_is_complete(quorate, result)


def assert_drill_is_complete(quorate: QuorateCli, result: dict[str, Any]) -> None:
    """All that was expected was seen, also through the API servers, and nothing of the drill is left."""
    assert list_failed_checks(result) == []
    if result["scenario"] not in {"restore-sandbox", "bad-backup"}:  # these two touch no node of the cluster
        assert "every-apiserver" in " ".join(each["id"] for each in result["checks"])
        assert {each["surface"] for each in result["probed"]["tries"]} == {"etcd", "apiserver"}
    assert [line for lines in read_all_traces(quorate).values() for line in lines if "drill" in line] == []
    if any(each.startswith("restore-") for each in result["operations"]):
        quorate.json("tidy", quorate.cluster, "--older-than", "1s", "--confirm", quorate.cluster)


def assert_drill_keeps_manifests(quorate: QuorateCli, scenario: str) -> None:
    """The manifest of a static pod is moved away, and comes back byte for byte."""
    before = hash_manifests(quorate.lab)
    assert_drill_passes(quorate, scenario)
    assert hash_manifests(quorate.lab) == before
    # A scheduler that loses its lease in the drill ends, and the kubelet starts it again after a pause.
    assert quorate.json("inspect", quorate.cluster, "--wait")["findings"] == []


def hash_manifests(lab: Lab) -> list[str]:
    script = "cd /etc/kubernetes/manifests && sha256sum *"
    return [run_on_node(lab, script, number) for number in range(len(lab.nodes))]


def list_volume_in_fstab(lab: Lab) -> None:
    """Docker mounts /var/lib at each boot. A node cannot know that, and would refuse the fault `reboot`."""
    for number in range(len(lab.nodes)):
        run_on_node(lab, 'echo "$(findmnt -vn -o SOURCE /var/lib) /var/lib auto nofail" >>/etc/fstab', number)
