"""What goes wrong is said clearly, and nothing is changed by it."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import boto3
import pytest
import yaml

from deploy.lab.errors import LabError
from deploy.lab.lab import Lab, LabSpec, digest, down, load, node_exec, up, wreck
from tests.support.e2e.labs import run_daemon
from tests.support.e2e.node_programs import STAGED_MARK, pause_staging
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers
from tests.support.e2e.running_operations import wait_for_operation, wait_for_result
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "it is a test")


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    """Its data filesystems can be filled."""
    name = f"f{os.getpid()}"
    try:
        yield up(LabSpec(name, members=3, control_plane="none", data_tmpfs_mib=512), print)
    finally:
        down(name, print)


@pytest.fixture(scope="module")
def quorate(lab: Lab) -> Iterator[QuorateCli]:
    for each in run_daemon(lab):
        load(lab, 8)
        each.backup()
        yield each


@pytest.fixture(autouse=True)
def untouched(quorate: QuorateCli, request: pytest.FixtureRequest) -> Iterator[None]:
    """Every test here ends with the data that it began with, no claim, no fence, no leftovers."""
    before = digest(quorate.lab)
    yield
    if "ends_empty" not in request.keywords:
        assert digest(quorate.lab) == before
    for node in quorate.lab.nodes:
        assert list_leftovers(quorate, node) == []


def edited(quorate: QuorateCli, tmp_path: Path, *keys: str, value: object) -> QuorateCli:
    """The same cluster by an inventory with one field changed, and a state directory of its own with the same key."""
    (tmp_path / "state").mkdir(mode=0o700)
    shutil.copy(quorate.state / "signing.key", tmp_path / "state")
    inventory = yaml.safe_load(quorate.config.read_text())
    inventory["state_dir"] = str(tmp_path / "state")
    place = inventory
    for key in keys[:-1]:
        place = place[key]
    place[keys[-1]] = value
    config = tmp_path / "quorate.yaml"
    config.write_text(yaml.safe_dump(inventory))
    return QuorateCli(quorate.lab, config)


def test_corrupt_snapshot_fails_restore_before_stop(quorate: QuorateCli) -> None:
    key = quorate.backup()["key"]
    s3 = quorate.lab.s3
    client = boto3.client(
        "s3",
        endpoint_url=s3.endpoint,
        aws_access_key_id=s3.access_key,
        aws_secret_access_key=s3.secret_key,
        region_name="us-east-1",
    )
    body = client.get_object(Bucket=s3.bucket, Key=f"quorate/{key}")["Body"].read()
    half = len(body) // 2
    client.put_object(
        Bucket=s3.bucket, Key=f"quorate/{key}", Body=body[:half] + bytes([body[half] ^ 1]) + body[half + 1 :]
    )
    result = quorate.restore(*OVERRIDE, exit_code=9)
    assert (result["outcome"], result["error"]["kind"]) == ("undone", "corrupt")
    assert f"{key} cannot be decrypted: its content was changed" in result["error"]["message"]
    marks = client.list_objects_v2(Bucket=s3.bucket, Prefix=f"quorate/{key.rpartition('/')[0]}/marks/")["Contents"]
    assert sum(each["Key"].endswith("-quarantined") for each in marks) == 1
    quorate.backup()


def test_wrong_ssh_key_is_reported_by_name(quorate: QuorateCli, tmp_path: Path) -> None:
    key = tmp_path / "other"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)], check=True)
    other = edited(quorate, tmp_path, "clusters", quorate.cluster, "ssh", "identity", value=f"file:{key}")
    plan = other.json("plan", "restore", other.cluster, *OVERRIDE, exit_code=4)
    assert "refuses quorate" in str(plan["refusals"])


def test_changed_host_key_fails_restore_without_login(quorate: QuorateCli, tmp_path: Path) -> None:
    known = quorate.config.parent / "ssh/known_hosts"
    lines = known.read_text().splitlines()
    swapped = [
        f"{line.split()[0]} {' '.join(other.split()[1:])}"
        for line, other in zip(lines, lines[1:] + lines[:1], strict=True)
    ]
    (tmp_path / "known_hosts").write_text("\n".join(swapped) + "\n")
    other = edited(
        quorate, tmp_path, "clusters", quorate.cluster, "ssh", "known_hosts", value=str(tmp_path / "known_hosts")
    )
    plan = other.json("plan", "restore", other.cluster, *OVERRIDE, exit_code=4)
    assert "but the pinned keys for" in str(plan["refusals"])
    assert "nothing was sent to it" in str(plan["refusals"])


def test_missing_bucket_fails_backup_and_is_named(quorate: QuorateCli, tmp_path: Path) -> None:
    other = edited(quorate, tmp_path, "stores", "offsite", "s3", "bucket", value="no-such-bucket")
    other.up()
    try:
        failed = other.json("backup", other.cluster, exit_code=10)
        assert failed["error"]["kind"] == "denied"
        assert "no-such-bucket" in failed["error"]["message"]
    finally:
        other.down()


def test_restore_is_refused_with_unreachable_node(quorate: QuorateCli) -> None:
    name = quorate.lab.nodes[2].name
    wreck(quorate.lab, "cut", name)
    try:
        result = quorate.restore(*OVERRIDE, exit_code=4)
    finally:
        wreck(quorate.lab, "heal", name)
    assert result["outcome"] == "refused"
    assert "node-unreachable" in result["error"]["message"]
    assert name in result["error"]["message"]


def test_full_disk_refuses_restore_plan(quorate: QuorateCli) -> None:
    name = quorate.lab.nodes[1].name
    wreck(quorate.lab, "fill-disk", name)
    try:
        refused = quorate.restore(*OVERRIDE, exit_code=4)
    finally:
        wreck(quorate.lab, "free-disk", name)
    assert "no-space" in refused["error"]["message"]
    assert name in refused["error"]["message"]


def is_etcd_active(lab: Lab, node: str) -> bool:
    return node_exec(lab, node, ["systemctl", "is-active", "etcd.service"])[0] == 0


@contextmanager
def locked(lab: Lab, node: str) -> Iterator[None]:
    """Nothing is done at the node under a claim before the block is left; it can be looked at."""
    lock = f"/var/lib/quorate/{lab.name}/lock"
    hold = f"mkdir -p -m 0700 {Path(lock).parent}; systemd-run --unit=hold flock {lock} sleep infinity"
    node_exec(lab, node, ["sh", "-c", hold])
    try:
        yield
    finally:
        node_exec(lab, node, ["systemctl", "stop", "hold.service"])


@pytest.mark.long
def test_disk_filled_after_plan_fails_restore_and_undo_starts_stopped_member(
    quorate: QuorateCli,
) -> None:
    full, down = quorate.lab.nodes[1].name, quorate.lab.nodes[2].name
    with quorate.begin_restore(*OVERRIDE) as waiting:
        try:
            with locked(quorate.lab, full):
                operation = wait_for_operation(quorate, waiting)
                wait_until(lambda: any(each.get("step") == "claim" for each in quorate.trail(operation)))
                wreck(quorate.lab, "fill-disk", full)
                node_exec(quorate.lab, down, ["systemctl", "stop", "etcd.service"])
            code, result = wait_for_result(waiting)
            assert is_etcd_active(quorate.lab, down)
        finally:
            wreck(quorate.lab, "free-disk", full)
            node_exec(quorate.lab, down, ["systemctl", "start", "etcd.service"])
    assert (code, result["outcome"], result["error"]["kind"]) == (9, "undone", "no-space")
    assert full in result["error"]["message"]
    assert result["findings"] == []
    assert [act for place, act in quorate.acts(operation) if place == full and "snapshot restore" in act] == []


@pytest.mark.long
def test_undo_frees_staged_data_and_starts_member_that_exited_on_full_disk(quorate: QuorateCli) -> None:
    lab, full = quorate.lab, quorate.lab.nodes[1].name

    def has_exited_after_writes() -> bool:
        with suppress(LabError):
            load(lab, 8)
        return not is_etcd_active(lab, full)

    try:
        with pause_staging(lab, full):
            waiting = quorate.begin_restore(*OVERRIDE)
            wait_until(lambda: node_exec(lab, full, ["test", "-e", STAGED_MARK])[0] == 0)
            wreck(lab, "fill-disk", full)
            wait_until(has_exited_after_writes)
            quorate.json("cancel", wait_for_operation(quorate, waiting))
        code, result = wait_for_result(waiting)
        assert "no space left on device" in node_exec(lab, full, ["journalctl", "-u", "etcd.service"])[1]
        assert (code, result["outcome"], result["findings"], result["worse"]) == (9, "undone", [], [])
        assert is_etcd_active(lab, full)
    finally:
        wreck(lab, "free-disk", full)
        node_exec(lab, full, ["systemctl", "start", "etcd.service"])


def test_missing_restore_tool_refuses_plan_unless_stored(quorate: QuorateCli, tmp_path: Path) -> None:
    other = edited(
        quorate, tmp_path, "clusters", quorate.cluster, "etcd", "restore_tool", value="/usr/local/bin/no-such-tool"
    )
    snapshot = quorate.backup()["snapshot"]
    (other.state / "signing.key").unlink()
    foreign = other.json("plan", "restore", other.cluster, "--snapshot", snapshot, *OVERRIDE, exit_code=4)
    assert [gate["id"] for gate in foreign["refusals"]] == ["manifest-unsigned"]  # it covers the stored tool
    shutil.copy(quorate.state / "signing.key", other.state)
    answer = other.json("plan", "restore", other.cluster, *OVERRIDE)
    assert all(len(node["pushed"]) == 64 for node in answer["hosts"])
    (tools,) = (quorate.lab.folder / "s3" / "data").rglob("tools")
    away = tools.rename(tools.with_name("nothing"))
    try:
        plan = other.json("plan", "restore", other.cluster, *OVERRIDE, exit_code=4)
    finally:
        away.rename(tools)
    assert [gate["id"] for gate in plan["refusals"]] == ["no-tool"]


QUOTA, LESS = "--quota-backend-bytes=8589934592", "--quota-backend-bytes=4294967296"


def reconfigured(quorate: QuorateCli, node: str, before: str, after: str) -> None:
    """A word of the unit's command line is another one, and etcd runs with it."""
    script = (
        f"sed -i 's|{before}|{after}|' $(systemctl show -p FragmentPath --value etcd.service)"
        " && systemctl daemon-reload && systemctl restart etcd.service"
    )
    exit_code, output = node_exec(quorate.lab, node, ["sh", "-c", script])
    assert exit_code == 0, output


def list_flag_notes(backup: dict) -> list[str]:
    """Whether the members were compared depends on the size that earlier tests have given the database."""
    return [each for each in backup["notes"] if not each.startswith("the members were not compared")]


@pytest.mark.long
def test_etcd_flag_changed_since_backup_is_named_with_both_values(quorate: QuorateCli) -> None:
    assert list_flag_notes(quorate.backup()) == []
    name = quorate.lab.nodes[1].name
    reconfigured(quorate, name, QUOTA, LESS)
    try:
        plan = quorate.json("plan", "restore", quorate.cluster, *OVERRIDE, exit_code=4)
    finally:
        reconfigured(quorate, name, LESS, QUOTA)
    assert [(gate["id"], gate["evidence"]) for gate in plan["refusals"]] == [
        ("config-differs", f"{name}: --quota-backend-bytes is 4294967296, at the backup it was 8589934592")
    ]
    assert quorate.json("plan", "restore", quorate.cluster, *OVERRIDE)["refusals"] == []


@pytest.mark.long
def test_backup_works_without_ssh_and_names_nodes_missing_in_bundle(quorate: QuorateCli) -> None:
    """A restore would need it: who is told at noon is not surprised at night."""
    name = quorate.lab.nodes[0].name
    stop, start = (["systemctl", verb, "ssh.service"] for verb in ("stop", "start"))
    node_exec(quorate.lab, name, stop)
    try:
        quorate.down()  # a daemon that is up has a connection already
        quorate.up()
        result = quorate.json("backup", quorate.cluster, exit_code=3)
    finally:
        node_exec(quorate.lab, name, start)
    assert [finding.startswith(f"the bundle has no files of {name}: ") for finding in result["findings"]] == [True]
    assert len(list_flag_notes(result)) == 2  # the node, and what its missing flags mean
    assert name in result["notes"][0]


def test_second_daemon_on_same_state_directory_is_refused(quorate: QuorateCli) -> None:
    second = quorate.run("up")
    assert second.returncode == 11
    assert str(quorate.pid("daemon")) in second.stderr


@pytest.mark.ends_empty
@pytest.mark.long
def test_empty_cluster_of_wiped_members_is_reported_as_impostor(quorate: QuorateCli) -> None:
    wreck(quorate.lab, "impostor")
    refused = quorate.restore(*OVERRIDE, exit_code=4)
    assert "impostor" in refused["error"]["message"]
    assert f" inspect {quorate.cluster}  # " in refused["error"]["next"]
    inspected = quorate.json("inspect", quorate.cluster, exit_code=3)
    assert "impostor" in str(inspected["findings"])
    result = quorate.restore(*OVERRIDE, "--override-gate", "impostor")
    assert result["outcome"] == "restored"
