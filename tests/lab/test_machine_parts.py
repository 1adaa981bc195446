"""What the lab takes from the machine it runs on, and what it brings."""

import os
import subprocess
from pathlib import Path

import pytest

from deploy.lab import apt, engine, toolchain
from deploy.lab.chromium import packages_to_unpack

BROWSER = {"chromium", "chromium-common"}


@pytest.mark.parametrize(
    "not_installed",
    [(), ("libnss3",), ("chromium-common", "chromium", "libnss3"), ("chromium",)],
    ids=["an installed browser", "a library is missing", "no browser", "half a browser"],
)
def test_browser_is_unpacked_completely_for_tests(not_installed: tuple[str, ...]) -> None:
    unpacked = packages_to_unpack(not_installed)
    assert set(unpacked) >= {*BROWSER, *not_installed}
    assert len(unpacked) == len(set(unpacked))


@pytest.mark.parametrize(
    ("installed", "packages"),
    [
        ((), ("docker.io", "iptables")),
        (("iptables",), ("docker.io",)),
        (("dockerd",), ("iptables",)),  # of Docker's own packages, which are in conflict with Debian's docker.io
        (("dockerd", "iptables"), ()),
    ],
)
def test_only_packages_of_missing_programs_are_installed(
    installed: tuple[str, ...], packages: tuple[str, ...]
) -> None:
    def find(program: str) -> str | None:
        return f"/usr/bin/{program}" if program in installed else None

    assert apt.missing_packages(engine.PACKAGES, find) == packages


def test_go_builds_with_its_own_standard_library(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "go"
    program.write_text('#!/bin/sh\n[ -z "$GOROOT" ] && echo go version go1.30.1 linux/amd64\n')
    program.chmod(0o755)
    monkeypatch.setenv("GOROOT", "/usr/lib/go-1.19")
    assert toolchain.read_go_version(str(program)) == (1, 30)
    assert subprocess.run([program], env=os.environ, check=False).returncode == 1
