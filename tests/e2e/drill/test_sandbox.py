"""A backup is proved where no cluster runs: what was started from it holds what it should, and nothing is left."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from activities.adapters.crypto.signatures import load_signing_key
from deploy.lab.age import OURS
from deploy.lab.lab import Lab, load, node_exec
from quorate.backup.catalogue import parse_manifest
from quorate.backup.signatures import sign_manifest
from tests.support.e2e.backup_policy import find_stored_objects, run_doctor_check, temporary_backup_policy
from tests.support.e2e.etcd_auth import OLD_PASSWORD, run_etcdctl, write_password
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.next_commands import type_command
from tests.support.e2e.proofs import get_listed_snapshot, has_begun_act, list_proof_operations, start_proof
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.undone_restore import slow_command
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
# What is on the machine: every process but ours that looks, units, and files but the lock's and the claims' own.
FOUND = r"""
ps -eo args= | grep -E '[e]tcd|[q]uorate-sandbox' | grep -v sshd || true
systemctl list-units --all --plain --no-legend 'quorate*' | cut -d' ' -f1
find /var/lib /tmp /root /home -path /var/lib/systemd -prune -o -type f ! -name released ! -name lock -print | sort
"""


@pytest.fixture(scope="module")
def apart_lab() -> Iterator[Lab]:
    """One member, and a machine that is nobody's."""
    for made in run_lab("s", members=1, etcd="3.6", control_plane="none", sandbox=True):
        load(made, 20)
        yield made


@pytest.fixture(scope="module")
def apart(apart_lab: Lab) -> Iterator[QuorateCli]:
    yield from run_daemon(apart_lab)


def there(quorate: QuorateCli) -> list[str]:
    assert quorate.lab.sandbox
    code, output = node_exec(quorate.lab, quorate.lab.sandbox.name, ["sh", "-ec", FOUND])
    assert code == 0, output
    return output.splitlines()


def test_encrypted_backup_is_proved_in_sandbox_and_leaves_nothing(apart: QuorateCli) -> None:
    before = there(apart)
    snapshot = apart.backup()["snapshot"]
    assert get_listed_snapshot(apart, snapshot)["restored_at"] is None
    result = apart.json("snapshots", "verify", apart.cluster, "--restore")
    assert (result["outcome"], result["snapshot"], result["findings"]) == ("proved", snapshot, [])
    assert result["restored_bytes"] > 20 << 20
    (stored,) = [
        path for path in find_stored_objects(apart.lab, "manifest.json") if snapshot.split("/")[1] in str(path)
    ]
    manifest = json.loads(stored.read_text())
    assert result["facts"]["content"] == manifest["content"]["digest"]
    assert result["facts"]["hash"] == str(manifest["hash_kv"]["hash"])
    assert get_listed_snapshot(apart, snapshot)["restored_at"]
    assert there(apart) == before
    assert apart.run("audit", "verify", result["operation"]).returncode == 0
    secret = (apart.lab.folder / OURS).read_text().split()[-1]
    assert secret not in "".join(path.read_text() for path in apart.state.rglob("*.json*"))


def test_sandbox_etcd_is_unreachable_from_its_machine(apart: QuorateCli) -> None:
    apart.backup()
    known, seen = list_proof_operations(apart), []
    assert apart.lab.sandbox
    name, ask = (
        apart.lab.sandbox.name,
        "for p in 2379 2380; do (exec 3<>/dev/tcp/127.0.0.1/$p) 2>&1 && echo open; done; true",
    )
    with start_proof(apart, apart.cluster) as waiting:
        wait_until(lambda: has_begun_act(apart, known, "--no-block"))
        while waiting.poll() is None:
            seen.append(node_exec(apart.lab, name, ["bash", "-c", f"{ask}; pidof etcd"])[1])
        assert waiting.returncode == 0, waiting.communicate()
    assert any(each.split()[-1:] and each.split()[-1].isdigit() for each in seen), (
        "it was never looked at while it ran"
    )
    assert [each for each in seen if "open" in each] == []


def test_backup_different_from_manifest_is_quarantined_by_proof(
    apart: QuorateCli,
) -> None:
    before = there(apart)
    good, bad = apart.backup()["snapshot"], apart.backup()["snapshot"]
    spoil(apart, bad)
    result = apart.json("snapshots", "verify", bad, "--restore", exit_code=3)
    assert (result["outcome"], result["newest"]) == ("unsound", good)
    assert f"{bad} is quarantined" in result["findings"][0]
    assert "content digest" in result["findings"][0]
    assert get_listed_snapshot(apart, bad)["quarantined_at"]
    restores = [each for _, each in apart.acts(result["operation"]) if "snapshot restore" in each]
    assert len(restores) == 2  # once may be the network's
    assert there(apart) == before
    assert apart.json("snapshots", "verify", apart.cluster, "--restore")["snapshot"] == good


def spoil(quorate: QuorateCli, snapshot: str) -> None:
    """Its manifest says that it holds something else, and is signed by our own key."""
    (path,) = [
        each for each in find_stored_objects(quorate.lab, "manifest.json") if snapshot.split("/")[1] in str(each)
    ]
    key = str(path.relative_to(next(each for each in path.parents if each.name == quorate.cluster).parent))
    manifest = parse_manifest(path.read_bytes(), key)
    assert manifest.content
    other = manifest.content.model_copy(update={"digest": manifest.content.digest[::-1]})
    changed = manifest.model_copy(update={"content": other, "signature": ""})
    path.write_bytes(sign_manifest(changed, load_signing_key(Path(quorate.state / "signing.key"))).encode())


@pytest.mark.long
@pytest.mark.parametrize(
    "act",
    [
        "arriving.part",
        "snapshot restore",
        "--no-block",
        "systemctl stop quorate-sandbox",
    ],
)
def test_proof_completes_after_daemon_death(apart: QuorateCli, act: str) -> None:
    before = there(apart)
    snapshot = apart.backup()["snapshot"]
    known = list_proof_operations(apart)
    with start_proof(apart, snapshot) as waiting:
        wait_until(lambda: has_begun_act(apart, known, act))
        apart.kill("daemon")
        wait_until(lambda: apart.run("up", "--detach").returncode == 0, poll_s=0.5)
        answer, output = waiting.communicate(timeout=200)
    assert waiting.returncode == 0, answer + output
    result = json.loads(answer)
    assert (result["outcome"], result["snapshot"]) == ("proved", snapshot)
    assert there(apart) == before
    assert apart.run("audit", "verify", result["operation"]).returncode == 0


@pytest.mark.long
def test_cancelled_proof_leaves_no_files_and_no_mark(apart: QuorateCli) -> None:
    before = there(apart)
    snapshot = apart.backup()["snapshot"]
    known = list_proof_operations(apart)
    assert apart.lab.sandbox
    with start_proof(apart, snapshot) as waiting:
        with slow_command(apart, apart.lab.sandbox, "mv", "-T *etcd.part *"):
            wait_until(lambda: has_begun_act(apart, known, "etcd.part"))
            (operation,) = list_proof_operations(apart) - known
            apart.json("cancel", operation)
        answer, _ = waiting.communicate(timeout=200)
    assert (waiting.returncode, "cancelled" in json.loads(answer)["error"]["message"]) == (10, True), answer
    assert there(apart) == before
    assert get_listed_snapshot(apart, snapshot)["restored_at"] is None


@pytest.mark.long
@pytest.mark.parametrize(
    "event",
    [
        "touch -d '-7 hours' /var/lib/quorate/sandbox/data/*/alive",
        "systemctl stop 'quorate-sandbox-*'; systemd-tmpfiles --remove --boot /etc/tmpfiles.d/quorate-sandbox.conf",
    ],
    ids=["silence", "boot"],
)
def test_sandbox_machine_removes_the_copy_of_a_proof_that_is_cut_off(apart: QuorateCli, event: str) -> None:
    snapshot, before, known = apart.backup()["snapshot"], there(apart), list_proof_operations(apart)
    assert apart.lab.sandbox
    with start_proof(apart, snapshot) as waiting:
        with slow_command(apart, apart.lab.sandbox, "mv", "-T *etcd.part *"):
            wait_until(lambda: has_begun_act(apart, known, "etcd.part"))
            apart.kill("daemon")
        try:
            assert any(each.endswith(("/snapshot", "/member/snap/db")) for each in there(apart))
            on_sandbox(apart, event)
            wait_until(lambda: there(apart) == before)
        finally:  # the command waits for a daemon
            wait_until(lambda: apart.run("up", "--detach").returncode == 0, poll_s=0.5)
        waiting.communicate(timeout=200)
    assert there(apart) == before
    assert not get_listed_snapshot(apart, snapshot)["quarantined_at"]


def on_sandbox(quorate: QuorateCli, script: str) -> str:
    return run_on_node(quorate.lab, script, len(quorate.lab.machines) - 1)


@pytest.mark.long
def test_sandbox_uses_restore_tool_from_store(apart: QuorateCli) -> None:
    snapshot, before = apart.backup()["snapshot"], there(apart)
    on_sandbox(apart, "mv /usr/local/bin/etcdutl /usr/local/bin/away")
    try:
        assert run_doctor_check(apart, id_="sandbox")["said"].startswith(
            "etcd 3.6, no restore tool: the one in the store is uploaded"
        )
        result = apart.json("snapshots", "verify", snapshot, "--restore")
    finally:
        on_sandbox(apart, "mv /usr/local/bin/away /usr/local/bin/etcdutl")
    assert result["outcome"] == "proved"
    assert any(
        f"/{result['operation']}/etcdutl snapshot restore" in act for _, act in apart.acts(result["operation"])
    )
    assert there(apart) == before


@pytest.mark.long
def test_sandbox_with_other_etcd_version_is_refused(apart: QuorateCli) -> None:
    snapshot, before = apart.backup()["snapshot"], there(apart)
    with etcd_of_the_sandbox(apart.lab, "/usr/bin/true"):
        refused = apart.json("snapshots", "verify", snapshot, "--restore", exit_code=4)
        assert "no etcd 3.6" in run_doctor_check(apart, exit_code=3, id_="sandbox")["said"]
    assert "has no etcd 3.6, the version of the backup: /usr/bin/true does not run" in refused["error"]["message"]
    acts = [act for _, act in apart.acts(refused["operation"])]
    assert [act for act in acts if "arriving.part" in act] == []
    assert there(apart) == before
    assert get_listed_snapshot(apart, snapshot)["restored_at"] is None


@contextmanager
def etcd_of_the_sandbox(made: Lab, path: str) -> Iterator[None]:
    config = Path(made.config)
    before = config.read_text()
    inventory = yaml.safe_load(before)
    inventory["clusters"][made.name]["sandbox"]["etcd"] = path
    config.write_text(yaml.safe_dump(inventory))
    try:
        yield
    finally:
        config.write_text(before)


@pytest.mark.long
@pytest.mark.parametrize("etcd", ["3.7", "3.5", "3.4"])
def test_backups_of_other_etcd_releases_are_proved(etcd: str) -> None:
    for made in run_lab("q", members=1, etcd=etcd, control_plane="none", sandbox=True):
        load(made, 4)
        for quorate in run_daemon(made):
            before = there(quorate)
            snapshot = quorate.backup()["snapshot"]
            result = quorate.json("snapshots", "verify", quorate.cluster, "--restore")
            assert (result["outcome"], result["snapshot"], result["notes"]) == ("proved", snapshot, [])
            assert {"content", "hash"} <= set(result["facts"])
            assert there(quorate) == before


@pytest.mark.long
def test_expired_leases_and_compaction_do_not_fail_proof(apart: QuorateCli) -> None:
    made = apart.lab
    lease = run_etcdctl(made, "lease", "grant", "3").split()[1]
    for number in range(3):
        run_etcdctl(made, "put", "leased", str(number), f"--lease={lease}")
        run_etcdctl(made, "put", "kept", str(number))
    revision = json.loads(run_etcdctl(made, "get", "kept", "-w", "json"))["header"]["revision"]
    run_etcdctl(made, "compact", str(revision - 1))
    apart.backup()
    result = apart.json("snapshots", "verify", apart.cluster, "--restore")
    assert (result["outcome"], result["notes"], "hash" in result["facts"]) == ("proved", [], True)


@pytest.mark.long
def test_scheduled_proof_runs_only_when_due(apart: QuorateCli) -> None:
    with temporary_backup_policy(apart.lab, schedule={"every": "1h"}, restore_within="1s"):
        apart.down()
        apart.up()
        first = run(apart)
        assert (first["outcome"], first["findings"]) == ("verified", [])
        assert get_listed_snapshot(apart, first["snapshot"])["restored_at"]
    with temporary_backup_policy(apart.lab, schedule={"every": "1h"}, restore_within="1d"):
        apart.down()
        apart.up()
        second = run(apart)
        assert get_listed_snapshot(apart, second["snapshot"])["restored_at"] is None
    (answer,) = json.loads(apart.run("-o", "json").stdout)["clusters"]
    assert answer["restore_proof"]["age_s"] < 600


def run(quorate: QuorateCli) -> dict[str, Any]:
    """One run of the schedule, to its end."""
    before = len(runs(quorate))
    assert quorate.run("schedule", "run-now", quorate.cluster).returncode in {0, 3}
    wait_until(lambda: len(runs(quorate)) > before and runs(quorate)[0]["outcome"] != "running", 120, 0.5)
    return runs(quorate)[0]


def runs(quorate: QuorateCli) -> list[dict[str, Any]]:
    return list(json.loads(quorate.run("schedule", "history", quorate.cluster, "-o", "json").stdout)["runs"])


@pytest.mark.long
def test_proof_waits_for_busy_sandbox(apart: QuorateCli) -> None:
    snapshot, before, known = apart.backup()["snapshot"], there(apart), list_proof_operations(apart)
    claim = "/var/lib/quorate/sandbox/claim"
    on_sandbox(apart, f"echo 'prove-other 5 1 start' > {claim}")
    with start_proof(apart, snapshot) as waiting:
        wait_until(lambda: has_begun_act(apart, known, "look"))
        assert on_sandbox(apart, f"cat {claim}; ls /var/lib/quorate/sandbox/data") == "prove-other 5 1 start"
        on_sandbox(apart, f"rm {claim}")
        answer, output = waiting.communicate(timeout=200)
    assert (waiting.returncode, json.loads(answer)["outcome"]) == (0, "proved"), answer + output
    assert there(apart) == before


@pytest.mark.long
def test_proof_leftovers_are_a_finding_with_working_removal_command(apart: QuorateCli) -> None:
    snapshot, before, known = apart.backup()["snapshot"], there(apart), list_proof_operations(apart)
    assert apart.lab.sandbox
    with start_proof(apart, snapshot) as waiting:
        with slow_command(apart, apart.lab.sandbox, "mv", "-T *etcd.part *"):
            wait_until(lambda: has_begun_act(apart, known, "etcd.part"))
            (operation,) = list_proof_operations(apart) - known
            stuck = f"/var/lib/quorate/sandbox/data/{operation}/stuck"
            on_sandbox(apart, f"mkdir {stuck}; mount -t tmpfs none {stuck}")
        answer, output = waiting.communicate(timeout=200)
    result = json.loads(answer)
    assert (waiting.returncode, result["outcome"]) == (3, "degraded"), answer + output
    (finding,) = result["findings"]
    assert get_listed_snapshot(apart, snapshot)["restored_at"], "what was seen was seen"
    assert apart.lab.sandbox.address in finding
    on_sandbox(apart, f"umount {stuck}")
    typed = type_command(apart, finding.partition("remove them: ")[2])
    assert typed.exit_code == 0, str(typed)
    assert there(apart) == before
    assert apart.json("snapshots", "verify", snapshot, "--restore")["outcome"] == "proved"


@pytest.mark.long
def test_backup_with_authentication_is_proved_without_login(apart: QuorateCli) -> None:
    """The last one: the cluster stays as it is then."""
    for words in (("user", "add", f"root:{OLD_PASSWORD}"), ("auth", "enable")):
        run_etcdctl(apart.lab, *words)
    write_password(apart.lab, OLD_PASSWORD)
    snapshot, before = apart.backup()["snapshot"], there(apart)
    result = apart.json("snapshots", "verify", snapshot, "--restore")
    assert (result["outcome"], "hash" in result["facts"]) == ("proved", True)
    assert there(apart) == before
