import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.converge import ActRun
from quorate.node.supervision.static_pod import StaticPod
from quorate.remote.command import Command
from quorate.remote.disk_sync import (
    add_early_sync,
    build_file_sync,
    build_rename_command,
    build_write_command,
    format_replacement,
    list_missing_syncs,
)
from quorate.remote.guard import format_act
from quorate.restore.runbook import RESTORE_STEPS
from tests.fakes.machine import Unit
from tests.support.cli.runbook_commands import StepRunner
from tests.support.cluster.demo_cluster import LIVE
from tests.support.demo_plans import plan
from tests.support.e2e.power_cut import list_undone_removals, list_unit_moments, parse_trace

TRACE = """==> of.1 <==
1.0 chdir("/var/lib") = 0
1.1 openat(AT_FDCWD</var/lib>, "etcd/new", O_WRONLY|O_CREAT, 0600) = 3</var/lib/etcd/new>
1.2 write(3</var/lib/etcd/new>, "/x\\n", 3) = 3
1.3 rename("etcd/gone", "etcd/nowhere") = -1 ENOENT (No such file or directory)
{rest}"""
SYNCED = "2 fsync(3</var/lib/etcd/new>) = 0"
STOP = '9.0 execve("/usr/bin/systemctl", ["systemctl", "stop", "etcd.service"], 0x5) = 0'


def test_file_sync_includes_two_parent_directories() -> None:
    assert build_file_sync("/a/b/c", "/a/b/d").argv == ("sync", "-d", "/a/b/c", "/a/b/d", "/a/b", "/a")


def run_act(folder: Path, act: Command, *, sync_exit: int = 0, sent: str | None = None) -> tuple[int, list[str]]:
    """Run an act in a real shell. Return its exit code, and the paths that were synced with what they held then."""
    programs, log = folder / "bin", folder / "log"
    programs.mkdir()
    note = f'for p; do [ "$p" = -d ] || echo $p: $(if [ -d $p ]; then ls -A $p; else cat $p; fi) >>{log}; done'
    (programs / "sync").write_text(f"#!/bin/sh\n{note}; exit {sync_exit}\n")
    (programs / "sync").chmod(0o700)
    log.touch()
    (folder / "root/a").mkdir(parents=True)
    (folder / "root/b").mkdir()
    (folder / "root/a/old").write_text("old")
    done = subprocess.run(
        ("sh", "-c", format_act(act)),
        input=(act.stdin if sent is None else sent).encode(),
        cwd=folder / "root",
        env={"PATH": f"{programs}:{os.environ['PATH']}"},
        check=False,
    )
    return done.returncode, log.read_text().splitlines()


CHANGES = [
    (build_write_command("a/old", "new"), ["a/.old.quorate: new", "a: old"]),
    (Command(("install", "-D", "-m", "0644", "a/old", "b/c/new")), ["b/c/.new.quorate: old", "b/c: new", "b: c"]),
    (Command(("install", "-m", "0600", "/dev/null", "b/mark")), ["b/mark:", "b: mark"]),
    (Command(("install", "-d", "-m", "0700", "b/c/d")), ["b/c/d:", "b/c: d", "b: c"]),
    (Command(("mkdir", "-m", "0700", "b/c")), ["b/c:", "b: c"]),
    (Command(("touch", "b/mark")), ["b/mark:", "b: mark"]),
    (build_rename_command("a/old", "b/new"), ["a:", "b: new"]),
    (Command(("ln", "-T", "a/old", "b/new")), ["b: new"]),
    (Command(("cp", "-a", "a", "b/c")), ["b/c: old", "b/c/old: old", "b: c"]),
    (Command(("rm", "-f", "a/old", "missing/file")), ["a:"]),
    (Command(("rmdir", "b")), [".: a"]),
    (Command(("sh", "-c", format_replacement('echo new >"$p"'), "x", "a/old")), ["a/.old.quorate: new", "a/: old"]),
]


@pytest.mark.parametrize(("act", "synced"), CHANGES)
def test_content_and_then_its_name_are_on_the_disk_when_an_act_ends(tmp_path, act, synced) -> None:
    assert run_act(tmp_path, act) == (0, synced)


@pytest.mark.parametrize("act", [act for act, _ in CHANGES])
def test_act_fails_if_its_sync_fails(tmp_path, act) -> None:
    assert run_act(tmp_path, act, sync_exit=1)[0] == 1


def test_file_whose_input_ends_early_does_not_replace_the_former_one(tmp_path) -> None:
    assert run_act(tmp_path, build_write_command("a/old", "whole text"), sent="who")[0] == 1
    assert (tmp_path / "root/a/old").read_text() == "old"


@pytest.mark.parametrize(
    ("ran", "left"),
    [
        ((), ("sync", "-d", "/x", "/y")),
        ((ActRun("mv -T /x/a /x/b", 0), ActRun("mv -T /y/a /y/b", None)), ("sync", "-d", "/y")),
        ((ActRun("mv -T /x/a /y/a", 0),), None),
    ],
)
def test_missing_syncs_are_those_not_done_in_same_attempt(
    ran: tuple[ActRun, ...], left: tuple[str, ...] | None
) -> None:
    assert [each.argv for each in list_missing_syncs(("/x", "/y", "/x"), ran)] == ([left] if left else [])


@pytest.mark.parametrize("verb", ["nodes.stage", "nodes.swap", "nodes.put_back"])
def test_next_attempt_syncs_rename_that_was_not_synced(tmp_path: Path, verb: str) -> None:
    rehearsal = StepRunner(tmp_path)
    step = next(each for each in RESTORE_STEPS if verb in (each.verb, each.undo))
    for each in RESTORE_STEPS[: RESTORE_STEPS.index(step)]:
        rehearsal.run(each, each.verb)
    if verb == step.undo:
        rehearsal.run(step, step.verb)
    rehearsal.run(step, verb)  # the next attempt cannot know whether this one was killed before its last sync
    assert rehearsal.run(step, verb) == [f"sync -d {LIVE.rpartition('/')[0]}"]


@pytest.mark.parametrize("verb", ["nodes.start", "nodes.resume"])
def test_next_attempt_syncs_manifest_that_was_put_back(tmp_path: Path, verb: str) -> None:
    pod = StaticPod("etcd", "/etc/kubernetes/manifests/etcd.yaml", (2379,))
    whole = plan("restore-1")
    shares = tuple(
        replace(each, etcd=pod, control=(), clients=replace(each.clients, firewall=False))
        for each in whole.chosen.shares
    )
    rehearsal = StepRunner(tmp_path, plan=replace(whole, chosen=replace(whole.chosen, shares=shares)))
    rehearsal.machine.files[pod.manifest] = "the pod"
    rehearsal.machine.units[pod.manifest] = Unit(ports=(2379,))
    step = next(each for each in RESTORE_STEPS if verb in (each.verb, each.undo) and each.roles == "etcd")
    if verb == step.verb:  # etcd starts only on swapped data
        rehearsal.machine.directories.add(rehearsal.plan.build_step_inputs(step, 1, "ann")[0].data_dir.kept)
    assert rehearsal.run(step, verb) == ["sync -d /etc/kubernetes/manifests /etc/kubernetes"]


@pytest.mark.parametrize("verb", ["nodes.swap", "nodes.put_back"])
def test_etcd_whose_fence_is_gone_is_stopped_before_its_data_is_renamed(tmp_path: Path, verb: str) -> None:
    rehearsal, swap = StepRunner(tmp_path), next(each for each in RESTORE_STEPS if each.key == "swap")
    for each in RESTORE_STEPS[: RESTORE_STEPS.index(swap) + (verb == swap.undo)]:
        rehearsal.run(each, each.verb)
    del rehearsal.machine.files["/var/lib/quorate/fence/etcd.service"]
    rehearsal.machine.units["etcd.service"].state = "active"
    before_rename = " ".join(rehearsal.run(swap, verb)).partition("mv -T")[0]
    assert "systemctl stop etcd.service" in before_rename
    assert rehearsal.machine.exists("/var/lib/quorate/fence/etcd.service")


class TestSyncTrace:
    @pytest.mark.parametrize(
        ("rest", "volatile"),
        [
            ("", {"/var/lib/etcd/new", "/var/lib/etcd"}),
            (SYNCED, {"/var/lib/etcd"}),
            (
                f'{SYNCED}\n3 rename("etcd/new", "/srv/x") = 0\n4 fsync(4</var/lib/etcd>) = 0',
                {"/srv"},
            ),
            (
                '2.0 fsync(4</var/lib/etcd>) = 0\n2.1 rename("/var/lib/etcd", "/srv/e") = 0',
                {"/srv/e/new", "/srv", "/var/lib"},
            ),
            ("2.0 sync() = 0", set()),
        ],
    )
    def test_power_cut_trace_finds_unsynced_changes(self, rest: str, volatile: set[str]) -> None:
        (found,) = list_unit_moments(parse_trace(TRACE.format(rest=f"{rest}\n{STOP}")), "etcd.service")
        assert (found.verb, set(found.volatile)) == ("stop", volatile)

    @pytest.mark.parametrize(("synced", "left"), [("", {"/etc/x.d"}), ("2.1 fsync(3</etc/x.d>) = 0", set())])
    def test_power_cut_trace_finds_unsynced_removal(self, synced: str, left: set[str]) -> None:
        gone = f'2.0 unlink("/etc/x.d/bar.conf") = 0\n2.0 unlink("/tmp/x") = 0\n{synced}'
        assert list_undone_removals(parse_trace(TRACE.format(rest=gone))) == left


def run_with_early_sync(directory: Path, *, sync_exit: int, writer_exit: int) -> int:
    """Run a writer that ends only after its file was synced, with a `sync` that ends as it is told."""
    sync, file = directory / "sync", directory / "a file"
    sync.write_text(f'#!/bin/sh\ncp "$2" "$2.synced"; exit {sync_exit}\n')
    sync.chmod(0o700)
    writer = f'echo data > "$0"; until [ -s "$0.synced" ]; do sleep 0.02; done; exit {writer_exit}'
    argv = add_early_sync(("timeout", "50", "sh", "-c", writer, str(file)), str(file))
    return subprocess.run(argv, env={"PATH": f"{directory}:{os.environ['PATH']}"}, check=False).returncode


@pytest.mark.parametrize("writer_exit", [0, 7])
def test_file_is_synced_while_it_is_written_and_exit_code_is_kept(tmp_path: Path, writer_exit: int) -> None:
    assert run_with_early_sync(tmp_path, sync_exit=0, writer_exit=writer_exit) == writer_exit


def test_failed_early_sync_fails_writer_that_has_succeeded(tmp_path: Path) -> None:
    assert run_with_early_sync(tmp_path, sync_exit=1, writer_exit=0) == 1


def test_early_sync_ignores_file_that_does_not_exist_yet(tmp_path: Path) -> None:
    assert subprocess.run(add_early_sync(("sleep", "0.2"), str(tmp_path / "db")), check=False).returncode == 0
