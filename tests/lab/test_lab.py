"""A real lab does what its name promises: it stands, breaks, comes back and leaves nothing."""

import json
import os
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import docker
import paramiko
import pytest
from botocore.exceptions import ClientError

from deploy.lab import age, s3
from deploy.lab.lab import Lab, LabError, LabSpec, digest, down, load, node_exec, up, wreck
from deploy.lab.process import is_running
from deploy.lab.ready import await_ready, etcd_healthy, find_unready

pytestmark = [pytest.mark.lab, pytest.mark.long]


def awaited(holds: Callable[[], bool], deadline_s: float = 30) -> bool:
    limit = time.monotonic() + deadline_s
    while not holds() and time.monotonic() < limit:
        time.sleep(0.1)
    return holds()


def logged_in(lab: Lab, user: str) -> paramiko.SSHClient:
    ssh = paramiko.SSHClient()
    ssh.load_host_keys(str(lab.folder / "ssh" / "known_hosts"))
    ssh.set_missing_host_key_policy(paramiko.RejectPolicy())
    key = str(lab.folder / "ssh" / "id_ed25519")
    ssh.connect(lab.nodes[0].address, username=user, key_filename=key, allow_agent=False, look_for_keys=False)
    return ssh


def test_repeated_lab_up_changes_nothing(lab: Lab) -> None:
    said: list[str] = []
    assert up(lab.spec, said.append) == lab
    assert said == [f"lab: {lab.name} is up already"]


def test_repeated_lab_up_keeps_age_keys(lab: Lab) -> None:
    keys = [(lab.folder / name).read_text() for name in (age.OURS, age.ESCROW)]
    up(lab.spec)
    assert [(lab.folder / name).read_text() for name in (age.OURS, age.ESCROW)] == keys


def test_lab_up_refuses_to_replace_healthy_lab_of_other_shape(lab: Lab) -> None:
    with pytest.raises(LabError, match="lab-down"):
        up(replace(lab.spec, members=3))


def test_lab_account_logs_in_with_pinned_key_and_passwordless_sudo(lab: Lab) -> None:
    with logged_in(lab, "quorate") as ssh:
        assert ssh.exec_command("sudo -n id -u")[1].read() == b"0\n"


def test_root_login_to_lab_is_refused(lab: Lab) -> None:
    with pytest.raises(paramiko.AuthenticationException):
        logged_in(lab, "root")


def test_lab_etcd_runs_as_own_user_and_requires_certificate(lab: Lab) -> None:
    assert node_exec(lab, "1", ["stat", "-c", "%U %a", "/var/lib/etcd/default"]) == (0, "etcd 700\n")
    bare = ["etcdctl", "--endpoints=https://127.0.0.1:2379", "--cacert=/etc/etcd/pki/ca.crt", "get", "x"]
    assert node_exec(lab, "1", ["env", "ETCDCTL_API=3", *bare, "--command-timeout=2s"])[0] != 0


def test_lab_store_locks_versions_and_is_create_only(lab: Lab) -> None:
    client, bucket = s3.connect_store(lab.s3), lab.s3.bucket
    assert client.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    assert (
        client.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]["ObjectLockEnabled"]
        == "Enabled"
    )
    client.put_object(Bucket=bucket, Key="probe", Body=b"1", IfNoneMatch="*")
    with pytest.raises(ClientError, match="PreconditionFailed"):
        client.put_object(Bucket=bucket, Key="probe", Body=b"2", IfNoneMatch="*")


def test_repeated_lab_load_gives_same_data(lab: Lab) -> None:
    load(lab, 4)
    before = digest(lab)
    load(lab, 4)
    assert digest(lab) == before
    assert (before.keys, before.objects) == (32, 300)


def test_killed_lab_etcd_is_restarted_by_its_unit(lab: Lab) -> None:
    pid = node_exec(lab, "1", ["systemctl", "show", "-P", "MainPID", "etcd"])
    wreck(lab, "kill")
    assert awaited(lambda: etcd_healthy(lab, lab.etcd.endpoints[0]))
    assert node_exec(lab, "1", ["systemctl", "show", "-P", "MainPID", "etcd"]) != pid


def test_cut_lab_node_is_unreachable_until_healed(lab: Lab) -> None:
    wreck(lab, "cut")
    assert not etcd_healthy(lab, lab.etcd.endpoints[0])
    wreck(lab, "heal")
    assert awaited(lambda: etcd_healthy(lab, lab.etcd.endpoints[0]))


def test_lab_member_with_expired_certificate_fails_until_renewed(lab: Lab) -> None:
    wreck(lab, "expire")
    assert not etcd_healthy(lab, lab.etcd.endpoints[0])
    wreck(lab, "renew")
    assert awaited(lambda: etcd_healthy(lab, lab.etcd.endpoints[0]))


def test_lab_disk_can_be_filled_and_freed(lab: Lab) -> None:
    def available() -> int:
        return int(node_exec(lab, "1", ["df", "--output=avail", "/var/lib/etcd"])[1].split()[-1])

    wreck(lab, "fill-disk")
    assert available() == 0
    wreck(lab, "free-disk")
    assert available() > 0


def test_lab_corruption_flips_bytes_in_database(lab: Lab) -> None:
    db = ["sha256sum", "/var/lib/etcd/default/member/snap/db"]
    wreck(lab, "stop")
    before = node_exec(lab, "1", db)
    wreck(lab, "corrupt")
    wreck(lab, "stop")
    assert node_exec(lab, "1", db) != before


def test_rebooted_lab_node_keeps_address_and_host_key(lab: Lab) -> None:
    wreck(lab, "reboot")
    assert awaited(lambda: not missing_sshd(lab))
    with logged_in(lab, "quorate"):
        pass


def missing_sshd(lab: Lab) -> bool:
    return "sshd" in find_unready(lab)


def test_wiped_lab_member_starts_empty(lab: Lab) -> None:
    """Alone, it is a new cluster. A restarted API server fills it; a running one waits for the old revision."""
    wreck(lab, "wipe")
    assert node_exec(lab, "1", ["test", "-e", "/var/lib/etcd/default"])[0] == 1
    wreck(lab, "start")
    assert node_exec(lab, "1", ["systemctl", "restart", "kube-apiserver"])[0] == 0
    await_ready(lab, 150)
    assert digest(lab).keys == 0


def test_lab_impostor_needs_several_members(lab: Lab) -> None:
    with pytest.raises(LabError, match="three members"):
        wreck(lab, "impostor")


def test_two_labs_run_side_by_side_and_down_removes_all(lab: Lab) -> None:
    name = f"u{os.getpid()}"
    other = up(LabSpec(name, members=3, control_plane="none"))
    pid = int((other.folder / "s3" / "pid").read_text())
    assert not {n.address for n in lab.nodes} & {n.address for n in other.nodes}
    assert json.loads((other.folder / "lab.json").read_text())["kubeconfig"] is None

    down(name)

    only, client = {"label": f"quorate-lab={name}"}, docker.from_env()
    assert not client.containers.list(all=True, filters=only)
    assert not client.networks.list(filters=only)
    assert not is_running(pid, "versitygw")
    assert not Path(other.config).parent.exists()
    assert not find_unready(lab)
