"""A drill reboots a machine only once, and only if its etcd would come back."""

import shutil
import subprocess

import pytest

from activities.drill.drill_activities import read_own_boot
from quorate.drill.faults import (
    CONTAINER_MARKS,
    RebootedMachine,
    StoppedProcess,
    build_boot_query,
    list_boot_problems,
)
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.supervision.systemd import SystemdUnit

STOPPED = StoppedProcess(SystemdUnit("etcd", "etcd.service", (2379,)), "quorate-drill-1-1", 75.0, "/claim")


def run_with_programs(folder, argv, **programs):
    for name, script in programs.items():
        (folder / name.replace("_", "-")).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name.replace("_", "-")).chmod(0o700)
    environment = {"PATH": f"{folder}:/usr/bin:/bin"}
    return subprocess.run(argv, env=environment, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("is_same_boot", [True, False])
def test_command_that_arrives_after_the_reboot_does_nothing(tmp_path, is_same_boot):
    boot = read_own_boot() if is_same_boot else "earlier:1"
    (command,) = RebootedMachine(STOPPED, boot).lay(NodeState(boot=boot), 0)
    argv = (*command.argv[:-1], str(tmp_path / "mark"))
    output = run_with_programs(tmp_path, argv, systemctl="exit 1", systemd_run="echo requested")
    assert (output, (tmp_path / "mark").exists()) == ("requested\n" * is_same_boot, is_same_boot)


def test_repeated_step_sends_no_command_after_the_reboot():
    assert RebootedMachine(STOPPED, "earlier:1").lay(NodeState(boot="later:1"), 0) == ()


@pytest.mark.parametrize(
    ("own_boot", "is_container", "is_refused"),
    [("a:1", False, True), ("a:9", False, True), ("a:9", True, False), ("a:1", True, True), ("b:1", False, False)],
)
def test_own_machine_is_recognized_also_from_a_container(own_boot, is_container, is_refused):
    paths = {CONTAINER_MARKS[0]: PathState("regular file", "root:root", "644", "1", 1)} if is_container else {}
    assert bool(list(list_boot_problems(NodeState(boot="a:1", paths=paths), own_boot, ""))) == is_refused


@pytest.mark.parametrize(
    ("mounted", "fstab", "problem"),
    [
        ("/dev/null ext4", "/dev/null DATA ext4 defaults", ""),
        ("/dev/null ext4", "/dev/null DATA ext4 noauto", "has noauto"),
        ("/dev/null ext4", "/dev/zero DATA ext4 defaults", "names another disk"),
        ("/dev/null ext4", "UUID=0badc0de DATA ext4 defaults", "names another disk"),
        ("/dev/null ext4", "", "neither /etc/fstab nor an enabled unit"),
        ("tmpfs tmpfs", "tmpfs DATA tmpfs defaults", "is in memory"),
    ],
)
def test_disk_has_to_be_the_one_that_a_boot_would_mount(tmp_path, mounted, fstab, problem):
    data, (source, kind) = str(tmp_path / "data"), mounted.split()
    (tmp_path / "fstab").write_text(f"/dev/full / ext4 defaults 0 0\n{fstab.replace('DATA', data)} 0 0\n")
    (tmp_path / "mounts").write_text(f"{source} {data} {kind} rw 0 0\n")
    table = 'case " $* " in *" -s "*) t=fstab ;; *) t=mounts ;; esac'
    findmnt = f'{table}; exec {shutil.which("findmnt")} -F {tmp_path}/$t "$@"'
    systemctl = '[ "$2" = etcd.service ] && echo enabled'
    argv = build_boot_query("etcd.service", [f"{data}/etcd"]).argv
    lines = set(
        run_with_programs(tmp_path, argv, findmnt=findmnt, systemctl=systemctl, systemd_escape="").splitlines()
    )
    assert [problem in each for each in lines] == [True] * bool(problem)
