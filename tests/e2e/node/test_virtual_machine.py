"""The README's commands on a machine with its own kernel: SELinux enforcing, cgroup v2 and systemd 257."""

import json
import os
import re
import shutil
import subprocess
from base64 import b64decode
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from deploy.demo.workstation import PROGRAMS
from deploy.lab.virtual_machines import (
    BOOT_S,
    RELEASE,
    VirtualLab,
    create_lab,
    find_obstacle,
    power_off,
    remove_lab,
)
from tests.support.e2e.next_commands import TypedCommand
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
COMMAND_TIMEOUT_S = 900
QUORATE = "quorate --timeout 120s"  # an emulated machine answers slowly
RESTORE_BACKUP = f"{QUORATE} restore prod --snapshot latest --override-gate quorum-healthy --reason test"
DESCRIBE_SYSTEM = "getenforce; stat -fc %T /sys/fs/cgroup; systemctl --version | head -n 1 | cut -d ' ' -f 2"
READ_LABELS = "find /var/lib/etcd/member -printf '%Z\\n' | cut -d : -f 3 | sort -u"
# Debian's policy denies these programs some things at every boot, also without Quorate.
BOOT_DOMAINS = {"syslogd_t", "systemd_networkd_t", "systemd_tmpfiles_t"}


@dataclass
class Operator:
    """Types commands in the lab's network, and notes what etcd has acknowledged with a client of its own."""

    lab: VirtualLab
    home: Path
    keys: set[str] = field(default_factory=set)

    @property
    def machine(self):
        return self.lab.get_machine(1)

    def run(self, *argv):
        kept = {name: value for name, value in os.environ.items() if not re.match("AWS_|SSH_|QUORATE_CONFIG", name)}
        own = {"HOME": str(self.home), "PATH": f"{PROGRAMS}:{kept['PATH']}", "AWS_EC2_METADATA_DISABLED": "true"}
        return subprocess.run(
            self.lab.build_command(*argv),
            cwd=self.home,
            env=kept | own,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )

    def type(self, command, exit_codes=(0,)):
        done = self.run("bash", "-c", command)
        typed = TypedCommand(command, done.returncode, done.stdout)
        print(typed)  # noqa: T201 - a failed test shows the whole session
        assert typed.exit_code in exit_codes, typed
        return typed

    def run_script(self, script):
        return self.lab.run_script(self.machine, script)

    def run_etcdctl(self, *words):
        files = {"cacert": "ca.crt", "cert": "client.crt", "key": "client.key"}
        tls = (f"--{flag}={self.lab.folder / name}" for flag, name in files.items())
        options = (f"--endpoints=https://{self.machine.address}:2379", "--dial-timeout=20s", "--command-timeout=60s")
        return self.run(str(RELEASE.path("etcdctl")), *options, *tls, *words)

    def wait_for_etcd(self):
        wait_until(lambda: not self.run_etcdctl("get", "/").returncode, BOOT_S, poll_s=1)

    def write_key(self, name):
        done = self.run_etcdctl("put", f"/test/{name}", name)
        assert not done.returncode, done.stdout
        self.keys.add(name)

    def check_data(self):
        done = self.run_etcdctl("get", "--prefix", "/test/", "-w", "json")
        assert not done.returncode, done.stdout
        assert {b64decode(each["value"]).decode() for each in json.loads(done.stdout)["kvs"]} == self.keys

    def check_denials(self):
        """Check that SELinux is enforcing, and has denied nothing in this boot but what it denies in each."""
        assert self.run_script("getenforce") == "Enforcing"
        audit = self.run_script("journalctl --boot --output cat _TRANSPORT=audit")
        assert "SERVICE_START" in audit, "the journal does not get the records of the audit"
        denials = re.findall(r"(avc: +denied .* scontext=\w+:\w+:(\w+).*)", audit)
        assert [line for line, domain in denials if domain not in BOOT_DOMAINS] == []

    def has_backup(self):
        operations = json.loads(self.run("quorate", "operations", "ls", "-o", "json").stdout)["operations"]
        return bool(operations) and all(each["state"] != "running" for each in operations)


@pytest.fixture
def operator(tmp_path_factory):
    if obstacle := find_obstacle(print):
        pytest.skip(obstacle)
    folder = tmp_path_factory.mktemp("vm")
    operator = Operator(VirtualLab(folder / "lab"), folder / "home")
    (operator.home / ".ssh").mkdir(parents=True)
    try:
        create_lab(operator.lab, 1, print)
        for name in ("id_ed25519", "known_hosts"):
            shutil.copy(operator.lab.folder / name, operator.home / ".ssh")
        switch_on(operator)
        yield operator
    finally:
        try:
            operator.run("quorate", "down")
        finally:
            remove_lab(operator.lab)


def switch_on(operator):
    operator.lab.power_on(operator.machine, ends_with_caller=True)
    operator.lab.wait_for_boot(operator.machine)
    operator.wait_for_etcd()


def protect_cluster(operator):
    operator.write_key("before-the-backup")
    init = operator.type(f"{QUORATE} init root@{operator.machine.address} --cluster prod --store ./backups")
    assert "Install the package openssl" in " ".join(init.said.split())
    operator.type(f"{QUORATE} up --detach", exit_codes=(0, 3))  # it waits only 60 s for the backup
    wait_until(operator.has_backup, COMMAND_TIMEOUT_S, poll_s=5)
    operator.type(f"{QUORATE} doctor prod")


def restore_backup_and_cut_power(operator):
    operator.write_key("after-the-backup")
    operator.type(f"{RESTORE_BACKUP} --confirm prod")
    operator.keys.remove("after-the-backup")
    operator.check_data()
    operator.check_denials()
    operator.write_key("before-the-power-off")
    power_off(operator.machine)
    switch_on(operator)
    operator.check_data()


def restore_stopped_member(operator, key):
    """No backup has the key. The raised revision shows that the data was restored, and not only started."""
    operator.write_key(key)
    former = read_revision(operator)
    operator.run_script("systemctl stop etcd")
    operator.type(f"{QUORATE} restore prod --from-member {operator.machine.name} --confirm prod")
    operator.check_data()
    assert read_revision(operator) > former + 1000


def read_revision(operator):
    return json.loads(operator.run_etcdctl("get", "/", "-w", "json").stdout)["header"]["revision"]


def test_data_survives_restores_a_power_off_and_a_reboot_with_selinux_enforcing(operator):
    assert operator.run_script(DESCRIBE_SYSTEM).split() == ["Enforcing", "cgroup2fs", "257"]
    labels = operator.run_script(READ_LABELS)
    protect_cluster(operator)
    restore_backup_and_cut_power(operator)
    restore_stopped_member(operator, "before-the-stop")
    assert operator.run_script(READ_LABELS) == labels
    operator.check_denials()
    operator.write_key("before-the-reboot")
    operator.lab.reboot(operator.machine)
    operator.wait_for_etcd()
    operator.check_data()
    operator.write_key("after-the-reboot")
    operator.check_denials()
    operator.type(f"{QUORATE} doctor prod")
