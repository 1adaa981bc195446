"""The processes that run or name a file are found among real processes of this machine."""

import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from quorate.node.facts.running_services import RUNS, FileUse, build_user_listing, parse_file_users

Start = Callable[..., int]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Start processes that wait for their standard input, with any arguments and variables."""
    started: list[subprocess.Popen[bytes]] = []

    def start_one(*words: str, program: str = "sh", **variables: str) -> int:
        argv = (program, "-c", "read -r line", "waiter", *words)
        started.append(subprocess.Popen(argv, cwd=tmp_path, env=variables, stdin=subprocess.PIPE))
        return started[-1].pid

    yield start_one
    for each in started:
        each.communicate()


def list_uses(*paths: Path) -> dict[int, tuple[FileUse, ...]]:
    printed = subprocess.run(build_user_listing(map(str, paths)).argv, capture_output=True, check=True, text=True)
    assert "hunter2" not in printed.stdout
    return {each.pid: each.uses for each in parse_file_users(printed.stdout)}


def test_file_is_found_in_flags_variables_and_configuration_files(tmp_path: Path, start: Start) -> None:
    (folder := tmp_path / "the pki").mkdir()
    (ca := folder / "ca.pem").touch()
    (tmp_path / "ca.pem").touch()
    (tmp_path / "link.crt").symlink_to(ca)
    (tmp_path / "etcd.yml").write_text("token: hunter2\n# old: link.crt\ntls:\n  trusted-ca-file: './link.crt'\n")
    settings = {
        start(f"--ca={ca}", "--password=hunter2"): "--ca",
        start("--cacert", "link.crt"): "--cacert",
        start(ETCDCTL_CACERT=str(ca)): "ETCDCTL_CACERT",
        start("--config-file", "etcd.yml"): "trusted-ca-file",
    }
    start("--ca=ca.pem")  # another file of the same name
    assert list_uses(ca) == {pid: (FileUse(str(ca), setting),) for pid, setting in settings.items()}


def test_program_is_found_also_after_its_file_was_replaced(tmp_path: Path, start: Start) -> None:
    program = Path(shutil.copy("/bin/sh", tmp_path / "etcd"))
    former = start(program=str(program))
    program.unlink()
    shutil.copy("/bin/sh", program)
    present = start(program=str(program))
    found = list_uses(program)
    assert set(found) == {former, present}
    assert all(FileUse(str(program), RUNS) in uses for uses in found.values())


@pytest.mark.parametrize(
    ("cgroup", "title"),
    [
        ("0::/system.slice/etcd-events.service ", "etcd-events.service"),
        (f"0::/kubepods.slice/kubepods-pod{'a' * 32}.slice/cri-containerd-1.scope ", "pod kube-system/etcd-a"),
        (f"0::/kubepods/burstable/pod{'b' * 32}/1 ", f"pod {'b' * 32}"),
        ("0::/system.slice/docker-1.scope ", "etcd (process 7)"),
    ],
)
def test_process_is_named_by_its_unit_or_pod(cgroup: str, title: str) -> None:
    printed = f"use\t7\t--ca\t/ca.pem\nprocess\t7\t/bin/etcd\t{cgroup}\npod\tkube-system_etcd-a_{'a' * 32}\n"
    assert [each.title for each in parse_file_users(printed)] == [title]
