"""The digest of a staged database, with a real shell."""

import os
import subprocess
from pathlib import Path

import pytest

from quorate.etcd.consistency_checks import find_content_mismatch, is_checksum
from quorate.node.data.data_directory import build_digest_command, list_undecided_nodes

STATUS = '{"hash":1,"revision":41,"totalKey":20}'


def write_digest(folder: Path, *, is_examined: bool, **programs: str) -> int:
    """Run the command with these scripts in place of the programs, and return its exit code."""
    for name, script in {"etcdutl": f"echo '{STATUS}'", **programs}.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    (folder / "db").write_bytes(os.urandom(2 * 4096) + b"pages")
    command = build_digest_command("etcdutl", "db", "digest", is_examined=is_examined)
    environment = {"PATH": f"{folder}:{os.environ['PATH']}"}
    return subprocess.run(command.argv, cwd=folder, env=environment, check=False).returncode


def test_examined_snapshot_gets_a_checksum_without_its_meta_pages(tmp_path: Path) -> None:
    if subprocess.run(["cksum", "-a", "crc", os.devnull], check=False, capture_output=True).returncode:
        pytest.skip("this machine has a cksum from before coreutils 9")
    assert write_digest(tmp_path, is_examined=True, etcdutl="exit 1") == 0
    digest = (tmp_path / "digest").read_text()
    assert (is_checksum(digest), digest.split()[1]) == (True, "5")
    assert write_digest(tmp_path, is_examined=True, etcdutl="exit 1") == 0
    assert (tmp_path / "digest").read_text() == digest


def test_node_with_an_old_cksum_reads_the_status(tmp_path: Path) -> None:
    assert write_digest(tmp_path, is_examined=True, cksum="echo invalid option >&2; exit 1") == 0
    assert (tmp_path / "digest").read_text() == f"{STATUS}\n"


def test_damage_in_an_unexamined_snapshot_fails_and_keeps_the_earlier_digest(tmp_path: Path) -> None:
    (tmp_path / "digest").write_text("7 5\n")
    assert write_digest(tmp_path, is_examined=False, etcdutl="exit 1") == 1
    assert (tmp_path / "digest").read_text() == "7 5\n"


@pytest.mark.parametrize(
    ("digests", "undecided", "is_equal"),
    [(("7 5", "7 5"), "", True), (("7 5", "8 5"), "ab", False), ((STATUS, "7 5"), "b", False), (("", ""), "", False)],
)
def test_only_equal_checksums_spare_the_status(digests: tuple[str, str], undecided: str, is_equal: bool) -> None:
    staged = dict(zip("ab", digests, strict=True))
    assert (list_undecided_nodes(staged), not find_content_mismatch(staged)) == (tuple(undecided), is_equal)
